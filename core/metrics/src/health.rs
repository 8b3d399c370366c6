//! Health gauges. They are absent until the first evaluation, because zero means healthy.

use super::{Metrics, signed};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use std::collections::BTreeMap;
use std::sync::Arc;

type Values = BTreeMap<String, u64>;

/// Levels by check, and affected objects by state.
#[derive(Clone, Debug, Default)]
pub(super) struct Health(Arc<Mutex<(Values, Values)>>);

impl Metrics {
    /// Sets the level of each health check (0 healthy, 1 degraded, 2 critical) and the affected objects by state.
    pub fn set_health(&self, checks: BTreeMap<String, u64>, objects: BTreeMap<String, u64>) {
        *self.0.health.0.lock() = (checks, objects);
    }
}

impl Health {
    /// A copy in which the checks have the names that `audience` may see.
    pub(super) fn seen_by(&self, audience: crate::Audience) -> Self {
        let (checks, objects) = self.0.lock().clone();

        let mut merged = BTreeMap::<String, u64>::new();
        for (name, level) in checks {
            let worst = merged.entry(audience.check_name(&name).to_owned()).or_default();
            *worst = level.max(*worst);
        }

        Self(Mutex::new((merged, objects)).into())
    }
}

impl Collector for Health {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let (checks, objects) = &*self.0.lock();
        let Some(worst) = checks.values().max() else {
            return Ok(());
        };
        let levels = "0 healthy, 1 degraded, 2 critical";
        ConstGauge::new(signed(*worst)).encode(encoder.encode_descriptor(
            "health",
            levels,
            None,
            MetricType::Gauge,
        )?)?;
        for (name, help, label, values) in [
            ("health_check", levels, "check", checks),
            ("affected_objects", "References with missing blocks", "state", objects),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (key, value) in values {
                let key = key.replace(['"', '\\', '\n'], "_");
                ConstGauge::new(signed(*value)).encode(family.encode_family(&[(label, key.as_str())])?)?;
            }
        }
        Ok(())
    }
}
