//! Blocks to bodies: which state, which bytes, and bodies that are ready at once or read ahead.

mod extents;
mod leaf_cache;

pub(super) use extents::Loaded;
pub use leaf_cache::LeafCache;

use super::cipher::Runs;
use super::{ByteRange, CustomerKey, GetRequest, ObjectError, Opened, Reader};
use crate::ReadContext;
use crate::bucket_history::{check_bucket_kept, check_not_discarded};
use crate::transfer::Lease;
use crate::transfer::{BLOCK_BYTES, Batch, Download, FRAME_BYTES};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt, stream};
use http_body::Frame;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};
use stead_block::BlockError;
use stead_block::extents::is_tree;
use stead_block::unixfs::Leaves;
use stead_event::body::Versioning;
use stead_event::{Cid, Position, Timestamp, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::TaskKind;
use stead_runtime::blocking;
use stead_view::{Names, ObjectRecord};

/// The maximum attempts to pin an object that keeps changing.
const PIN_TRIES: u32 = 16;

/// Fails with [`ObjectError::HistoryExpired`] if GC has removed states that existed at this position. `what` names the
/// requested item in the error.
pub fn check_kept(names: &Names, at: Position, what: &str) -> Result<(), ObjectError> {
    let Some(before) = names.pruned_before()? else {
        return Ok(());
    };
    // States that were current at the last event before that time were superseded later, so they remain. Earlier ones
    // may be gone.
    let last_dropped = Timestamp::from_micros(before.as_micros().saturating_sub(1));
    if at >= names.position_at(last_dropped)? {
        return Ok(());
    }
    let what = what.to_owned();
    Err(ObjectError::HistoryExpired { what, at, before })
}

impl Reader {
    /// [`Self::head`] without authorization.
    pub(super) fn lookup(&self, request: &GetRequest<'_>) -> Result<ObjectRecord, ObjectError> {
        let GetRequest { bucket, key, version, at, .. } = *request;
        let names = self.context.views.names()?;
        let found = match (version, at) {
            (Some(version), _) => names.version(bucket, key, version)?,
            (None, Some(position)) => names.object_at(bucket, key, position)?,
            (None, None) => names.object(bucket, key)?,
        };
        if let (Some(record), None, Some(at)) = (&found, version, at)
            && names.bucket_at(bucket, at)?.is_some_and(|then| then.versioning != Versioning::Off)
            && record.seq < at
        {
            // A discarded version may have hidden the one that was found.
            check_not_discarded(&names, bucket, key, at)?;
        }
        match (found, version) {
            (Some(record), _) if !record.marker => Ok(record),
            (Some(record), _) => Err(ObjectError::DeleteMarker {
                bucket: bucket.into(),
                key: key.into(),
                version: record.version_id().into(),
                named: version.is_some(),
                made: record.at,
            }),
            (None, _) if at.is_none() && names.bucket(bucket)?.is_none() => {
                Err(ObjectError::NoSuchBucket(bucket.into()))
            }
            (None, Some(version)) => Err(ObjectError::NoSuchVersion {
                bucket: bucket.into(),
                key: key.into(),
                version: version.chars().take(100).collect(),
            }),
            (None, None) => {
                if let Some(at) = at {
                    check_bucket_kept(&names, bucket, key, at)?;
                }
                Err(ObjectError::NoSuchKey { bucket: bucket.into(), key: key.into() })
            }
        }
    }

    /// Like [`Self::head`], with a pin that protects the object's blocks from GC.
    pub(super) fn pinned(
        &self,
        request: &GetRequest<'_>,
    ) -> Result<(ObjectRecord, stead_block::Pin), ObjectError> {
        let mut record = self.head(request)?;
        for _ in 0..PIN_TRIES {
            let pin = self.context.store.pin(record.cid.as_slice());
            // If the object still exists, it is a root of any GC run that missed the pin.
            let again = self.head(request)?;
            if again.event == record.event {
                return Ok((again, pin));
            }
            record = again;
        }
        Err(ObjectError::Busy)
    }

    /// Fails unless `key` is the customer key that the object requires.
    pub fn check_key(&self, record: &ObjectRecord, key: Option<&CustomerKey>) -> Result<(), ObjectError> {
        Runs::of(record, &self.context.secrets, key).map(drop)
    }

    /// Opens the data of a record from [`Self::head`]. `key` is required for an SSE-C object.
    ///
    /// An unsatisfiable range is [`ObjectError::Range`]. The first block is read and verified before this returns, so
    /// damage there fails the request instead of truncating the response.
    pub async fn body(
        &self,
        record: &ObjectRecord,
        range: Option<ByteRange>,
        key: Option<&CustomerKey>,
    ) -> Result<Opened, ObjectError> {
        let size = record.size;
        let runs = Runs::of(record, &self.context.secrets, key)?;
        let range = match range {
            None => 0..size,
            Some(range) => range.resolve(size).ok_or(ObjectError::Range { size })?,
        };
        let root = extents::root_of(record)?;
        // GC may run during the download. A small block is read at once, so it needs no guard.
        let is_small = root.codec() == cids::RAW && size <= INLINE_MAX as u64;
        let guard = (!is_small).then(|| self.context.store.guard(record.roots()));

        let body = ObjectBody { _guard: guard, ..self.open_body(root, size, range.clone(), runs).await? };
        Ok(Opened { range, size, body })
    }

    async fn open_body(
        &self,
        root: Cid,
        size: u64,
        range: Range<u64>,
        runs: Option<Runs>,
    ) -> Result<ObjectBody, ObjectError> {
        if is_tree(&root) {
            let secret = runs.map(|runs| runs.secret().clone());
            let download = Box::pin(self.open_extents(root, size, range, secret)).await?;
            return Ok(ObjectBody { download, runs: None, _guard: None });
        }
        Ok(ObjectBody {
            runs: runs.map(|runs| runs.from(range.start)),
            download: self.open(root, size, range).await?,
            _guard: None,
        })
    }

    #[allow(clippy::result_large_err)] // the closures' error is the block store's own
    async fn open(&self, cid: Cid, size: u64, range: Range<u64>) -> Result<Download, ObjectError> {
        let context = &self.context;
        let store = context.store.clone();
        if range.is_empty() {
            return Ok(Download::of(Bytes::new()));
        }
        if cid.codec() == cids::RAW && size <= INLINE_MAX as u64 {
            // One small block, most likely in the page cache: a hop would cost more than the read.
            let bytes = store.or_fetch(&cid, store.read_local(&cid)).await?;
            return slice(&cid, bytes, range).map(Download::of);
        }
        let length = range.end - range.start;
        let source = Source {
            context: context.clone(),
            leaves: Box::new(Leaves::new(move |cid: &Cid| store.read(cid), cid, size, Some(range))),
            block_bytes: size.min(BLOCK_BYTES as u64) as usize,
            ahead: VecDeque::new(),
        };
        let batches = stream::try_unfold(source, Source::next).boxed();
        Download::start(batches, Some(length), context.transfers(), &context.tasks).await
    }
}

fn slice(cid: &Cid, bytes: Bytes, range: Range<u64>) -> Result<Bytes, ObjectError> {
    let whole = range.start == 0 && range.end == bytes.len() as u64;
    if whole {
        return Ok(bytes);
    }
    if range.end > bytes.len() as u64 {
        return Err(ObjectError::Damaged(format!("block {cid} is shorter than its object")));
    }
    // Both ends lie within the block, whose length is a usize.
    Ok(bytes.slice(range.start as usize..range.end as usize))
}

type NextLeaf = Result<stead_block::unixfs::Leaf, BlockError>;
type LeafIterator = Box<dyn Iterator<Item = NextLeaf> + Send>;
type Prefetch = tokio::task::JoinHandle<(Result<Bytes, BlockError>, Lease)>;

/// Concurrent reads hide the latency of an external store.
const PREFETCH_BLOCKS: usize = 3;

/// Reads the leaves of an object, each under a work lease.
struct Source {
    context: ReadContext,
    leaves: LeafIterator,
    block_bytes: usize,
    ahead: VecDeque<(NextLeaf, Option<Prefetch>)>,
}

impl Source {
    /// Starts reading the next leaves from their external store, while memory is plentiful. Blocking.
    fn prefetch(&mut self) {
        let (store, tasks) = (&self.context.store, &self.context.tasks);
        while self.ahead.len() < PREFETCH_BLOCKS
            && let Some(lease) = self.context.transfers().try_read_ahead(self.block_bytes)
            && let Some(leaf) = self.leaves.next()
        {
            let missing = leaf.as_ref().ok().filter(|leaf| !store.contains(&leaf.cid));
            let read = missing.and_then(|leaf| store.read_external(&leaf.cid));
            let task =
                read.map(|read| tasks.spawn(TaskKind::Background, "prefetch", async { (read.await, lease) }));
            self.ahead.push_back((leaf, task));
        }
    }

    fn next(mut self) -> BoxFuture<'static, Result<Option<(Batch, Self)>, ObjectError>> {
        Box::pin(async move {
            let context = self.context.clone();
            let budget = context.transfers();
            let mut work = budget.work(self.block_bytes).await;
            let next = blocking(move || {
                let (leaf, prefetched) =
                    self.ahead.pop_front().or_else(|| Some((self.leaves.next()?, None)))?;
                Some(leaf.map(|leaf| {
                    let block = self.context.store.read_local(&leaf.cid);
                    if block.is_err() && self.context.store.stored_size(&leaf.cid).is_some() {
                        self.prefetch();
                    }
                    (block, leaf, prefetched, self)
                }))
            });
            let Some((mut block, leaf, prefetched, source)) = next.await.transpose()? else {
                return Ok(None);
            };
            let memory = leaf.size as usize;
            if block.is_err() {
                drop(work);
                // A slow external store must not hold the budget of other reads. It limits its own requests.
                if let Some(task) = prefetched
                    && let Ok((result, _lease)) = task.await
                {
                    block = result;
                } else if let Some(read) = context.store.read_external(&leaf.cid) {
                    block = read.await;
                }
                let _turn = match block.is_err() {
                    true => Some(budget.remote(memory).await),
                    false => None,
                };
                work = budget.work(memory).await;
                block = context.store.or_fetch(&leaf.cid, block).await;
            }
            let pieces = vec![slice(&leaf.cid, block?, leaf.slice)?];
            Ok(Some((Batch { pieces, memory, work }, source)))
        })
    }
}

