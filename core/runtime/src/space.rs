//! Free space: asked before writing, so that a full disk is refused cleanly instead of met half way.

use crate::Clock;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The part of the reserve that even checkpoints leave free, for sign-ins, deletes and GC.
const FLOOR_BYTES: u64 = 14 << 20;
/// A measurement is reused for this long if it has the margin to spare. No disk writes that much so quickly.
const REUSE_TIME: Duration = Duration::from_millis(10);
const REUSE_MARGIN_BYTES: u64 = 1 << 30;

/// Bytes that an unprivileged process can still write in the file system that holds `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// The size of the file system that holds `path`, in bytes.
pub fn total_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
}

/// The free space of a data directory. Client writes may not use the reserve, so that the log, views and consensus
/// can still record accepted writes.
#[derive(Clone, Debug)]
pub struct Space(Arc<Disk>);

#[derive(Debug)]
struct Disk {
    path: PathBuf,
    reserve: u64,
    /// The sum of all [`SpaceHold`]s.
    held: AtomicU64,
    /// The time and result of the last measurement of free space.
    measured: Mutex<Option<(Instant, u64)>>,
    clock: Clock,
}

/// Keeps space from client writes until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct SpaceHold(Space, u64);

impl Drop for SpaceHold {
    fn drop(&mut self) {
        self.0.0.held.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl Space {
    /// Watches the file system of `path`, keeping `reserve` bytes.
    pub fn new(path: &Path, reserve: u64) -> Self {
        Self(Arc::new(Disk {
            path: path.to_owned(),
            reserve,
            held: AtomicU64::new(0),
            measured: Mutex::default(),
            clock: Clock::system(),
        }))
    }

    /// Whether a client's `bytes` fit above the reserve and all holds. True if the free space is unknown: the write will
    /// then report the error.
    pub fn admits(&self, bytes: u64) -> bool {
        let held = self.0.held.load(Ordering::Relaxed);
        self.has(self.reserve().saturating_add(held).saturating_add(bytes))
    }

    /// Whether `bytes` of a checkpoint fit. It stores acknowledged writes, so it may use holds and most of the reserve.
    pub fn admits_checkpoint(&self, bytes: u64) -> bool {
        self.has(self.reserve().min(FLOOR_BYTES).saturating_add(bytes))
    }

    /// Sets space aside for a later checkpoint.
    pub fn hold(&self, bytes: u64) -> SpaceHold {
        self.0.held.fetch_add(bytes, Ordering::Relaxed);
        SpaceHold(self.clone(), bytes)
    }

    /// Bytes that client writes may not use.
    pub fn reserve(&self) -> u64 {
        self.0.reserve
    }

    /// The free bytes, including the reserve. `None` if the measurement fails.
    pub fn free(&self) -> Option<u64> {
        free_bytes(&self.0.path).ok()
    }

    /// Whether `bytes` of our own (not a client's) still fit, ignoring the reserve.
    pub fn has(&self, bytes: u64) -> bool {
        let (now, last) = (self.0.clock.instant(), *self.0.measured.lock());
        let is_ample = |free: u64| free >= bytes.saturating_add(REUSE_MARGIN_BYTES);
        if last.is_some_and(|(at, free)| now < at + REUSE_TIME && is_ample(free)) {
            return true;
        }
        let free = self.free();
        *self.0.measured.lock() = free.map(|free| (now, free));
        free.is_none_or(|free| free >= bytes)
    }
}
