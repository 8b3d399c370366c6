//! Computes which failures the cluster can tolerate.

use super::{Membership, NodeStatus};
use crate::placement::DEFAULT_REPLICAS;
use crate::reports::RepairProgress;
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_block::Redundancy;
use stead_event::NodeId;
use stead_placement::Policy;
use stead_placement::survive::{ClusterState, CopySets, Loss};
use stead_runtime::blocking;

/// The cluster's current fault tolerance.
#[derive(Clone, Debug)]
pub struct Survival {
    /// The effect of each single failure.
    pub losses: Vec<Loss>,
    /// Online and total voters of each voter set. There are two sets during joint consensus.
    pub votes: Vec<(usize, usize)>,
    /// Number of node failures that keep a quorum; `None` if there is no quorum now.
    pub spare_votes: Option<usize>,
    /// Number of node failures that lose no data.
    pub spare_copies: usize,
    /// Nodes that are still syncing.
    pub behind: Vec<NodeId>,
}

/// Cached replica sets, with their epoch and policies.
pub(crate) type Sets = (u64, BTreeSet<Redundancy>, Arc<CopySets>);

impl Membership {
    pub(crate) fn survival<'a>(
        &'a self,
        nodes: &'a [NodeStatus],
        copies: &'a BTreeMap<NodeId, RepairProgress>,
    ) -> BoxFuture<'a, Survival> {
        Box::pin(async move {
            let epoch = self.replication.epoch();
            let sets = self.copy_sets().await;
            let named = |keep: &dyn Fn(&NodeStatus) -> bool| -> BTreeSet<stead_placement::NodeId> {
                let kept = nodes.iter().filter(|node| keep(node));
                kept.map(|node| node.node.0.as_str().into()).collect()
            };
            let up = |node: &NodeStatus| node.up == Some(true);
            let has_all = |node: &NodeStatus| {
                self.consensus.alone()
                    || copies.get(&node.node).is_some_and(|own| {
                        own.missing == 0 && own.in_sync_at.is_some_and(|at| at >= node.described_at)
                    })
            };
            let voters = self.consensus.voter_sets();
            let voters = voters.iter().map(|set| named(&|node| set.contains(&node.number)));
            let (voters, answering) = (voters.collect::<Vec<_>>(), named(&up));
            let now = ClusterState {
                map: epoch.placement.map(),
                sets: &sets,
                voters: &voters,
                up: &answering,
                in_sync: &named(&|node| up(node) && !node.witness && has_all(node)),
            };
            let (spare_votes, spare_copies) = now.spare();
            let behind = |node: &&NodeStatus| up(node) && !node.witness && !has_all(node);
            let votes =
                |set: &BTreeSet<stead_placement::NodeId>| (set.intersection(&answering).count(), set.len());
            Survival {
                losses: now.losses(),
                votes: voters.iter().map(votes).collect(),
                spare_votes,
                spare_copies,
                behind: nodes.iter().filter(behind).map(|node| node.node.clone()).collect(),
            }
        })
    }

    pub(crate) fn survivable_once_verified<'a>(
        &'a self,
        nodes: &'a [NodeStatus],
    ) -> BoxFuture<'a, Vec<Loss>> {
        Box::pin(async move {
            let (epoch, sets) = (self.replication.epoch(), self.copy_sets().await);
            let assumed = nodes.iter().filter(|node| node.up != Some(false) || node.asleep);
            let assumed = assumed.map(|node| node.node.0.as_str().into()).collect();
            let now = ClusterState {
                map: epoch.placement.map(),
                sets: &sets,
                voters: &[],
                up: &assumed,
                in_sync: &assumed,
            };
            now.losses().into_iter().filter(|loss| loss.data_stays).collect()
        })
    }

    /// The replica sets of the current epoch.
    pub(super) async fn copy_sets(&self) -> Arc<CopySets> {
        let epoch = self.replication.epoch();
        let policy =
            self.consensus.peer_options.as_ref().and_then(|peer_options| peer_options.policy.clone());
        let known = self.sets.lock().clone();
        let made = blocking(move || {
            let mut kept = policy.map(|policy| policy.kept()).unwrap_or_default();
            // Blocks outside a stripe are replicated, even in an erasure-coded bucket.
            kept.extend(kept.clone().into_iter().map(|keep| Redundancy::Replicas(keep.copies())));
            kept.insert(Redundancy::Replicas(DEFAULT_REPLICAS));
            if let Some((number, of, sets)) = known
                && number == epoch.number
                && of == kept
            {
                return (number, of, sets);
            }
            let policies = kept.iter().filter_map(|keep| match keep {
                Redundancy::Replicas(copies) => Policy::replicas(*copies).ok(),
                Redundancy::Erasure(scheme) => Policy::erasure(scheme.k, scheme.m).ok(),
            });
            let sets = CopySets::of(epoch.placement.map(), &policies.collect());
            (epoch.number, kept, Arc::new(sets))
        });
        let made: Sets = made.await;
        let sets = made.2.clone();
        *self.sets.lock() = Some(made);
        sets
    }
}
