//! Replicates blocks before the event that references them is appended.
//!
//! A write returns once a quorum of owners has the blocks. Other transfers continue, and failures become hints
//! ([`super::handoff`]). If one of two owners is offline, a third node stores a temporary replica. Each peer's queue
//! is bounded; overflow also becomes hints. A write waits for a peer that is known to be offline only if it needs that peer.

use super::transfer::{Put, send_as};
use super::{Replication, handoff, others, send, stripes};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{Batch, BlockError, BlockStore, Quorum};
use stead_event::{Cid, NodeId};
use stead_placement::rules::{AckPolicy, WriteQuorum};
use stead_runtime::TaskKind;
use tokio::sync::{Semaphore, mpsc};

/// Concurrent messages per peer, each about 4 MiB.
const AT_ONCE: usize = 4;
/// Queued batches per peer.
const WAITING: usize = 64;
/// Batches that may wait for their quorum at once. Further writers queue, instead of overflowing [`WAITING`] and failing.
const CONCURRENT_BATCHES: usize = 16;
/// Time for an offline peer to reconnect, and the interval at which a waiting write checks for such peers.
const RECONNECT_GRACE: Duration = Duration::from_millis(250);

/// Limits the transfers to each peer.
pub(crate) struct SendQueues(parking_lot::Mutex<HashMap<NodeId, SendQueue>>, Semaphore);

impl Default for SendQueues {
    fn default() -> Self {
        Self(Default::default(), Semaphore::new(CONCURRENT_BATCHES))
    }
}

#[derive(Clone)]
struct SendQueue {
    going: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
}

impl SendQueues {
    fn of(&self, node: &NodeId) -> SendQueue {
        let made = || SendQueue {
            going: Arc::new(Semaphore::new(AT_ONCE)),
            waiting: Arc::new(Semaphore::new(WAITING)),
        };
        self.0.lock().entry(node.clone()).or_insert_with(made).clone()
    }

    /// Whether no transfer is queued or running.
    pub fn are_idle(&self) -> bool {
        let queues = self.0.lock();
        queues.values().all(|queue| queue.waiting.available_permits() == WAITING)
    }
}

fn when(quorum: Quorum) -> AckPolicy {
    match quorum {
        Quorum::Majority => AckPolicy::Majority,
        Quorum::Local => AckPolicy::Local,
        Quorum::AcrossSites => AckPolicy::AcrossSites,
    }
}

/// The quorum state of a batch.
struct Waiting<'a> {
    batch: &'a Batch,
    needs: HashMap<Cid, WriteQuorum>,
    sites: Sites,
    /// The blocks that each peer acknowledged.
    have: BTreeMap<NodeId, BTreeSet<Cid>>,
}

/// The site of each node, if set.
pub(super) struct Sites {
    own: Option<String>,
    of: HashMap<NodeId, Option<String>>,
}

impl Sites {
    pub(super) fn of(replication: &Replication) -> Self {
        let map = replication.epoch();
        let nodes = map.placement.map().nodes.iter();
        let of: HashMap<NodeId, Option<String>> =
            nodes.map(|node| (NodeId(node.id.0.clone()), node.domains.site.clone())).collect();
        Self { own: of.get(&replication.consensus.node).cloned().flatten(), of }
    }

    /// Whether a node is known to be at another site.
    pub(super) fn is_remote(&self, node: &NodeId) -> bool {
        let site = self.of.get(node).and_then(Option::as_ref);
        matches!((&self.own, site), (Some(own), Some(site)) if own != site)
    }
}

impl<'a> Waiting<'a> {
    fn new(replication: &Replication, batch: &'a Batch) -> (Self, BTreeMap<NodeId, Vec<Cid>>) {
        let epoch = replication.epoch();
        let sites = Sites::of(replication);
        let elsewhere = others(replication).iter().any(|node| sites.is_remote(node));
        let stays = !replication.consensus.drains();
        let mut batches = stripes::batches(replication, &batch.stripes);
        let mut needs = HashMap::new();
        for cid in &batch.names {
            let copies = batch.copies.unwrap_or_else(|| epoch.classes.of(cid));
            let owners = epoch.placement.owners(cid, copies);
            let near = owners
                .iter()
                .filter(|node| **node != replication.consensus.node && !sites.is_remote(node))
                .count();
            let need =
                WriteQuorum::new(when(batch.quorum), copies.into(), (owners.len(), near), elsewhere, stays);
            needs.insert(*cid, need);
            for node in owners.into_iter().filter(|node| *node != replication.consensus.node) {
                batches.entry(node).or_default().push(*cid);
            }
        }
        let waiting = Self { batch, needs, sites, have: BTreeMap::new() };
        (waiting, batches)
    }

