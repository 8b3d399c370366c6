//! Applies retention policies, and builds rollups.
//!
//! A point is merged into its rollup in the transaction that deletes it. Until then, it can be overwritten.

use super::policy::DEFAULT_POLICY;
use super::summary::{POINTS, ROLLUPS, Summary};
use super::{holds, times};
use crate::store::{Store, exists};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::Error;
use stead_database::rusqlite::OptionalExtension;

/// Rows that one operation deletes, which bounds how long it blocks writers.
const MAX_DELETED: usize = 100_000;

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
        deleted += db.prepare_internal(&sql)?.execute((series, until))?;
    }
    let sql = "SELECT 1 FROM stead_nans WHERE series = ?1";
    if has_nans && db.prepare_cached(sql)?.exists([series])? {
        return Ok(deleted);
    }
    let sql =
        "DELETE FROM stead_series WHERE id = ?1 AND NOT EXISTS (SELECT 1 FROM stead_points WHERE series = ?1)
               AND NOT EXISTS (SELECT 1 FROM stead_rollups WHERE series = ?1)";
    db.prepare_internal(sql)?.execute([series])?;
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
        db.prepare_internal("INSERT OR REPLACE INTO stead_rollups VALUES (?, ?, ?, ?, ?, ?, ?, ?)")?
            .execute((series, start, count, sum, min, max, last_time, last))?;
    }
    Ok(())
}
