//! Detects mass changes, such as those of ransomware, and pins the folder's earlier state for the trash period.
//!
//! The leader follows the log in the background, so writes never wait for the detection. Code that destroys history
//! runs it first, on its own node.

mod burst;
mod classify;
mod content;
mod incidents;
mod report;
mod scan;

pub use incidents::{IncidentSet, fold};
pub use report::MassChange;

use crate::service::Result;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Position;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::bucket_history::Policy;
use stead_module::pins::DamageDetector;
use stead_module::retention::periods;
use stead_module::space::{Discard, Discardable};
use stead_module::state::{EventKind, feature};
use stead_module::{Failure, Host, codes};
use stead_objects::{ReadContext, check_bucket_kept};
use stead_view::names::FolderPin;

/// The changes of this period are counted together.
const WINDOW_SECS: i64 = 15 * 60;
/// The pause between two scans of a busy log.
const PAUSE: Duration = Duration::from_secs(1);
/// The interval of checks for expired pins, and of retries.
const TICK: Duration = Duration::from_secs(5);
/// The leader and a member that needs a result can record the same incident at once.
const ATTEMPTS: usize = 3;

pub struct Pins {
    host: Host,
    scan: Arc<tokio::sync::Mutex<scan::Scan>>,
    pins_gauge: Gauge,
    open_gauge: Gauge,
}

pub fn start(host: &Host) {
    let pins = Arc::new(Pins {
        host: host.clone(),
        scan: Arc::default(),
        pins_gauge: Gauge::default(),
        open_gauge: Gauge::default(),
    });
    if host.context().is_main() {
        host.context().metrics.register(host.name(), |registry| {
            registry.register("pins", "Folders that are pinned after a mass change", pins.pins_gauge.clone());
            registry.register(
                "mass_changes",
                "Mass changes that were not undone or dismissed",
                pins.open_gauge.clone(),
            );
        });
    }

    host.provide(pins.clone());
    host.provide(Arc::new(pins.clone() as Arc<dyn DamageDetector>));
    host.provide(Arc::new(pins.clone() as Arc<dyn Discardable>));

    let checked = pins.clone();
    host.health_check(move || checked.health());
    host.spawn_on_leader("mass-changes", move || pins.clone().follow());
}

impl Pins {
    /// Detection waits until all members understand pins, and is off without a trash.
    fn is_enabled(&self) -> Result<bool> {
        let lacking = self.host.cluster().members_lacking(&feature(self.host.name(), IncidentSet::KIND));
        Ok(lacking.is_empty() && periods(&self.host)?.trash.configured_secs > 0)
    }

    fn affected_buckets(&self) -> Result<BTreeSet<String>> {
        Ok(self.incidents()?.into_iter().map(|incident| incident.bucket).collect())
    }

    async fn follow(self: Arc<Self>) {
        let context = self.host.context();
        loop {
            let head = context.tail.head(&context.tenant).seq;
            let is_idle = self.step(head).await.unwrap_or_else(|error| {
                tracing::warn!(error = %error.body.detail, "cannot check the log for mass changes");
                false
            });

            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                _ = context.tail.wait_past(&context.tenant, head) => {}
                () = tokio::time::sleep(TICK), if !is_idle => {}
            }
        }
    }

    /// Returns whether there is nothing to do until the log grows past `head`.
    async fn step(&self, head: Position) -> Result<bool> {
        let context = self.host.context();
        let is_applied = context.views.position(&context.tenant) >= head;
        let is_enabled = self.is_enabled()?;
        if is_enabled {
            self.advance().await?;
        }

        self.expire().await?;
        Ok(is_enabled && is_applied && self.incidents()?.is_empty())
    }
}

#[stead_module::async_trait]
impl DamageDetector for Pins {
    async fn catch_up(&self, bucket: &str) -> std::result::Result<Option<Position>, Failure> {
        if !self.is_enabled()? {
            return Ok(None);
        }

        let mut attempt = 1;
        loop {
            match self.advance().await.map_err(Failure::from) {
                Ok(scan) => return Ok(scan.first_suspect(bucket, self.host.context().now())),
                Err(failure) if failure.is(codes::PRECONDITION) && attempt < ATTEMPTS => attempt += 1,
                Err(failure) => return Err(failure),
            }
            self.host.context().caught_up().await?;
        }
    }
}

/// The pins that keep files which their history may discard, with their buckets and sizes. Blocks.
fn costly_pins(context: &ReadContext, buckets: BTreeSet<String>) -> Result<Vec<(String, FolderPin, u64)>> {
    let names = context.views.names()?;
    let mut costly = Vec::new();
    for bucket in buckets {
        let Some(record) = names.bucket(&bucket)? else {
            continue;
        };
        let policy = Policy::read(&names, &bucket)?;
        let has_limits = policy.has_budgets() || policy.limits.period.is_some();

        for pin in names.folder_pins(&bucket)? {
            if !has_limits && check_bucket_kept(&names, &bucket, &pin.folder, pin.position).is_ok() {
                continue;
            }

            let bytes = names.pinned_bytes(record.id, &pin)?;
            if bytes > 0 {
                costly.push((bucket.clone(), pin, bytes));
            }
        }
    }
    Ok(costly)
}

/// A pin is released before the writes of other buckets fail.
#[stead_module::async_trait]
impl Discardable for Pins {
    fn discardable_bytes(&self) -> std::result::Result<u64, Failure> {
        let costly = costly_pins(self.host.context(), self.affected_buckets()?)?;
        Ok(costly.iter().map(|(_, _, bytes)| bytes).sum())
    }

    async fn discard(&self, reason: Discard) -> std::result::Result<bool, Failure> {
        // `gc --free-now` spares pins as it spares snapshots.
        if reason != Discard::LowSpace {
            return Ok(false);
        }

        let context = self.host.context().read_only().clone();
        let buckets = self.affected_buckets()?;
        let costly = stead_runtime::blocking(move || costly_pins(&context, buckets)).await?;
        match costly.into_iter().max_by_key(|(_, _, bytes)| *bytes) {
            Some((bucket, pin, _)) => Ok(self.release_for_space(&bucket, &pin).await?),
            None => Ok(false),
        }
    }
}
