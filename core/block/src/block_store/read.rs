//! Lookups, verified reads, read repair and scrub.

use super::BlockStore;
use crate::error::HASH_MISMATCH;
use crate::key::Key;
use crate::{BlockError, ScrubOptions, ScrubProgress, ScrubReport};
use bytes::Bytes;
use stead_event::{Cid, cids};
use stead_runtime::{Threads, blocking};

/// Threads that wait for peers on behalf of async callers.
static FETCHING: Threads = Threads::new(16);

impl BlockStore {
    /// The content of a UnixFS file, leaf by leaf. Blocking.
    pub fn file_blocks(&self, root: Cid, size: u64) -> impl Iterator<Item = std::io::Result<Bytes>> {
        let leaves = crate::unixfs::Leaves::new(|cid: &Cid| self.read(cid), root, size, None);
        leaves.map(|leaf| leaf.and_then(|leaf| self.read(&leaf.cid)).map_err(std::io::Error::other))
    }

    /// Reads a block. A missing or damaged block is read from an external store, or fetched from a peer and stored if
    /// it belongs here. Blocking.
    pub fn read(&self, cid: &Cid) -> Result<Bytes, BlockError> {
        let local = self.read_local(cid);
        if !should_fetch(&local) {
            return local;
        }
        self.or_peers(cid, self.read_external_blocking(cid).unwrap_or(local))
            .map_err(|error| self.explain(cid, error))
    }

    /// Reports a block as unavailable, not damaged, if an offline disk may have it.
    pub fn explain(&self, cid: &Cid, error: BlockError) -> BlockError {
        match self.pool() {
            Some(pool) => pool.explain(cid, error),
            None => error,
        }
    }

    fn or_peers(&self, cid: &Cid, local: Result<Bytes, BlockError>) -> Result<Bytes, BlockError> {
        if !should_fetch(&local) {
            return local;
        }
        let Some(peers) = self.0.replicator.get() else {
            return local;
        };

        let Some(fetched) = peers.fetch(cid) else {
            let offline = peers.offline_holders(cid);
            if offline.is_empty() {
                return local;
            }

            let what = format!("no online node has an intact replica of block {cid}");
            let next = format!("start the offline node {}", offline.join(" or "));
            return Err(BlockError::unavailable(what, next));
        };

        if fetched.keep {
            match self.append_unsynced(&[(*cid, fetched.bytes.clone())]) {
                Ok(_) => tracing::info!(%cid, "repaired a missing or damaged block from a peer"),
                Err(error) => tracing::warn!(%cid, %error, "cannot store a block fetched from a peer"),
            }
        }
        Ok(fetched.bytes)
    }

    /// Returns `local`, the result of [`Self::read_local`], or falls back to [`Self::read`]. The fallback uses its
    /// own thread pool, so slow peers do not delay other blocking work.
    pub async fn or_fetch(&self, cid: &Cid, local: Result<Bytes, BlockError>) -> Result<Bytes, BlockError> {
        let result = match should_fetch(&local).then(|| self.read_external(cid)).flatten() {
            Some(read) => read.await,
            None => local,
        };
        if !should_fetch(&result) || self.0.replicator.get().is_none() {
            return result.map_err(|error| self.explain(cid, error));
        }

        let store = self.clone();
        let wanted = *cid;
        let fetched =
            FETCHING.run(move || store.or_peers(&wanted, store.read_local(&wanted).or(result))).await;
        fetched.map_err(|error| self.explain(cid, error))
    }

    /// Reads a block from this node's backend only. Blocking.
    pub fn read_local(&self, cid: &Cid) -> Result<Bytes, BlockError> {
        match self.0.backend.get(&Key::of(cid)?) {
            Ok(bytes) if !self.0.properties.verifies_reads && !cids::verify(cid, &bytes) => {
                Err(BlockError::damaged(*cid, HASH_MISMATCH))
            }
            // Keep the caller's CID version.
            Err(BlockError::NotFound(_)) => Err(BlockError::NotFound(*cid)),
            result => result,
        }
    }

