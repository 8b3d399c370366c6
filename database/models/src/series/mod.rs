//! Time series. A series is one field of a measurement with one set of tags.
//!
//! Every point is either in `stead_points` or summarized in `stead_rollups`, never in both. Queries combine the two.
//! SQLite cannot store NaN, so such samples are in `stead_nans`. Only the Prometheus APIs read them.

mod admission;
mod holds;
mod lines;
mod policy;
pub mod prometheus;
pub(crate) mod promql;
mod query;
mod retention;
mod summary;
pub(crate) mod times;

pub(crate) use admission::GUARD;
pub use admission::Refusals;
pub use lines::{fuzz_lines, parse_lines};
pub use policy::SeriesRetention;
pub use query::{SeriesList, SeriesQuery};
pub use retention::SeriesExpire;

use crate::Models;
use crate::store::{Store, ensure, require_at_most};
use admission::Admission;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use stead_database::rusqlite::OptionalExtension;
use stead_database::{Context, Error, Procedure, Session, Value};

const MAX_POINTS: usize = 500_000;
const MAX_SERIES: usize = 50_000;
const MAX_KEY_BYTES: usize = 4 << 10;
const MAX_BATCH_KEY_BYTES: usize = 8 << 20;
/// Points per `INSERT` statement.
const INSERT_ROWS: usize = 32;

const SCHEMA: &str = "
CREATE TABLE stead_series(
    id INTEGER PRIMARY KEY,
    measurement TEXT NOT NULL,
    field TEXT NOT NULL,
    tags TEXT NOT NULL DEFAULT '{}' CHECK (json_valid(tags)),
    UNIQUE (measurement, field, tags)
);
CREATE TABLE stead_points(
    series INTEGER NOT NULL, time INTEGER NOT NULL, value ANY NOT NULL,
    PRIMARY KEY (series, time)
) STRICT, WITHOUT ROWID;
CREATE TABLE stead_rollups(
    series INTEGER NOT NULL, time INTEGER NOT NULL,
    count INTEGER NOT NULL, sum REAL, min REAL, max REAL, last_time INTEGER NOT NULL, last NOT NULL,
    PRIMARY KEY (series, time)
) WITHOUT ROWID;
CREATE TABLE stead_retention(
    measurement TEXT PRIMARY KEY NOT NULL,
    keep INTEGER CHECK (keep > 0), rollup INTEGER CHECK (rollup > 0), keep_rollups INTEGER CHECK (keep_rollups > 0)
);
CREATE VIEW stead_samples AS
    SELECT measurement, field, tags, time,
        CAST(iif(typeof(value) IN ('integer', 'real'), value, NULL) AS REAL) AS value,
        CAST(iif(typeof(value) = 'text', value, NULL) AS TEXT) AS text
    FROM stead_series JOIN stead_points ON series = id;";

/// Created by the first NaN. The trigger is needed because series ids are reused.
const NANS_SCHEMA: &str = "
CREATE TABLE stead_nans(
    series INTEGER NOT NULL, time INTEGER NOT NULL, stale INTEGER NOT NULL,
    PRIMARY KEY (series, time)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS stead_nans_cleanup AFTER DELETE ON stead_series BEGIN
    DELETE FROM stead_nans WHERE series = old.id;
END;";

/// Tag values by name.
pub type Tags = BTreeMap<String, String>;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Series {
    measurement: String,
    field: String,
    /// JSON with sorted keys.
    tags: String,
    points: Vec<(i64, Value)>,
    /// The time of each NaN, and whether it is a staleness marker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    nans: Vec<(i64, bool)>,
}

impl Series {
    fn times(&self) -> impl Iterator<Item = i64> {
        let points = self.points.iter().map(|(time, _)| *time);
        points.chain(self.nans.iter().map(|(time, _)| *time))
    }
}

/// Points that are written in one transaction. A later point replaces one with the same series and time.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    series: Vec<Series>,
    points: usize,
    key_bytes: usize,
    /// The retention time in nanoseconds. A caller that sets it accepts a partial write.
    #[serde(default)]
    partial_at: Option<i64>,
}

impl Batch {
    /// Adds a series, and returns its index for [`Self::push`].
    pub fn add_series(&mut self, measurement: &str, field: &str, tags: &Tags) -> Result<usize, Error> {
        let tags = serde_json::to_string(tags).map_err(|error| Error::invalid(error.to_string()))?;
        let key_bytes = measurement.len() + field.len() + tags.len();
        self.key_bytes += key_bytes;
        require_at_most(key_bytes, MAX_KEY_BYTES, "bytes in the measurement, field and tags of a series")?;
        require_at_most(self.key_bytes, MAX_BATCH_KEY_BYTES, "bytes of series names and tags in a batch")?;
        require_at_most(self.series.len() + 1, MAX_SERIES, "series in a batch")?;
        self.series.push(Series {
            measurement: measurement.into(),
            field: field.into(),
            tags,
            points: Vec::new(),
            nans: Vec::new(),
        });
        Ok(self.series.len() - 1)
    }

