//! A cache of blocks that approximates LRU with two generations.

use parking_lot::Mutex;
use std::collections::HashMap;
use stead_block::BlockError;
use stead_event::Cid;

pub struct Cache<T> {
    generations: Mutex<Generations<T>>,
    generation_bytes: usize,
}

#[derive(Default)]
struct Generations<T> {
    young: HashMap<Cid, (T, usize)>,
    young_bytes: usize,
    old: HashMap<Cid, (T, usize)>,
}

impl<T: Clone + Default> Cache<T> {
    pub fn new(bytes: usize) -> Self {
        Self { generations: Mutex::default(), generation_bytes: bytes / 2 }
    }

    pub fn get(&self, cid: &Cid) -> Option<T> {
        self.get_or_load(*cid, || Err(BlockError::NotFound(*cid))).ok()
    }

    /// `load` returns the value and its size in bytes. It runs without the lock.
    pub fn get_or_load(
        &self,
        cid: Cid,
        load: impl FnOnce() -> Result<(T, usize), BlockError>,
    ) -> Result<T, BlockError> {
        let old = {
            let mut cache = self.generations.lock();
            if let Some((value, _)) = cache.young.get(&cid) {
                return Ok(value.clone());
            }
            cache.old.remove(&cid)
        };
        let (value, bytes) = old.map_or_else(load, Ok)?;
        let mut cache = self.generations.lock();
        if cache.young_bytes >= self.generation_bytes {
            cache.old = std::mem::take(&mut cache.young);
            cache.young_bytes = 0;
        }
        cache.young_bytes += bytes;
        cache.young.insert(cid, (value.clone(), bytes));
        Ok(value)
    }
}
