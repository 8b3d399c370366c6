//! Refuses points that may already be in a rollup, and points that retention would discard at once.
//!
//! A rollup does not record the times of its points, so it closes the period from its start to its last point.

use super::policy::DEFAULT_POLICY;
use super::{Series, holds, times};
use crate::store::{ensure, exists};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use stead_database::rusqlite::{Connection, OptionalExtension};
use stead_database::sql::TableGuard;
use stead_database::{Context, Error};

const ROLLED_UP: &str = "is in a period that was rolled up, and could count twice";
const EXPIRED: &str = "is older than the retention policy allows";

/// Selects the start and the last time of each rollup of series `?1` that overlaps the times `?2` to `?3`.
///
/// Rollups can nest after a change of width. The `+` makes SQLite use the index on `last_time`.
pub const OVERLAPPING_ROLLUPS: &str =
    "SELECT time, last_time FROM stead_rollups WHERE series = ?1 AND last_time >= ?2 AND +time <= ?3";

/// Applies the rules to SQL. Its triggers are temporary, so batches, exports and older releases do not see them.
pub const GUARD: TableGuard = TableGuard { table: "stead_points", install: install_triggers };

/// The parts of a write that were not stored.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Refusals {
    count: usize,
    first: Option<String>,
}

impl Refusals {
    /// Counts items that were not stored. `describe` names one of them, with the reason.
    pub fn add(&mut self, count: usize, describe: impl FnOnce() -> String) {
        self.count += count;
        if count > 0 && self.first.is_none() {
            self.first = Some(describe());
        }
    }

    /// The number of items.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Adds the refusals of another step of the same write.
    pub fn merge(&mut self, other: Self) {
        self.add(other.count, || other.first.unwrap_or_default());
    }

    /// Fails if anything was refused.
    pub fn into_result(self) -> Result<(), Error> {
        match self.first {
            None => Ok(()),
            Some(first) => Err(Error::invalid(format!("{first} ({} refused in total)", self.count))),
        }
    }
}

/// Creates the index for [`OVERLAPPING_ROLLUPS`], which older releases did not have.
fn index_rollups(db: &Connection) -> Result<(), Error> {
    let sql = "CREATE INDEX stead_rollups_by_last_time ON stead_rollups(series, last_time)";
    ensure(db, "stead_rollups_by_last_time", sql)
}

/// A query for the latest time of a point that retention would discard at the time `?1`, even from its rollup.
///
/// `measurement` is an SQL expression. The result is null or missing if every point is kept.
fn horizon_query(db: &Connection, measurement: &str) -> Result<String, Error> {
    let keep = holds::age_in_force(db, "keep")?;
    let keep_rollups = holds::age_in_force(db, "keep_rollups")?;
    let end_of_bucket = "rollups - (rollups % width + width) % width + width - 1";

    Ok(format!(
        "SELECT CAST(iif(width IS NULL, points, min(points, {end_of_bucket})) AS INTEGER) FROM (
            SELECT ?1 - {keep} AS points, ?1 - {keep_rollups} - rollup AS rollups, rollup AS width
            FROM (SELECT {measurement} AS measurement) AS s
            JOIN stead_retention AS policy ON policy.measurement IN (s.measurement, '{DEFAULT_POLICY}')
            ORDER BY policy.measurement = '{DEFAULT_POLICY}' LIMIT 1)"
    ))
}

/// Checks the series of one batch.
pub(super) struct Admission<'a> {
    db: &'a Connection,
    now: i64,
    has_rollups: bool,
    horizon_query: String,
    horizons: HashMap<&'a str, Option<i64>>,
    pub refusals: Refusals,
}

impl<'a> Admission<'a> {
    pub fn new(db: &'a Connection, now: i64) -> Result<Self, Error> {
        let has_rollups = db.prepare_cached("SELECT 1 FROM stead_rollups")?.exists([])?;
        if has_rollups {
            index_rollups(db)?;
        }

        let horizon_query = horizon_query(db, "?2")?;
        Ok(Self {
            db,
            now,
            has_rollups,
            horizon_query,
            horizons: HashMap::new(),
            refusals: Refusals::default(),
        })
    }

