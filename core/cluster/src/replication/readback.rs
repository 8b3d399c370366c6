//! Reads replicas back and checks their hashes, before another replica is given up.
//!
//! After a pass over all referenced blocks, a node trusts its index for the blocks that it stored before that pass.
//! So the removal that follows a drain reads only the new blocks.

use super::transfer::SEND_BYTES;
use super::{REQUEST_TIMEOUT, RPC_THREADS, Replication, keep};
use crate::mesh::{Mesh, MeshError, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockError, BlockStore};
use stead_event::{Cid, NodeId, cids};
use tokio::time::Instant;

/// How long a complete pass stays valid.
const PASS_VALIDITY: Duration = Duration::from_secs(12 * 3600);
/// How long one request reads. The reply covers the blocks up to there, so a slow disk causes no timeout.
const READ_SLICE: Duration = Duration::from_secs(2);
/// Block ages are in whole seconds.
const AGE_PRECISION: Duration = Duration::from_secs(1);
/// Bounds the memory for exceptions. More of them invalidate the pass.
const MAX_EXCEPTIONS: usize = 10_000;

/// The last complete pass over this node's replicas. It is not persisted, because disks can change between runs.
#[derive(Default)]
pub(crate) struct LastPass(Mutex<PassState>);

struct PassState {
    /// A pass that began earlier may have missed a change.
    invalidated: Instant,
    /// The start and the end of the pass.
    period: Option<(Instant, Instant)>,
    /// Blocks that need a read whatever their age.
    exceptions: HashSet<Cid>,
}

impl Default for PassState {
    fn default() -> Self {
        Self { invalidated: Instant::now(), period: None, exceptions: HashSet::new() }
    }
}

impl LastPass {
    /// Discards the last pass, and any that is running.
    fn invalidate(&self) {
        *self.0.lock() = PassState::default();
    }

    /// Excludes blocks from the last pass, and from any that is running.
    pub fn exclude(&self, names: impl IntoIterator<Item = Cid>) {
        let mut state = self.0.lock();
        state.exceptions.extend(names);
        if state.exceptions.len() > MAX_EXCEPTIONS {
            *state = PassState::default();
        }
    }

    /// Records a pass that has just ended.
    fn record(&self, duration: Duration) {
        let ended = Instant::now();
        let Some(began) = ended.checked_sub(duration) else {
            return;
        };

        // A pass that relied on the previous one skipped most blocks, so it must not extend the validity.
        let mut state = self.0.lock();
        let used_previous = state.period.is_some_and(|(_, previous)| began < previous + PASS_VALIDITY);
        if state.invalidated <= began && !used_previous {
            state.period = Some((began, ended));
        }
    }

    /// The blocks that need no second read. Blocking.
    fn covered(&self, store: &BlockStore, names: &[Cid]) -> Result<HashSet<Cid>, BlockError> {
        let state = self.0.lock();
        let Some((began, _)) = state.period.filter(|(_, ended)| ended.elapsed() < PASS_VALIDITY) else {
            return Ok(HashSet::new());
        };
        let candidates = Vec::from_iter(names.iter().copied().filter(|cid| !state.exceptions.contains(cid)));
        drop(state);

        let old = store.older_than(&candidates, began.elapsed() + AGE_PRECISION)?;
        Ok(old.into_iter().collect())
    }
}

impl Replication {
    /// Whether this node's replicas are intact. The result covers at least the first block.
    pub(crate) async fn read_back_local(self: &Arc<Self>, names: Vec<Cid>) -> io::Result<Vec<bool>> {
        let store = self.store()?;
        let replication = self.clone();
        let checked = RPC_THREADS.run(move || replication.check_slice(&store, &names)).await;
        checked.map_err(io::Error::other)
    }

