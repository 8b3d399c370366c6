//! Keeps the repair rate current during a snapshot installation.
//!
//! A member fetches the blocks before the log, so its own log has the current settings only after the transfer.

use super::{Live, Revision};
use bytes::Bytes;
use std::sync::Arc;
use stead_cluster::SnapshotPoll;
use stead_module::{Registry, Rpc};
use stead_runtime::blocking;

stead_module::requests! {
    SharedSettings -> Revision;
}

/// Handles members' requests for the shared document.
pub(crate) fn serve_peers(registry: &Registry, live: &Arc<Live>) {
    registry.handle(crate::CORE, live, |live: Arc<Live>, SharedSettings| async move {
        Ok(blocking(move || live.cached()).await)
    });
}

/// Requests the shared document from the source of a snapshot, and applies its repair rate.
pub(crate) fn poll(live: Arc<Live>) -> SnapshotPoll {
    let on_reply = move |reply: Bytes| {
        let parsed = serde_json::from_slice::<Revision>(&reply).map_err(|error| error.to_string());
        if let Err(error) = parsed.and_then(|shared| live.apply_repair_rate(&shared)) {
            tracing::warn!(%error, "cannot use a peer's shared settings; keeping the repair rate");
        }
    };
    // `Host::request` normally encodes requests, but no host exists this early in startup.
    let request = format!(r#"{{"{}":null}}"#, SharedSettings::NAME);
    SnapshotPoll { request: request.into(), on_reply: Box::new(on_reply) }
}
