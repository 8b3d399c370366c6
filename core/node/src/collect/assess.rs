//! The bucket history that a proposed change makes unrecoverable.
#![allow(clippy::result_large_err)] // the views' own error type

use super::buckets::{self, Bucket};
use super::selection::Total;
use crate::settings::Gc;
use crate::state::NodeState;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_event::{Tenant, Timestamp};
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::bucket_history::Limits;
use stead_module::loss::{Loss, Part, Proposal};
use stead_module::text::{count, size};
use stead_runtime::blocking;
use stead_view::ViewError;
use stead_view::names::past_states;

/// By tenant and bucket.
type Totals = BTreeMap<(Tenant, String), Total>;

pub(crate) async fn losses(
    node: &NodeState,
    host: &Host,
    proposal: &Proposal,
) -> Result<Vec<Loss>, ApiError> {
    match proposal {
        Proposal::Collect { retention_secs, bucket: Some(name), .. } => {
            let (bucket, selection) = buckets::select(node, host, name, *retention_secs).await?;
            Ok(describe([(key(&bucket), selection.total())].into(), None))
        }
        Proposal::Collect { retention_secs, bucket: None, .. } => of_collection(node, *retention_secs).await,
        Proposal::Define { kind, name, values } => match (kind.as_str(), name.as_str()) {
            ("settings", "gc") => of_settings(node, host, values).await,
            ("bucket", _) => of_limits(node, host, name, &values["history"]).await,
            ("bucket.history", _) => of_limits(node, host, name, values).await,
            _ => Ok(Vec::new()),
        },
        _ => Ok(Vec::new()),
    }
}

async fn of_collection(node: &NodeState, retention_secs: Option<u64>) -> Result<Vec<Loss>, ApiError> {
    let retention = retention_secs.map_or(super::retention(node)?, Duration::from_secs);
    let mut totals = older_than(node, retention).await?;
    if retention_secs.is_none() {
        for (bucket, selection) in buckets::expired(node).await? {
            let total = totals.entry(key(&bucket)).or_default();
            *total = selection.total().max(*total);
        }
    }
    Ok(describe(totals, None))
}

async fn of_settings(node: &NodeState, host: &Host, values: &Value) -> Result<Vec<Loss>, ApiError> {
    let days = match values.get("retention_days") {
        None => return Ok(Vec::new()),
        Some(Value::Null) => Gc::default().retention_days,
        Some(days) => {
            days.as_u64().ok_or_else(|| ApiError::invalid("gc.retention_days must be a number of days"))?
        }
    };
    let secs = days.saturating_mul(86_400);
    let period = node.live.retention(&node.read)?.history;
    // Other members follow the shared value even if this node overrides it.
    let is_overridden = period.is_local && host.cluster().nodes().await.len() == 1;
    if is_overridden || secs >= period.configured_secs {
        return Ok(Vec::new());
    }
    let (age, after) = delayed(node, secs)?;
    Ok(describe(older_than(node, age).await?, after))
}

async fn of_limits(node: &NodeState, host: &Host, name: &str, values: &Value) -> Result<Vec<Loss>, ApiError> {
    let new = Limits::default().with(values["period"].as_str(), values["size"].as_str())?;
    let mut losses = Vec::new();
    let Some(mut bucket) = Bucket::find(node, host, name)? else {
        return Ok(losses);
    };
    let old = bucket.policy.limits;
    if new.size.is_some() && new.size != old.size {
        bucket.policy.limits.size = new.size;
        bucket.policy.exempt = 0;
        let (measured, excess) = bucket.excess(node).await?;
        bucket = measured;
        losses.extend(describe([(key(&bucket), excess.total)].into(), None));
    }
    if let Some(period) = new.period.filter(|_| new.shortens(&old)) {
        let (age, after) = delayed(node, period.0)?;
        let selection = bucket.before(node.clock.cutoff(age)).await?;
        losses.extend(describe([(key(&bucket), selection.total())].into(), after));
    }
    Ok(losses)
}

/// The present age of the history that expires when a shorter period takes effect, and the time of that.
fn delayed(node: &NodeState, period_secs: u64) -> Result<(Duration, Option<Timestamp>), ApiError> {
    let periods = node.live.retention(&node.read)?;
    let age = Duration::from_secs(period_secs).saturating_sub(periods.trash.in_force(&node.read));
    Ok((age, periods.takes_effect(&node.read)))
}

/// The history that pruning all buckets removes, including that of deleted buckets.
async fn older_than(node: &NodeState, age: Duration) -> Result<Totals, ViewError> {
    let cutoff = node.clock.cutoff(age);
    let tenants = node.read.views.names()?.tenants()?;
    blocking(move || -> Result<Totals, ViewError> {
        let mut totals = Totals::new();
        for names in tenants {
            if !names.has_history_before(cutoff)? {
                continue;
            }
            for (name, record) in names.buckets()?.into_iter().chain(names.deleted_buckets()?) {
                let total = totals.entry((names.tenant().clone(), name)).or_default();
                for state in past_states(&names, record.id, 0)? {
                    let state = state?;
                    if state.ended_at < cutoff {
                        *total = total.with(&state);
                    }
                }
            }
        }
        Ok(totals)
    })
    .await
}

fn key(bucket: &Bucket) -> (Tenant, String) {
    (bucket.names.tenant().clone(), bucket.name.clone())
}

fn describe(totals: Totals, after: Option<Timestamp>) -> Vec<Loss> {
    let affected = totals.into_iter().filter(|(_, total)| total.objects > 0);
    let losses = affected.map(|((tenant, bucket), total)| Loss {
        tenant: tenant.to_string(),
        resource: format!("bucket/{bucket}"),
        part: Part::History,
        detail: format!("{} ({})", count(total.objects, "deleted or overwritten object"), size(total.bytes)),
        after,
    });
    losses.collect()
}
