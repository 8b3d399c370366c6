//! Evaluates a [`Plan`] within limits on memory and work.

use crate::plan::{Plan, Scalar, Vector};
use crate::times::MAX_MS;
use crate::value::{STALE, is_stale};
use crate::{Error, Labels, Series, Source, Value, require_at_most};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

/// The limit of Prometheus, which Grafana observes.
const MAX_INTERVALS: usize = 11_000;
/// The source is asked for its deadline after this many values were processed.
const CHECK_INTERVAL: usize = 20_000;
/// The memory of a label set beyond its text, in values.
const LABELS_OVERHEAD: usize = 80;

#[derive(Clone, Copy)]
pub struct Limits {
    /// Values of 8 bytes that are in memory at once. Labels count by their size.
    pub held_values: usize,
    pub read_samples: usize,
    pub series_samples: usize,
    pub subquery_steps: usize,
    pub result_samples: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            held_values: 10_000_000,
            read_samples: 50_000_000,
            series_samples: 2_500_000,
            subquery_steps: 1_000_000,
            result_samples: 1_000_000,
        }
    }
}

/// The times at which a query is evaluated.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Steps {
    start: i64,
    end: i64,
    /// `None` for an instant query.
    interval: Option<i64>,
}

impl Steps {
    /// One time. The result has the type of the expression.
    pub fn instant(time: i64) -> Result<Self, Error> {
        let steps = Self::range(time, time, 1)?;
        Ok(Self { interval: None, ..steps })
    }

    /// `start` and every `interval` after it, up to `end`. The result is a matrix.
    pub fn range(start: i64, end: i64, interval: i64) -> Result<Self, Error> {
        let invalid = |message: &str| Err(Error::Invalid(message.into()));
        if start < -MAX_MS || end > MAX_MS || !(1..=MAX_MS).contains(&interval) {
            return invalid("a time or the step is out of range");
        }
        if end < start {
            return invalid("the end is before the start");
        }
        if (end - start) / interval > MAX_INTERVALS as i64 {
            return invalid(&format!("a range has at most {MAX_INTERVALS} steps: use a longer step"));
        }
        let interval = Some(interval);
        Ok(Self { start, end, interval })
    }
}

/// The times at which a part of a query is evaluated. A subquery has its own.
#[derive(Clone, Copy)]
pub struct Grid {
    pub start: i64,
    /// Zero if all steps have the same time.
    pub interval: i64,
    pub count: usize,
}

impl Grid {
    pub fn time(self, step: usize) -> i64 {
        self.start + self.interval * step as i64
    }

    pub fn last(self) -> i64 {
        self.time(self.count.saturating_sub(1))
    }
}

/// A series with a value or a gap at each step of a grid. A gap is stored as the staleness marker.
pub struct Column {
    pub labels: Labels,
    values: Vec<f64>,
}

impl Column {
    pub fn get(&self, step: usize) -> Option<f64> {
        let value = self.values[step];
        if is_stale(value) { None } else { Some(value) }
    }

    pub fn set(&mut self, step: usize, value: Option<f64>) {
        self.values[step] = match value {
            Some(value) => value,
            None => STALE,
        };
    }

    /// The steps that have a value.
    pub fn iter(&self) -> impl Iterator<Item = (usize, f64)> {
        self.values.iter().copied().enumerate().filter(|(_, value)| !is_stale(*value))
    }

