//! Fetches missing replicas from a peer, concurrently and rate-limited.

use super::{REQUEST_TIMEOUT, Replication, digests, write_verified};
use crate::mesh::{Mesh, MeshError, Reply, Request};
use crate::options::RepairOptions;
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_block::hash;
use stead_block::{BlockStore, BlockWriter, PARTITIONS};
use stead_event::{Cid, NodeId, cids};
use stead_runtime::{Adjustable, blocking};
use tokio::time::Instant;

/// Maximum blocks per request.
const REQUEST_BLOCKS: usize = 4096;
/// Target bytes per request.
const REQUEST_BYTES: u64 = 1024 * 1024;
/// Requests in flight, so that network, hashing and disk overlap.
const CONCURRENT_REQUESTS: usize = 3;
/// Replies share one sync until they reach this size or age.
const SYNC_BYTES: u64 = 16 * 1024 * 1024;
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// CIDs per age lookup.
const NAMES: usize = 4096;
/// Missing CIDs to collect before fetching.
const GATHER: usize = 100_000;
/// A new member that lacks more blocks starts serving first, and is `syncing` until repair has fetched them.
const MAX_UNDEFERRED: usize = 10_000;

/// Fetches the missing replicas that `from` stores, and returns their count. If `membership` is given, the peer must
/// know that entry, or its listing would be incomplete. With `defer_data`, data blocks are skipped if there are many.
pub(crate) async fn fetch_all(
    replication: &Replication,
    (store, options): (&BlockStore, &Adjustable<RepairOptions>),
    from: &NodeId,
    membership: Option<(u64, u64)>,
    defer_data: bool,
) -> io::Result<u64> {
    // The comparison counts those blocks as stored.
    if replication.needs_sync.swap(false, Ordering::AcqRel) {
        let (unsynced, store) = (Unsynced(Some(&replication.needs_sync)), store.clone());
        blocking(move || store.sync()).await.map_err(io::Error::other)?;
        unsynced.clear();
    }
    let partitions = match membership {
        Some(membership) => differing(replication, store, from, membership).await?,
        None => None,
    };
    if partitions.as_ref().is_some_and(Vec::is_empty) {
        return Ok(0);
    }
    let list = |after| match (&partitions, membership) {
        (Some(partitions), Some(membership)) => Request::ListIn(partitions.clone(), after, membership),
        (_, Some(membership)) => Request::ListAt(after, membership),
        (_, None) => Request::List(after),
    };
    let (mut after, mut fetched) = (None, 0);
    loop {
        let mut missing = missing(replication, store, from, list, &mut after).await?;
        if defer_data && missing.len() > MAX_UNDEFERRED {
            missing.retain(|cid| cid.codec() != cids::RAW);
            // Listings are ordered by codec.
            let last_data = cids::from_digest(cids::RAW, [u8::MAX; 32]);
            after = after.map(|after| if after.codec() == cids::RAW { last_data } else { after });
        }
        let ages = skip_garbage(replication, store, from, &mut missing).await;
        if missing.is_empty() && after.is_none() {
            return Ok(fetched);
        }
        let before = replication.progress.now().missing;
        replication.progress.found(missing.len() as u64);
        let came = fetch_these(replication, (store, options), from, (missing, ages)).await;
        // A retry counts the missing blocks again.
        let left = replication.progress.now().missing.saturating_sub(before);
        replication.progress.asked(left, 0, 0);
        fetched += came?;
        if after.is_none() {
            return Ok(fetched);
        }
    }
}

