//! Reads stored series as Prometheus samples. Times are rounded down to milliseconds, so several samples can have
//! the same time. A series of strings is not a metric.

use super::names;
use crate::series::admission::OVERLAPPING_ROLLUPS;
use crate::series::{Tags, times};
use crate::store::{exists, require_at_most};
use std::collections::{BTreeSet, HashMap};
use stead_database::rusqlite::types::ValueRef;
use stead_database::{Context, Error};
use stead_promql::{Labels, METRIC_NAME, Matcher, ROLLUP_LABEL, STALE, Sample};

const NANOS_PER_MILLI: i64 = 1_000_000;
const MAX_SELECTED_SERIES: usize = 100_000;
const MAX_SELECTED_LABEL_BYTES: usize = 32 << 20;
/// Bounds the work of finding free label names.
const MAX_RENAMED_TAGS: usize = 1000;

/// Each of these selects times and values of series `?1` from time `?2` to `?3` inclusive, oldest first.
const POINTS: &str =
    "SELECT time, value FROM stead_points WHERE series = ?1 AND time BETWEEN ?2 AND ?3 ORDER BY time";
const NUMBERS: &str = "SELECT time, value FROM stead_points WHERE series = ?1 AND time BETWEEN ?2 AND ?3
                       AND typeof(value) IN ('real', 'integer') ORDER BY time";
/// The value is NULL, and a third column tells a staleness marker from NaN.
const NANS: &str = "SELECT time, NULL, stale FROM stead_nans
                    WHERE series = ?1 AND time BETWEEN ?2 AND ?3 ORDER BY time";

/// The values of the rollup label, and their expressions.
const ROLLUP_COLUMNS: [(&str, &str); 6] = [
    ("mean", "sum / count"),
    ("sum", "sum"),
    ("min", "min"),
    ("max", "max"),
    ("count", "count"),
    ("last", "last"),
];

/// One field of a measurement.
struct Metric {
    measurement: String,
    field: String,
    name: String,
}

/// The series of one database.
pub struct Stored<'a> {
    db: &'a Context<'a>,
    has_series: bool,
    has_nans: bool,
    /// The entry of [`ROLLUP_COLUMNS`] that the current selector names.
    rollup: Option<(&'static str, &'static str)>,
    /// The ids of the current selection.
    selected: Vec<i64>,
    /// The names of metrics whose rollups a selector did not read.
    pub rolled_up: BTreeSet<String>,
    pub samples_read: u64,
}

/// The nanoseconds that round down to a range of milliseconds.
fn nanos(from: i64, to: i64) -> (i64, i64) {
    let after = to.saturating_add(1).saturating_mul(NANOS_PER_MILLI);
    (from.saturating_mul(NANOS_PER_MILLI), after.saturating_sub(1))
}

impl<'a> Stored<'a> {
    pub fn open(db: &'a Context<'a>) -> Result<Self, Error> {
        Ok(Self {
            db,
            has_series: exists(db, "stead_series")?,
            has_nans: exists(db, "stead_nans")?,
            rollup: None,
            selected: Vec::new(),
            rolled_up: BTreeSet::new(),
            samples_read: 0,
        })
    }

