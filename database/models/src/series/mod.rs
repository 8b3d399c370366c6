//! Time series. A series is one field of a measurement with one set of tags.
//!
//! Every point is either in `stead_points` or summarized in `stead_rollups`, never in both. Queries combine the two.
//! SQLite cannot store NaN, so such samples are in `stead_nans`. Only the Prometheus APIs read them.

mod holds;
mod lines;
pub mod prometheus;
pub(crate) mod promql;
mod query;
mod retention;
mod summary;
pub(crate) mod times;

pub use lines::{fuzz_lines, parse_lines};
pub use query::{SeriesList, SeriesQuery};
pub use retention::{SeriesExpire, SeriesRetention};

use crate::store::{Store, ensure, require_at_most};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use stead_database::rusqlite::OptionalExtension;
use stead_database::{Context, Error, Procedure, Value};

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

/// Points that are written together or not at all. A later point replaces one with the same series and time.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    series: Vec<Series>,
    points: usize,
    key_bytes: usize,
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

impl Procedure for Batch {
    const NAME: &'static str = "models.points";
    type Output = ();

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<(), Error> {
        ensure(db, "stead_series", SCHEMA)?;
        let mut find = db.prepare_cached(
            "SELECT id FROM stead_series WHERE measurement = ?1 AND field = ?2 AND tags = ?3",
        )?;
        let mut create =
            db.prepare_cached("INSERT INTO stead_series(measurement, field, tags) VALUES (?1, ?2, ?3)")?;
        let mut rows = Vec::with_capacity(self.points);
        for series in &self.series {
            let key = (&series.measurement, &series.field, &series.tags);
            let id: i64 = match find.query_row(key, |row| row.get(0)).optional()? {
                Some(id) => id,
                None => create.insert(key)?,
            };
            rows.extend(series.points.iter().map(|(time, value)| (id, *time, value)));
            insert_nans(db, id, &series.nans)?;
        }
        // Inserting in key order visits each page once. The sort is stable, so the last duplicate wins.
        rows.sort_by_key(|(id, time, _)| (*id, *time));
        let (full, rest) = rows.split_at(rows.len() - rows.len() % INSERT_ROWS);
        for (rows, size) in [(full, INSERT_ROWS), (rest, 1)] {
            let values = vec!["(?, ?, ?)"; size].join(", ");
            let mut insert = db.prepare_cached(&format!(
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
        Ok(())
    }
}

fn insert_nans(db: &Context<'_>, series: i64, nans: &[(i64, bool)]) -> Result<(), Error> {
    if !nans.is_empty() {
        ensure(db, "stead_nans", NANS_SCHEMA)?;
        let mut insert = db.prepare_cached("INSERT OR REPLACE INTO stead_nans VALUES (?1, ?2, ?3)")?;
        for (time, is_stale) in nans {
            db.check()?;
            insert.execute((series, time, is_stale))?;
        }
    }
    Ok(())
}

/// Writes points.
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
        batch.run(db)?;
        Ok(json!({ "written": batch.points }))
    }
}
