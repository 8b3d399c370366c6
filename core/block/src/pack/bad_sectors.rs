//! Injects read errors into packs, for the tests on the current thread.

use rustix::io::Errno;
use std::cell::Cell;

const SECTOR_BYTES: u64 = 4096;

thread_local! {
    /// The pack and the first byte of the bad sector.
    static BAD: Cell<Option<(u32, u64)>> = const { Cell::new(None) };
}

/// Runs `test` while the sector around `offset` is unreadable.
pub(crate) fn with<T>(pack: u32, offset: u64, test: impl FnOnce() -> T) -> T {
    BAD.set(Some((pack, offset / SECTOR_BYTES * SECTOR_BYTES)));
    let result = test();
    BAD.set(None);
    result
}

pub(super) fn check(pack: u32, offset: u64, len: usize) -> Result<(), Errno> {
    match BAD.get() {
        Some((bad, start)) if bad == pack && offset < start + SECTOR_BYTES && start < offset + len as u64 => {
            Err(Errno::IO)
        }
        _ => Ok(()),
    }
}
