//! Metrics of the transfer buffer budget.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// Usage of the transfer buffer budget.
#[derive(Clone, Default)]
pub struct TransferMetrics {
    /// The budget in bytes.
    pub limit: Gauge,
    /// Bytes in use.
    pub used: Gauge,
    /// Waits for memory.
    pub waits: Counter,
    /// Bytes written to temporary files.
    pub spooled: Counter,
}

impl TransferMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let Self { limit, used, waits, spooled } = self.clone();
        let registry = registry.sub_registry_with_prefix("transfer");
        registry.register_with_unit("buffer_limit", "Size of the transfer buffer budget", Unit::Bytes, limit);
        registry.register_with_unit("buffer_used", "Transfer buffer memory in use", Unit::Bytes, used);
        registry.register("buffer_waits", "Times a transfer waited for memory", waits);
        registry.register_with_unit("spooled", "Bytes written to temporary files", Unit::Bytes, spooled);
    }
}

impl super::Metrics {
    /// The metrics of the transfer buffer budget.
    pub fn transfers(&self) -> &TransferMetrics {
        &self.0.transfers
    }
}
