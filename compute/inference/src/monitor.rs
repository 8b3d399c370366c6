//! The health check and metrics.

use crate::UNAVAILABLE;
use crate::service::Models;
use crate::state::Model;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::api::ApiError;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::state::Position;
use stead_module::text::count;
use tokio::time::Instant;

/// A failure is reported for this long, unless a later request succeeds or the model changes.
const FAILURE_LIFETIME: Duration = Duration::from_secs(900);

#[derive(Default)]
pub struct Monitor {
    requests: Family<[(&'static str, String); 2], Counter>,
    starts: Counter,
    running: Gauge,
    /// By model: its revision, and the time and message of a last request that has failed.
    failures: Mutex<BTreeMap<String, (Position, Instant, String)>>,
}

impl Monitor {
    pub fn started(&self) {
        self.starts.inc();
    }

    pub fn record(&self, name: &str, model: &Model, error: Option<&ApiError>) {
        let outcome = match error {
            Some(error) if error.status.is_server_error() => {
                let failure = (model.revision, Instant::now(), error.body.detail.clone());
                self.failures.lock().insert(name.to_owned(), failure);
                "failed"
            }
            Some(_) => "rejected",
            None => {
                self.failures.lock().remove(name);
                "ok"
            }
        };
        let labels = [("model", name.to_owned()), ("outcome", outcome.to_owned())];
        self.requests.get_or_create(&labels).inc();
    }
}

pub fn register(models: &Arc<Models>) {
    let (host, monitor) = (&models.host, &models.monitor);
    host.context().metrics.register(host.name(), |registry| {
        let help = "Requests that this node has sent to models";
        registry.register("requests", help, monitor.requests.clone());
        let help = "Model servers that requests to this node have started";
        registry.register("starts", help, monitor.starts.clone());
        let help = "Requests that the model servers on this node are processing or queueing";
        registry.register("running_requests", help, monitor.running.clone());
    });
    let this = models.clone();
    host.health_check(move || checks(&this));
}

fn checks(models: &Models) -> Vec<(Code, Check)> {
    let exists = |instance: &str| {
        models.scheduler.snapshot().ok().is_none_or(|snapshot| {
            let mut apps = snapshot.active();
            apps.any(|app| app.instances.iter().any(|one| app.instance_id(one) == instance))
        })
    };
    models.monitor.running.set(models.activity.sweep(exists) as i64);
    // Another check reports unreadable tables.
    let (all, mut failures) = (models.list().unwrap_or_default(), models.monitor.failures.lock());
    failures.retain(|name, (revision, at, _)| {
        let is_unchanged = |(other, model): &(String, Model)| other == name && model.revision == *revision;
        at.elapsed() < FAILURE_LIFETIME && all.iter().any(is_unchanged)
    });
    let warn = |(name, (_, _, message)): (&String, &(_, _, String))| {
        health::warn("models", message.clone(), format!("run `stead model show {name}`"))
    };
    let mut checks = Vec::from_iter(failures.iter().map(warn));
    if checks.is_empty() && !all.is_empty() {
        let models = count(all.len() as u64, "model");
        checks.push(health::ok("models", format!("{models}, and no recent failure on this node")));
    }
    checks.into_iter().map(|check| (UNAVAILABLE, check)).collect()
}
