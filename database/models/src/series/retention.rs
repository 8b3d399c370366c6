//! Retention and rollups.
//!
//! A point is merged into its rollup in the transaction that deletes it. Late points, overwrites of retained points
//! and points written with SQL therefore need no special handling, and rollups cost nothing at ingest.

use super::summary::{POINTS, ROLLUPS, Summary};
use super::{SCHEMA, holds, times};
use crate::store::{Store, ensure, exists};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::time::Duration;
use stead_database::Error;
use stead_database::rusqlite::OptionalExtension;

/// Rows that one operation deletes, which bounds how long it blocks writers.
const MAX_DELETED: usize = 100_000;
/// The measurement of the policy that applies where no other does.
pub(super) const DEFAULT_POLICY: &str = "*";

/// Sets or removes a retention policy, and returns all policies. Without `keep` or `remove`, changes nothing.
#[derive(Args, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesRetention {
    /// The measurement (default: all that have no policy of their own)
    #[arg(long)]
    pub measurement: Option<String>,
    /// The age at which points are deleted, such as 30d, or `forever`
    #[arg(long, value_name = "DURATION")]
    pub keep: Option<String>,
    /// Summarize deleted points in buckets of this width, such as 1h
    #[arg(long, value_name = "DURATION")]
    pub rollup: Option<String>,
    /// The age at which rollups are deleted (default: never)
    #[arg(long, value_name = "DURATION")]
    pub keep_rollups: Option<String>,
    /// Remove the policy
    #[arg(long)]
    #[serde(default)]
    pub remove: bool,
    /// Apply a shorter policy without waiting for the trash period
    #[arg(long, requires = "keep")]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub free_now: bool,
}

impl SeriesRetention {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let parse = |text: &Option<String>| {
            text.as_deref().filter(|text| *text != "forever").map(times::duration).transpose()
        };
        let (keep, rollup, keep_rollups) =
            (parse(&self.keep)?, parse(&self.rollup)?, parse(&self.keep_rollups)?);
        if (rollup.is_some() && keep.is_none())
            || (keep_rollups.is_some() && (rollup.is_none() || keep_rollups < keep))
        {
            return Err(Error::invalid(
                "rollups require a bucket width and a finite age for points, and must be kept longer than points",
            ));
        }
        let measurement = self.measurement.as_deref().unwrap_or(DEFAULT_POLICY);
        match (self.keep.is_some(), self.remove) {
            (true, true) => return Err(Error::invalid("a policy cannot be both set and removed")),
            (true, false) => {
                ensure(db, "stead_series", SCHEMA)?;
                let old = holds::Ages::of(db, measurement)?;
                holds::inherit(db, measurement)?;
                db.execute(
                    "INSERT OR REPLACE INTO stead_retention VALUES (?1, ?2, ?3, ?4)",
                    (measurement, keep, rollup, keep_rollups),
                )?;
                match self.free_now {
                    true => holds::end(db, measurement)?,
                    false => holds::add(db, measurement, old)?,
                }
            }
            _ if !exists(db, "stead_retention")? => return Ok(json!([])),
            (false, true) => {
                // The default policy then applies, and may be shorter.
                let old = holds::Ages::of(db, measurement)?;
                db.execute("DELETE FROM stead_retention WHERE measurement = ?1", [measurement])?;
                holds::add(db, measurement, old)?;
            }
            (false, false) => {}
        }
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
}

fn format_duration(nanos: i64) -> String {
    const DAY: i64 = 86_400_000_000_000;
    match nanos % DAY {
        0 => format!("{}d", nanos / DAY),
        _ => humantime::format_duration(Duration::from_nanos(nanos.unsigned_abs())).to_string(),
    }
}

/// Applies the retention policies. Repeat it while the result's `more` is true.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesExpire {}

