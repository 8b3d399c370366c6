//! Keeps a retention policy in force for the trash period after a shorter one has replaced it.
//!
//! The holds are rows of the database, so that they commit, branch and rewind together with its policies.

use super::policy::{DEFAULT_POLICY, Policy};
use super::times;
use crate::store::{Store, ensure, exists};
use stead_database::Error;
use stead_database::rusqlite::Connection;
use stead_event::Timestamp;

const TABLE: &str = "stead_retention_holds";
const SCHEMA: &str = "
CREATE TABLE stead_retention_holds(
    measurement TEXT NOT NULL, keep INTEGER NOT NULL, keep_rollups INTEGER NOT NULL, until INTEGER NOT NULL
)";
const FOREVER: i64 = i64::MAX;

/// The ages at which points and rollups are deleted, in nanoseconds.
#[derive(Clone, Copy)]
pub struct Ages {
    points: i64,
    rollups: i64,
    has_rollups: bool,
}

impl Ages {
    /// The ages in the policy that applies to a measurement.
    pub fn of(db: &Store<'_>, measurement: &str) -> Result<Self, Error> {
        let policy = Policy::of(db, measurement)?;
        Ok(Self {
            points: policy.keep.unwrap_or(FOREVER),
            rollups: policy.keep_rollups.unwrap_or(FOREVER),
            has_rollups: policy.rollup.is_some(),
        })
    }
}

/// Copies the holds of the default policy to a measurement that is about to stop following it.
pub fn inherit(db: &Store<'_>, measurement: &str) -> Result<(), Error> {
    if measurement != DEFAULT_POLICY && exists(db, TABLE)? {
        let sql = "INSERT INTO stead_retention_holds SELECT ?1, keep, keep_rollups, until FROM stead_retention_holds
                   WHERE measurement = ?2 AND ?1 NOT IN (SELECT measurement FROM stead_retention)";
        db.execute(sql, (measurement, DEFAULT_POLICY))?;
    }
    Ok(())
}

/// Holds the `old` ages of a measurement, if its policy is now shorter.
pub fn add(db: &Store<'_>, measurement: &str, mut old: Ages) -> Result<(), Error> {
    let new = Ages::of(db, measurement)?;
    if old.has_rollups && !new.has_rollups {
        // Points would now expire without a summary.
        old.points = FOREVER;
    }

    let is_shorter = new.points < old.points || new.rollups < old.rollups;
    let Some(until) = db.takes_effect.filter(|_| is_shorter) else {
        return Ok(());
    };

    // A policy that precedes the data applies from the start.
    let sql = "SELECT 1 FROM stead_series WHERE ?1 IN (measurement, ?2)";
    if !db.prepare_cached(sql)?.exists((measurement, DEFAULT_POLICY))? {
        return Ok(());
    }

    ensure(db, TABLE, SCHEMA)?;
    db.execute("DELETE FROM stead_retention_holds WHERE until <= ?1", [times::nanos(db.retention_now)])?;
    let row = (measurement, old.points, old.rollups, times::nanos(until));
    db.execute("INSERT INTO stead_retention_holds VALUES (?1, ?2, ?3, ?4)", row)?;
    Ok(())
}

/// Ends the holds of a measurement.
pub fn end(db: &Store<'_>, measurement: &str) -> Result<(), Error> {
    if exists(db, TABLE)? {
        db.execute("DELETE FROM stead_retention_holds WHERE measurement = ?1", [measurement])?;
    }
    Ok(())
}

/// The time at which the last active hold of a measurement ends.
pub fn until(db: &Store<'_>, measurement: &str) -> Result<Option<Timestamp>, Error> {
    if !exists(db, TABLE)? {
        return Ok(None);
    }

    let sql = "SELECT max(until) FROM stead_retention_holds WHERE measurement = ?1 AND until > ?2";
    let parameters = (measurement, times::nanos(db.retention_now));
    let nanos: Option<i64> = db.query_row(sql, parameters, |row| row.get(0))?;
    Ok(nanos.map(|nanos| Timestamp::from_micros(nanos / 1000)))
}

/// An SQL expression for the age in force: a column of `policy`, or a longer one that is held for the series `s`.
///
/// Its parameter is the retention time. Like the column, it is null if nothing expires.
pub fn age_in_force(db: &Connection, column: &str) -> Result<String, Error> {
    if !exists(db, TABLE)? {
        return Ok(format!("policy.{column}"));
    }

    Ok(format!(
        "nullif(max(policy.{column}, (SELECT coalesce(max(held.{column}), 0) FROM {TABLE} AS held
            WHERE held.measurement IN (s.measurement, policy.measurement) AND held.until > ?1)), {FOREVER})"
    ))
}
