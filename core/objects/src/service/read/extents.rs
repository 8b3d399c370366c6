//! Reads ranges of extent trees. Each block of a range is read once, however many slices of it the range has.

use super::LeafCache;
use crate::ReadContext;
use crate::service::cipher::{Runs, Secret};
use crate::service::{ObjectError, Reader};
use crate::transfer::{BLOCK_BYTES, Batch, Download};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::HashMap;
use std::ops::Range;
use stead_block::extents::{Extent, Extents, is_tree};
use stead_block::{BlockError, BlockStore};
use stead_event::{Cid, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::blocking;
use stead_view::ObjectRecord;

/// Concurrent requests for the blocks of one range that are not on this node.
const MAX_FETCHES: usize = 8;

/// The extents of a range, and their blocks.
#[derive(Default)]
pub(in crate::service) struct Loaded {
    extents: Vec<Extent>,
    blocks: HashMap<Cid, Bytes>,
    missing: HashMap<Cid, BlockError>,
}

impl Loaded {
    /// Reads the blocks that are on this node.
    pub fn new(
        extents: impl Iterator<Item = Result<Extent, BlockError>>,
        read_local: impl Fn(&Cid) -> Result<Bytes, BlockError>,
    ) -> Result<Self, ObjectError> {
        let mut loaded = Self::default();
        for extent in extents {
            let extent = extent?;
            loaded.extents.push(extent);
            if let Some(cid) = extent.slice().map(|slice| slice.cid())
                && !loaded.blocks.contains_key(&cid)
                && !loaded.missing.contains_key(&cid)
            {
                match read_local(&cid) {
                    Ok(bytes) => drop(loaded.blocks.insert(cid, bytes)),
                    Err(error) => drop(loaded.missing.insert(cid, error)),
                }
            }
        }
        Ok(loaded)
    }

    /// Blocking.
    fn of_file(store: &BlockStore, root: Cid, size: u64, range: Range<u64>) -> Result<Self, ObjectError> {
        let extents = Extents::new(|cid: &Cid| store.read(cid), root, size, range);
        Self::new(extents, |cid| store.read_local(cid))
    }

    /// Gets the other blocks from external stores and peers.
    pub async fn fetch(&mut self, store: &BlockStore) -> Result<(), ObjectError> {
        let fetches = stream::iter(std::mem::take(&mut self.missing)).map(|(cid, error)| {
            let store = store.clone();
            async move { store.or_fetch(&cid, Err(error)).await.map(|bytes| (cid, bytes)) }
        });
        let fetched: Vec<_> = fetches.buffer_unordered(MAX_FETCHES).boxed().try_collect().await?;
        self.blocks.extend(fetched);
        Ok(())
    }

    /// Joins and decrypts the extents. A single unencrypted slice is not copied.
    pub fn assemble(self, secret: Option<&Secret>) -> Result<Bytes, ObjectError> {
        let len: usize = self.extents.iter().map(|extent| extent.len as usize).sum();
        let mut bytes = Vec::new();
        for extent in &self.extents {
            let start = bytes.len();
            let Some(slice) = extent.slice() else {
                bytes.resize(start + extent.len as usize, 0);
                continue;
            };
            let cid = slice.cid();
            let stored = extent.bytes(self.blocks.get(&cid).ok_or(BlockError::NotFound(cid))?)?;
            if stored.len() == len && slice.key.is_none() {
                return Ok(stored);
            }
            bytes.reserve_exact(len - start);
            bytes.extend_from_slice(&stored);
            if let Some((salt, offset)) = slice.key {
                let no_key = || ObjectError::Damaged("an encrypted extent in an unencrypted object".into());
                let cipher = secret.ok_or_else(no_key)?.cipher(&salt);
                cipher.apply(offset + u64::from(slice.skip), &mut bytes[start..]);
            }
        }
        Ok(bytes.into())
    }
}

/// Reads an extent tree in aligned batches of one block's size.
struct Source {
    context: ReadContext,
    root: Cid,
    size: u64,
    range: Range<u64>,
    secret: Option<Secret>,
}

impl Source {
    async fn next(mut self) -> Result<Option<(Batch, Self)>, ObjectError> {
        if self.range.is_empty() {
            return Ok(None);
        }
        let end = (self.range.start + 1).next_multiple_of(BLOCK_BYTES as u64).min(self.range.end);
        let range = std::mem::replace(&mut self.range.start, end)..end;
        let (context, root, size) = (self.context.clone(), self.root, self.size);
        let (budget, store) = (context.transfers(), context.store.clone());
        let memory = size.min(BLOCK_BYTES as u64) as usize;
        // The blocks and the result are in memory together.
        let mut work = budget.work(2 * memory).await;
        let mut loaded = blocking(move || Loaded::of_file(&store, root, size, range)).await?;
        if !loaded.missing.is_empty() {
            // A slow peer or store must not hold the budget of local reads.
            drop(work);
            let _turn = budget.remote(memory).await;
            loaded.fetch(&context.store).await?;
            work = budget.work(2 * memory).await;
        }
        let pieces = vec![loaded.assemble(self.secret.as_ref())?];
        Ok(Some((Batch { pieces, memory, work }, self)))
    }
}

impl Reader {
    /// The plaintext of a range of an extent tree.
    pub(super) async fn open_extents(
        &self,
        root: Cid,
        size: u64,
        range: Range<u64>,
        secret: Option<Secret>,
    ) -> Result<Download, ObjectError> {
        let (context, length) = (&self.context, range.end - range.start);
        let source = Source { context: context.clone(), root, size, range, secret };
        let batches = stream::try_unfold(source, Source::next).boxed();
        Download::start(batches, Some(length), context.transfers(), &context.tasks).await
    }

    /// Reads the part of a range that is inside a version which the caller may read. This bypasses the transfer budget,
    /// so the caller must limit the length and the number of concurrent calls. A sequential reader passes its `cache`.
    pub async fn read_range(
        &self,
        record: &ObjectRecord,
        range: Range<u64>,
        cache: Option<LeafCache>,
    ) -> Result<Bytes, ObjectError> {
        let (root, size, store) = (root_of(record)?, record.size, self.context.store.clone());
        let (runs, start) = (Runs::of(record, &self.context.secrets, None)?, range.start);
        let load = move || match cache.and_then(|cache| cache.leaves(&store, root, size, &range)) {
            Some(leaves) => Loaded::new(leaves.into_iter().map(Ok), |cid| store.read_local(cid)),
            None => Loaded::of_file(&store, root, size, range),
        };
        let is_small = root.codec() == cids::RAW && size <= INLINE_MAX as u64;
        let mut loaded = if is_small { load() } else { blocking(load).await }?;
        loaded.fetch(&self.context.store).await?;
        match runs {
            Some(runs) if !is_tree(&root) => Ok(runs.from(start).next(loaded.assemble(None)?)),
            runs => loaded.assemble(runs.as_ref().map(Runs::secret)),
        }
    }

    /// The first offset at or after `offset` that is data, or that is a hole. The end of the object counts as a hole.
    /// Returns `None` if there is none, or if `offset` is not inside the object.
    pub async fn seek(
        &self,
        record: &ObjectRecord,
        offset: u64,
        for_data: bool,
    ) -> Result<Option<u64>, ObjectError> {
        let (root, size, store) = (root_of(record)?, record.size, self.context.store.clone());
        if offset >= size || !is_tree(&root) {
            return Ok((offset < size).then_some(if for_data { offset } else { size }));
        }
        blocking(move || {
            for extent in Extents::new(|cid: &Cid| store.read(cid), root, size, offset..size) {
                let extent = extent?;
                if extent.is_hole() != for_data {
                    return Ok(Some(extent.start));
                }
            }
            Ok((!for_data).then_some(size))
        })
        .await
    }
}

pub(super) fn root_of(record: &ObjectRecord) -> Result<Cid, ObjectError> {
    record.cid.ok_or_else(|| ObjectError::Damaged("an object without a CID".into()))
}
