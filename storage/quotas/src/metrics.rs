//! The usage of the main tenant's fullest quotas. The gauges name no bucket or folder, because metrics are public.

use crate::api::{BucketQuota, bucket_quota};
use crate::{Quotas, folders};
use std::fmt;
use std::sync::{Arc, Weak};
use stead_metrics::prometheus_client::collector::Collector;
use stead_metrics::prometheus_client::encoding::DescriptorEncoder;
use stead_metrics::prometheus_client::metrics::MetricType;
use stead_module::api::ApiError;
use stead_objects::ReadContext;

pub(crate) fn register(quotas: &Arc<Quotas>) {
    let host = &quotas.host;
    host.context().metrics.register(host.name(), |registry| {
        registry.register_collector(Box::new(Gauges(Arc::downgrade(quotas))));
    });
}

/// The used fraction of the limit that is closest to being reached.
fn used_ratio(quota: &BucketQuota) -> f64 {
    let ratio = |used: u64, limit: Option<u64>| match limit {
        None => 0.0,
        Some(0) => 1.0,
        Some(limit) => used as f64 / limit as f64,
    };
    f64::max(ratio(quota.used_bytes, quota.limits.bytes), ratio(quota.used_objects, quota.limits.objects))
}

fn fullest(context: &ReadContext) -> Result<[(&'static str, f64); 2], ApiError> {
    let names = context.views.names()?;
    let mut of_buckets = 0.0;
    let mut of_folders = 0.0;
    for (bucket, _) in names.buckets()? {
        if let Some(quota) = bucket_quota(context, &bucket)? {
            of_buckets = used_ratio(&quota).max(of_buckets);
        }
        for folder in folders::list(&names, &bucket)? {
            of_folders = used_ratio(&folder.quota).max(of_folders);
        }
    }
    Ok([("bucket", of_buckets), ("folder", of_folders)])
}

#[derive(Debug)]
struct Gauges(Weak<Quotas>);

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(quotas) = self.0.upgrade() else {
            return Ok(());
        };
        let ratios = match fullest(quotas.host.context().read_only()) {
            Ok(ratios) => ratios,
            Err(error) => {
                tracing::warn!(%error, "cannot read the quotas for metrics");
                return Ok(());
            }
        };
        let help = "Used fraction of the fullest quota";
        let mut family = encoder.encode_descriptor("max_used_ratio", help, None, MetricType::Gauge)?;
        for (kind, ratio) in ratios {
            family.encode_family(&[("kind", kind)])?.encode_gauge(&ratio)?;
        }
        Ok(())
    }
}
