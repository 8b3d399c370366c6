//! The SQLite file system. It has no paths, so SQL cannot name a file of the host.

#![allow(unsafe_code)]

use crate::Error;
use crate::files::Spool;
use parking_lot::Mutex;
use rusqlite::ffi::{self, sqlite3_file, sqlite3_io_methods, sqlite3_vfs};
use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::{Arc, Once};

const NAME: &CStr = c"stead";
/// All connections together may allocate this much.
const HEAP_BYTES: i64 = 512 << 20;

/// The file operations that SQLite requires.
pub trait File {
    fn size(&self) -> u64;
    /// Reads bytes before the end of the file.
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Error>;
    /// Returns false to interrupt the statement. Unlike an error, that keeps the connection usable.
    fn try_read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<bool, Error> {
        self.read(offset, buffer).map(|()| true)
    }
    fn write(&mut self, offset: u64, data: &[u8]) -> Result<(), Error>;
    fn truncate(&mut self, size: u64) -> Result<(), Error>;
}

/// The database file of a connection.
pub trait Owner: File + Send {
    /// A rollback journal or another temporary file. `None` if the connection must not have one.
    fn temporary_file(&self, is_journal: bool) -> Option<Spool>;
    /// Whether SQLite may start to write.
    fn begin_write(&mut self) -> bool;
    /// Takes the cause of an I/O error, since SQLite can only pass on a code.
    fn fail(&mut self, error: Error);
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<Mutex<dyn Owner>>>> = const { RefCell::new(None) };
}

