//! Safe wrappers for a connection to one pool. Everything but [`Pool::submit`] blocks.

use crate::Options;
use crate::exit::{self, CLOSE_TIMEOUT, ShutdownGuard};
use crate::ffi::{Api, Handle, api};
use bytes::Bytes;
use std::ffi::{CStr, CString, c_int, c_void};
use std::io::{Error, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::ptr::{null, null_mut};
use std::sync::{Arc, mpsc};
use stead_remote::StorageError;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// librados waits forever by default.
const TIMEOUTS: [(&CStr, &CStr); 3] =
    [(c"client_mount_timeout", c"8"), (c"rados_mon_op_timeout", c"8"), (c"rados_osd_op_timeout", c"30")];

pub(crate) struct Pool {
    api: &'static Api,
    cluster: Handle,
    pub io: Handle,
}

// SAFETY: cluster and I/O handles are thread-safe, as long as the namespace is not changed.
unsafe impl Send for Pool {}
unsafe impl Sync for Pool {}

pub(crate) enum Request {
    Write(Bytes),
    Read { offset: u64, length: usize },
    Remove,
}

/// Everything that librados uses until a request completes, even if the caller has stopped waiting.
struct Pending {
    pool: Arc<Pool>,
    request: Request,
    buffer: Vec<u8>,
    done: oneshot::Sender<Result<Bytes, StorageError>>,
    _permit: OwnedSemaphorePermit,
}

fn text(value: impl Into<Vec<u8>>) -> Result<CString, StorageError> {
    CString::new(value).map_err(|_| StorageError::failed("a Ceph name contains a NUL character"))
}

fn check(code: c_int) -> Result<usize, StorageError> {
    usize::try_from(code).map_err(|_| {
        let error = Error::from_raw_os_error(-code);
        match error.kind() {
            ErrorKind::NotFound => StorageError::NotFound,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                StorageError::failed("the Ceph pool is full or over its quota")
            }
            ErrorKind::TimedOut => StorageError::failed("Ceph did not respond in time"),
            ErrorKind::PermissionDenied => {
                StorageError::failed("Ceph denied access; check the user, its keyring and its capabilities")
            }
            _ => StorageError::Failed(format!("Ceph reports: {error}")),
        }
    })
}

/// Replaces "not found", which would be taken for a missing object.
fn require(code: c_int, missing: impl FnOnce() -> String) -> Result<(), StorageError> {
    check(code).map(drop).map_err(|error| match error {
        StorageError::NotFound => StorageError::Failed(missing()),
        error => error,
    })
}

impl Pool {
    /// `settings` override the configuration file and the default timeouts.
    pub fn connect(options: &Options, settings: &[(&CStr, &CStr)]) -> Result<Self, StorageError> {
        let api = api()?;
        let (user, name, namespace) =
            (text(&*options.user)?, text(&*options.pool)?, text(&*options.namespace)?);
        let (conf, path) = (options.conf.display(), text(options.conf.as_os_str().as_bytes())?);
        for file in options.keyring.iter().chain([&options.conf]) {
            let opened = std::fs::File::open(file);
            opened
                .map_err(|error| StorageError::Failed(format!("cannot read {}: {error}", file.display())))?;
        }
        let mut pool = Self { api, cluster: null_mut(), io: null_mut() };
        // SAFETY: the strings outlive the calls, and each handle is used only after it was created.
        unsafe {
            check((api.create)(&raw mut pool.cluster, user.as_ptr()))?;
            if (api.conf_read_file)(pool.cluster, path.as_ptr()) < 0 {
                return Err(StorageError::Failed(format!("{conf} is not a valid Ceph configuration file")));
            }
            if let Some(keyring) = &options.keyring {
                let keyring = text(keyring.as_os_str().as_bytes())?;
                check((api.conf_set)(pool.cluster, c"keyring".as_ptr(), keyring.as_ptr()))?;
            }
            for (option, value) in TIMEOUTS.iter().chain(settings) {
                check((api.conf_set)(pool.cluster, option.as_ptr(), value.as_ptr()))?;
            }
            let incomplete =
                || format!("found no monitor in {conf}, or no keyring with client.{}", options.user);
            require((api.connect)(pool.cluster), incomplete)?;
            exit::register_handler();
            let created = (api.ioctx_create)(pool.cluster, name.as_ptr(), &raw mut pool.io);
            require(created, || format!("the Ceph pool {:?} does not exist", options.pool))?;
            (api.ioctx_set_namespace)(pool.io, namespace.as_ptr());
            // Otherwise writes to a full pool would wait, and deletes too.
            (api.set_pool_full_try)(pool.io);
        }
        Ok(pool)
    }

