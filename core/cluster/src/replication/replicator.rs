//! Connects the block store to peers: replicates writes, and fetches missing or damaged blocks.

use super::{REQUEST_TIMEOUT, Replication, others, stripes, write};
use crate::mesh::{Reply, Request};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;
use stead_block::{Batch, BlockStore, Fetched, PendingReplication, Replicator};
use stead_event::{Cid, NodeId, cids};
use stead_placement::rules;
use stead_runtime::TaskKind;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Retries when no peer returns the block.
const AGAIN: u32 = 2;
/// Timeout for a sleeping node to wake and return a block.
const WAKE_TIMEOUT: Duration = Duration::from_secs(45);
/// Delay before a hedged request to the next peer.
const HEDGE: Duration = Duration::from_millis(250);

/// The other members' block stores.
///
/// A remote read blocks a thread but cannot deadlock. It needs no other local pool thread, and peers serve it on
/// [`super::RPC_THREADS`], which never wait for another node.
pub(crate) struct MeshReplicator {
    replication: Weak<Replication>,
    runtime: Handle,
}

impl MeshReplicator {
    pub fn new(replication: Weak<Replication>, runtime: Handle) -> Self {
        Self { replication, runtime }
    }

    fn start(&self, store: &BlockStore, batch: Batch, use_reserve: bool) -> PendingReplication {
        let (answer, copying) = oneshot::channel();
        let Some(replication) =
            self.replication.upgrade().filter(|replication| !replication.consensus.alone())
        else {
            let _ = answer.send(Ok(()));
            return copying;
        };
        let store = store.clone();
        let _within = self.runtime.enter(); // the caller may be a thread of its own
        let tasks = replication.consensus.tasks.clone();
        tasks.spawn(TaskKind::Core, "copies-out", async move {
            let mut result = write::replicate(Request::Put, &replication, &store, &batch).await;
            if result.is_err() && use_reserve {
                result = write::replicate(Request::PutInReserve, &replication, &store, &batch).await;
            }
            let _ = answer.send(result);
        });
        copying
    }

    /// Sends hedged requests to the owners, then to the other peers. The first valid reply wins.
    async fn fetch_one(replication: &Replication, cid: Cid) -> Option<Fetched> {
        let epoch = replication.epoch();
        let owners = epoch.owners(&cid);
        let asleep = replication.consensus.sleepers();
        let mut ranked: Vec<NodeId> =
            owners.iter().filter(|node| **node != replication.consensus.node).cloned().collect();
        let rest = others(replication).into_iter().filter(|node| !owners.contains(node));
        ranked.extend(rest.collect::<Vec<_>>());
        ranked.retain(|node| !asleep.contains_key(node));
        // Prefer the local site, then owners.
        let sites = write::Sites::of(replication);
        ranked.sort_by_key(|node| (sites.is_remote(node), !owners.contains(node)));
        let everybody = ranked;
        let mut ranked = everybody.iter().cloned();
        let mut again = 0..AGAIN;
        let mut asking = FuturesUnordered::new();
        loop {
            if let Some(node) = ranked.next() {
                asking.push(fetch_from(replication, node, cid));
            } else if asking.is_empty() {
                let bytes = match stripes::fetch(replication, cid).await {
                    Some(bytes) => bytes,
                    // A peer counts as offline briefly while it reconnects.
                    None if !everybody.is_empty() && again.next().is_some() => {
                        tokio::time::sleep(HEDGE * 4).await;
                        ranked = everybody.iter().cloned();
                        continue;
                    }
                    None => from_sleepers(replication, asleep, cid).await?,
                };
                let keep = owners.contains(&replication.consensus.node);
                return Some(Fetched { bytes, keep });
            }
            let answered = tokio::time::timeout(HEDGE, asking.next()).await;
            if let Ok(Some(Some(bytes))) = answered {
                let keep = owners.contains(&replication.consensus.node);
                return Some(Fetched { bytes, keep });
            }
        }
    }
}

