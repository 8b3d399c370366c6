//! A pool of large buffers, so that processing large bodies does not fault in new pages each time.

use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// A pool of reusable buffers. Clones share it.
#[derive(Clone, Debug)]
pub struct Buffers(Arc<SharedPool>);

#[derive(Debug)]
struct SharedPool {
    pool: Mutex<Pool>,
    /// Idle buffers to keep. While as many are in use it is twice that, because batches return several at once.
    kept: usize,
}

#[derive(Debug, Default)]
struct Pool {
    idle: Vec<Vec<u8>>,
    in_use: usize,
}

/// A pooled buffer, initially empty. It returns to the pool when it, or the last reference to its bytes, is dropped.
#[derive(Debug)]
pub struct Buffer {
    bytes: Vec<u8>,
    origin: Arc<SharedPool>,
}

impl Buffers {
    /// An empty pool that keeps up to `kept` idle buffers.
    pub fn new(kept: usize) -> Self {
        Self(Arc::new(SharedPool { pool: Mutex::default(), kept }))
    }

    /// An empty buffer, with the capacity from its previous use.
    pub fn take(&self) -> Buffer {
        let mut pool = self.0.pool.lock();
        pool.in_use += 1;
        Buffer { bytes: pool.idle.pop().unwrap_or_default(), origin: self.0.clone() }
    }
}

/// Makes the allocator reuse buffers of up to 16 MiB instead of mapping fresh pages, at the cost of idle memory.
#[allow(unsafe_code)]
pub fn keep_large_buffers() {
    // SAFETY: `mallopt` takes two integers and locks the allocator.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 16 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 64 << 20);
    }
}

impl Buffer {
    /// Converts it to shared bytes.
    pub fn share(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl Deref for Buffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.bytes
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut bytes = std::mem::take(&mut self.bytes);
        let mut pool = self.origin.pool.lock();
        pool.in_use -= 1;
        if bytes.capacity() > 0 {
            bytes.clear();
            pool.idle.push(bytes);
        }
        let limit = self.origin.kept + pool.in_use.min(self.origin.kept);
        let kept = pool.idle.len().min(limit);
        let surplus = pool.idle.split_off(kept);
        // Unmapping is slow, so it happens without the lock.
        drop(pool);
        drop(surplus);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_home_with_its_last_share_and_no_more_are_kept_than_said() {
        let buffers = Buffers::new(1);
        let mut one = buffers.take();
        one.extend_from_slice(b"once");
        let shared = one.share();
        let part = shared.slice(2..);
        drop(shared);
        assert!(buffers.0.pool.lock().idle.is_empty());
        assert_eq!(part, "ce");
        drop(part);
        let (again, mut other) = (buffers.take(), buffers.take());
        assert!(again.is_empty() && again.capacity() >= 4);
        other.push(1);
        drop((again, other));
        assert_eq!(buffers.0.pool.lock().idle.len(), 1);
    }

    #[test]
    fn a_busy_pool_keeps_more_until_it_is_idle() {
        let buffers = Buffers::new(1);
        let mut taken = Vec::from_iter((0..10).map(|_| buffers.take()));
        taken.iter_mut().for_each(|buffer| buffer.push(0));
        taken.truncate(5);
        assert_eq!(buffers.0.pool.lock().idle.len(), 2);
        taken.clear();
        assert_eq!(buffers.0.pool.lock().idle.len(), 1);
    }
}