    /// Records an acknowledgement.
    fn note(&mut self, node: &NodeId, names: Vec<Cid>) {
        let far = self.sites.is_remote(node);
        for cid in &names {
            if let Some(need) = self.needs.get_mut(cid) {
                need.note(far);
            }
        }
        self.have.entry(node.clone()).or_default().extend(names);
    }

    fn is_met(&self) -> bool {
        self.needs.values().all(WriteQuorum::is_met) && stripes::are_met(&self.batch.stripes, &self.have)
    }

    /// Whether the write can succeed without further acknowledgements. Shards need one responsive peer to go to.
    fn can_proceed(&self) -> bool {
        self.needs.values().all(WriteQuorum::is_enough)
            && (self.batch.stripes.is_empty() || !self.have.is_empty())
    }

    /// Stores a temporary replica of blocks whose only other owner is offline.
    async fn stand_in(&mut self, replication: &Replication, store: &BlockStore, away: &BTreeSet<NodeId>) {
        let alone = self.needs.iter().filter(|(_, need)| need.is_alone());
        let alone: Vec<Cid> = alone.map(|(cid, _)| *cid).collect();
        if alone.is_empty() {
            return;
        }
        for node in others(replication).into_iter().filter(|node| !away.contains(node)) {
            if matches!(send(replication, store, &node, &alone).await, Ok(0)) {
                self.note(&node, alone);
                return;
            }
        }
    }

    /// The error if the quorum was not reached.
    fn unmet(&self) -> Option<BlockError> {
        let need = self.needs.values().find(|need| !need.is_enough())?;
        let WriteQuorum { have, enough, .. } = need;
        Some(BlockError::TooFewReplicas(match need.far {
            Some(false) if need.near >= *enough => {
                format!("{have} nodes have a replica, but none is at another site")
            }
            _ => format!("{have} of {enough} required replicas were written"),
        }))
    }
}

/// Sends blocks to their owners and waits for the quorum.
pub(super) async fn replicate(
    put: Put,
    replication: &Arc<Replication>,
    store: &BlockStore,
    batch: &Batch,
) -> Result<(), BlockError> {
    let _slot = replication.queues.1.acquire().await;
    let (mut waiting, batches) = Waiting::new(replication, batch);
    if waiting.is_met() && batches.is_empty() {
        return Ok(());
    }
    // One slot per peer, so that senders never block.
    let (answer, mut answers) = mpsc::channel(batches.len().max(1));
    let mut pending: BTreeSet<NodeId> = batches.keys().cloned().collect();
    for (node, names) in batches {
        begin(put, replication, store, node, names, answer.clone());
    }
    drop(answer);
    let mut away = BTreeSet::new();
    let mesh = replication.consensus.link.get();
    let is_offline = |node: &NodeId| mesh.is_some_and(|mesh| mesh.is_offline(node));
    while !waiting.is_met() {
        match tokio::time::timeout(RECONNECT_GRACE, answers.recv()).await {
            Ok(Some((node, acknowledged))) => {
                pending.remove(&node);
                match acknowledged {
                    Some(names) => waiting.note(&node, names),
                    None => drop(away.insert(node)),
                }
            }
            Ok(None) => break,
            Err(_) if waiting.can_proceed() && pending.iter().all(is_offline) => break,
            Err(_) => {}
        }
    }
    away.append(&mut pending);
    waiting.stand_in(replication, store, &away).await;
    if let Some(unmet) = waiting.unmet() {
        return Err(unmet);
    }
    stripes::hand_over(replication, store, &batch.stripes, &mut waiting.have, &away).await
}

/// Starts a transfer in a task. A failure becomes a hint.
fn begin(
    put: Put,
    replication: &Arc<Replication>,
    store: &BlockStore,
    node: NodeId,
    names: Vec<Cid>,
    answer: mpsc::Sender<(NodeId, Option<Vec<Cid>>)>,
) {
    let queue = replication.queues.of(&node);
    let Ok(place) = queue.waiting.try_acquire_owned() else {
        handoff::defer(replication, &node, &names, "too many transfers are queued");
        let _ = answer.try_send((node, None));
        return;
    };
    let (shared, store) = (replication.clone(), store.clone());
    replication
        .consensus
        .tasks
        .spawn(TaskKind::Core, "copies-to", async move {
            let going = queue.going.acquire_owned().await;
            let sent = send_as(put, &shared, &store, &node, &names).await;
            drop(going);
            let sent = match sent {
                Ok(0) => Some(names),
                // These do not count towards the quorum. The read marked them as lost, so the next write stores them
                // again.
                Ok(lost) => {
                    let name = shared.consensus.display_name(&node);
                    tracing::error!(%node, name, lost, "cannot replicate blocks that are unreadable on this node");
                    None
                }
                Err(error) => {
                    handoff::defer(&shared, &node, &names, error);
                    None
                }
            };
            // Release the slot only after the hint is recorded.
            drop(place);
            let _ = answer.try_send((node, sent));
        });
}