/// The last resort: wakes the sleeping members and retries until each has replied.
async fn from_sleepers(
    replication: &Replication,
    asleep: BTreeMap<NodeId, Vec<String>>,
    cid: Cid,
) -> Option<Bytes> {
    let mesh = replication.consensus.link.get()?;
    let cards = asleep.values().flatten().cloned().collect();
    let mut left: BTreeSet<NodeId> =
        asleep.into_keys().filter(|node| *node != replication.consensus.node).collect();
    if left.is_empty() {
        return None;
    }
    tracing::info!(%cid, "waking sleeping nodes that may store a required block");
    replication.call(cards).await;
    let asking = async {
        while !left.is_empty() {
            let asked = left.iter().cloned().map(|node| async move {
                let reply = mesh.request(&node, &Request::Get(vec![cid]), REQUEST_TIMEOUT).await;
                (node, reply)
            });
            let mut answers = asked.collect::<FuturesUnordered<_>>();
            while let Some((node, reply)) = answers.next().await {
                let Ok(Reply::Blocks(blocks)) = reply else {
                    continue;
                };
                let is_it = |(name, bytes): &(Cid, Bytes)| *name == cid && cids::verify(&cid, bytes);
                if let Some((_, bytes)) = blocks.into_iter().find(is_it) {
                    return Some(bytes);
                }
                left.remove(&node);
            }
            tokio::time::sleep(HEDGE * 4).await;
        }
        None
    };
    tokio::time::timeout(WAKE_TIMEOUT, asking).await.ok().flatten()
}

/// The disconnected members that may store a block, or the shards that rebuild it.
fn offline_holders(replication: &Replication, cid: &Cid) -> Vec<NodeId> {
    let consensus = &replication.consensus;
    let mut offline = others(replication);
    offline.retain(|node| consensus.link.get().is_none_or(|mesh| mesh.process(node).is_none()));

    let epoch = replication.epoch();
    let owners = epoch.owners(cid);
    if epoch.classes.is_piece(cid) {
        return offline;
    }
    if offline.iter().any(|node| owners.contains(node)) {
        offline.retain(|node| owners.contains(node));
        return offline;
    }

    // A former owner keeps a block until the new owners have it. Once this node is in sync, that leaves only the
    // members that it no longer compares with.
    if rules::is_in_sync_at(replication.progress.now().in_sync_at, epoch.membership) {
        let out = consensus.out();
        offline.retain(|node| out.contains(node));
    }
    offline
}

async fn fetch_from(replication: &Replication, node: NodeId, cid: Cid) -> Option<Bytes> {
    let mesh = replication.consensus.link.get()?;
    let Ok(Reply::Blocks(blocks)) = mesh.request(&node, &Request::Get(vec![cid]), REQUEST_TIMEOUT).await
    else {
        return None;
    };
    let (_, bytes) = blocks.into_iter().find(|(name, _)| *name == cid)?;
    let is_right = cids::verify(&cid, &bytes);
    if !is_right {
        tracing::warn!(%node, name = mesh.name(&node), %cid, "discarding a block from a peer: the data does not match its CID");
    }
    is_right.then_some(bytes)
}

impl Replicator for MeshReplicator {
    fn fetch(&self, cid: &Cid) -> Option<Fetched> {
        let replication = self.replication.upgrade()?;
        let (runtime, cid) = (self.runtime.clone(), *cid);
        let fetching = async move {
            if !replication.consensus.alone() {
                return Self::fetch_one(&replication, cid).await;
            }
            // The last remaining member may have enough shards to rebuild the block.
            let bytes = stripes::fetch(&replication, cid).await?;
            Some(Fetched { bytes, keep: true })
        };
        // Some reads run on async threads, which require `block_in_place`.
        if Handle::try_current().is_ok() {
            tokio::task::block_in_place(|| runtime.block_on(fetching))
        } else {
            runtime.block_on(fetching)
        }
    }

    fn offline_holders(&self, cid: &Cid) -> Vec<String> {
        let Some(replication) = self.replication.upgrade() else {
            return Vec::new();
        };
        let holders = offline_holders(&replication, cid);
        holders.iter().map(|node| replication.consensus.display_name(node)).collect()
    }

    fn replicate(&self, store: &BlockStore, batch: Batch) -> PendingReplication {
        self.start(store, batch, false)
    }

    fn replicate_with_reserve(&self, store: &BlockStore, batch: Batch) -> PendingReplication {
        self.start(store, batch, true)
    }
}