    /// Blocking.
    fn check_slice(&self, store: &BlockStore, names: &[Cid]) -> Result<Vec<bool>, BlockError> {
        let present = store.has_each(names)?;
        let covered = self.last_pass.covered(store, names)?;

        let started = Instant::now();
        let mut intact = Vec::new();
        for (cid, is_present) in names.iter().zip(present) {
            // A block on an offline disk is not known to be missing.
            if !is_present
                && let error = store.explain(cid, BlockError::NotFound(*cid))
                && error.is_unavailable()
            {
                return Err(error);
            }

            intact.push(is_present && (covered.contains(cid) || self.check_block(store, cid)?));
            if started.elapsed() >= READ_SLICE {
                break;
            }
        }
        Ok(intact)
    }

    fn check_block(&self, store: &BlockStore, cid: &Cid) -> Result<bool, BlockError> {
        match store.read_verified(cid) {
            Ok(_) => return Ok(true),
            // Garbage collection has just deleted it.
            Err(BlockError::NotFound(_)) => return Ok(false),
            Err(BlockError::Damaged { .. }) => {}
            Err(error @ BlockError::Io { .. }) if !error.is_unavailable() => {}
            Err(error) => return Err(error),
        }

        tracing::warn!(%cid, "found a damaged replica");
        // Not every backend records the damage in its index.
        self.last_pass.exclude([*cid]);
        self.progress.request_repair();
        Ok(false)
    }

    /// Whether a member's replica of each block is intact.
    pub(crate) async fn read_back(self: &Arc<Self>, node: &NodeId, names: &[Cid]) -> io::Result<Vec<bool>> {
        let mut intact = Vec::with_capacity(names.len());
        while intact.len() < names.len() {
            let rest = &names[intact.len()..];
            let slice = match *node == self.consensus.node {
                true => self.read_back_local(rest.to_vec()).await?,
                false => self.read_back_remote(node, rest).await?,
            };
            if slice.is_empty() || slice.len() > rest.len() {
                return Err(io::Error::other("the reply does not match the request"));
            }
            intact.extend(slice);
        }
        Ok(intact)
    }

