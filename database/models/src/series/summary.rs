//! Aggregates of points, which merge in any order.

use clap::ValueEnum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::rusqlite::{self, Row};
use stead_database::{Error, Value};

/// Select the rows that [`Summary::read`] takes, for series `?1` from time `?2` to `?3` inclusive.
pub const POINTS: &str = "SELECT time, 1, value, value, value, time, value FROM stead_points
                          WHERE series = ?1 AND time BETWEEN ?2 AND ?3 ORDER BY time";
pub const ROLLUPS: &str = "SELECT time, count, sum, min, max, last_time, last FROM stead_rollups
                           WHERE series = ?1 AND time BETWEEN ?2 AND ?3 ORDER BY time";

#[derive(Clone, Copy, ValueEnum, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "SeriesAggregate")]
pub enum Aggregate {
    Mean,
    Sum,
    Min,
    Max,
    Count,
    Last,
}

/// NaN stands for the numeric aggregates of text. SQLite and JSON represent it as null.
pub struct Summary {
    pub time: i64,
    pub count: i64,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    pub last_time: i64,
    pub last: Value,
}

impl Summary {
    pub fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let number = |column| {
            row.get_ref(column).map(|value| match value {
                rusqlite::types::ValueRef::Integer(number) => number as f64,
                other => other.as_f64().unwrap_or(f64::NAN),
            })
        };
        Ok(Self {
            time: row.get(0)?,
            count: row.get(1)?,
            sum: number(2)?,
            min: number(3)?,
            max: number(4)?,
            last_time: row.get(5)?,
            last: row.get(6)?,
        })
    }

    pub fn merge(&mut self, other: Self) {
        self.time = self.time.min(other.time);
        self.count = self.count.saturating_add(other.count);
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
        if other.last_time >= self.last_time {
            (self.last_time, self.last) = (other.last_time, other.last);
        }
    }

    /// Fails if floats may have rounded an aggregate of integers whose exact value is an integer.
    pub fn require_exact(&self, aggregate: Aggregate) -> Result<(), Error> {
        const EXACT_LIMIT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

        let magnitude = match aggregate {
            Aggregate::Min => self.min.abs(),
            Aggregate::Max => self.max.abs(),
            Aggregate::Sum => self.sum.abs().max(self.min.abs()).max(self.max.abs()),
            Aggregate::Mean | Aggregate::Count | Aggregate::Last => return Ok(()),
        };
        if magnitude >= EXACT_LIMIT && matches!(self.last, Value::Integer(_)) {
            let advice = "use mean or last, or compute it in SQL from stead_points";
            return Err(Error::new(
                "22003",
                format!("the aggregate would round integers above 2^53; {advice}"),
            ));
        }
        Ok(())
    }

    pub fn get(&self, aggregate: Aggregate) -> Json {
        match aggregate {
            Aggregate::Mean => json!(self.sum / self.count as f64),
            Aggregate::Sum => json!(self.sum),
            Aggregate::Min => json!(self.min),
            Aggregate::Max => json!(self.max),
            Aggregate::Count => json!(self.count),
            Aggregate::Last => self.last.to_json(),
        }
    }
}