/// The partitions in which `from` may have blocks that this node lacks; `None` if it refuses to compute digests.
async fn differing(
    replication: &Replication,
    store: &BlockStore,
    from: &NodeId,
    membership: (u64, u64),
) -> io::Result<Option<Vec<u16>>> {
    let mesh = replication.consensus.mesh().map_err(io::Error::other)?;
    // An offline peer is retried every few seconds, which must not cost a scan.
    mesh.reach(from).await.map_err(io::Error::other)?;
    let expected = replication.summary(store).await.map_err(io::Error::other)?.expected(from);
    let request = Request::Digests(digests::root(&expected), membership);
    // The peer's scan continues after a timeout, and a retry gets the result.
    match mesh.request(from, &request, REQUEST_TIMEOUT).await {
        Ok(Reply::Digests(None)) => Ok(Some(Vec::new())),
        Ok(Reply::Digests(Some(offered))) if offered.len() == PARTITIONS => {
            Ok(Some(digests::select(|index| offered[index] != expected[index])))
        }
        Ok(other) => Err(other.unexpected()),
        Err(MeshError::Refused { .. }) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Lists missing replicas that `from` stores, and advances the cursor `after`.
async fn missing(
    replication: &Replication,
    store: &BlockStore,
    from: &NodeId,
    list: impl Fn(Option<Cid>) -> Request,
    after: &mut Option<Cid>,
) -> io::Result<BTreeSet<Cid>> {
    let mesh = replication.consensus.mesh().map_err(io::Error::other)?;
    let mut missing = BTreeSet::new();
    while missing.len() < GATHER {
        let (names, next) = match mesh.request(from, &list(*after), REQUEST_TIMEOUT).await {
            Ok(Reply::List(names, next)) => (names, next),
            Ok(other) => return Err(other.unexpected()),
            Err(error) => return Err(io::Error::other(error)),
        };
        *after = next;
        missing.extend(names.into_iter().filter(|cid| !store.contains(cid)));
        if after.is_none() {
            break;
        }
    }
    Ok(missing)
}

/// Returns block ages from the peer. Removes from `missing` the blocks that local GC deleted and that were not used
/// since.
async fn skip_garbage(
    replication: &Replication,
    store: &BlockStore,
    from: &NodeId,
    missing: &mut BTreeSet<Cid>,
) -> BTreeMap<Cid, Duration> {
    let names: Vec<Cid> = missing.iter().copied().collect();
    let mut ages = BTreeMap::new();
    let Some(mesh) = replication.consensus.link.get() else {
        return ages;
    };
    for names in names.chunks(NAMES) {
        // If the peer is too old or times out, treat its blocks as new.
        let Ok(Reply::Ages(of)) = mesh.request(from, &Request::Ages(names.to_vec()), REQUEST_TIMEOUT).await
        else {
            break;
        };
        ages.extend(of.into_iter().map(|(cid, age)| (cid, Duration::from_secs(age))));
    }
    let is_garbage = |cid: &Cid| ages.get(cid).is_some_and(|age| store.has_collected(cid, *age));
    missing.retain(|cid| !is_garbage(cid));
    ages
}

async fn fetch_these(
    replication: &Replication,
    (store, options): (&BlockStore, &Adjustable<RepairOptions>),
    from: &NodeId,
    (missing, ages): (BTreeSet<Cid>, BTreeMap<Cid, Duration>),
) -> io::Result<u64> {
    let fetching = Fetching {
        replication,
        mesh: replication.consensus.mesh().map_err(io::Error::other)?,
        store,
        options,
        from,
        missing: Mutex::new(missing),
        ages: Arc::new(ages),
        due: Mutex::new(Instant::now()),
    };
    let counts = try_join_all((0..CONCURRENT_REQUESTS).map(|_| fetching.fetch_some())).await?;
    Ok(counts.into_iter().sum())
}

/// Sets [`Replication::needs_sync`] if it is dropped before it is cleared.
struct Unsynced<'a>(Option<&'a AtomicBool>);

impl Unsynced<'_> {
    fn clear(mut self) {
        self.0 = None;
    }
}

impl Drop for Unsynced<'_> {
    fn drop(&mut self) {
        if let Some(needs_sync) = self.0 {
            needs_sync.store(true, Ordering::Release);
        }
    }
}

/// A transfer from one peer.
struct Fetching<'a> {
    replication: &'a Replication,
    mesh: Arc<Mesh>,
    store: &'a BlockStore,
    options: &'a Adjustable<RepairOptions>,
    from: &'a NodeId,
    /// Blocks not yet requested.
    missing: Mutex<BTreeSet<Cid>>,
    ages: Arc<BTreeMap<Cid, Duration>>,
    /// When the rate limit allows the next request.
    due: Mutex<Instant>,
}