    /// Replaces or removes each value.
    pub fn update(&mut self, mut function: impl FnMut(usize, f64) -> Option<f64>) {
        for step in 0..self.values.len() {
            if let Some(value) = self.get(step) {
                self.set(step, function(step, value));
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    pub fn size(&self) -> usize {
        self.values.len() + labels_size(&self.labels)
    }

    pub fn into_series(self, grid: Grid) -> Series {
        let samples = self.iter().map(|(step, value)| (grid.time(step), value)).collect();
        (self.labels, samples)
    }
}

pub fn labels_size(labels: &Labels) -> usize {
    LABELS_OVERHEAD + labels.encoded_bytes() / 8
}

pub fn duplicate(labels: &Labels) -> Error {
    Error::Execution(format!("the result has several series with the labels {labels}"))
}

pub struct Evaluator<'a> {
    pub source: &'a mut dyn Source,
    pub limits: Limits,
    pub lookback_ms: i64,
    /// The values of `start()` and `end()`.
    pub bounds: (i64, i64),
    pub read_samples: usize,
    pub held_values: usize,
    unchecked_work: usize,
}

pub fn evaluate(
    plan: &Plan,
    source: &mut dyn Source,
    steps: Steps,
    lookback_ms: i64,
    limits: Limits,
) -> Result<Value, Error> {
    let Steps { start, end, interval } = steps;
    // Deserialized steps have not been checked.
    Steps::range(start, end, interval.unwrap_or(1))?;
    let grid = Grid {
        start,
        interval: interval.unwrap_or(0),
        count: interval.map_or(0, |interval| (end - start) / interval) as usize + 1,
    };
    let mut evaluator = Evaluator {
        source,
        limits,
        lookback_ms: lookback_ms.clamp(0, MAX_MS),
        bounds: (start, end),
        read_samples: 0,
        held_values: 0,
        unchecked_work: 0,
    };
    let mut series = match (plan, interval) {
        (Plan::String(text), None) => return Ok(Value::String(start, text.clone())),
        (Plan::Scalar(scalar), None) => {
            return Ok(Value::Scalar((start, evaluator.scalar(scalar, grid)?[0])));
        }
        (Plan::Matrix(matrix), None) => evaluator.raw_matrix(matrix, grid)?,
        (Plan::Scalar(scalar), Some(_)) => vec![evaluator.scalar_column(scalar, grid)?.into_series(grid)],
        (Plan::Vector(vector), _) => {
            let columns = evaluator.vector(vector, grid)?;
            evaluator.check_result(columns.iter().map(|column| column.iter().count()).sum())?;
            columns.into_iter().map(|column| column.into_series(grid)).collect()
        }
        _ => {
            return Err(Error::Invalid("a range query needs a scalar or an instant vector".into()));
        }
    };
    if let (Plan::Vector(_), None) = (plan, interval) {
        return Ok(Value::Vector(series));
    }
    series.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(Value::Matrix(series))
}

impl Evaluator<'_> {
    /// Counts processed values, and fails after the deadline.
    pub fn work(&mut self, values: usize) -> Result<(), Error> {
        self.unchecked_work += values;
        if self.unchecked_work >= CHECK_INTERVAL {
            self.unchecked_work = 0;
            self.source.check()?;
        }
        Ok(())
    }

    /// Counts memory until the current expression is complete.
    pub fn hold(&mut self, values: usize) -> Result<(), Error> {
        self.held_values += values;
        let unit = "values in memory; select fewer series or use a longer step";
        require_at_most(self.held_values, self.limits.held_values, unit)?;
        self.work(values)
    }

    pub fn check_result(&self, samples: usize) -> Result<(), Error> {
        let unit = "samples in a result; select fewer series or use a longer step";
        require_at_most(samples, self.limits.result_samples, unit)
    }

    /// A column without values.
    pub fn column(&mut self, labels: Labels, grid: Grid) -> Result<Column, Error> {
        self.hold(grid.count + labels_size(&labels))?;
        let values = vec![STALE; grid.count];
        Ok(Column { labels, values })
    }

    /// One value for each step.
    pub fn scalar(&mut self, scalar: &Scalar, grid: Grid) -> Result<Vec<f64>, Error> {
        self.hold(grid.count)?;
        let (held_values, steps) = (self.held_values, 0..grid.count);
        let values = match scalar {
            Scalar::Number(number) => vec![*number; grid.count],
            Scalar::Time => steps.map(|step| grid.time(step) as f64 / 1000.0).collect(),
            Scalar::Only(vector) => {
                let columns = self.vector(vector, grid)?;
                let only = |step| {
                    let mut values = columns.iter().filter_map(|column| column.get(step));
                    values.next().filter(|_| values.next().is_none()).unwrap_or(f64::NAN)
                };
                steps.map(only).collect()
            }
            Scalar::Binary(operator, left, right) => {
                let pairs = self.scalar(left, grid)?.into_iter().zip(self.scalar(right, grid)?);
                pairs.map(|(a, b)| operator.apply(a, b, a).unwrap_or(f64::NAN)).collect()
            }
        };
        self.held_values = held_values;
        Ok(values)
    }

    /// The first two parameters of a function, by step.
    pub fn parameters(&mut self, scalars: &[Scalar], grid: Grid) -> Result<Vec<[f64; 2]>, Error> {
        self.hold(2 * grid.count)?;
        // 1 is the default of `round`, the only function with an optional number.
        let mut parameters = vec![[1.0; 2]; grid.count];
        for (index, scalar) in scalars.iter().take(2).enumerate() {
            let values = self.scalar(scalar, grid)?;
            parameters.iter_mut().zip(values).for_each(|(pair, value)| pair[index] = value);
        }
        Ok(parameters)
    }

    fn scalar_column(&mut self, scalar: &Scalar, grid: Grid) -> Result<Column, Error> {
        Ok(Column { labels: Labels::default(), values: self.scalar(scalar, grid)? })
    }

    /// The columns are not empty, and have different labels.
    pub fn vector(&mut self, vector: &Vector, grid: Grid) -> Result<Vec<Column>, Error> {
        let held_values = self.held_values;
        let columns = match vector {
            Vector::Selector(selector) => self.select(selector, grid, false),
            Vector::SampleTimes(selector) => self.select(selector, grid, true),
            Vector::Scalar(scalar) => self.scalar_column(scalar, grid).map(|column| vec![column]),
            Vector::Negate(input) => self.negate(input, grid),
            Vector::Map(function, input, parameters) => self.map(*function, input, parameters, grid),
            Vector::Range(function, input, parameters) => self.range(*function, input, parameters, grid),
            Vector::Aggregate(aggregation, grouping, input) => {
                self.aggregate(aggregation, grouping, input, grid)
            }
            Vector::Broadcast { operator, vector, scalar, scalar_is_left } => {
                self.broadcast(*operator, vector, scalar, *scalar_is_left, grid)
            }
            Vector::Join(operator, matching, left, right) => {
                self.join(*operator, matching, [left, right], grid)
            }
            Vector::Set(operator, grouping, left, right) => {
                self.set(*operator, grouping, [left, right], grid)
            }
            Vector::Absent(labels, input) => self.absent(labels, input, grid),
            Vector::HistogramQuantile(quantile, input) => self.histogram_quantile(quantile, input, grid),
            Vector::Relabel(target, value, input) => self.relabel(target, value, input, grid),
            Vector::Sort(order, input) => self.sort(*order, input, grid),
        };
        let columns = merge_duplicates(columns?)?;
        self.held_values = held_values;
        self.hold(columns.iter().map(Column::size).sum())?;
        Ok(columns)
    }
}

/// Drops empty columns, and merges those with equal labels unless they have values at the same step.
fn merge_duplicates(mut columns: Vec<Column>) -> Result<Vec<Column>, Error> {
    columns.retain(|column| !column.is_empty());
    let mut positions = HashMap::with_capacity(columns.len());
    let mut targets = Vec::with_capacity(columns.len());
    for column in &columns {
        let next = positions.len();
        targets.push(match positions.entry(&column.labels) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(next),
        });
    }
    let mut merged: Vec<Column> = Vec::with_capacity(positions.len());
    for (column, target) in columns.into_iter().zip(targets) {
        let Some(target) = merged.get_mut(target) else {
            merged.push(column);
            continue;
        };
        for (step, value) in column.iter() {
            if target.get(step).is_some() {
                return Err(duplicate(&column.labels));
            }
            target.set(step, Some(value));
        }
    }
    Ok(merged)
}

/// Splits items by a key, and keeps the order in which the keys first occur.
pub fn group_by<T>(items: Vec<T>, key: impl Fn(&T) -> Labels) -> Vec<(Labels, Vec<T>)> {
    let (mut positions, mut groups) = (HashMap::new(), Vec::<(Labels, Vec<T>)>::new());
    for item in items {
        let position = *positions.entry(key(&item)).or_insert_with_key(|key| {
            groups.push((key.clone(), Vec::new()));
            groups.len() - 1
        });
        groups[position].1.push(item);
    }
    groups
}
