//! The metrics of a node's Redis server.

use crate::limit::Usage;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::Host;

/// The names of a tenant and a database.
pub type Labels = [(&'static str, String); 2];

#[derive(Clone, Default)]
pub struct Metrics {
    pub commands: Counter,
    pub errors: Counter,
    pub batches: Counter,
    pub cache_hits: Counter,
    pub unknown_outcomes: Counter,
    pub blocked_clients: Gauge,
    used_bytes: Family<Labels, Gauge>,
    max_bytes: Family<Labels, Gauge>,
    evicted_keys: Family<Labels, Counter>,
}

impl Metrics {
    pub fn register(host: &Host) -> Self {
        let metrics = Self::default();
        host.context().metrics.register(host.name(), |registry| {
            let all = metrics.clone();
            registry.register("commands", "Commands received", all.commands);
            registry.register("errors", "Error replies sent", all.errors);
            registry.register("batches", "Batches of commands sent to a primary", all.batches);
            registry.register("cache_hits", "GET commands served from the primary's cache", all.cache_hits);
            registry.register(
                "unknown_outcomes",
                "Batches that may or may not have committed",
                all.unknown_outcomes,
            );
            registry.register(
                "blocked_clients",
                "Clients waiting in a blocking command",
                all.blocked_clients,
            );
            registry.register("used_bytes", "Size of the keys of a database with a limit", all.used_bytes);
            registry.register("max_bytes", "Size limit of a database (maxmemory)", all.max_bytes);
            registry.register("evicted_keys", "Keys evicted from a database", all.evicted_keys);
        });
        metrics
    }

    /// Only a database with a size limit has series.
    pub fn set_usage(&self, labels: &Labels, usage: &Usage) {
        if usage.limit.max_bytes == 0 {
            self.used_bytes.remove(labels);
            self.max_bytes.remove(labels);
            self.evicted_keys.remove(labels);
            return;
        }
        self.used_bytes.get_or_create(labels).set(usage.used_bytes);
        self.max_bytes.get_or_create(labels).set(usage.limit.max_bytes);
        let evicted = self.evicted_keys.get_or_create(labels);
        evicted.inner().store(usage.evicted_keys as u64, std::sync::atomic::Ordering::Relaxed);
    }
}
