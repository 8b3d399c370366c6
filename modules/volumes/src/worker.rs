//! Background work: recovers stale attachments, takes scheduled snapshots and deletes obsolete journals.
//!
//! With nothing to do, the worker waits for the next event instead of a timer.

use crate::attach::{Request, Status};
use crate::service::Volumes;
use crate::state::Volume;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_module::{Failure, codes};
use stead_runtime::scaled;

const INTERVAL: Duration = Duration::from_secs(2);
/// The leader recovers an attachment whose node has not responded for this long. A client that reconnects does not wait.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(volumes: Arc<Volumes>) {
    let context = volumes.host.context();
    let mut offline_since = HashMap::new();
    loop {
        let position = context.views.position(&context.tenant);
        let mut list = volumes.list().unwrap_or_default();
        volumes.monitor.retain(|name| {
            list.iter()
                .any(|(known, volume)| known == name && is_active(volume))
        });
        list.retain(|(_, volume)| is_active(volume));
        let mut still_offline = HashMap::new();
        for (name, volume) in &list {
            if let Some(journal) = volume.attachment.as_ref().map(|attachment| &attachment.journal) {
                let since = *offline_since.get(&journal.id).unwrap_or(&context.clock.instant());
                if !recover_if_stale(&volumes, name, &journal.writer, since).await {
                    still_offline.insert(journal.id.clone(), since);
                }
            }
            if context.leads() && volume.is_snapshot_due(context.now()) {
                let failure = volumes
                    .scheduled_snapshot(name)
                    .await
                    .err()
                    .filter(|failure| !failure.is(codes::PRECONDITION));
                volumes.monitor.report(
                    name,
                    failure.map(|failure| format!("a scheduled snapshot failed: {}", failure.message)),
                );
            }
        }
        offline_since = still_offline;
        let current = async {
            context.caught_up().await?;
            let attachments = volumes
                .list()?
                .into_iter()
                .filter_map(|(_, volume)| volume.attachment);
            Ok::<_, Failure>(attachments.map(|attachment| attachment.journal.id).collect())
        };
        let replicas = volumes.journals.sweep(current).await;
        if list.is_empty() && matches!(replicas, Ok(0)) {
            context.views.at(&context.tenant, position + 1).await;
        }
        tokio::time::sleep(scaled(INTERVAL)).await;
    }
}

fn is_active(volume: &Volume) -> bool {
    volume.attachment.is_some() || volume.schedule.is_some()
}

/// Each node recovers its own attachments, and the leader those of offline nodes. Returns false if `writer` is offline.
async fn recover_if_stale(
    volumes: &Arc<Volumes>,
    name: &str,
    writer: &stead_event::NodeId,
    offline_since: Instant,
) -> bool {
    let context = volumes.host.context();
    let own = *writer == context.node;
    if !own {
        if !context.leads() {
            volumes.monitor.report(name, None);
            return true;
        }
        let status: Result<Status, _> = volumes
            .request(writer, Request::VolumeStatus(name.to_owned()))
            .await;
        if status.is_ok() || context.clock.instant() < offline_since + scaled(OFFLINE_TIMEOUT) {
            return status.is_ok();
        }
    }
    if let Some(claim) = volumes.claims.try_claim(name)
        && let Err(failure) = volumes.recover(&claim, false).await
        && !failure.is(crate::IN_USE)
    {
        volumes.monitor.report(name, Some(failure.message));
    }
    own
}
