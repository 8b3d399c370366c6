//! PromQL, label discovery and sample export. Each is a procedure, so it runs on the primary and on one
//! snapshot.

mod names;
mod source;

use crate::Models;
use crate::store::require_at_most;
use serde::{Deserialize, Serialize};
use source::Stored;
use std::collections::BTreeSet;
use std::time::Duration;
use stead_database::{Context, Error, Procedure, Session};
use stead_promql::{Labels, MatcherSpec, Query, ROLLUP_LABEL, Series, Steps, Value, compile_matchers};

/// The SQLSTATE of a valid query that has no result for the stored data.
pub const EXECUTION: &str = "22000";
/// Queries that a node runs at once, which bounds their memory. Others wait.
pub(crate) const MAX_QUERIES: usize = 4;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_LOOKBACK_MS: i64 = 300_000;
/// Below the limit on the result of a procedure, so that a query succeeds or fails alike at every node.
const MAX_RESULT_BYTES: usize = 19 << 20;
/// The largest encoding of a sample between nodes.
const SAMPLE_BYTES: usize = 19;
const MAX_SELECTORS: usize = 100;
/// Metrics that one warning names.
const MAX_NAMED_METRICS: usize = 3;

/// Translates an error of the evaluator.
pub fn database_error(error: stead_promql::Error) -> Error {
    match error {
        stead_promql::Error::Source(cause) => match cause.downcast() {
            Ok(error) => *error,
            Err(other) => Error::new("XX000", other.to_string()),
        },
        stead_promql::Error::Execution(message) => Error::new(EXECUTION, message),
        stead_promql::Error::Limit(_) => Error::new("54000", error.to_string()),
        _ => Error::invalid(error.to_string()),
    }
}

fn encoded_bytes((labels, samples): &Series) -> usize {
    labels.encoded_bytes() + SAMPLE_BYTES * (samples.len() + 1)
}

fn check_result(bytes: usize) -> Result<(), Error> {
    require_at_most(bytes, MAX_RESULT_BYTES, "bytes in a result; select fewer series or a shorter range")
}

/// The result of a read.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome<T> {
    /// The requested data.
    pub data: T,
    /// Reasons why the data is incomplete.
    pub warnings: Vec<String>,
    samples_read: u64,
}

impl<T> Outcome<T> {
    fn new(data: T, stored: &Stored<'_>) -> Self {
        let names: Vec<_> = stored.rolled_up.iter().take(MAX_NAMED_METRICS).map(String::as_str).collect();
        let warning = (!names.is_empty()).then(|| {
            format!(
                "the result is incomplete: retention has merged samples of this range into rollups ({}{}); \
                 add a matcher such as {ROLLUP_LABEL}=\"mean\" to include them",
                names.join(", "),
                if stored.rolled_up.len() > names.len() { " and others" } else { "" },
            )
        });
        Self { data, warnings: warning.into_iter().collect(), samples_read: stored.samples_read }
    }
}

impl Models {
    /// Runs an [`Evaluate`], [`Discover`] or [`Export`] when the node has capacity for it.
    pub async fn read_series<T>(
        &self,
        session: &mut Session,
        procedure: impl Procedure<Output = Outcome<T>>,
    ) -> Result<Outcome<T>, Error> {
        let _permit = tokio::time::timeout(QUEUE_TIMEOUT, self.queries.acquire())
            .await
            .map_err(|_| Error::new("53300", "timed out waiting for other time series queries"))?;
        let outcome = session.call(procedure).await?;
        self.promql_samples.inc_by(outcome.samples_read);
        Ok(outcome)
    }
}

/// Evaluates a PromQL expression.
#[derive(Serialize, Deserialize)]
pub struct Evaluate {
    query: String,
    steps: Steps,
    lookback_ms: i64,
}

impl Evaluate {
    /// The default lookback is five minutes.
    pub fn new(query: &str, steps: Steps, lookback_ms: Option<i64>) -> Self {
        Self { query: query.into(), steps, lookback_ms: lookback_ms.unwrap_or(DEFAULT_LOOKBACK_MS) }
    }
}

impl Procedure for Evaluate {
    const NAME: &'static str = "models.promql.evaluate";
    type Output = Outcome<Value>;

    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        let (query, mut stored) = (Query::parse(&self.query).map_err(database_error)?, Stored::open(db)?);
        let value = query.evaluate(&mut stored, self.steps, self.lookback_ms).map_err(database_error)?;
        if let Value::Vector(series) | Value::Matrix(series) = &value {
            check_result(series.iter().map(encoded_bytes).sum())?;
        }
        Ok(Outcome::new(value, &stored))
    }
}

/// The list that [`Discover`] returns.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub enum Listing {
    /// The labels of each series.
    Series,
    /// The names of labels.
    Names,
    /// The values of one label.
    Values(String),
}

