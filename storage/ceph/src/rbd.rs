//! RBD images. All methods block.

use crate::Options;
use crate::ffi::{Handle, Rbd, rbd};
use crate::pool::Pool;
use std::ffi::{CStr, CString, c_int};
use std::io::{self, ErrorKind};
use std::ptr::{null, null_mut};
use std::sync::{PoisonError, RwLock};

/// Layering and the exclusive lock.
const FEATURES: u64 = 1 | 4;
const LOCK_EXCLUSIVE: c_int = 0;
/// A write is durable when it returns. It must not time out, because it could still be applied after later writes.
const ATTACH_SETTINGS: [(&CStr, &CStr); 2] = [(c"rbd_cache", c"false"), (c"rados_osd_op_timeout", c"0")];

/// An open image with its exclusive lock. It has its own connection, so that Ceph can fence it alone.
pub struct RbdImage {
    rbd: &'static Rbd,
    /// Null once closed.
    handle: RwLock<Handle>,
    _pool: Pool,
}

// SAFETY: image handles are thread-safe, and the lock keeps calls apart from the close.
unsafe impl Send for RbdImage {}
unsafe impl Sync for RbdImage {}

fn check(code: isize) -> io::Result<()> {
    match code {
        0.. => Ok(()),
        _ => Err(io::Error::from_raw_os_error(-code as i32)),
    }
}

fn connect(
    options: &Options,
    name: &str,
    settings: &[(&CStr, &CStr)],
) -> io::Result<(&'static Rbd, Pool, CString)> {
    Ok((rbd()?, Pool::connect(options, settings).map_err(io::Error::other)?, CString::new(name)?))
}

impl RbdImage {
    /// Creates an empty image.
    pub fn create(options: &Options, name: &str, size: u64) -> io::Result<()> {
        let ((rbd, pool, name), mut default_order) = (connect(options, name, &[])?, 0);
        // SAFETY: the pool is connected, and the arguments outlive the call.
        check(
            unsafe { (rbd.create2)(pool.io, name.as_ptr(), size, FEATURES, &raw mut default_order) } as isize
        )
    }

    /// Deletes an image, if it exists.
    pub fn remove(options: &Options, name: &str) -> io::Result<()> {
        let (rbd, pool, name) = connect(options, name, &[])?;
        // SAFETY: as in `create`.
        match check(unsafe { (rbd.remove)(pool.io, name.as_ptr()) } as isize) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Opens an image, blocklists the current holder of its lock, takes the lock, and grows the image to `size`.
    pub fn attach(options: &Options, name: &str, size: u64) -> io::Result<Self> {
        let ((rbd, pool, name), mut handle) = (connect(options, name, &ATTACH_SETTINGS)?, null_mut());
        // SAFETY: as in `create`.
        check(unsafe { (rbd.open)(pool.io, name.as_ptr(), &raw mut handle, null()) } as isize)?;
        let image = Self { rbd, handle: RwLock::new(handle), _pool: pool };
        let (mut mode, mut owner, mut owners, mut current) = (LOCK_EXCLUSIVE, null_mut(), 1, 0);
        // SAFETY: the image is open. librbd returns at most `owners` strings, which are freed after their last use.
        unsafe {
            if (rbd.lock_get_owners)(handle, &raw mut mode, &raw mut owner, &raw mut owners) == 0 {
                // If this fails because the holder has left, acquiring succeeds; otherwise it fails too.
                (rbd.lock_break)(handle, mode, owner);
                (rbd.lock_get_owners_cleanup)(&raw mut owner, owners);
            }
            check((rbd.lock_acquire)(handle, LOCK_EXCLUSIVE) as isize)?;
            check((rbd.get_size)(handle, &raw mut current) as isize)?;
            if current < size {
                check((rbd.resize)(handle, size) as isize)?;
            }
        }
        Ok(image)
    }

    /// Runs a request, and fails unless it covers `length` bytes.
    fn call(&self, length: usize, request: impl FnOnce(Handle) -> isize) -> io::Result<()> {
        let handle = self.handle.read().unwrap_or_else(PoisonError::into_inner);
        if handle.is_null() {
            return Err(ErrorKind::NotConnected.into());
        }
        let done = request(*handle);
        check(done)?;
        if done as usize == length { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }

    /// Reads `length` bytes.
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; length];
        // SAFETY: the image is open, and the buffer has `length` bytes.
        self.call(length, |image| unsafe { (self.rbd.read)(image, offset, length, buffer.as_mut_ptr()) })?;
        Ok(buffer)
    }

    /// Writes durably.
    pub fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        // SAFETY: the image is open, and the data outlives the call.
        self.call(data.len(), |image| unsafe { (self.rbd.write)(image, offset, data.len(), data.as_ptr()) })
    }

    /// Durably deallocates a range, which then reads as zeros.
    pub fn zero(&self, offset: u64, length: usize) -> io::Result<()> {
        // SAFETY: the image is open.
        self.call(length, |image| unsafe { (self.rbd.write_zeroes)(image, offset, length, 0, 0) })
    }

    /// Waits for running requests and releases the lock. Later requests fail.
    pub fn close(&self) {
        let mut handle = self.handle.write().unwrap_or_else(PoisonError::into_inner);
        if !handle.is_null() {
            // SAFETY: the handle is open, and is never used again.
            unsafe { (self.rbd.close)(std::mem::replace(&mut *handle, null_mut())) };
        }
    }
}

impl Drop for RbdImage {
    fn drop(&mut self) {
        self.close();
    }
}
