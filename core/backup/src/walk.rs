//! Traversal of the blocks below a list of roots, shared by backup, verification and restore.

use crate::{Result, Root};
use bytes::Bytes;
use serde::Serialize;
use std::collections::{BTreeSet, HashSet};
use stead_block::hash;
use stead_block::{Block, BlockError, BlockStore, extents, ipld};
use stead_event::{Cid, cids};

/// Blocks requested at a time, which bounds memory.
const BATCH: usize = 16;
/// A smaller batch is not worth a thread.
const OVERLAP_BYTES: usize = 1 << 20;

/// An amount of data.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Totals {
    /// Number of blocks.
    pub blocks: u64,
    /// Their size.
    pub bytes: u64,
}

impl Totals {
    pub(crate) fn add(&mut self, block: &[u8]) {
        self.blocks += 1;
        self.bytes += block.len() as u64;
    }
}

/// Referenced blocks that could not be read.
#[derive(Clone, Debug, Default)]
pub struct Missing {
    /// The blocks.
    pub blocks: BTreeSet<Cid>,
    /// Names of the affected roots.
    pub names: BTreeSet<String>,
}

impl Missing {
    /// Records the result of a [`walk`], except for the expected gaps in partial pins.
    pub(crate) fn add(&mut self, gaps: Vec<(&Root, Cid)>, absent: &BTreeSet<Cid>) {
        for (root, cid) in gaps {
            if !(root.partial && absent.contains(&cid)) {
                self.blocks.insert(cid);
                self.names.insert(root.name.clone());
            }
        }
    }
}

/// Visits all blocks below `roots` and returns those for which `load` gave `None`. Leaves have no links, so `load` may
/// return empty bytes for them.
pub(crate) fn walk(
    roots: &[Root],
    mut load: impl FnMut(&[Cid]) -> Result<Vec<Option<Bytes>>>,
) -> Result<Vec<(&Root, Cid)>> {
    // The versions of a file share most of their extent nodes. Only gaps need each root's own walk.
    let mut shared = HashSet::new();
    let gaps = walk_once(roots, &mut load, Some(&mut shared))?;
    match shared.is_empty() || gaps.is_empty() {
        true => Ok(gaps),
        false => walk_once(roots, &mut load, None),
    }
}

/// With `shared`, only the first root to reach an extent node descends into it.
fn walk_once<'a>(
    roots: &'a [Root],
    load: &mut impl FnMut(&[Cid]) -> Result<Vec<Option<Bytes>>>,
    mut shared: Option<&mut HashSet<Option<[u8; 32]>>>,
) -> Result<Vec<(&'a Root, Cid)>> {
    let mut stack: Vec<_> = roots.iter().map(|root| root.cid).enumerate().rev().collect();
    let (mut expanded, mut gaps) = (HashSet::new(), Vec::new());
    while !stack.is_empty() {
        let batch = stack.drain(stack.len().saturating_sub(BATCH)..).rev();
        let batch: Vec<_> = batch.filter(|entry| is_leaf(&entry.1) || expanded.insert(*entry)).collect();
        let storable = |cid: &Cid| cids::digest(cid).is_some() && u16::try_from(cid.codec()).is_ok();
        let wanted: Vec<Cid> = batch.iter().map(|(_, cid)| *cid).filter(storable).collect();
        let mut loaded = load(&wanted)?.into_iter();
        for (root, cid) in batch {
            let bytes = if storable(&cid) { loaded.next().flatten() } else { ipld::inline(&cid) };
            let is_node = storable(&cid) && bytes.as_ref().is_some_and(|bytes| extents::is_node(&cid, bytes));
            if is_node && shared.as_mut().is_some_and(|shared| !shared.insert(cids::digest(&cid))) {
                continue;
            }
            match bytes.and_then(|bytes| ipld::links(&cid, &bytes).ok()) {
                Some(links) => stack.extend(links.into_iter().rev().map(|link| (root, link))),
                None => gaps.push((&roots[root], cid)),
            }
        }
    }
    Ok(gaps)
}

pub(crate) fn is_leaf(cid: &Cid) -> bool {
    cid.codec() == cids::RAW
}

