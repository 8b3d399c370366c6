//! The parts of the librados and librbd C APIs that Stead uses. Each library is loaded on first use and never unloaded.

use libloading::Library;
use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use stead_remote::StorageError;

pub(crate) type Handle = *mut c_void;
type Text = *const c_char;
type Callback = extern "C" fn(Handle, *mut c_void);

macro_rules! functions {
    ($api:ident = $load:ident($file:literal, $prefix:literal); $($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        pub(crate) struct $api {
            $(pub $name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
            _library: Library,
        }

        fn $load() -> Result<$api, libloading::Error> {
            // SAFETY: the signatures are those of the library's header, whose ABI is fixed by the version in the file name.
            unsafe {
                let library = Library::new($file)?;
                Ok($api {
                    $($name: *library.get(concat!($prefix, stringify!($name), "\0").as_bytes())?,)*
                    _library: library,
                })
            }
        }
    };
}

functions! {
    Api = load("librados.so.2", "rados_");
    create(*mut Handle, Text) -> c_int;
    conf_read_file(Handle, Text) -> c_int;
    conf_set(Handle, Text, Text) -> c_int;
    connect(Handle) -> c_int;
    shutdown(Handle);
    ioctx_create(Handle, Text, *mut Handle) -> c_int;
    ioctx_destroy(Handle);
    ioctx_set_namespace(Handle, Text);
    set_pool_full_try(Handle);
    aio_create_completion2(*mut c_void, Callback, *mut Handle) -> c_int;
    aio_get_return_value(Handle) -> c_int;
    aio_release(Handle);
    aio_write_full(Handle, Text, Handle, *const u8, usize) -> c_int;
    aio_read(Handle, Text, Handle, *mut u8, usize, u64) -> c_int;
    aio_remove(Handle, Text, Handle) -> c_int;
    nobjects_list_open(Handle, *mut Handle) -> c_int;
    nobjects_list_next(Handle, *mut Text, *mut Text, *mut Text) -> c_int;
    nobjects_list_close(Handle);
    mon_command(Handle, *const Text, usize, Text, usize, *mut *mut c_char, *mut usize, *mut *mut c_char, *mut usize) -> c_int;
    buffer_free(*mut c_char);
}

/// Loads the library. A failure is not cached, so installing it needs no restart.
pub(crate) fn api() -> Result<&'static Api, StorageError> {
    static API: OnceLock<Api> = OnceLock::new();
    if let Some(api) = API.get() {
        return Ok(api);
    }
    let missing =
        |error| format!("cannot load librados; install the package librados2 on every node ({error})");
    let api = load().map_err(|error| StorageError::Failed(missing(error)))?;
    // librados allocates a buffer for each message.
    stead_runtime::keep_large_buffers();
    Ok(API.get_or_init(|| api))
}

functions! {
    Rbd = load_rbd("librbd.so.1", "rbd_");
    create2(Handle, Text, u64, u64, *mut c_int) -> c_int;
    remove(Handle, Text) -> c_int;
    open(Handle, Text, *mut Handle, Text) -> c_int;
    close(Handle) -> c_int;
    get_size(Handle, *mut u64) -> c_int;
    resize(Handle, u64) -> c_int;
    lock_acquire(Handle, c_int) -> c_int;
    lock_get_owners(Handle, *mut c_int, *mut *mut c_char, *mut usize) -> c_int;
    lock_get_owners_cleanup(*mut *mut c_char, usize);
    lock_break(Handle, c_int, Text) -> c_int;
    read(Handle, u64, usize, *mut u8) -> isize;
    write(Handle, u64, usize, *const u8) -> isize;
    write_zeroes(Handle, u64, usize, c_int, c_int) -> isize;
}

/// Like [`api`], for librbd.
pub(crate) fn rbd() -> std::io::Result<&'static Rbd> {
    static RBD: OnceLock<Rbd> = OnceLock::new();
    if let Some(rbd) = RBD.get() {
        return Ok(rbd);
    }
    let missing = |error| format!("cannot load librbd; install the package librbd1 ({error})");
    let rbd = load_rbd().map_err(|error| std::io::Error::other(missing(error)))?;
    Ok(RBD.get_or_init(|| rbd))
}
