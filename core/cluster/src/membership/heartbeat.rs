//! Periodically publishes this node's mDNS announcement, description and features.

use super::Membership;
use std::sync::Weak;
use std::time::Duration;

/// Heartbeat interval.
const HELLO: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(super) async fn run(weak: Weak<Membership>) {
    let mut announced = None;
    loop {
        let Some(membership) = weak.upgrade() else { return };
        if membership.consensus.is_stopping() {
            return;
        }
        if let Ok(mesh) = membership.consensus.mesh() {
            let own = mesh.addresses();
            // A new member must not announce itself as a separate cluster before it has the membership.
            let said = membership.cluster().map(|cluster| (cluster, own.clone()));
            if let Some((cluster, addresses)) = said.as_ref().filter(|_| said != announced) {
                membership.announce_at(cluster, addresses);
                announced = said;
            }
            membership.consensus.refresh_gossip().await;
            if let Err(error) = membership.publish_features().await {
                tracing::debug!(%error, "cannot report features to the leader");
            }
            if let Err(error) = membership.describe().await {
                tracing::debug!(%error, "cannot report this node's details to the leader yet");
            }
            if let Err(error) = membership.report_awake().await {
                tracing::debug!(%error, "cannot report to the leader that this node is awake");
            }
        }
        drop(membership);
        tokio::time::sleep(HELLO).await;
    }
}
