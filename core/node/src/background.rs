//! The core's workers: sealing, health, scrub, GC and erasure coding.
//!
//! Never: stops the node; what fails is logged and tried again at its next time.

use super::state::NodeState;
use super::{Ambient, ballast, collect, scrub, seal};
use crate::config::{Live, follow};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use stead_cluster::RaftLog;
use stead_objects::WriteContext;
use stead_objects::{Objects, Restriping};
use stead_placement::Facts;
use stead_runtime::{Adjustable, TaskKind};

/// Poll interval for segments to seal.
const SEAL_EVERY: Duration = Duration::from_secs(20);
/// Delay of the first poll, so that waiting clients are served first.
const SEAL_FIRST: Duration = Duration::from_secs(2);

/// Poll interval for recreating the ballast.
const BALLAST_EVERY: Duration = Duration::from_secs(60);

/// Starts it all.
pub(super) fn spawn(ambient: &Ambient, operations: Arc<NodeState>) {
    let sealing = operations.clone();
    every(ambient, "seal", (SEAL_FIRST, SEAL_EVERY), move || {
        let operations = sealing.clone();
        async move {
            let Some(running) = &operations.running else {
                return;
            };
            let _exclusive = operations.log_upkeep.lock().await;
            if let Err(error) = seal::seal_all(&operations.data, &running.write, &running.key).await {
                tracing::warn!(%error, "cannot seal a log segment; will retry");
            }
        }
    });
    let archiving = operations.clone();
    ambient.until_stopped("log-archive", async move { crate::archive::maintain(&archiving).await });
    let setting_aside = operations.clone();
    every(ambient, "ballast", (BALLAST_EVERY, BALLAST_EVERY), move || {
        let operations = setting_aside.clone();
        async move {
            ballast::maintain(&operations.data, &operations.read.space).await;
        }
    });
    let follow = follow(
        Arc::downgrade(&operations.live),
        operations.read.views.clone(),
        ambient.mirror.clone(),
        ambient.tasks.shutdown_signal(),
    );
    ambient.tasks.spawn(TaskKind::Background, "settings", follow);
    crate::disks::spawn(ambient, operations.clone());
    super::health::spawn(ambient, &operations);
    scrub::spawn(ambient, operations.clone());
    crate::last_backup::provide_directories(&operations);
    ambient.until_stopped("reclaim", collect::Reclaimer::start(&operations).run());
    ambient.until_stopped("gc", async move { collect::run_scheduled(&operations).await });
}

/// Puts objects into stripes, and out of them, as their buckets want it.
pub(super) fn restriping(ambient: &Ambient, live: &Live, write: &WriteContext) {
    let level = live.repair_options();
    let restriping = Restriping::new(Objects::new(write.clone()), move || level.get().bytes_per_second);
    ambient.until_stopped("stripes", restriping.run());
}

/// Publishes this node's failure domains whenever the local or the shared settings change them.
pub(super) fn places(
    ambient: &Ambient,
    (live, raft): (Arc<Live>, Arc<RaftLog>),
    (name, facts): (String, Adjustable<Facts>),
) {
    ambient.until_stopped("places", async move {
        say_places(&live, &raft, &name, &facts).await;
    });
}

async fn say_places(live: &Live, raft: &RaftLog, name: &str, facts: &Adjustable<Facts>) {
    let mut changes = live.changes();
    loop {
        let domains = live.now().domains(name);
        facts.set(Facts { domains, ..facts.get() });
        // Retry until the cluster has recorded this node's location.
        if let Err(error) = raft.describe().await {
            tracing::debug!(%error, "cannot report this node's location to the cluster yet");
        }
        changes.next().await;
    }
}

/// Runs `work` again and again until shutdown: after the first pause, then with the second one between the
/// end of a run and the next.
fn every<W, F>(ambient: &Ambient, name: &'static str, (first, then): (Duration, Duration), work: W)
where
    W: Fn() -> F + Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    ambient.until_stopped(name, async move {
        tokio::time::sleep(first).await;
        loop {
            work().await;
            tokio::time::sleep(then).await;
        }
    });
}
