//! Background work: recovers stale attachments, reports failed snapshots and deletes obsolete journals.
//!
//! With nothing to do, the worker waits for the next event instead of a timer.

use crate::IN_USE;
use crate::attach::{Status, VolumeStatus};
use crate::service::Volumes;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_runtime::scaled;

const INTERVAL: Duration = Duration::from_secs(2);
/// The leader recovers an attachment whose node has not responded for this long. A client that reconnects does not wait.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(volumes: Arc<Volumes>) {
    let context = volumes.host.context();
    let schedules = volumes.host.run_jobs(volumes.clone());
    // By journal id.
    let mut offline_since = HashMap::new();
    loop {
        let position = context.views.position(&context.tenant);
        let mut active = match volumes.list() {
            Ok(all) => all,
            Err(failure) => {
                // An empty list would restart the takeover timers and clear the health warnings.
                tracing::warn!(error = failure.message, "cannot list the volumes; will retry");
                tokio::time::sleep(scaled(INTERVAL)).await;
                continue;
            }
        };
        active.retain(|(_, volume)| volume.attachment.is_some() || volume.schedule.is_some());
        let previous = std::mem::take(&mut offline_since);
        let mut problems = Vec::new();
        for (name, volume) in &active {
            if let Some(journal) = volume.attachment.as_ref().map(|attachment| &attachment.journal) {
                // Each node recovers its own attachments, and the leader those of nodes that are offline or unable to.
                let mut responsible = journal.writer == context.node;
                let status = VolumeStatus(name.clone());
                if !responsible
                    && context.is_leader()
                    && matches!(volumes.request(&journal.writer, status).await, Err(_) | Ok(Status::Idle))
                {
                    let since = *previous.get(&journal.id).unwrap_or(&context.clock.instant());
                    offline_since.insert(journal.id.clone(), since);
                    let members = volumes.host.cluster().nodes().await;
                    responsible = since.elapsed() >= scaled(OFFLINE_TIMEOUT)
                        || members.iter().all(|member| member.node != journal.writer);
                }
                if responsible
                    && let Some(claim) = volumes.claims.try_claim(name)
                    && let Err(failure) = volumes.recover(&claim, false).await
                    && !failure.is(IN_USE)
                {
                    problems.push(format!("{}; {}", failure.message, failure.next));
                }
            }
        }
        let jobs = schedules.list().unwrap_or_default().into_iter();
        problems.extend(
            jobs.filter_map(|job| Some(format!("cannot snapshot volume {}: {}", job.name, job.error?))),
        );
        volumes.monitor.report(problems);
        let current = async {
            context.caught_up().await?;
            let attachments = volumes.list()?.into_iter().filter_map(|(_, volume)| volume.attachment);
            Ok::<_, Failure>(attachments.map(|attachment| attachment.journal.id).collect())
        };
        let replicas = volumes.journals.sweep(current).await;
        if let Err(failure) = &replicas {
            tracing::warn!(error = failure.message, "cannot remove obsolete volume journals; will retry");
        }
        if active.is_empty() && matches!(replicas, Ok(0)) {
            context.views.at(&context.tenant, position + 1).await;
        }
        tokio::time::sleep(scaled(INTERVAL)).await;
    }
}
