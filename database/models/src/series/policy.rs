//! Sets, removes and lists retention policies.

use super::{SCHEMA, holds, times};
use crate::store::{Store, ensure, exists};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::time::Duration;
use stead_database::Error;
use stead_database::rusqlite::OptionalExtension;

/// The measurement of the policy that applies where no other does.
pub(super) const DEFAULT_POLICY: &str = "*";

/// Changes or removes a retention policy, and returns all policies.
///
/// An omitted rule keeps the value that applies to the measurement. With only `free_now`, the policy stays and stops waiting.
#[derive(Args, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesRetention {
    /// The measurement (default: all that have no policy of their own)
    #[arg(long)]
    pub measurement: Option<String>,
    /// The age at which points are deleted, such as 30d, or `forever`
    #[arg(long, value_name = "DURATION")]
    pub keep: Option<String>,
    /// Summarize deleted points in buckets of this width, such as 1h, or `none`
    #[arg(long, value_name = "DURATION")]
    pub rollup: Option<String>,
    /// The age at which rollups are deleted, or `forever`
    #[arg(long, value_name = "DURATION")]
    pub keep_rollups: Option<String>,
    /// Remove the policy
    #[arg(long)]
    #[serde(default)]
    pub remove: bool,
    /// Apply a shorter policy without waiting for the trash period
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub free_now: bool,
}

/// Durations in nanoseconds. `None` keeps data forever, or builds no rollups.
#[derive(Default)]
pub(super) struct Policy {
    pub keep: Option<i64>,
    pub rollup: Option<i64>,
    pub keep_rollups: Option<i64>,
}

impl Policy {
    /// The policy of a measurement, or else the default policy.
    pub fn of(db: &Store<'_>, measurement: &str) -> Result<Self, Error> {
        let sql = "SELECT keep, rollup, keep_rollups FROM stead_retention WHERE measurement IN (?1, ?2)
                   ORDER BY measurement = ?2 LIMIT 1";
        let policy = db.query_row(sql, (measurement, DEFAULT_POLICY), |row| {
            Ok(Self { keep: row.get(0)?, rollup: row.get(1)?, keep_rollups: row.get(2)? })
        });
        Ok(policy.optional()?.unwrap_or_default())
    }
}

impl SeriesRetention {
    fn given_rules(&self) -> usize {
        [&self.keep, &self.rollup, &self.keep_rollups].into_iter().flatten().count()
    }

    pub(crate) fn sets_policy(&self) -> bool {
        self.given_rules() > 0
    }

    /// Whether it omits a rule. A primary of an older release would remove that rule, or ignore `free_now`.
    pub(crate) fn is_partial(&self) -> bool {
        (self.sets_policy() || self.free_now) && self.given_rules() < 3
    }

    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let measurement = self.measurement.as_deref().unwrap_or(DEFAULT_POLICY);
        match (self.sets_policy(), self.remove) {
            (true, true) => return Err(Error::invalid("a policy cannot be both set and removed")),
            (true, false) => self.set(db, measurement)?,
            (false, false) if self.free_now => stop_waiting(db, measurement)?,
            _ if !exists(db, "stead_retention")? => return Ok(json!([])),
            (false, true) => {
                // The default policy then applies, and may be shorter.
                let old = holds::Ages::of(db, measurement)?;
                db.execute("DELETE FROM stead_retention WHERE measurement = ?1", [measurement])?;
                self.hold(db, measurement, old)?;
            }
            (false, false) => {}
        }

