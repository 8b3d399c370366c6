//! Feature reports: each member's capabilities, stored in its membership record.
//!
//! Raft replicates and persists the records, so an offline member's report stays valid. After an upgrade, a
//! member's report is outdated or missing until that member has started.

use super::Membership;
use crate::convert::membership_entry;
use crate::error::ClusterError;
use crate::lifecycle::Hook;
use crate::mesh::{JoinRequest, Request, WireId, is_outdated_report, outdated_message};
use crate::types::Member;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;

const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the features that the cluster already uses.
pub type RequiredFeatures = Box<dyn Fn() -> BTreeSet<String> + Send + Sync>;

#[derive(Default)]
pub(crate) struct Features {
    /// `None` until the node reports. The stored report applies until then.
    own: Mutex<Option<Arc<BTreeSet<String>>>>,
    pub required: Hook<RequiredFeatures>,
}

impl Features {
    /// Refuses a joining node that runs an outdated release, or lacks a feature in use.
    pub fn check(&self, request: &JoinRequest) -> Result<(), ClusterError> {
        if is_outdated_report(&request.features) {
            let reason = outdated_message("the joining node");
            tracing::warn!(name = ?request.label, "refusing a join: {reason}");
            return Err(ClusterError::Outdated(reason));
        }

        let required = self.required.get().map(|required| required()).unwrap_or_default();
        let missing: Vec<_> = required.difference(&request.features).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(ClusterError::Refused(format!(
            "the joining node lacks features that this cluster uses: {}. Run the same release and modules as the \
             members, then join again",
            missing.join(", ")
        )))
    }
}

impl Membership {
    pub(crate) fn report_features(&self, features: BTreeSet<String>) {
        *self.features.own.lock() = Some(Arc::new(features));
    }

    pub(crate) fn require_features(&self, required: RequiredFeatures) {
        self.features.required.set(required);
    }

    pub(crate) fn members_lacking(&self, feature: &str) -> Vec<(NodeId, String)> {
        let own = self.features.own.lock().as_ref().map(|own| own.contains(feature));
        if self.consensus.awaits_log() {
            // A new member knows no reports until it receives the log.
            return self
                .consensus
                .others()
                .into_iter()
                .map(|node| (node.clone(), node.short().to_string()))
                .collect();
        }
        let config = self.consensus.stored_membership();
        let lacking = config.membership().nodes().filter_map(|(number, member)| {
            let supported = own
                .filter(|_| *number == self.consensus.number)
                .unwrap_or_else(|| member.features.contains(feature));
            (!supported).then(|| (NodeId(member.name.clone()), member.label.clone()))
        });
        lacking.collect()
    }

    /// Updates this node's stored report.
    pub(super) async fn publish_features(&self) -> Result<(), ClusterError> {
        if self.consensus.is_leader() {
            // The next round retries if a membership change is in progress.
            let Ok(_guard) = self.change_lock.try_lock() else {
                return Ok(());
            };
            return self.record_own_features().await;
        }
        let own = self.features.own.lock().clone();
        let config = self.consensus.stored_membership();
        if let (Some(own), Some(stored)) = (own, config.membership().get_node(&self.consensus.number))
            && own != stored.features
            && self.consensus.leader().is_some()
        {
            let request =
                Request::Features(BTreeSet::clone(&own), membership_entry(config.log_id().as_ref()));
            self.consensus.request_leader(&request, "record features", REPORT_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Stores the leader's report. The caller holds the membership change lock.
    pub(super) async fn record_own_features(&self) -> Result<(), ClusterError> {
        let Some(own) = self.features.own.lock().clone() else {
            return Ok(());
        };
        self.set_member(
            &self.consensus.node,
            |member| member.features != own,
            |member| member.features = own.clone(),
        )
        .await
    }

    /// Stores a follower's report, which differs from its copy of the membership entry `seen`.
    pub(crate) async fn record_features(
        &self,
        node: &NodeId,
        features: BTreeSet<String>,
        seen: WireId,
    ) -> Result<(), ClusterError> {
        let _guard = self.change_lock.lock().await;
        // If `seen` is current, the follower stored that entry with a release that dropped reports. A new
        // entry restores them.
        let stale =
            |member: &Member| *member.features != features || seen == self.replication.epoch().membership;
        self.set_member(node, stale, |member| member.features = features.clone().into()).await
    }
}
