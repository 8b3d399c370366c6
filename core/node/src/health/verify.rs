//! Counts the intact replicas that remain without a leaving member, and repairs the others from that member.

use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use stead_client::wire;
use stead_cluster::{BlockPlacement, NodeStatus, RaftLog};
use stead_event::{Cid, NodeId};
use stead_module::api::Progress;
use tokio::time::Instant;

/// Whether each node's replica of each block of a batch is intact.
type Replicas = BTreeMap<NodeId, Vec<bool>>;

/// One pass over the replicas of the remaining members.
pub(crate) struct Verifier {
    raft: Arc<RaftLog>,
    leaving: NodeId,
    /// Whether the leaving member can still be a source.
    is_leaving_online: bool,
    /// Whether the leaving member has failed to say what it has, as it does with an offline disk.
    has_leaving_failed: bool,
    /// The other online data nodes. A node is dropped after its first failure.
    remaining: Vec<NodeId>,
    /// Whether every other data node has answered so far.
    is_complete: bool,
    /// The members that placement may list, but that receive no replicas.
    retired: BTreeSet<NodeId>,
    /// The blocks of the last batch of which the leaving member has no intact replica either.
    unaffected: HashSet<Cid>,
    started: Instant,
    progress: Progress,
    totals: wire::VerifiedReplicas,
    /// The first failure of a remaining member.
    failure: Option<String>,
}

impl Verifier {
    pub fn new(raft: Arc<RaftLog>, members: &[NodeStatus], leaving: &NodeStatus, progress: Progress) -> Self {
        let is_online = |member: &NodeStatus| member.up.unwrap_or(!member.asleep);
        let others = members.iter().filter(|member| !member.witness && member.node != leaving.node);
        let retired = members.iter().filter(|member| member.out || member.node == leaving.node);

        Self {
            raft,
            leaving: leaving.node.clone(),
            is_leaving_online: is_online(leaving),
            has_leaving_failed: false,
            is_complete: others.clone().all(is_online),
            remaining: others.filter(|member| is_online(member)).map(|member| member.node.clone()).collect(),
            retired: retired.map(|member| member.node.clone()).collect(),
            unaffected: HashSet::new(),
            started: Instant::now(),
            progress,
            totals: wire::VerifiedReplicas::default(),
            failure: None,
        }
    }

    /// Makes the members read every replica, even if an earlier pass covers it.
    pub async fn discard_earlier_passes(&mut self) {
        for node in self.remaining.clone() {
            if let Err(error) = self.raft.report_read_back(&node, None).await {
                self.drop_node(&node, &error);
            }
        }
        self.started = Instant::now();
    }