    /// Visits the id and labels of each matching series, until `visit` returns false.
    pub fn scan(
        &mut self,
        matchers: &[Matcher],
        visit: &mut dyn FnMut(&Self, i64, Labels) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let (rollups, matchers): (Vec<_>, Vec<_>) =
            matchers.iter().partition(|each| each.name() == ROLLUP_LABEL);
        self.rollup = rollup_column(&rollups)?;
        if !self.has_series {
            return Ok(());
        }
        let (on_name, on_tags): (Vec<&Matcher>, Vec<_>) =
            matchers.into_iter().partition(|matcher| matcher.name() == METRIC_NAME);
        let sql = "SELECT id, tags FROM stead_series WHERE measurement = ?1 AND field = ?2";
        let mut select = self.db.prepare_cached(sql)?;
        let metrics = self.metrics(&on_name)?;
        for fields in metrics.chunk_by(|a, b| a.measurement == b.measurement) {
            let mut renamed = HashMap::new();
            for metric in fields {
                let mut rows = select.query([&metric.measurement, &metric.field])?;
                while let Some(row) = rows.next()? {
                    self.db.check()?;
                    let tags: Tags = serde_json::from_str(&row.get::<_, String>(1)?).map_err(|_| {
                        Error::invalid("the tags in stead_series must be a JSON object of strings")
                    })?;
                    if renamed.is_empty() && !tags.keys().all(|tag| names::is_label(tag)) {
                        renamed = self.rename_tags(&metric.measurement)?;
                    }
                    let labels = names::labels(&metric.name, &tags, &renamed);
                    if on_tags.iter().all(|matcher| matcher.matches(&labels))
                        && !visit(self, row.get(0)?, labels)?
                    {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// The fields whose names match, in the order of their measurements.
    fn metrics(&self, matchers: &[&Matcher]) -> Result<Vec<Metric>, Error> {
        let required = matchers.iter().find_map(|matcher| matcher.required_value());
        let sql = "SELECT DISTINCT field FROM stead_series WHERE measurement = ?1";
        let mut select = self.db.prepare_cached(sql)?;
        let mut metrics = Vec::new();
        let mut uses = HashMap::<String, usize>::new();
        for measurement in self.measurements(required)? {
            for field in select.query_map([&measurement], |row| row.get::<_, String>(0))? {
                self.db.check()?;
                let field = field?;
                let name = match required.is_some_and(names::is_full_name) {
                    true => names::full_name(&measurement, &field),
                    false => names::metric_name(&measurement, &field),
                };
                if required.is_none_or(|required| required == name) {
                    *uses.entry(name.clone()).or_default() += 1;
                    metrics.push(Metric { measurement: measurement.clone(), field, name });
                }
            }
        }
        for metric in &mut metrics {
            if uses[&metric.name] > 1 {
                metric.name = names::full_name(&metric.measurement, &metric.field);
            }
        }
        metrics.retain(|metric| {
            let name = required.unwrap_or(&metric.name);
            matchers.iter().all(|matcher| matcher.accepts(name))
        });
        Ok(metrics)
    }

    /// Older tags choose their label names first, so that a new tag does not rename them.
    fn rename_tags(&self, measurement: &str) -> Result<HashMap<String, String>, Error> {
        let sql = "SELECT tag.key FROM stead_series series, json_each(series.tags) tag
                   WHERE measurement = ?1 GROUP BY tag.key ORDER BY min(series.id), tag.key";
        let mut select = self.db.prepare_cached(sql)?;
        let tags = select.query_map([measurement], |row| row.get(0))?;
        let tags: Vec<String> = tags.collect::<Result<_, _>>()?;
        let invalid = tags.iter().filter(|tag| !names::is_label(tag));
        require_at_most(invalid.count(), MAX_RENAMED_TAGS, "tags of a measurement that are not label names")?;
        Ok(names::rename_tags(&tags))
    }

    /// The measurements that may have a metric name, or all. It skips from one to the next in the index.
    fn measurements(&self, name: Option<&str>) -> Result<Vec<String>, Error> {
        let prefix = name.map_or("", names::measurement_prefix);
        let next = |sql, after: &str| -> Result<Option<String>, Error> {
            Ok(self.db.prepare_cached(sql)?.query_row([after], |row| row.get(0))?)
        };
        let mut found = Vec::new();
        let mut current = next("SELECT min(measurement) FROM stead_series WHERE measurement >= ?1", prefix)?;
        while let Some(measurement) = current.filter(|measurement| measurement.starts_with(prefix)) {
            self.db.check()?;
            current = next("SELECT min(measurement) FROM stead_series WHERE measurement > ?1", &measurement)?;
            if name.is_none_or(|name| names::may_have_name(&measurement, name)) {
                found.push(measurement);
            }
        }
        Ok(found)
    }

    pub fn has_samples(&self, id: i64, from: i64, to: i64) -> Result<bool, Error> {
        let (from, to) = nanos(from, to);
        let finds = |sql| self.db.prepare_cached(sql)?.exists((id, from, to));
        Ok(finds(NUMBERS)? || (self.has_nans && finds(NANS)?))
    }

    /// Whether points of the range were merged into a rollup.
    pub fn has_rollups(&self, id: i64, from: i64, to: i64) -> Result<bool, Error> {
        let (from, to) = nanos(from, to);
        let sql = format!("{OVERLAPPING_ROLLUPS} AND typeof(last) IN ('real', 'integer')");
        Ok(self.db.prepare_cached(&sql)?.exists((id, from, to))?)
    }

    /// Whether the range has a point of any type.
    fn has_points(&self, id: i64, from: i64, to: i64) -> Result<bool, Error> {
        let (from, to) = nanos(from, to);
        Ok(self.db.prepare_cached(POINTS)?.exists((id, from, to))?)
    }

    /// The matching series that have data in the range, sorted by their labels.
    pub fn select(&mut self, matchers: &[Matcher], from: i64, to: i64) -> Result<Vec<(Labels, i64)>, Error> {
        let mut on_name = matchers.iter().filter(|matcher| matcher.name() == METRIC_NAME);
        let required_name = on_name.find_map(Matcher::required_value);

        let (mut selected, mut rolled_up, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        self.scan(matchers, &mut |stored, id, labels| {
            let has_rollups = stored.has_rollups(id, from, to)?;
            if has_rollups && stored.rollup.is_none() {
                rolled_up.insert(labels.get(METRIC_NAME).to_owned());
            }

            // Strings that a selector asks for by name are selected, so that reading them fails.
            if (has_rollups && stored.rollup.is_some())
                || stored.has_samples(id, from, to)?
                || (required_name.is_some() && stored.has_points(id, from, to)?)
            {
                bytes += labels.encoded_bytes();
                selected.push((labels, id));
                require_at_most(selected.len(), MAX_SELECTED_SERIES, "series in a selector")?;
                require_at_most(bytes, MAX_SELECTED_LABEL_BYTES, "bytes of labels in a selector")?;
            }
            Ok(true)
        })?;
        self.rolled_up.append(&mut rolled_up);
        if let Some(name) = required_name {
            use_requested_name(&mut selected, name)?;
        }
        selected.sort();
        match selected.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some([(labels, first), (_, second)]) => Err(Error::new(
                super::EXECUTION,
                format!("the rows {first} and {second} of stead_series are both named {labels}: rename one"),
            )),
            _ => Ok(selected),
        }
    }

    /// Reads a series of the last selection. A result of `limit` samples or more may be incomplete.
    pub fn samples(&mut self, id: i64, from: i64, to: i64, limit: usize) -> Result<Vec<Sample>, Error> {
        let (from, to) = nanos(from, to);
        let read = |sql: &str| self.read_rows(sql, (id, from, to), limit);
        let mut points = read(POINTS)?;
        let mut samples = match self.rollup {
            Some((name, column)) => {
                // A point is a rollup of one value.
                if name == "count" {
                    points.iter_mut().for_each(|point| point.1 = 1.0);
                }
                read(&format!(
                    "SELECT last_time, {column} FROM stead_rollups WHERE series = ?1 AND time <= ?3
                     AND last_time BETWEEN ?2 AND ?3 AND typeof(last) IN ('real', 'integer')
                     ORDER BY last_time"
                ))?
            }
            None if self.has_nans => {
                // A point takes precedence at the same time.
                let mut nans = read(NANS)?;
                nans.retain(|(time, _)| points.binary_search_by_key(time, |point| point.0).is_err());
                nans
            }
            None => Vec::new(),
        };
        if !samples.is_empty() {
            points.append(&mut samples);
            points.sort_by_key(|(time, _)| *time);
        }
        self.samples_read += points.len() as u64;
        Ok(points)
    }

    fn read_rows(&self, sql: &str, range: (i64, i64, i64), limit: usize) -> Result<Vec<Sample>, Error> {
        let mut select = self.db.prepare_cached(sql)?;
        let (mut rows, mut samples) = (select.query(range)?, Vec::<Sample>::new());
        while samples.len() < limit
            && let Some(row) = rows.next()?
        {
            let time: i64 = row.get(0)?;
            let value = match row.get_ref(1)? {
                ValueRef::Real(value) => value,
                ValueRef::Integer(value) => value as f64,
                ValueRef::Null if sql == NANS && row.get::<_, bool>(2)? => STALE,
                ValueRef::Null => f64::NAN,
                _ => {
                    let point = format!("the point of series {} at {}", range.0, times::format(time));
                    let message = format!("{point} is not a number; read it with `stead series query`");
                    return Err(Error::new(super::EXECUTION, message));
                }
            };
            samples.push((time.div_euclid(NANOS_PER_MILLI), value));
        }
        Ok(samples)
    }
}

/// A selector may use a name that several fields share, provided that it selects only one of them.
fn use_requested_name(selected: &mut [(Labels, i64)], name: &str) -> Result<(), Error> {
    let mut found = selected.iter().map(|(labels, _)| labels.get(METRIC_NAME));
    let Some(first) = found.next().filter(|first| *first != name) else {
        return Ok(());
    };
    if let Some(second) = found.find(|other| *other != first) {
        let advice = format!("select one by its full name, as in {{{METRIC_NAME}={first:?}}}");
        let message = format!("{first:?} and {second:?} are both named {name}{{}}: {advice}");
        return Err(Error::new(super::EXECUTION, message));
    }
    for (labels, _) in selected {
        labels.set(METRIC_NAME, name);
    }
    Ok(())
}

fn rollup_column(matchers: &[&Matcher]) -> Result<Option<(&'static str, &'static str)>, Error> {
    let value = match matchers {
        [] => return Ok(None),
        [matcher] => matcher.required_value(),
        _ => None,
    };
    let column = ROLLUP_COLUMNS.into_iter().find(|(name, _)| Some(*name) == value);
    column.map(Some).ok_or_else(|| {
        Error::invalid(format!("{ROLLUP_LABEL} takes one = matcher: mean, sum, min, max, count or last"))
    })
}

fn source_error(error: Error) -> stead_promql::Error {
    stead_promql::Error::Source(error.into())
}

impl stead_promql::Source for Stored<'_> {
    fn select(
        &mut self,
        matchers: &[Matcher],
        from: i64,
        to: i64,
    ) -> Result<Vec<(usize, Labels)>, stead_promql::Error> {
        let labels: Vec<_>;
        (labels, self.selected) =
            Stored::select(self, matchers, from, to).map_err(source_error)?.into_iter().unzip();
        Ok(labels.into_iter().enumerate().collect())
    }

    fn read(
        &mut self,
        series: usize,
        from: i64,
        to: i64,
        limit: usize,
        samples: &mut Vec<Sample>,
    ) -> Result<(), stead_promql::Error> {
        let read = self.samples(self.selected[series], from, to, limit).map_err(source_error)?;
        samples.extend_from_slice(&read[..read.len().min(limit)]);
        Ok(())
    }

    fn check(&mut self) -> Result<(), stead_promql::Error> {
        self.db.check().map_err(source_error)
    }
}