    /// Starts a request. The permit is released when librados has finished with it.
    pub fn submit(
        self: &Arc<Self>,
        name: &str,
        request: Request,
        permit: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<Result<Bytes, StorageError>>, StorageError> {
        let (api, name, (done, result)) = (self.api, text(name)?, oneshot::channel());
        let capacity = if let Request::Read { length, .. } = request { length } else { 0 };
        let buffer = Vec::with_capacity(capacity);
        let pending =
            Box::into_raw(Box::new(Pending { pool: self.clone(), request, buffer, done, _permit: permit }));
        let mut completion = null_mut();
        // SAFETY: `pending` is freed exactly once: by the callback if the request starts, and otherwise here. The
        // buffers that it owns do not move until then.
        unsafe {
            (api.aio_create_completion2)(pending.cast(), complete, &raw mut completion);
            let (io, name, buffer) = (self.io, name.as_ptr(), (*pending).buffer.as_mut_ptr());
            let code = match (*pending).request {
                Request::Write(ref bytes) => {
                    (api.aio_write_full)(io, name, completion, bytes.as_ptr(), bytes.len())
                }
                Request::Read { offset, length } => {
                    (api.aio_read)(io, name, completion, buffer, length, offset)
                }
                Request::Remove => (api.aio_remove)(io, name, completion),
            };
            if code < 0 {
                (api.aio_release)(completion);
                drop(Box::from_raw(pending));
            }
            check(code).map(|_| result)
        }
    }

    /// The names in the namespace that start with `prefix`, without it.
    pub fn list(&self, prefix: &str) -> Result<Vec<String>, StorageError> {
        let (mut listing, mut names) = (null_mut(), Vec::new());
        // SAFETY: an entry is valid until the next call, and is copied before it.
        let end = unsafe {
            check((self.api.nobjects_list_open)(self.io, &raw mut listing))?;
            let end = loop {
                let mut entry = null();
                let code = (self.api.nobjects_list_next)(listing, &raw mut entry, null_mut(), null_mut());
                if code < 0 {
                    break check(code);
                }
                names.extend(CStr::from_ptr(entry).to_string_lossy().strip_prefix(prefix).map(str::to_owned));
            };
            (self.api.nobjects_list_close)(listing);
            end
        };
        match end {
            Ok(_) | Err(StorageError::NotFound) => Ok(names),
            Err(error) => Err(error),
        }
    }

    /// Runs a monitor command without arguments, such as `health`.
    pub fn command(&self, command: &str) -> Result<serde_json::Value, StorageError> {
        let request = text(serde_json::json!({ "prefix": command, "format": "json" }).to_string())?;
        let (mut output, mut length) = (null_mut(), 0);
        // SAFETY: librados returns `length` bytes at `output`, or null, and the caller frees them.
        unsafe {
            let (commands, api) = ([request.as_ptr()], self.api);
            let code = (api.mon_command)(
                self.cluster,
                commands.as_ptr(),
                1,
                null(),
                0,
                &raw mut output,
                &raw mut length,
                null_mut(),
                null_mut(),
            );
            let bytes =
                if output.is_null() { &[] } else { std::slice::from_raw_parts(output.cast::<u8>(), length) };
            let value = serde_json::from_slice(bytes).map_err(StorageError::failed);
            (api.buffer_free)(output);
            check(code).and(value)
        }
    }

    /// Shuts down on a new thread, unless there is nothing to close. The channel disconnects when that is done.
    fn start_close(&mut self) -> Option<mpsc::Receiver<()>> {
        if self.cluster.is_null() {
            return None;
        }
        let api = self.api;
        let cluster = std::mem::replace(&mut self.cluster, null_mut()) as usize;
        let io = std::mem::replace(&mut self.io, null_mut()) as usize;
        // During exit, the operating system closes the connection instead.
        let guard = ShutdownGuard::acquire()?;
        let (closing, closed) = mpsc::channel::<()>();
        let close = move || {
            // SAFETY: every request holds a reference to the pool, so none is pending.
            unsafe {
                if io != 0 {
                    (api.ioctx_destroy)(io as Handle);
                }
                (api.shutdown)(cluster as Handle);
            }
            drop(guard);
            drop(closing);
        };
        let spawned =
            stead_runtime::Tasks::new().thread(stead_runtime::TaskKind::Background, "ceph-close", close);
        spawned.is_ok().then_some(closed)
    }
}

/// Runs on a thread of librados.
extern "C" fn complete(completion: Handle, pending: *mut c_void) {
    // SAFETY: this is the pointer from `submit`, and the callback runs once. A read returns the number of bytes that
    // it has initialized.
    unsafe {
        let Pending { pool, mut buffer, done, .. } = *Box::from_raw(pending.cast::<Pending>());
        let result = check((pool.api.aio_get_return_value)(completion)).map(|length| {
            buffer.set_len(length.min(buffer.capacity()));
            buffer.into()
        });
        (pool.api.aio_release)(completion);
        // Release the pool before waking the caller, so that a waiting caller holds the last reference.
        if let Some(mut pool) = Arc::into_inner(pool) {
            // The shutdown joins this thread, so do not wait for it here.
            pool.start_close();
        }
        let _ = done.send(result);
    }
}

impl Drop for Pool {
    /// Waits for the shutdown, because librados can crash if the process exits during it.
    fn drop(&mut self) {
        if let Some(closed) = self.start_close() {
            let _ = closed.recv_timeout(CLOSE_TIMEOUT);
        }
    }
}
