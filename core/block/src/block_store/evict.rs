//! Block ages, and eviction of surplus replicas.

use super::BlockStore;
use crate::BlockError;
use crate::key::Key;
use std::time::Duration;
use stead_event::Cid;

/// Evicted blocks whose removal may not be durable yet. If a restart brings them back, no harm is done.
#[must_use = "call `settle` to make the eviction durable"]
pub struct Evicted(Box<dyn FnOnce() -> Result<u64, BlockError> + Send + Sync>);

impl Evicted {
    /// Wraps a backend's implementation of [`Self::settle`].
    pub fn new(settle: impl FnOnce() -> Result<u64, BlockError> + Send + Sync + 'static) -> Self {
        Self(Box::new(settle))
    }

    /// Makes the eviction durable and returns the number of blocks. Blocking.
    pub fn settle(self) -> Result<u64, BlockError> {
        self.0()
    }
}

impl BlockStore {
    /// Removes blocks that have enough replicas on other nodes, except those that are pinned or being written.
    /// A backend with its own redundancy holds no surplus replicas, so it keeps everything.
    pub fn evict(&self, cids: &[Cid]) -> Result<Evicted, BlockError> {
        if self.0.properties.redundant {
            return Ok(Evicted::new(|| Ok(0)));
        }
        let keys = cids.iter().map(Key::of).collect::<Result<Vec<_>, _>>()?;
        self.0.backend.evict(&keys, &self.0.pins)
    }

    /// The stored blocks among `cids` that were last written at least `age` ago.
    pub fn older_than(&self, cids: &[Cid], age: Duration) -> Result<Vec<Cid>, BlockError> {
        let cutoff = self.now_seconds().saturating_sub(age.as_secs());
        let mut old = Vec::new();
        for cid in cids {
            if self.0.backend.stored_at(&Key::of(cid)?)?.is_some_and(|time| time <= cutoff) {
                old.push(*cid);
            }
        }
        Ok(old)
    }

    /// The stored blocks among `cids`, each with the time since its last write, in whole seconds.
    pub fn ages(&self, cids: &[Cid]) -> Result<Vec<(Cid, Duration)>, BlockError> {
        let now = self.now_seconds();
        let mut ages = Vec::new();
        for cid in cids {
            if let Some(time) = self.0.backend.stored_at(&Key::of(cid)?)? {
                ages.push((*cid, Duration::from_secs(now.saturating_sub(time))));
            }
        }
        Ok(ages)
    }
}
