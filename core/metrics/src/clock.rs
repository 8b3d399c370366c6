//! Clock offset and retention lag.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use stead_runtime::Clock;

#[derive(Default)]
pub(super) struct ClockGauges {
    offset: Gauge,
    retention_lag: Gauge,
}

impl ClockGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("clock_offset_seconds", "System time minus cluster time", self.offset.clone());
        registry.register(
            "clock_retention_lag_seconds",
            "Cluster time minus retention time",
            self.retention_lag.clone(),
        );
    }

    pub(super) fn update(&self, clock: &Clock) {
        let now = clock.now_micros();
        self.offset.set((clock.system_micros() - now) / 1_000_000);
        self.retention_lag.set((now - clock.retention_micros()) / 1_000_000);
    }
}