/// Runs `work`, during which SQLite opens files on behalf of `view`. `work` gets the name of the file system.
pub fn enter<T>(view: Arc<Mutex<dyn Owner>>, work: impl FnOnce(&'static CStr) -> T) -> T {
    static REGISTER: Once = Once::new();
    REGISTER.call_once(register);
    let previous = CURRENT.replace(Some(view));
    let result = work(NAME);
    CURRENT.set(previous);
    result
}

fn register() {
    // SAFETY: the default file system exists for the life of the process, and so does the leaked copy. The copy keeps
    // only its functions for time, randomness and errors, which do not depend on the fields that are replaced.
    unsafe {
        let vfs = sqlite3_vfs {
            szOsFile: size_of::<Handle>() as c_int,
            pNext: std::ptr::null_mut(),
            zName: NAME.as_ptr(),
            xOpen: Some(open),
            xDelete: Some(delete),
            xAccess: Some(access),
            xFullPathname: Some(full_pathname),
            ..*ffi::sqlite3_vfs_find(std::ptr::null())
        };
        ffi::sqlite3_vfs_register(Box::leak(Box::new(vfs)), 0);
        ffi::sqlite3_hard_heap_limit64(HEAP_BYTES);
    }
}

/// SQLite allocates this, and passes it to the methods as its first field.
#[repr(C)]
struct Handle {
    methods: sqlite3_file,
    open: *mut Open,
}

struct Open {
    view: Arc<Mutex<dyn Owner>>,
    /// A rollback journal or temporary file. `None` for the database itself.
    spool: Option<Spool>,
}

impl Open {
    fn run(&mut self, operation: impl FnOnce(&mut dyn File) -> Result<c_int, Error>) -> c_int {
        let result = match &mut self.spool {
            Some(spool) => operation(spool),
            None => operation(&mut *self.view.lock()),
        };
        result.unwrap_or_else(|error| {
            self.view.lock().fail(error);
            ffi::SQLITE_IOERR
        })
    }
}

// SAFETY, for the rest of this file: SQLite calls these functions with valid pointers and lengths, one at a time for
// each file, and only between a successful `open` and `close`.

unsafe fn opened<'a>(file: *mut sqlite3_file) -> &'a mut Open {
    unsafe { &mut *(*file.cast::<Handle>()).open }
}

unsafe extern "C" fn open(
    _: *mut sqlite3_vfs,
    _: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    let open = CURRENT.with_borrow(Clone::clone).and_then(|view| {
        let is_journal = flags & ffi::SQLITE_OPEN_MAIN_JOURNAL != 0;
        let spool = match flags & ffi::SQLITE_OPEN_MAIN_DB {
            0 => Some(view.lock().temporary_file(is_journal)?),
            _ => None,
        };
        Some(Open { view, spool })
    });
    let Some(open) = open else {
        unsafe { (*file).pMethods = std::ptr::null() };
        return ffi::SQLITE_CANTOPEN;
    };
    let handle = Handle {
        methods: sqlite3_file { pMethods: &raw const METHODS },
        open: Box::into_raw(Box::new(open)),
    };
    unsafe {
        file.cast::<Handle>().write(handle);
        if let Some(out_flags) = out_flags.as_mut() {
            *out_flags = flags;
        }
    }
    ffi::SQLITE_OK
}

extern "C" fn delete(_: *mut sqlite3_vfs, _: *const c_char, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn access(_: *mut sqlite3_vfs, _: *const c_char, _: c_int, exists: *mut c_int) -> c_int {
    unsafe { exists.write(0) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn full_pathname(
    _: *mut sqlite3_vfs,
    _: *const c_char,
    _: c_int,
    out: *mut c_char,
) -> c_int {
    // The buffer has room for `mxPathname` bytes.
    unsafe { out.copy_from(NAME.as_ptr(), NAME.count_bytes() + 1) };
    ffi::SQLITE_OK
}

static METHODS: sqlite3_io_methods = sqlite3_io_methods {
    iVersion: 1,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(succeed),
    xFileSize: Some(size),
    xLock: Some(lock),
    xUnlock: Some(succeed),
    xCheckReservedLock: Some(is_reserved),
    xFileControl: Some(control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(characteristics),
    xShmMap: None,
    xShmLock: None,
    xShmBarrier: None,
    xShmUnmap: None,
    xFetch: None,
    xUnfetch: None,
};

unsafe extern "C" fn close(file: *mut sqlite3_file) -> c_int {
    drop(unsafe { Box::from_raw((*file.cast::<Handle>()).open) });
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(file: *mut sqlite3_file, buffer: *mut c_void, length: c_int, offset: i64) -> c_int {
    let buffer = unsafe {
        buffer.cast::<u8>().write_bytes(0, length as usize);
        std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length as usize)
    };
    unsafe { opened(file) }.run(|file| {
        let present = file.size().saturating_sub(offset as u64).min(length as u64) as usize;
        if !file.try_read(offset as u64, &mut buffer[..present])? {
            return Ok(ffi::SQLITE_INTERRUPT);
        }
        Ok(if present < buffer.len() { ffi::SQLITE_IOERR_SHORT_READ } else { ffi::SQLITE_OK })
    })
}

unsafe extern "C" fn write(
    file: *mut sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    let data = unsafe { std::slice::from_raw_parts(data.cast(), length as usize) };
    unsafe { opened(file) }.run(|file| file.write(offset as u64, data).map(|()| ffi::SQLITE_OK))
}

unsafe extern "C" fn truncate(file: *mut sqlite3_file, size: i64) -> c_int {
    unsafe { opened(file) }.run(|file| file.truncate(size as u64).map(|()| ffi::SQLITE_OK))
}

unsafe extern "C" fn size(file: *mut sqlite3_file, size: *mut i64) -> c_int {
    unsafe { opened(file) }.run(|file| {
        unsafe { size.write(file.size() as i64) };
        Ok(ffi::SQLITE_OK)
    })
}

unsafe extern "C" fn lock(file: *mut sqlite3_file, level: c_int) -> c_int {
    let file = unsafe { opened(file) };
    if file.spool.is_some() || level < ffi::SQLITE_LOCK_RESERVED || file.view.lock().begin_write() {
        return ffi::SQLITE_OK;
    }
    ffi::SQLITE_BUSY
}

unsafe extern "C" fn is_reserved(_: *mut sqlite3_file, reserved: *mut c_int) -> c_int {
    unsafe { reserved.write(0) };
    ffi::SQLITE_OK
}

extern "C" fn succeed(_: *mut sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

extern "C" fn control(_: *mut sqlite3_file, _: c_int, _: *mut c_void) -> c_int {
    ffi::SQLITE_NOTFOUND
}

extern "C" fn sector_size(_: *mut sqlite3_file) -> c_int {
    512
}

extern "C" fn characteristics(_: *mut sqlite3_file) -> c_int {
    ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE | ffi::SQLITE_IOCAP_SAFE_APPEND | ffi::SQLITE_IOCAP_SUBPAGE_READ
}
