//! A few large buffers that are used again, so that work on large bodies does not touch fresh pages each time.

use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Buffers that come home when nobody needs them any more. Clones share them.
#[derive(Clone, Debug)]
pub struct Buffers(Arc<Home>);

#[derive(Debug)]
struct Home {
    pool: Mutex<Pool>,
    /// Idle buffers to keep. While as many are in use it is twice that, because batches return several at once.
    kept: usize,
}

#[derive(Debug, Default)]
struct Pool {
    idle: Vec<Vec<u8>>,
    in_use: usize,
}

/// A buffer, empty when it is taken. It goes home when it is dropped, or when the last share of its bytes is.
#[derive(Debug)]
pub struct Buffer {
    bytes: Vec<u8>,
    home: Arc<Home>,
}

impl Buffers {
    /// None yet; at most `kept` are kept while nobody uses them.
    pub fn new(kept: usize) -> Self {
        Self(Arc::new(Home {
            pool: Mutex::default(),
            kept,
        }))
    }

    /// An empty buffer; its capacity is what it had the last time.
    pub fn take(&self) -> Buffer {
        let mut pool = self.0.pool.lock();
        pool.in_use += 1;
        Buffer {
            bytes: pool.idle.pop().unwrap_or_default(),
            home: self.0.clone(),
        }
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
    /// Its bytes, to be shared.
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
        let mut pool = self.home.pool.lock();
        pool.in_use -= 1;
        if bytes.capacity() > 0 {
            bytes.clear();
            pool.idle.push(bytes);
        }
        let limit = self.home.kept + pool.in_use.min(self.home.kept);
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
