//! The period and the byte budgets of a bucket's history. The node's garbage collector enforces them.
#![allow(clippy::result_large_err)] // the views' own error type

mod budgets;

pub use budgets::Budget;

use crate::Host;
use crate::api::{ApiError, wire};
use crate::resources::{Result, conflict};
use crate::retention::Holds;
use crate::state::{EventKind, feature};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use stead_auth::Caller;
use stead_event::{Cid, Position, Tenant, Timestamp, cids};
use stead_objects::{Objects, ReadContext, WriteContext};
use stead_units::{Period, Size};
use stead_view::names::{HISTORY_DOCUMENT, live_roots, past_states};
use stead_view::{Names, ViewError};

/// The module that declares [`Discarded`].
const MODULE: &str = "resources";
/// The route that returns an [`Overview`].
pub const OVERVIEW_PATH: &str = "/api/v1/bucket-history";
/// Members exchange the guarded roots before each collection, so their number is limited.
const MAX_GUARDED_ROOTS: usize = 10_000;
/// Limits the time that [`full_disk_advice`] spends on a bucket.
const MAX_SAMPLED_STATES: usize = 20_000;

/// Accompanies the view's event, and keeps out the releases that would ignore it.
#[derive(Serialize, Deserialize)]
pub struct Discarded {
    /// The bucket.
    pub name: String,
}

impl EventKind for Discarded {
    const KIND: &'static str = "history-discarded";
}

/// Like [`Discarded`], for the event that discards single states.
#[derive(Serialize, Deserialize)]
pub struct Evicted {
    /// The bucket.
    pub name: String,
}

impl EventKind for Evicted {
    const KIND: &'static str = "history-evicted";
}

/// The limits of a bucket's history.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BucketHistoryLimits")]
pub struct Limits {
    /// Such as `7d`. Defaults to `gc.retention_days`, which is also the maximum.
    #[serde(default, deserialize_with = "read_period")]
    pub period: Option<Period>,
    /// Such as `10 GiB`. Defaults to no limit.
    pub size: Option<Size>,
}

/// Unlike other periods, this one may be zero.
fn parse_period(text: &str) -> std::result::Result<Period, String> {
    stead_units::parse_duration(text).map(|duration| Period(duration.as_secs()))
}

fn read_period<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<Period>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.as_deref().map(parse_period).transpose().map_err(serde::de::Error::custom)
}

impl Limits {
    /// Applies the options of `stead bucket set`.
    pub fn with(mut self, period: Option<&str>, size: Option<&str>) -> Result<Self> {
        match period {
            Some("default") => self.period = None,
            Some(text) => self.period = Some(parse_period(text).map_err(ApiError::invalid)?),
            None => {}
        }
        match size {
            Some("none") => self.size = None,
            Some(text) => self.size = Some(text.parse::<Size>().map_err(ApiError::invalid)?),
            None => {}
        }
        Ok(self)
    }

    /// Whether the period is shorter than that of `old`.
    pub fn shortens(&self, old: &Self) -> bool {
        self.period.is_some_and(|new| old.period.is_none_or(|old| new < old))
    }
}

/// The stored form of a bucket's limits.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// The configured limits.
    pub limits: Limits,
    /// The position at which a quota added the budget, or 0 if it was chosen. The budget spares older content.
    pub exempt: Position,
    /// Like `exempt`, for the budgets that follow from the quotas of folders. With 0, those add no budgets.
    pub folders_from: Position,
    /// The periods that were shortened. `None` is the global period.
    pub holds: Holds<Option<Period>>,
}

impl Policy {
    /// Reads a bucket's policy.
    pub fn read(names: &Names, bucket: &str) -> Result<Self> {
        let Some(document) = names.config(bucket, HISTORY_DOCUMENT)? else {
            return Ok(Self::default());
        };
        serde_json::from_str(&document)
            .map_err(|error| ApiError::internal(format!("invalid history limits: {error}")))
    }

    /// Replaces a bucket's policy.
    pub async fn save(&self, context: &WriteContext, bucket: &str, caller: Caller) -> Result {
        let is_limited = self.limits != Limits::default() || self.folders_from > 0;
        let document = is_limited.then(|| serde_json::json!(self).to_string());
        let objects = Objects::new(context.clone());
        Ok(objects.configure_bucket(bucket, HISTORY_DOCUMENT, document, caller).await?)
    }

    /// The period that applies now, or `None` if only the global one does.
    pub fn period(&self, context: &ReadContext) -> Option<Duration> {
        let mut longest = self.limits.period?;
        for held in self.holds.active(context) {
            longest = longest.max((*held)?);
        }
        Some(Duration::from_secs(longest.0))
    }
}

/// The buckets that have limits, by name.
pub type Overview = BTreeMap<String, Status>;

