//! Puts this machine to sleep when nobody uses it.
//!
//! Promises: it sleeps only after whoever leads has let it, which is when nothing that is promised needs it, and not while
//! its blocks are read back or are due to be. Never: wakes it; a magic packet does.

use crate::settings::{Power, Sleep};
use std::time::Duration;
use stead_module::Host;
use stead_module::cluster::Cluster;
use stead_module::machine::SleepInhibitor;
use stead_objects::ReadContext;
use stead_runtime::scaled;
use tokio::process::Command;

/// How often it is looked whether the node is used.
const LOOK: Duration = Duration::from_secs(5);
/// How long after a no it is asked again.
const AGAIN: Duration = Duration::from_secs(20);
/// Bytes between two looks that are a transfer, and not somebody who reads the metrics.
const TRANSFER: u64 = 1 << 20;
/// How long the machine has to fall asleep.
const FALLS: Duration = Duration::from_secs(60);
/// A second that took so long was slept through, in microseconds.
const SLEPT_MICROS: i64 = 6_000_000;

/// Starts the idle watcher, if sleep is enabled.
pub(super) fn spawn(host: &Host, settings: &Power) {
    if settings.sleep == Sleep::Never {
        return;
    }
    let after = Duration::from_secs(settings.sleep_after_minutes * 60);
    let cluster = host.cluster().clone();
    let read = host.context().read_only().clone();
    let (registry, command) = (host.registry().clone(), settings.sleep_command.clone());
    host.spawn("sleep", async move {
        let mut since = read.clock.instant();
        let mut before = Use::of(&*cluster, &read);
        let mut refused = None;
        loop {
            tokio::time::sleep(scaled(LOOK)).await;
            let now = Use::of(&*cluster, &read);
            let inhibited = registry.all_services::<SleepInhibitor>().iter().any(|inhibitor| inhibitor.0());
            if now.is_more_than(&before) || inhibited {
                since = read.clock.instant();
            }
            before = now;
            let now = read.clock.instant();
            let was_refused = refused.is_some_and(|at| now.duration_since(at) < scaled(AGAIN));
            if now.duration_since(since) < after || was_refused {
                continue;
            }
            match cluster.request_sleep().await {
                Ok(()) => {
                    fall_asleep(&read, &command).await;
                    cluster.mark_awake();
                    since = read.clock.instant();
                }
                Err(why) => {
                    refused = Some(now);
                    tracing::debug!(%why, "node is idle but must stay awake");
                }
            }
        }
    });
}

/// How much a node was used since its start.
struct Use {
    /// Requests, and what other nodes wanted.
    count: u64,
    bytes: u64,
}

impl Use {
    fn of(cluster: &dyn Cluster, read: &ReadContext) -> Self {
        let totals = read.metrics.totals();
        Self { count: totals.used + cluster.served(), bytes: totals.sent + totals.received }
    }

    fn is_more_than(&self, before: &Self) -> bool {
        self.count > before.count || self.bytes - before.bytes > TRANSFER
    }
}

/// Runs the command and returns when the machine is awake again, or did not fall asleep. While it sleeps nothing runs
/// here, so it is seen by the clock on the wall.
async fn fall_asleep(read: &ReadContext, command: &str) {
    tracing::info!(command, "node is idle: suspending");
    let begun = read.clock.instant();
    let mut last = read.clock.system_micros();
    let mut child = match Command::new("sh").arg("-c").arg(command).spawn() {
        Ok(child) => child,
        Err(error) => {
            return tracing::warn!(%error, "cannot run the sleep command");
        }
    };
    while read.clock.instant().duration_since(begun) < FALLS {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let now = read.clock.system_micros();
        if now - last > SLEPT_MICROS {
            return tracing::info!(seconds = (now - last) / 1_000_000, "node resumed");
        }
        last = now;
        if let Ok(Some(status)) = child.try_wait()
            && !status.success()
        {
            return tracing::warn!(%status, "the sleep command failed");
        }
    }
    tracing::warn!("the machine did not suspend");
}