/// An entry of a [`Listing`].
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Entry {
    /// A name or value.
    Text(String),
    /// A series.
    Labels(Labels),
}

/// Lists the series that have samples or rollups in a range, or their labels.
#[derive(Serialize, Deserialize)]
pub struct Discover {
    listing: Listing,
    selectors: Vec<String>,
    range_ms: (i64, i64),
    limit: Option<usize>,
}

impl Discover {
    /// A series must match one of the selectors, if there are any.
    pub fn new(listing: Listing, selectors: Vec<String>, range_ms: (i64, i64), limit: Option<usize>) -> Self {
        Self { listing, selectors, range_ms, limit }
    }

    fn entries(&self, labels: Labels) -> Vec<Entry> {
        let text = |text: &str| Entry::Text(text.into());
        match &self.listing {
            Listing::Series => vec![Entry::Labels(labels)],
            Listing::Names => labels.iter().map(|(name, _)| text(name)).collect(),
            Listing::Values(name) if labels.get(name).is_empty() => Vec::new(),
            Listing::Values(name) => vec![text(labels.get(name))],
        }
    }
}

impl Procedure for Discover {
    const NAME: &'static str = "models.promql.discover";
    type Output = Outcome<BTreeSet<Entry>>;

    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        require_at_most(self.selectors.len(), MAX_SELECTORS, "selectors in a request")?;
        let (mut stored, (from, to)) = (Stored::open(db)?, self.range_ms);
        let (mut found, mut bytes, limit) = (BTreeSet::new(), 0, self.limit.unwrap_or(usize::MAX));
        let mut visit = |stored: &Stored<'_>, id, labels| {
            let mut new = self.entries(labels);
            new.retain(|entry| !found.contains(entry));
            if !new.is_empty() && (stored.has_samples(id, from, to)? || stored.has_rollups(id, from, to)?) {
                for entry in new {
                    bytes += match &entry {
                        Entry::Text(text) => text.len() + 8,
                        Entry::Labels(labels) => labels.encoded_bytes(),
                    };
                    found.insert(entry);
                }
                check_result(bytes)?;
            }
            Ok(found.len() <= limit)
        };
        if self.selectors.is_empty() {
            stored.scan(&[], &mut visit)?;
        }
        for selector in &self.selectors {
            db.check()?;
            let matchers = Query::parse(selector).and_then(Query::into_matchers).map_err(database_error)?;
            stored.scan(&matchers, &mut visit)?;
        }
        let is_truncated = found.len() > limit;
        let mut outcome = Outcome::new(found.into_iter().take(limit).collect(), &stored);
        if is_truncated {
            outcome.warnings.push(format!("the list was truncated to the limit of {limit}"));
        }
        Ok(outcome)
    }
}

/// Reads raw samples with their staleness markers, one page of whole series at a time.
#[derive(Serialize, Deserialize)]
pub struct Export {
    matchers: Vec<MatcherSpec>,
    range_ms: (i64, i64),
    after: Option<Labels>,
}

impl Export {
    /// `after` is the last series of the previous page.
    pub fn new(matchers: Vec<MatcherSpec>, range_ms: (i64, i64), after: Option<Labels>) -> Self {
        Self { matchers, range_ms, after }
    }
}

impl Procedure for Export {
    const NAME: &'static str = "models.promql.export";
    /// Series in the order of their labels, and whether more follow.
    type Output = Outcome<(Vec<Series>, bool)>;

    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        if self.matchers.iter().any(|(name, ..)| name == ROLLUP_LABEL) {
            // The reader could compute rates from them.
            return Err(Error::invalid(format!("remote read does not support {ROLLUP_LABEL}")));
        }
        let matchers = compile_matchers(&self.matchers).map_err(database_error)?;
        let (mut stored, (from, to)) = (Stored::open(db)?, self.range_ms);
        let mut selected = stored.select(&matchers, from, to)?;
        selected.retain(|(labels, _)| Some(labels) > self.after.as_ref());
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (labels, id) in selected {
            db.check()?;
            let series = (labels, stored.samples(id, from, to, MAX_RESULT_BYTES / SAMPLE_BYTES)?);
            if series.1.windows(2).any(|pair| pair[0].0 == pair[1].0) {
                // The reader would keep only one of them.
                let message =
                    format!("{} has several points in one millisecond; query it with PromQL", series.0);
                return Err(Error::new(EXECUTION, message));
            }

            check_result(encoded_bytes(&series))?;
            bytes += encoded_bytes(&series);
            if bytes > MAX_RESULT_BYTES {
                return Ok(Outcome::new((page, true), &stored));
            }
            page.push(series);
        }
        Ok(Outcome::new((page, false), &stored))
    }
}