/// The bytes of an object. Small ones are ready at once; large ones are read ahead off the async threads.
pub struct ObjectBody {
    download: Download,
    /// Decrypts the data, if it is encrypted.
    runs: Option<Runs>,
    _guard: Option<stead_block::ReadGuard>,
}

impl ObjectBody {
    /// The number of remaining bytes.
    pub fn remaining(&self) -> u64 {
        self.download.remaining().unwrap_or(0)
    }

    /// All bytes at once, where they are in memory already (an object of one block). Decrypted bytes are a copy
    /// outside the transfer budget: servers should stream anything larger than [`FRAME_BYTES`].
    pub fn take_small(&mut self) -> Option<Bytes> {
        self.download.take_whole().map(|bytes| self.plain(bytes))
    }

    /// Like [`Self::take_small`], only for bodies of at most [`FRAME_BYTES`].
    pub fn take_frame(&mut self) -> Option<Bytes> {
        (self.remaining() <= FRAME_BYTES as u64).then(|| self.take_small())?
    }

    fn plain(&mut self, bytes: Bytes) -> Bytes {
        match &mut self.runs {
            None => bytes,
            Some(runs) => runs.next(bytes),
        }
    }
}

impl Stream for ObjectBody {
    type Item = Result<Bytes, ObjectError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Decryption copies, and the copy is outside the budget.
        let max = self.runs.as_ref().map_or(usize::MAX, |_| FRAME_BYTES);
        self.download.poll_frame(cx, max).map_ok(|bytes| self.plain(bytes))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (usize::from(self.remaining() > 0), None)
    }
}

impl http_body::Body for ObjectBody {
    type Data = Bytes;
    type Error = ObjectError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ObjectError>>> {
        self.poll_next(cx).map_ok(Frame::data)
    }

    fn is_end_stream(&self) -> bool {
        self.download.is_finished()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        http_body::SizeHint::with_exact(self.remaining())
    }
}

impl Reader {
    /// Reads all bytes of an object whose blocks are stored, but whose event is not committed yet.
    pub(super) async fn read_uncommitted(
        &self,
        cid: Cid,
        size: u64,
        runs: Option<Runs>,
    ) -> Result<Bytes, ObjectError> {
        self.open_body(cid, size, 0..size, runs).await?.into_bytes().await
    }
}

impl ObjectBody {
    /// Reads the remaining bytes into memory, outside the transfer budget. Check their size first.
    pub async fn into_bytes(mut self) -> Result<Bytes, ObjectError> {
        let mut all = Vec::with_capacity(self.remaining() as usize);
        while let Some(bytes) = self.next().await {
            all.extend_from_slice(&bytes?);
        }
        Ok(all.into())
    }
}
