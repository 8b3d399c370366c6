//! The gauges of the pool.

use stead_client::wire::DiskPool;
use stead_metrics::Metrics;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;

type Measure = fn(&DiskPool) -> u64;

const GAUGES: [(&str, &str, Measure); 4] = [
    ("fault_tolerance", "Disk failures that all data is known to survive", |pool| {
        pool.survives.unwrap_or(0).into()
    }),
    ("faulty", "Disks that are offline, stalled or failed", |pool| {
        pool.disks.iter().filter(|disk| disk.problem.is_some()).count() as u64
    }),
    ("unprotected_blocks", "Blocks with too few copies or shards", |pool| pool.unprotected_blocks),
    ("usable_free_bytes", "Estimated space for large files", |pool| pool.usable_free_bytes),
];

/// Registers the gauges, and returns the function that updates them.
pub(super) fn register(metrics: &Metrics) -> impl Fn(&DiskPool) + use<> {
    let gauges: [Gauge; GAUGES.len()] = Default::default();
    metrics.register("disks", |registry| {
        for ((name, help, _), gauge) in GAUGES.iter().zip(&gauges) {
            registry.register(*name, *help, gauge.clone());
        }
    });
    move |pool| {
        for ((.., measure), gauge) in GAUGES.iter().zip(&gauges) {
            gauge.set(measure(pool) as i64);
        }
    }
}
