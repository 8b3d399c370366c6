//! Version negotiation. A rolling upgrade starts from release 1d823f41; older members are refused.
//!
//! - Add a field with `#[serde(default)]`. Its absence must mean the old behaviour; the previous release ignores it.
//! - Add a request without a version change if the caller can handle a refusal. Otherwise, increment
//!   [`PROTOCOL_VERSION`].
//! - Remove a field or request only when the previous release no longer sends it.
//!
//! A refused member keeps running, and is accepted again as soon as it restarts with a supported release.

use super::{Incarnation, Mesh, MeshError, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;

/// Sent in every handshake. A missing version means 0.
pub(super) const PROTOCOL_VERSION: u16 = 6;
/// The version of 1d823f41. Two older releases have the same one, so a peer with this version is probed.
const OLDEST_VERSION: u16 = 5;

/// A peer request that every build of 1d823f41 handles, with or without modules, and no older release does.
///
/// Feature reports cannot serve here: a stored report is stale after an upgrade, and a node without modules has the
/// same report in both releases.
const PROBE: &[u8] = br#"{"SharedSettings":null}"#;
/// The reply of the older releases to [`PROBE`].
const PROBE_UNKNOWN: &str = "no running module handles this request";
/// The peer verifies this node before it replies, which includes a sync.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The upgrade instruction for an outdated node.
pub const UPGRADE_STEP: &str = "stop all nodes and upgrade them together, or upgrade to 1d823f41 first";

/// The reason for refusing an outdated node. `subject` names the node.
pub(crate) fn outdated_message(subject: &str) -> String {
    format!("{subject} runs a release older than 1d823f41; {UPGRADE_STEP}")
}

/// Whether a joining node's features show an outdated release. It cannot be probed until it is a member.
pub(crate) fn is_outdated_report(features: &BTreeSet<String>) -> bool {
    // Every `stead` executable with feature reports has the TLS module, and 1d823f41 added an event kind to it.
    let has_old_tls = features.contains("tls/changed") && !features.contains("tls/ca-issued");
    has_old_tls || !features.contains("module-events")
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Supported,
    Outdated,
}

/// The release of each peer's last classified process.
#[derive(Default)]
pub(super) struct Releases(Mutex<HashMap<NodeId, (Incarnation, Release)>>);

impl Mesh {
    /// The reason for refusing a peer, if it runs an outdated release.
    pub fn outdated(&self, node: &NodeId) -> Option<String> {
        let (process, release) = *self.releases.0.lock().get(node)?;

        // A stray copy with an old release must not lock out the connected process.
        let is_outdated =
            release == Release::Outdated && self.process(node).is_none_or(|connected| connected == process);
        is_outdated.then(|| self.refusal_of(node))
    }

    /// Refuses a handshake with an outdated protocol version. Otherwise, forgets the result for an earlier process.
    pub(super) fn check_version(&self, node: &NodeId, process: Incarnation) -> Result<(), String> {
        if process.version < OLDEST_VERSION {
            self.record_release(node, process, Release::Outdated);
            return Err(self.refusal_of(node));
        }

        self.releases.0.lock().retain(|peer, (known, _)| peer != node || *known == process);
        Ok(())
    }

    /// Determines the release of a process whose protocol version is ambiguous, unless it is already known.
    pub async fn probe_release(self: &Arc<Self>, node: &NodeId, process: Incarnation) {
        let known = self.releases.0.lock().get(node).map(|(known, _)| *known);
        if process.version != OLDEST_VERSION || known == Some(process) {
            return;
        }

        let request = Request::Extension(Bytes::from_static(PROBE));
        let release = match self.request(node, &request, PROBE_TIMEOUT).await {
            Ok(Reply::Extension(_)) => Release::Supported,
            Err(MeshError::Refused { why, .. }) if why == PROBE_UNKNOWN => Release::Outdated,
            // A starting peer has no handlers yet, and may need this node's vote to finish. The caller probes again.
            reply => return tracing::debug!(%node, ?reply, "cannot determine the release of a peer yet"),
        };
        if self.is_current(node, process) {
            self.record_release(node, process, release);
        }
    }

    /// Repeats the handshake with a connected peer of release 1d823f41. That release sends no requests over a connection
    /// whose handshake preceded this node's admission, and cannot dial this node if it is behind NAT.
    pub async fn repeat_handshake_if_needed(&self, node: &NodeId) {
        let is_needed = self.process(node).is_some_and(|process| process.version == OLDEST_VERSION);
        let Some(connection) = self.open(node).filter(|_| is_needed) else {
            return;
        };

        let result = tokio::time::timeout(PROBE_TIMEOUT, self.handshake(node, &connection)).await;
        if !matches!(result, Ok(Ok(_))) {
            tracing::debug!(%node, ?result, "cannot repeat the handshake");
        }
    }

    fn record_release(&self, node: &NodeId, process: Incarnation, release: Release) {
        let previous = self.releases.0.lock().insert(node.clone(), (process, release));
        if release == Release::Outdated && previous != Some((process, release)) {
            tracing::error!(%node, "refusing a member: {}", self.refusal_of(node));
        }
    }

    fn refusal_of(&self, node: &NodeId) -> String {
        outdated_message(&format!("node {}", self.name(node)))
    }
}