    /// Adds a point at `time` nanoseconds since 1970.
    pub fn push(&mut self, series: usize, time: i64, value: Value) -> Result<(), Error> {
        self.points += 1;
        let series = &mut self.series[series];
        match value {
            Value::Real(value) if value.is_nan() => series.nans.push((time, stead_promql::is_stale(value))),
            _ => series.points.push((time, value)),
        }
        require_at_most(self.points, MAX_POINTS, "points in a batch")
    }

    /// The number of points.
    pub fn points(&self) -> usize {
        self.points
    }
}

impl Models {
    /// Stores the points of a batch that can be stored, and reports the others.
    pub async fn write_points(&self, session: &mut Session, mut batch: Batch) -> Result<Refusals, Error> {
        batch.partial_at = Some(times::nanos(self.host.context().retention_now()));
        Ok(session.call(batch).await?.unwrap_or_default())
    }
}

impl Procedure for Batch {
    const NAME: &'static str = "models.points";
    /// `None` has the encoding of the empty result of older releases.
    type Output = Option<Refusals>;

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        match self.partial_at {
            Some(now) => self.store(db, now).map(Some),
            None => self.store(db, times::nanos(db.now()))?.into_result().map(|()| None),
        }
    }
}

impl Batch {
    /// Skips the points that are refused at the retention time `now`.
    fn store(&self, db: &Context<'_>, now: i64) -> Result<Refusals, Error> {
        ensure(db, "stead_series", SCHEMA)?;
        if self.series.iter().any(|series| !series.nans.is_empty()) {
            ensure(db, "stead_nans", NANS_SCHEMA)?;
        }

        let mut admission = Admission::new(db, now)?;
        let mut find = db.prepare_cached(
            "SELECT id FROM stead_series WHERE measurement = ?1 AND field = ?2 AND tags = ?3",
        )?;
        let create = "INSERT INTO stead_series(measurement, field, tags) VALUES (?1, ?2, ?3)";
        let mut rows = Vec::with_capacity(self.points);

        for series in &self.series {
            let key = (&series.measurement, &series.field, &series.tags);
            let known: Option<i64> = find.query_row(key, |row| row.get(0)).optional()?;
            let refused = admission.check(series, known)?;
            let is_admitted = |time: &i64| refused.binary_search(time).is_err();
            let id = match known {
                Some(id) => id,
                None if refused.len() == series.times().count() => continue,
                None => db.prepare_internal(create)?.insert(key)?,
            };

            let points = series.points.iter().filter(|(time, _)| is_admitted(time));
            rows.extend(points.map(|(time, value)| (id, *time, value)));
            for nan in series.nans.iter().filter(|(time, _)| is_admitted(time)) {
                insert_nan(db, id, *nan)?;
            }
        }

        // Inserting in key order visits each page once. The sort is stable, so the last duplicate wins.
        rows.sort_by_key(|(id, time, _)| (*id, *time));
        let (full, rest) = rows.split_at(rows.len() - rows.len() % INSERT_ROWS);
        for (rows, size) in [(full, INSERT_ROWS), (rest, 1)] {
            let values = vec!["(?, ?, ?)"; size].join(", ");
            let mut insert = db.prepare_internal(&format!(
                "INSERT OR REPLACE INTO stead_points(series, time, value) VALUES {values}"
            ))?;
            for chunk in rows.chunks(size) {
                db.check()?;
                for (index, (id, time, value)) in chunk.iter().enumerate() {
                    insert.raw_bind_parameter(3 * index + 1, id)?;
                    insert.raw_bind_parameter(3 * index + 2, time)?;
                    insert.raw_bind_parameter(3 * index + 3, value)?;
                }
                insert.raw_execute()?;
            }
        }
        Ok(admission.refusals)
    }
}

fn insert_nan(db: &Context<'_>, series: i64, (time, is_stale): (i64, bool)) -> Result<(), Error> {
    db.check()?;
    db.prepare_internal("INSERT OR REPLACE INTO stead_nans VALUES (?1, ?2, ?3)")?
        .execute((series, time, is_stale))?;

    // A point at the same time would hide the NaN. A staleness marker is no value, and replaces none.
    if !is_stale {
        db.prepare_internal("DELETE FROM stead_points WHERE series = ?1 AND time = ?2")?
            .execute((series, time))?;
    }
    Ok(())
}

/// Writes all points, or none if one of them is refused.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesWrite {
    /// InfluxDB line protocol.
    pub lines: String,
    /// The unit of the timestamps: `ns` (default), `us`, `ms`, `s`, `m` or `h`.
    pub precision: Option<String>,
}

impl SeriesWrite {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let batch = parse_lines(self.lines.as_bytes(), self.precision.as_deref(), db.now())?;
        batch.store(db, times::nanos(db.retention_now))?.into_result()?;
        Ok(json!({ "written": batch.points }))
    }
}