/// A bucket's limits, and when they apply.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BucketHistory")]
pub struct Status {
    /// The configured limits.
    pub limits: Limits,
    /// Whether the size is a quota's default, which spares the content from before the quota.
    pub from_quota: bool,
    /// The time at which a shortened period takes effect.
    #[schemars(with = "Option<String>")]
    pub period_from: Option<Timestamp>,
}

impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let period = self.limits.period.map(|period| match self.period_from {
            Some(time) => format!("{period} from {}", crate::text::moment(time)),
            None => period.to_string(),
        });
        let size = self.limits.size.map(|size| format!("up to {size}"));
        f.write_str(&Vec::from_iter(period.into_iter().chain(size)).join(", "))
    }
}

/// The result of `stead gc --bucket`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BucketCollected {
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// The number of deleted and overwritten objects that were discarded.
    pub objects: u64,
    /// Their size before deduplication and replication.
    pub bytes: u64,
    /// The final sweep on each member, without the blocks that it had already freed. Empty in a dry run.
    pub nodes: Vec<wire::NodeCollected>,
}

/// Fails unless all members can discard a single bucket's history.
pub fn require_support(host: &Host) -> Result {
    match host.cluster().members_lacking(&feature(MODULE, Discarded::KIND)).pop() {
        Some((_, name)) => Err(conflict(
            format!("node {name} has not reported support for the history limits of buckets"),
            "upgrade all members, then try again",
        )),
        None => Ok(()),
    }
}

/// Whether all members can enforce budgets.
pub fn supports_budgets(host: &Host) -> bool {
    host.cluster().members_lacking(&feature(MODULE, Evicted::KIND)).is_empty()
}

/// A root without a block. Budgets discard nothing while any member guards it.
pub fn pause_marker() -> Cid {
    cids::raw(b"stead: pause history budgets")
}

/// The roots that a backup must guard, because they can be freed without a grace period.
pub fn backup_roots(names: &Names) -> std::result::Result<Vec<Cid>, ViewError> {
    let mut roots = Vec::new();
    'tenants: for names in names.tenants()? {
        for (bucket, record) in names.buckets()? {
            if names.config(&bucket, HISTORY_DOCUMENT)?.is_none() {
                continue;
            }
            let past = past_states(&names, record.id, 0)?;
            let past = past.filter_map(|state| state.map(|state| state.root).transpose());
            for root in past.chain(live_roots(&names, record.id)?) {
                if roots.len() == MAX_GUARDED_ROOTS {
                    roots = vec![pause_marker()];
                    break 'tenants;
                }
                roots.push(root?);
            }
        }
    }
    roots.extend(names.module_roots()?);
    Ok(roots)
}

/// Names the bucket with the most history, if that is more than a tenth of the node's data.
pub fn full_disk_advice(context: &ReadContext, all_tenants: bool) -> Option<String> {
    let largest = largest_history(context, all_tenants);
    let largest = largest.inspect_err(|error| tracing::warn!(%error, "cannot measure the history"));
    let (tenant, bucket) = largest.ok().flatten()?;
    let mut argument = bucket.clone();
    let mut place = String::new();
    if tenant != Tenant::main() {
        // The redaction of reports for operators recognizes both forms.
        argument = format!("{tenant}:{bucket}");
        place = format!(" in tenant {tenant}");
    }
    Some(format!(
        "bucket {argument} holds the most history: `stead gc --bucket {argument} --free-now` permanently discards it, \
         and `stead bucket set {bucket} --history-size SIZE`{place} limits it"
    ))
}

fn largest_history(context: &ReadContext, all_tenants: bool) -> Result<Option<(Tenant, String)>> {
    let own = context.views.names()?;
    let tenants = if all_tenants { own.tenants()? } else { vec![own] };
    let mut threshold = context.store.stat().bytes / 10;
    let mut largest = None;
    for names in tenants {
        for (bucket, record) in names.buckets()? {
            let bytes = history_bytes(&names, record.id)?;
            if bytes > threshold {
                threshold = bytes;
                largest = Some((names.tenant().clone(), bucket));
            }
        }
    }
    Ok(largest)
}

/// Estimates a bucket's history from a sample, without the content that its current objects still use.
fn history_bytes(names: &Names, bucket: u64) -> Result<u64> {
    let mut sizes = BTreeMap::new();
    for state in past_states(names, bucket, 0)?.take(MAX_SAMPLED_STATES) {
        let state = state?;
        sizes.extend(state.root.map(|root| (root, state.size)));
    }
    for root in live_roots(names, bucket)?.take(MAX_SAMPLED_STATES) {
        if sizes.is_empty() {
            break;
        }
        sizes.remove(&root?);
    }
    Ok(sizes.into_values().fold(0, u64::saturating_add))
}