    /// Returns the refused times of a series, in order. A new series has no `id`.
    pub fn check(&mut self, series: &'a Series, id: Option<i64>) -> Result<Vec<i64>, Error> {
        let horizon = self.horizon(&series.measurement)?;
        let closed = self.closed_periods(series, id)?;
        let mut refused = Vec::new();

        for time in series.times() {
            let started = &closed[..closed.partition_point(|(start, _)| *start <= time)];
            let reason = match started.last() {
                Some((_, end)) if time <= *end => ROLLED_UP,
                _ if Some(time) <= horizon => EXPIRED,
                _ => continue,
            };

            let Series { measurement, field, tags, .. } = series;
            self.refusals.add(1, || {
                format!("the point {measurement} {tags} {field} at {} {reason}", times::format(time))
            });
            refused.push(time);
        }
        refused.sort_unstable();
        Ok(refused)
    }

    fn horizon(&mut self, measurement: &'a str) -> Result<Option<i64>, Error> {
        if let Some(known) = self.horizons.get(measurement) {
            return Ok(*known);
        }

        let mut select = self.db.prepare_cached(&self.horizon_query)?;
        let horizon = select.query_row((self.now, measurement), |row| row.get::<_, Option<i64>>(0));
        let horizon = horizon.optional()?.flatten();
        self.horizons.insert(measurement, horizon);
        Ok(horizon)
    }

    /// The rolled-up periods within the times of a series, by their start. Their ends never decrease.
    fn closed_periods(&self, series: &Series, id: Option<i64>) -> Result<Vec<(i64, i64)>, Error> {
        let Some(id) = id.filter(|_| self.has_rollups) else {
            return Ok(Vec::new());
        };

        let mut select = self.db.prepare_cached(OVERLAPPING_ROLLUPS)?;
        let periods =
            select.query_map((id, series.times().min(), series.times().max()), |row| row.try_into())?;
        let mut periods: Vec<(i64, i64)> = periods.collect::<Result<_, _>>()?;
        periods.sort_unstable();

        let mut latest = i64::MIN;
        for (_, end) in &mut periods {
            latest = latest.max(*end);
            *end = latest;
        }
        Ok(periods)
    }
}

fn install_triggers(db: &Context<'_>) -> Result<(), Error> {
    if !exists(db, "stead_rollups")? {
        return Ok(());
    }

    let rollups =
        OVERLAPPING_ROLLUPS.replace("?1", "new.series").replace("?2", "new.time").replace("?3", "new.time");
    let horizon = horizon_query(db, "(SELECT measurement FROM stead_series WHERE id = new.series)")?
        .replace("?1", "(unixepoch() * 1000000000)");
    let refuse = |reason: &str| {
        format!("SELECT RAISE(ABORT, format('the point of series %d at %d {reason}', new.series, new.time))")
    };
    let body = format!(
        "{} WHERE EXISTS ({rollups}); {} WHERE new.time <= ({horizon});",
        refuse(ROLLED_UP),
        refuse(EXPIRED)
    );

    // The body changes when a database gets its first hold.
    let current = "SELECT 1 FROM temp.sqlite_schema WHERE name = ?1 AND instr(sql, ?2)";
    for (name, event) in
        [("stead_points_insert", "INSERT"), ("stead_points_update", "UPDATE OF series, time")]
    {
        if !db.prepare_cached(current)?.exists((name, &body))? {
            db.execute_batch(&format!(
                "DROP TRIGGER IF EXISTS temp.{name};
                 CREATE TEMP TRIGGER {name} BEFORE {event} ON main.stead_points BEGIN {body} END"
            ))?;
        }
    }
    Ok(())
}