        list(db)
    }

    fn set(&self, db: &Store<'_>, measurement: &str) -> Result<(), Error> {
        ensure(db, "stead_series", SCHEMA)?;
        let policy = self.merge(&Policy::of(db, measurement)?)?;
        let old = holds::Ages::of(db, measurement)?;

        holds::inherit(db, measurement)?;
        db.execute(
            "INSERT OR REPLACE INTO stead_retention VALUES (?1, ?2, ?3, ?4)",
            (measurement, policy.keep, policy.rollup, policy.keep_rollups),
        )?;
        self.hold(db, measurement, old)
    }

    /// Keeps the `old` ages in force for the trash period, unless the caller has declined that.
    fn hold(&self, db: &Store<'_>, measurement: &str, old: holds::Ages) -> Result<(), Error> {
        match self.free_now {
            true => holds::end(db, measurement),
            false => holds::add(db, measurement, old),
        }
    }

    fn merge(&self, old: &Policy) -> Result<Policy, Error> {
        let keep = parse_rule(self.keep.as_deref(), "forever", old.keep)?;
        let rollup = parse_rule(self.rollup.as_deref(), "none", old.rollup)?;
        // The age of rollups ends together with their rule.
        let keep_rollups = parse_rule(self.keep_rollups.as_deref(), "forever", rollup.and(old.keep_rollups))?;

        if self.rollup.is_some() && rollup.is_some() && keep.is_none() {
            return Err(Error::invalid("only points that expire are rolled up; add --keep with an age"));
        }
        if keep_rollups.is_some() && rollup.is_none() {
            return Err(Error::invalid("the policy has no rollups; add --rollup with a bucket width"));
        }
        if let Some((points, rollups)) = keep.zip(keep_rollups).filter(|(points, rollups)| rollups < points) {
            return Err(Error::invalid(format!(
                "rollups ({}) must be kept at least as long as points ({}); raise --keep-rollups, or add --rollup none",
                format_duration(rollups),
                format_duration(points)
            )));
        }
        Ok(Policy { keep, rollup, keep_rollups })
    }
}

/// Applies a measurement's own policy at once.
fn stop_waiting(db: &Store<'_>, measurement: &str) -> Result<(), Error> {
    let sql = "SELECT 1 FROM stead_retention WHERE measurement = ?1";
    if exists(db, "stead_retention")? && db.prepare_cached(sql)?.exists([measurement])? {
        return holds::end(db, measurement);
    }

    Err(Error::invalid(match measurement {
        DEFAULT_POLICY => "there is no default policy; add --keep, or name a --measurement".to_owned(),
        _ => {
            format!("measurement {measurement:?} has no policy of its own; add --keep, or omit --measurement")
        }
    }))
}

/// Parses a duration, or the word `unset`, which removes the rule.
fn parse_rule(text: Option<&str>, unset: &str, old: Option<i64>) -> Result<Option<i64>, Error> {
    match text {
        None => Ok(old),
        Some(text) if text == unset => Ok(None),
        Some(text) => {
            times::duration(text).map(Some).map_err(|error| Error::invalid(format!("{error}, or `{unset}`")))
        }
    }
}

fn list(db: &Store<'_>) -> Result<Json, Error> {
    let mut select =
        db.prepare("SELECT measurement, keep, rollup, keep_rollups FROM stead_retention ORDER BY 1")?;
    let policies = select.query_map([], |row| {
            let duration = |column| row.get::<_, Option<i64>>(column).map(|nanos| nanos.map(format_duration));
            Ok(json!({ "measurement": row.get::<_, String>(0)?, "keep": duration(1)?, "rollup": duration(2)?, "keep_rollups": duration(3)? }))
        })?;
    let mut policies = policies.collect::<Result<Vec<Json>, _>>()?;

    for policy in &mut policies {
        if let Some(time) = holds::until(db, policy["measurement"].as_str().unwrap_or_default())? {
            policy["from"] = json!(time);
        }
    }
    Ok(policies.into())
}

fn format_duration(nanos: i64) -> String {
    const DAY: i64 = 86_400_000_000_000;
    match nanos % DAY {
        0 => format!("{}d", nanos / DAY),
        _ => humantime::format_duration(Duration::from_nanos(nanos.unsigned_abs())).to_string(),
    }
}