    async fn read_back_remote(&self, node: &NodeId, names: &[Cid]) -> io::Result<Vec<bool>> {
        let mesh = self.consensus.mesh().map_err(io::Error::other)?;
        match mesh.request(node, &Request::ReadBack(names.to_vec()), REQUEST_TIMEOUT).await {
            Ok(Reply::Has(intact)) => Ok(intact),
            Ok(Reply::Unreadable(reason)) => Err(io::Error::other(reason)),
            Ok(other) => Err(other.unexpected()),
            // Release 1d823f41 lacks the request, and its index alone proves nothing.
            Err(MeshError::Refused { .. }) => download_and_check(&mesh, node, names).await,
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// Tells a member that a complete pass took `duration`. With `None`, it discards its last pass.
    pub(crate) async fn report_pass(&self, node: &NodeId, duration: Option<Duration>) -> io::Result<()> {
        if *node == self.consensus.node {
            self.handle_pass(duration);
            return Ok(());
        }

        let mesh = self.consensus.mesh().map_err(io::Error::other)?;
        match mesh.request(node, &Request::ReadBackPass(duration), REQUEST_TIMEOUT).await {
            // A member that lacks the request remembers no passes.
            Ok(_) | Err(MeshError::Refused { .. }) => Ok(()),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    pub(crate) fn handle_pass(&self, duration: Option<Duration>) {
        match duration {
            Some(duration) => self.last_pass.record(duration),
            None => self.last_pass.invalidate(),
        }
    }

    /// Stores blocks durably on a member, from any intact replica or from parity. Skips blocks without a source.
    pub(crate) async fn restore_replicas(&self, node: &NodeId, names: &[Cid]) -> io::Result<()> {
        let store = self.store()?;
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        for &cid in names {
            let reading = store.clone();
            let local = RPC_THREADS.run(move || reading.read_verified(&cid)).await;
            match store.or_fetch(&cid, local).await {
                Ok(bytes) => {
                    batch_bytes += bytes.len();
                    batch.push((cid, bytes));
                }
                Err(error) => tracing::warn!(%cid, %error, "cannot repair a replica"),
            }

            if batch_bytes >= SEND_BYTES {
                self.store_on(node, std::mem::take(&mut batch)).await?;
                batch_bytes = 0;
            }
        }
        self.store_on(node, batch).await
    }

    async fn store_on(&self, node: &NodeId, blocks: Vec<(Cid, Bytes)>) -> io::Result<()> {
        if *node == self.consensus.node {
            let writer = self.store()?.local_writer();
            return RPC_THREADS.run(move || keep(writer, blocks)).await.map_err(io::Error::other);
        }

        let mesh = self.consensus.mesh().map_err(io::Error::other)?;
        match mesh.request(node, &Request::Put(blocks), REQUEST_TIMEOUT).await.map_err(io::Error::other)? {
            Reply::Done => Ok(()),
            other => Err(other.unexpected()),
        }
    }

    fn store(&self) -> io::Result<BlockStore> {
        let options = self.consensus.peer_options.as_ref();
        let store = options.map(|options| options.store.clone());
        store.ok_or_else(|| io::Error::other("this node was started without peer services"))
    }
}

/// Downloads one reply's worth of blocks and hashes them here. The result covers at least the first block.
async fn download_and_check(mesh: &Arc<Mesh>, node: &NodeId, names: &[Cid]) -> io::Result<Vec<bool>> {
    let reply = mesh.request(node, &Request::Get(names.to_vec()), REQUEST_TIMEOUT).await;
    let blocks = match reply.map_err(io::Error::other)? {
        Reply::Blocks(blocks) => blocks,
        other => return Err(other.unexpected()),
    };

    // The peer reads in order and skips unreadable blocks, so an empty reply means that it has none of them.
    let last = blocks.last().and_then(|(last, _)| names.iter().position(|cid| cid == last));
    let covered = last.map_or(names.len(), |index| index + 1);

    let verify = move || {
        let valid = blocks.into_iter().filter(|(cid, bytes)| cids::verify(cid, bytes));
        valid.map(|(cid, _)| cid).collect::<HashSet<Cid>>()
    };
    let intact = RPC_THREADS.run(verify).await;
    Ok(names[..covered].iter().map(|cid| intact.contains(cid)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_block::{Block, LocalOptions};
    use stead_runtime::Space;

    #[test]
    fn a_pass_covers_only_the_blocks_that_were_stored_before_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let packs = dir.path().join("blocks");
        let state = dir.path().join("state");
        let store = BlockStore::open(&packs, &state, LocalOptions::default(), Space::new(dir.path(), 0))
            .expect("opens");
        let put = |bytes: &'static [u8], age: u64| {
            let block = Block { cid: cids::raw(bytes), bytes: Bytes::from_static(bytes) };
            let mut writer = store.local_writer();
            writer.set_age(Duration::from_secs(age));
            writer.write_blocking(&block).expect("is written");
            writer.finish_blocking().expect("is stored");
            block.cid
        };

        let names = [put(b"old", 3600), put(b"fetched", 3600), put(b"new", 0)];
        let pass = LastPass::default();
        let covered = || pass.covered(&store, &names).expect("has an index");
        assert!(covered().is_empty());

        // This pass began before the node did.
        pass.record(Duration::from_secs(60));
        assert!(covered().is_empty());

        pass.0.lock().invalidated -= Duration::from_secs(10);
        pass.record(Duration::from_secs(5));
        pass.exclude([names[1]]);
        assert_eq!(covered(), HashSet::from([names[0]]));

        // A pass that relied on the first one does not replace it.
        let first = pass.0.lock().period;
        pass.record(Duration::ZERO);
        assert_eq!(pass.0.lock().period, first);

        pass.exclude((0..=MAX_EXCEPTIONS).map(|number| cids::raw(&number.to_be_bytes())));
        assert!(covered().is_empty());
    }
}