/// Reads a block and checks its hash. Returns `None` if it is missing or damaged.
pub(crate) fn read(store: &BlockStore, cid: &Cid) -> Result<Option<Bytes>> {
    Ok(read_unverified(store, cid)?.filter(|bytes| cids::verify(cid, bytes)))
}

/// [`read`] for a batch.
pub(crate) fn read_all(store: &BlockStore, wanted: &[Cid]) -> Result<Vec<Option<Bytes>>> {
    let blocks = wanted.iter().map(|cid| read_unverified(store, cid));
    Ok(verified(wanted, blocks.collect::<Result<_>>()?))
}

/// Drops the blocks that do not match their CIDs.
pub(crate) fn verified(wanted: &[Cid], blocks: Vec<Option<Bytes>>) -> Vec<Option<Bytes>> {
    let contents = blocks.iter().map(|bytes| bytes.as_deref().unwrap_or_default());
    let matches = hash::verify_each(wanted.iter().zip(contents));
    let checked = blocks.into_iter().zip(matches);
    checked.map(|(bytes, matches)| bytes.filter(|_| matches)).collect()
}

fn read_unverified(store: &BlockStore, cid: &Cid) -> Result<Option<Bytes>> {
    let mut read = store.read_local(cid);
    if matches!(read, Err(BlockError::IndexRebuilding)) {
        // A flush waits for the rebuild.
        store.close()?;
        read = store.read_local(cid);
    }
    match read {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.is_unavailable() => Err(error.into()),
        Err(BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::Io { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Like [`read`], but trusts the index for leaves and returns empty bytes for them.
pub(crate) fn probe(store: &BlockStore, cid: &Cid) -> Result<Option<Bytes>> {
    if is_leaf(cid) && store.contains(cid) {
        return Ok(Some(Bytes::new()));
    }
    read(store, cid)
}

/// Copies blocks into a store that lacks them. The caller calls [`Self::flush`], and syncs the store.
pub(crate) struct Copier<'a> {
    pub target: &'a BlockStore,
    /// [`read`] or [`probe`].
    pub lookup: fn(&BlockStore, &Cid) -> Result<Option<Bytes>>,
    pub copied: Totals,
    pub progress: crate::Progress<'a>,
    /// Blocks that are written while the next batch is fetched.
    pub pending: Vec<Block>,
}

impl Copier<'_> {
    /// A `load` function for [`walk`]. `fetch` must return only blocks that match their CID.
    pub fn load(
        &mut self,
        batch: &[Cid],
        fetch: impl FnOnce(&[Cid]) -> Result<Vec<Option<Bytes>>>,
    ) -> Result<Vec<Option<Bytes>>> {
        let found = batch.iter().map(|cid| (self.lookup)(self.target, cid));
        let mut found = found.collect::<Result<Vec<_>>>()?;
        let (wanted, slots): (Vec<Cid>, Vec<_>) =
            batch.iter().copied().zip(&mut found).filter(|(_, slot)| slot.is_none()).unzip();
        let fetched = match self.pending.is_empty() {
            true => fetch(&wanted),
            false => std::thread::scope(|scope| {
                let writing = scope.spawn(|| write(self.target, &mut self.pending, &mut self.copied));
                let fetched = fetch(&wanted);
                writing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(fetched)
            }),
        };
        for ((bytes, cid), slot) in fetched?.into_iter().zip(wanted).zip(slots) {
            slot.clone_from(&bytes);
            self.pending.extend(bytes.map(|bytes| Block { cid, bytes }));
        }
        if self.pending.iter().map(|block| block.bytes.len()).sum::<usize>() < OVERLAP_BYTES {
            self.flush()?;
        }
        (self.progress)(self.copied);
        Ok(found)
    }

    /// Writes the pending blocks.
    pub fn flush(&mut self) -> Result<()> {
        write(self.target, &mut self.pending, &mut self.copied)
    }
}

fn write(target: &BlockStore, blocks: &mut Vec<Block>, copied: &mut Totals) -> Result<()> {
    let mut writer = target.local_writer();
    for block in blocks.drain(..).filter(|block| !target.contains(&block.cid)) {
        copied.add(&block.bytes);
        writer.write_blocking(&block)?;
    }
    Ok(())
}
