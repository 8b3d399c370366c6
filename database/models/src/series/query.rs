//! Lists series, and reads their points or aggregates.

use super::admission::OVERLAPPING_ROLLUPS;
use super::summary::{Aggregate, POINTS, ROLLUPS, Summary};
use super::{Tags, times};
use crate::json::from_stored;
use crate::page::Page;
use crate::store::{Store, VALUE_OVERHEAD, exists, require_at_most, size};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use stead_database::{Error, Value};

const MAX_RESULT_POINTS: usize = 100_000;

/// Lists series by measurement, field and tags.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesList {
    /// Only series of this measurement
    measurement: Option<String>,
    /// The maximum number of series (default: 100)
    #[arg(long)]
    limit: Option<u32>,
    /// The number of series to skip
    #[arg(long)]
    offset: Option<u32>,
}

impl SeriesList {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let page = Page::new(self.limit, self.offset)?;
        if !exists(db, "stead_series")? {
            return Ok(json!([]));
        }
        let sql =
            "SELECT json_object('id', id, 'measurement', measurement, 'field', field, 'tags', json(tags))
                   FROM stead_series WHERE ?1 IS NULL OR measurement = ?1";
        let measurement = self.measurement.clone().map_or(Value::Null, Value::Text);
        let rows = page.select(db, sql, "measurement, field, tags", &[measurement])?.rows;
        rows.iter().map(|row| from_stored(row[0].to_json().as_str().unwrap_or_default())).collect()
    }
}

/// Returns the points of a measurement, or their aggregates by time bucket.
#[derive(Args, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeriesQuery {
    /// The measurement, or the name of a Prometheus metric
    pub measurement: String,
    /// The field (default: all)
    #[arg(long)]
    pub field: Option<String>,
    /// Only series that have these tag values.
    #[arg(skip)]
    #[serde(default)]
    pub tags: Tags,
    /// The start: a UTC time, or an age such as 1h
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// The end, which is excluded: a UTC time or an age
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
    /// The width of a time bucket, such as 5m
    #[arg(long, value_name = "DURATION")]
    pub every: Option<String>,
    /// The function to apply to each bucket (default: mean), or to the whole range
    #[arg(long)]
    pub aggregate: Option<Aggregate>,
    /// Merge series that agree in these tags; an empty list merges all
    #[arg(long, value_name = "TAGS", value_delimiter = ',', num_args = 0..=1)]
    pub group_by: Option<Vec<String>>,
}

/// Summaries by bucket.
type Buckets = BTreeMap<i64, Summary>;

impl SeriesQuery {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let bound = |text: &Option<String>| {
            text.as_deref().map(|text| times::bound(text, times::nanos(db.now()))).transpose()
        };
        let first = bound(&self.from)?.unwrap_or(i64::MIN);
        let last = bound(&self.to)?.map_or(i64::MAX, |end| end.saturating_sub(1));
        let width = self.every.as_deref().map(times::duration).transpose()?;
        let aggregate = self.aggregate.or(width.map(|_| Aggregate::Mean));
        if aggregate.is_none() && self.group_by.is_some() {
            return Err(Error::invalid("grouping requires a bucket width or an aggregate"));
        }
        if !exists(db, "stead_series")? {
            return Ok(json!([]));
        }
        let (sources, bucket): (&[&str], &dyn Fn(i64) -> i64) = match (aggregate, width) {
            (None, _) => (&[POINTS], &|time| time),
            (_, None) => (&[ROLLUPS, POINTS], &|_| 0),
            (_, Some(width)) => (&[ROLLUPS, POINTS], &move |time| times::bucket(width, time)),
        };
        let (mut groups, mut points) = (BTreeMap::<(String, Tags), Buckets>::new(), 0);
        let sql =
            "SELECT id, field, tags FROM stead_series WHERE measurement = ?1 AND (?2 IS NULL OR field = ?2)";
        let mut select = db.prepare_cached(sql)?;
        let mut all_series = select.query((&self.measurement, &self.field))?;
        while let Some(series) = all_series.next()? {
            db.check()?;
            let Some(tags) = self.group(&series.get::<_, String>(2)?)? else {
                continue;
            };
            let (id, key): (i64, (String, _)) = (series.get(0)?, (series.get(1)?, tags));
            let (first, last) = match aggregate {
                Some(_) => self.whole_rollups(db, id, (first, last), bucket)?,
                None => {
                    if db.prepare_cached(OVERLAPPING_ROLLUPS)?.exists((id, first, last))? {
                        db.is_truncated.set(true);
                    }
                    (first, last)
                }
            };

            let mut buckets = groups.remove(&key).unwrap_or_default();
            let is_new = buckets.is_empty();
            for source in sources {
                for summary in db.prepare_cached(source)?.query_map((id, first, last), Summary::read)? {
                    let summary = summary?;
                    match buckets.entry(bucket(summary.time)) {
                        Entry::Occupied(known) => known.into_mut().merge(summary),
                        Entry::Vacant(new) => {
                            points += 1;
                            require_at_most(
                                points,
                                MAX_RESULT_POINTS,
                                "points in a result; use a shorter range or wider buckets",
                            )?;
                            db.charge(2 * VALUE_OVERHEAD + size(&summary.last))?;
                            new.insert(summary);
                        }
                    }
                }
            }
            if !buckets.is_empty() {
                if is_new {
                    db.charge(json!(key).to_string().len())?;
                }
                groups.insert(key, buckets);
            }
        }