impl Fetching<'_> {
    /// Fetches until the queue is empty. Returns the number of blocks received.
    async fn fetch_some(&self) -> io::Result<u64> {
        // Start small: block sizes are unknown, and large replies time out on slow links.
        let (mut fetched, mut most) = (0, 1);
        while !self.missing.lock().is_empty() {
            let unsynced = Unsynced(Some(&self.replication.needs_sync));
            let (writer, count) = self.fetch_group(&mut most).await?;
            writer.finish().await.map_err(io::Error::other)?;
            unsynced.clear();
            fetched += count;
        }
        Ok(fetched)
    }

    /// Writes the blocks that share one sync, and returns their number. `most` is the size of the next request.
    async fn fetch_group(&self, most: &mut usize) -> io::Result<(BlockWriter, u64)> {
        let (mut writer, started) = (self.store.local_writer(), Instant::now());
        let (mut fetched, mut written) = (0, 0);
        while written < SYNC_BYTES && started.elapsed() < SYNC_INTERVAL {
            let (blocks, asked, size) = self.fetch_batch(most, started).await?;
            if asked == 0 && blocks.is_empty() {
                break;
            }
            let came;
            (writer, came) = self.write(writer, blocks).await?;
            self.replication.progress.asked(asked, came, size);
            (fetched, written) = (fetched + came, written + size);
        }
        Ok((writer, fetched))
    }

    /// Fetches the blocks that are hashed together. Also returns how many are no longer missing, and their size.
    async fn fetch_batch(
        &self,
        most: &mut usize,
        started: Instant,
    ) -> io::Result<(Vec<(Cid, Bytes)>, u64, u64)> {
        let (mut batch, mut batch_asked, mut batch_size) = (Vec::new(), 0, 0);
        loop {
            let wanted = self.next(*most);
            if wanted.is_empty() {
                break;
            }
            let request = Request::Get(wanted.clone());
            let blocks = match self.mesh.request(self.from, &request, REQUEST_TIMEOUT).await {
                Ok(Reply::Blocks(blocks)) => blocks,
                // The blocks that have arrived are written first, and the next batch repeats this request.
                _ if !batch.is_empty() => {
                    self.missing.lock().extend(wanted);
                    break;
                }
                Ok(other) => return Err(other.unexpected()),
                Err(error) => return Err(io::Error::other(error)),
            };
            let mut asked = wanted.len();
            let received: HashSet<&Cid> = blocks.iter().map(|(cid, _)| cid).collect();
            let left: Vec<Cid> = wanted.into_iter().filter(|cid| !received.contains(cid)).collect();
            // An empty reply means that the peer no longer has them, so do not retry.
            if left.len() < asked {
                asked -= left.len();
                self.missing.lock().extend(left);
            }
            let size: u64 = blocks.iter().map(|(_, bytes)| bytes.len() as u64).sum();
            *most = fitting(size, blocks.len()).unwrap_or(REQUEST_BLOCKS).min(*most * 2);
            batch.extend(blocks);
            (batch_asked, batch_size) = (batch_asked + asked as u64, batch_size + size);
            tokio::time::sleep_until(self.pace(size)).await;
            if hash::is_full_batch(batch.len(), batch_size) || started.elapsed() >= SYNC_INTERVAL {
                break;
            }
        }
        Ok((batch, batch_asked, batch_size))
    }

    fn next(&self, most: usize) -> Vec<Cid> {
        let mut missing = self.missing.lock();
        std::iter::from_fn(|| missing.pop_first()).take(most).collect()
    }

    /// Writes the valid blocks and returns their count.
    async fn write(
        &self,
        mut writer: BlockWriter,
        blocks: Vec<(Cid, Bytes)>,
    ) -> io::Result<(BlockWriter, u64)> {
        // The blocks keep their ages from the peer, so an earlier pass would seem to cover them.
        self.replication.last_pass.exclude(blocks.iter().map(|(cid, _)| *cid));

        let (ages, came) = (self.ages.clone(), blocks.len());
        let (wrong, writer) = blocking(move || (write_verified(&mut writer, blocks, &ages), writer)).await;
        let wrong = wrong.map_err(io::Error::other)?;
        for cid in &wrong {
            // Another peer may have a valid replica.
            tracing::warn!(node = %self.from, %cid, "discarding a block from a peer: the data does not match its CID");
        }
        Ok((writer, (came - wrong.len()) as u64))
    }

    /// Charges `size` bytes to the current rate limit. Returns the time of the next request.
    fn pace(&self, size: u64) -> Instant {
        let rate = self.options.get().bytes_per_second.max(1);
        let mut due = self.due.lock();
        *due += Duration::from_secs_f64(size as f64 / rate as f64);
        *due
    }
}

/// The next batch size, based on the last reply; `None` if that was empty.
fn fitting(size: u64, blocks: usize) -> Option<usize> {
    let fits = (REQUEST_BYTES * blocks as u64).checked_div(size)?;
    Some(usize::try_from(fits).unwrap_or(REQUEST_BLOCKS).clamp(1, REQUEST_BLOCKS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_size_follows_the_block_size() {
        assert_eq!(fitting(0, 0), None);
        assert_eq!(fitting(4 * REQUEST_BYTES, 4), Some(1));
        assert_eq!(fitting(REQUEST_BYTES, 10), Some(10));
        assert_eq!(fitting(64 * 100, 64), Some(REQUEST_BLOCKS));
    }
}
