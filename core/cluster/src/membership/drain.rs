//! Drains members, and marks members as out after a long time offline.

use super::Membership;
use crate::consensus::is_up;
use crate::error::ClusterError;
use crate::mesh::{NodeHealth, Request};
use crate::types::Member;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::rules;

/// Request timeout.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

impl Membership {
    pub(crate) fn drain<'a>(
        &'a self,
        node: &'a NodeId,
        drain: bool,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(self.consensus.retry_during_election(move || async move {
            if self.consensus.is_leader() {
                return self.handle_drain(node, drain).await;
            }
            let request = Request::Drain(node.clone(), drain);
            self.consensus.request_leader(&request, "drain a node", CHANGE_TIMEOUT).await.map(drop)
        }))
    }

    pub(crate) async fn handle_drain(&self, node: &NodeId, drain: bool) -> Result<(), ClusterError> {
        let _guard = self.change_lock.lock().await;
        let holds = |(_, member): &(u64, Member)| {
            !member.witness && !member.draining && !member.out && member.name != node.0
        };
        if drain && !self.consensus.members().iter().any(holds) {
            return Err(ClusterError::Refused("no other node can store the data; add a node first".into()));
        }
        let differs = |member: &Member| member.draining != drain;
        self.set_member(node, differs, |member| member.draining = drain).await
    }

    /// Marks members that were offline for `after` as out, and clears the flag when they return.
    pub(super) async fn update_out_flags(&self, after: Duration, led_for: Duration) {
        let health: BTreeMap<u64, NodeHealth> =
            self.consensus.health().into_iter().map(|h| (h.number, h)).collect();
        for (number, member) in self.consensus.members() {
            let Some(health) = health.get(&number).filter(|_| !member.witness && !member.asleep) else {
                continue;
            };
            let node = NodeId(member.name);
            // If it never replied, count from the start of this leadership.
            let away = health.silent().unwrap_or(led_for) > after;
            let out = rules::is_out(member.out, is_up(health), away);
            // A member sends no Raft replies while it installs a snapshot.
            if out == member.out || out && self.consensus.link.is_snapshot_receiver(&node) {
                continue;
            }
            let name = self.consensus.display_name(&node);
            tracing::info!(%node, name, out, "reassigning the replicas of an offline node");
            let changed = self.set_member(&node, |_| true, |member| member.out = out).await;
            if let Err(error) = changed {
                tracing::warn!(%error, "cannot record which nodes are out of service");
                return;
            }
        }
    }
}