        if let Some(aggregate) = aggregate {
            groups
                .values()
                .flat_map(Buckets::values)
                .try_for_each(|summary| summary.require_exact(aggregate))?;
        }

        let describe = |((field, tags), buckets): ((String, Tags), Buckets)| {
            let point = |(start, summary): (i64, Summary)| {
                let time = times::format(width.map_or(summary.time, |_| start));
                json!([time, summary.get(aggregate.unwrap_or(Aggregate::Last))])
            };
            json!({ "field": field, "tags": tags, "points": buckets.into_iter().map(point).collect::<Json>() })
        };
        Ok(groups.into_iter().map(describe).collect())
    }

    /// The tags of the group that a series belongs to, or `None` if the query excludes it.
    fn group(&self, tags: &str) -> Result<Option<Tags>, Error> {
        let mut tags: Tags = serde_json::from_str(tags)
            .map_err(|_| Error::invalid("the tags in stead_series must be a JSON object of strings"))?;
        let matches = self.tags.iter().all(|(name, value)| tags.get(name) == Some(value));
        tags.retain(|name, _| self.group_by.as_ref().is_none_or(|names| names.contains(name)));
        Ok(matches.then_some(tags))
    }

    /// Returns a range that includes only whole rollups of a series, because their points cannot be told apart.
    ///
    /// An age hardly ever falls between two rollups, so it moves outwards. A time or bucket that divides one fails.
    fn whole_rollups(
        &self,
        db: &Store<'_>,
        series: i64,
        (first, last): (i64, i64),
        bucket: &dyn Fn(i64) -> i64,
    ) -> Result<(i64, i64), Error> {
        let is_age =
            |bound: &Option<String>| bound.as_deref().is_some_and(|text| times::duration(text).is_ok());
        let mut select = db.prepare_cached(OVERLAPPING_ROLLUPS)?;
        let mut range = (first, last);

        for period in select.query_map((series, first, last), |row| row.try_into())? {
            let (start, end): (i64, i64) = period?;
            let is_divided = (start < first && !is_age(&self.from)) || (last < end && !is_age(&self.to));
            let (subject, advice) = if is_divided {
                ("the range", "start and end it at multiples of the rollup's width")
            } else if bucket(start) != bucket(end) {
                ("a time bucket", "use a multiple of the rollup's width")
            } else {
                range = (range.0.min(start), range.1.max(end));
                continue;
            };

            return Err(Error::invalid(format!(
                "{subject} divides the rollup of the points from {} to {}; {advice}",
                times::format(start),
                times::format(end)
            )));
        }
        Ok(range)
    }
}