    /// Ends the pass, which later ones may rely on if it `has_seen_all` blocks. Also returns the first failure of a member.
    pub(super) async fn finish(self, has_seen_all: bool) -> (wire::VerifiedReplicas, Option<String>) {
        for node in self.remaining.iter().filter(|_| has_seen_all) {
            if let Err(error) = self.raft.report_read_back(node, Some(self.started.elapsed())).await {
                tracing::info!(%node, %error, "cannot record a verification; the next one reads all replicas");
            }
        }
        (self.totals, self.failure)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn has_leaving_failed(&self) -> bool {
        self.has_leaving_failed
    }

    pub(super) fn is_retired(&self, node: &NodeId) -> bool {
        self.retired.contains(node)
    }

    /// Whether a block of the last batch is missing with or without the leaving member.
    pub(super) fn is_unaffected(&self, cid: &Cid) -> bool {
        self.unaffected.contains(cid)
    }

    /// The number of remaining members with an intact replica of each block, after any repairs.
    pub(super) async fn count(&mut self, cids: &[Cid]) -> Vec<usize> {
        let mut replicas = self.read_remaining(cids).await;

        self.unaffected.clear();
        let placement = self.raft.block_placement();
        if let Some(placement) = placement.as_ref().filter(|_| self.is_leaving_online) {
            self.repair(cids, placement, &mut replicas).await;
        }

        self.totals.blocks += cids.len() as u64;
        (self.progress)(wire::Progress { done: self.totals.blocks, total: 0 });

        // If only the leaving member owns a block, the other replicas are surplus. Their nodes drop them as soon as
        // that member confirms its own, which may happen between this check and the removal.
        let is_surplus = |cid: &Cid| {
            let owners = placement.as_ref().map(|placement| placement.owners(cid));
            owners.is_some_and(|owners| owners == std::slice::from_ref(&self.leaving))
        };
        let count = |(index, cid)| if is_surplus(cid) { 0 } else { intact_count(&replicas, index) };
        cids.iter().enumerate().map(count).collect()
    }

    async fn read_remaining(&mut self, cids: &[Cid]) -> Replicas {
        let nodes = self.remaining.clone();
        let replies = join_all(nodes.iter().map(|node| self.raft.read_back(node, cids))).await;

        let mut replicas = Replicas::new();
        for (node, reply) in nodes.into_iter().zip(replies) {
            match reply {
                Ok(intact) => _ = replicas.insert(node, intact),
                Err(error) => self.drop_node(&node, &error),
            }
        }
        replicas
    }

    /// Gives every remaining owner an intact replica. It moves no block to a node that does not own it.
    async fn repair(&mut self, cids: &[Cid], placement: &BlockPlacement, replicas: &mut Replicas) {
        let absent = (0..cids.len()).filter(|index| intact_count(replicas, *index) == 0);
        let absent = Vec::from_iter(absent.map(|index| cids[index]));
        match self.raft.read_back(&self.leaving, &absent).await {
            Ok(intact) => {
                let lacking = absent.into_iter().zip(intact).filter(|(_, is_intact)| !is_intact);
                self.unaffected.extend(lacking.map(|(cid, _)| cid));
            }
            Err(error) => {
                self.record_failure(&self.leaving.clone(), "read", &error);
                self.has_leaving_failed = true;
                self.is_leaving_online = false;
                return;
            }
        }

        let mut needed: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (index, cid) in cids.iter().enumerate() {
            // A search for a block without a source takes seconds.
            if self.unaffected.contains(cid) && !placement.is_shard(cid) {
                continue;
            }
            for owner in placement.owners(cid) {
                if replicas.get(&owner).is_some_and(|intact| !intact[index]) {
                    needed.entry(owner).or_default().push(index);
                }
            }
        }

        for (node, indices) in needed {
            let names = Vec::from_iter(indices.iter().map(|index| cids[*index]));
            let repaired = self.repair_on(&node, &names).await;
            if let Some(intact) = replicas.get_mut(&node) {
                for (index, is_intact) in indices.into_iter().zip(repaired) {
                    intact[index] = is_intact;
                    self.totals.repaired += u64::from(is_intact);
                }
            }
        }
    }

    /// Returns whether each new replica reads back intact, or nothing if the node does not answer.
    async fn repair_on(&mut self, node: &NodeId, cids: &[Cid]) -> Vec<bool> {
        // A node with a full disk still has its other replicas, so it stays in the pass.
        if let Err(error) = self.raft.restore_replicas(node, cids).await {
            self.record_failure(node, "store", &error);
        }

        self.raft.read_back(node, cids).await.unwrap_or_else(|error| {
            self.drop_node(node, &error);
            Vec::new()
        })
    }

    fn drop_node(&mut self, node: &NodeId, error: &std::io::Error) {
        self.remaining.retain(|other| other != node);
        self.is_complete = false;
        self.record_failure(node, "verify", error);
    }

    fn record_failure(&mut self, node: &NodeId, action: &str, error: &std::io::Error) {
        let message = format!("cannot {action} replicas on {}: {error}", self.raft.display_name(node));
        tracing::warn!(%node, "{message}");
        self.failure.get_or_insert(message);
    }
}

fn intact_count(replicas: &Replicas, index: usize) -> usize {
    replicas.values().filter(|intact| intact[index]).count()
}