impl SeriesExpire {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let mut deleted = 0;
        if exists(db, "stead_retention")? {
            let has_nans = exists(db, "stead_nans")?;
            let keep = holds::age_in_force(db, "keep")?;
            let keep_rollups = holds::age_in_force(db, "keep_rollups")?;
            let expired_nans = match has_nans {
                true => {
                    format!("OR EXISTS (SELECT 1 FROM stead_nans WHERE series = id AND time <= ?1 - {keep})")
                }
                false => String::new(),
            };
            // Selects only series with expired rows, so that a pass with nothing to do takes no write lock.
            let mut select = db.prepare_cached(&format!(
                "SELECT id, ?1 - {keep}, rollup, ?1 - {keep_rollups} - rollup FROM stead_series AS s
                 JOIN stead_retention AS policy ON policy.measurement =
                     coalesce((SELECT measurement FROM stead_retention WHERE measurement = s.measurement), ?2)
                 WHERE EXISTS (SELECT 1 FROM stead_points WHERE series = id AND time <= ?1 - {keep})
                    OR EXISTS (SELECT 1 FROM stead_rollups WHERE series = id AND time <= ?1 - {keep_rollups} - rollup)
                    {expired_nans}
                 LIMIT ?3"
            ))?;
            let parameters = (times::nanos(db.retention_now), DEFAULT_POLICY, MAX_DELETED as i64);
            let due = select.query_map(parameters, |row| row.try_into())?;
            for (series, points_until, width, rollups_until) in due.collect::<Result<Vec<_>, _>>()? {
                db.check()?;
                deleted +=
                    expire(db, series, points_until, width, rollups_until, has_nans, MAX_DELETED - deleted)?;
                if deleted >= MAX_DELETED {
                    break;
                }
            }
        }
        Ok(json!({ "deleted": deleted, "more": deleted >= MAX_DELETED }))
    }
}

/// Deletes up to `limit` rows of one series, oldest first, and returns their number.
fn expire(
    db: &Store<'_>,
    series: i64,
    points_until: Option<i64>,
    width: Option<i64>,
    rollups_until: Option<i64>,
    has_nans: bool,
    limit: usize,
) -> Result<usize, Error> {
    let mut deleted = 0;
    for (table, until, width) in [
        ("stead_points", points_until, width),
        ("stead_rollups", rollups_until, None),
        ("stead_nans", points_until.filter(|_| has_nans), None),
    ] {
        let Some(until) = until.filter(|_| deleted < limit) else {
            continue;
        };
        let sql = format!(
            "SELECT time FROM {table} WHERE series = ?1 AND time <= ?2 ORDER BY time LIMIT 1 OFFSET ?3"
        );
        let last = db
            .prepare_cached(&sql)?
            .query_row((series, until, (limit - deleted - 1) as i64), |row| row.get(0));
        let until = last.optional()?.unwrap_or(until);
        if let Some(width) = width {
            roll_up(db, series, until, width)?;
        }
        let sql = format!("DELETE FROM {table} WHERE series = ?1 AND time <= ?2");
        deleted += db.prepare_cached(&sql)?.execute((series, until))?;
    }
    let sql = "SELECT 1 FROM stead_nans WHERE series = ?1";
    if has_nans && db.prepare_cached(sql)?.exists([series])? {
        return Ok(deleted);
    }
    let sql =
        "DELETE FROM stead_series WHERE id = ?1 AND NOT EXISTS (SELECT 1 FROM stead_points WHERE series = ?1)
               AND NOT EXISTS (SELECT 1 FROM stead_rollups WHERE series = ?1)";
    db.prepare_cached(sql)?.execute([series])?;
    Ok(deleted)
}

fn roll_up(db: &Store<'_>, series: i64, until: i64, width: i64) -> Result<(), Error> {
    let mut select = db.prepare_cached(POINTS)?;
    let mut points = select.query_map((series, i64::MIN, until), Summary::read)?.peekable();
    while let Some(first) = points.next() {
        let mut summary = first?;
        let start = times::bucket(width, summary.time);
        while let Some(point) = points
            .next_if(|point| point.as_ref().is_ok_and(|point| times::bucket(width, point.time) == start))
        {
            summary.merge(point?);
        }
        if let Some(mut stored) =
            db.prepare_cached(ROLLUPS)?.query_row((series, start, start), Summary::read).optional()?
        {
            stored.merge(summary);
            summary = stored;
        }
        let Summary { count, sum, min, max, last_time, last, .. } = summary;
        db.prepare_cached("INSERT OR REPLACE INTO stead_rollups VALUES (?, ?, ?, ?, ?, ?, ?, ?)")?
            .execute((series, start, count, sum, min, max, last_time, last))?;
    }
    Ok(())
}
