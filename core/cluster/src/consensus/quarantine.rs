//! Puts this node in quarantine, and reports quarantined peers.

use super::Consensus;
use crate::integrity::Quarantine;
use crate::reports::QuarantineKind;
use stead_event::NodeId;
use stead_log::LogError;

impl Consensus {
    pub(crate) fn quarantine(&self) -> Option<String> {
        self.link.integrity.quarantine.get().map(ToString::to_string)
    }

    pub(crate) fn quarantined_peers(&self) -> Vec<(NodeId, String)> {
        self.select_members(|_, member| {
            let node = NodeId(member.name.clone());
            let kind = self.link.integrity.peers.lock().fault(&node)?;
            let reason = format!("node {} ({}) {}", node.short(), member.label, kind.describe());
            Some((node, reason))
        })
    }

    pub(crate) fn ensure_not_quarantined(&self) -> Result<(), LogError> {
        self.quarantine().map_or(Ok(()), |reason| Err(LogError::Unavailable(reason)))
    }

    /// Refuses all requests from now on, writes the marker and ends the process.
    pub(crate) fn enter_quarantine(&self, kind: QuarantineKind, evidence: String) {
        let quarantine = Quarantine { kind, evidence };
        if self.link.integrity.quarantine.set(quarantine.clone()).is_err() {
            return;
        }
        if let Err(error) = quarantine.write(&self.dir, &self.mirror) {
            tracing::error!(%error, "cannot write the quarantine marker");
        }
        tracing::error!("stopping: {quarantine}");
        self.request_stop();
    }
}