    /// Like [`Self::read_local`], but always checks the hash, whereas a read from a pack checks only a checksum.
    pub fn read_verified(&self, cid: &Cid) -> Result<Bytes, BlockError> {
        let bytes = self.read_local(cid)?;
        if !self.0.properties.verifies_reads || cids::verify(cid, &bytes) {
            return Ok(bytes);
        }

        if let Some(packs) = self.packs() {
            packs.mark_if_mismatched(cid)?;
        }
        Err(BlockError::damaged(*cid, HASH_MISMATCH))
    }

    /// Whether this node has the block, with no known damage. Pin it first, or GC may delete it afterwards.
    pub fn has_local(&self, cid: &Cid) -> Result<bool, BlockError> {
        Ok(self.local_size(cid)?.is_some())
    }

    /// [`Self::has_local`] for a batch of blocks, in order.
    pub fn has_each(&self, cids: &[Cid]) -> Result<Vec<bool>, BlockError> {
        // Compaction can move a block during a lookup; the second lookup finds the new location.
        cids.iter().map(|cid| Ok(self.has_local(cid)? || self.has_local(cid)?)).collect()
    }

    /// Like [`Self::has_local`], but an error counts as `false`.
    pub fn contains(&self, cid: &Cid) -> bool {
        self.size_of(cid).is_some()
    }

    /// The size of a block that the store [contains](Self::contains).
    pub fn size_of(&self, cid: &Cid) -> Option<u64> {
        self.local_size(cid).ok()?
    }

    fn local_size(&self, cid: &Cid) -> Result<Option<u64>, BlockError> {
        let info = self.0.backend.head(&Key::of(cid)?)?;
        // A block at risk is readable, but a cluster must not count it as a replica.
        Ok(info.filter(|info| !info.at_risk || self.0.replicator.get().is_none()).map(|info| info.size))
    }

    /// The blocking form of [`crate::Store::list`].
    pub fn names(&self, after: Option<Cid>, max: usize) -> Result<Vec<Cid>, BlockError> {
        let after = after.map(|cid| Key::of(&cid)).transpose()?;
        Ok(self.0.backend.list(after, max)?.iter().map(Key::cid).collect())
    }

    /// Whether this node's copy is damaged. Packs record damage in their index; other backends read the block.
    pub fn is_damaged(&self, cid: &Cid) -> Result<bool, BlockError> {
        if let Some(layout) = self.pool().and_then(|pool| pool.layout()) {
            return layout.is_damaged(&Key::of(cid)?);
        }
        if let Some(packs) = self.packs() {
            return packs.is_damaged(cid);
        }
        match self.read_local(cid) {
            Ok(_) | Err(BlockError::NotFound(_)) => Ok(false),
            Err(BlockError::Damaged { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Verifies every block against its CID and reports the damaged ones. Storing a block again repairs it.
    pub async fn scrub(
        &self,
        options: ScrubOptions,
        progress: impl FnMut(ScrubProgress) + Send + 'static,
    ) -> Result<ScrubReport, BlockError> {
        let store = self.clone();
        blocking(move || store.scrub_blocking(options, progress)).await
    }

    /// The blocking form of [`Self::scrub`].
    pub fn scrub_blocking(
        &self,
        options: ScrubOptions,
        mut progress: impl FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        let report = self.0.backend.scrub(options, &mut progress)?;
        // Background repair skips blocks that the backend still reports as present, so trigger read repair.
        for cid in report.damaged.iter().filter_map(|damage| damage.cid) {
            if self.contains(&cid)
                && let Err(error) = self.read(&cid)
            {
                tracing::error!(%cid, %error, "cannot repair the block");
            }
        }
        Ok(report)
    }
}

/// An offline external store does not count: asking the peers would hold up reads that they can serve.
fn should_fetch(local: &Result<Bytes, BlockError>) -> bool {
    match local {
        Err(BlockError::NotFound(_) | BlockError::Damaged { .. }) => true,
        Err(error @ BlockError::Io { .. }) => !error.is_unavailable(),
        _ => false,
    }
}
