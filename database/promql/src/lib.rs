//! Evaluates PromQL with the semantics of Prometheus 2.
//!
//! The crate does no I/O and reads no clock: a [`Source`] supplies the samples and the deadline. Every
//! expression is evaluated once for all steps, and the raw samples of only one series are in memory at a
//! time. Times are milliseconds since 1970.

mod aggregate;
mod binary;
mod eval;
mod functions;
mod histogram;
mod labels;
mod lower;
mod matcher;
mod math;
mod plan;
mod range;
mod scan;
#[cfg(test)]
mod tests;
mod times;
mod value;
mod window;

pub use eval::Steps;
pub use labels::{Labels, METRIC_NAME};
pub use matcher::{MatchOp, Matcher, MatcherSpec, compile_matchers};
pub use times::{parse_duration, parse_time};
pub use value::{STALE, Sample, Series, Value, is_stale};

use plan::Plan;

/// The Prometheus release whose results this crate reproduces.
pub const PROMETHEUS_VERSION: &str = "2.42.0";
/// The size limit of an expression.
pub const MAX_QUERY_BYTES: usize = 64 << 10;
/// A selector with this label reads rollups, which do not record counter resets.
pub const ROLLUP_LABEL: &str = "__rollup__";

/// The reason why a query failed.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The expression or a parameter is invalid or unsupported.
    Invalid(String),
    /// The expression has no result for this data, for example because a join is ambiguous.
    Execution(String),
    /// The query needs more resources than it may use.
    Limit(String),
    /// The [`Source`] failed.
    Source(Box<dyn std::error::Error + Send + Sync>),
}

impl std::fmt::Display for Error {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Invalid(message) | Self::Execution(message) => formatter.write_str(message),
            Self::Limit(message) => write!(formatter, "limit exceeded: {message}"),
            Self::Source(error) => error.fmt(formatter),
        }
    }
}

impl std::error::Error for Error {}

fn require_at_most(actual: usize, limit: usize, unit: &str) -> Result<(), Error> {
    match actual <= limit {
        true => Ok(()),
        false => Err(Error::Limit(format!("at most {limit} {unit}"))),
    }
}

fn unsupported(what: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("{what} is not supported"))
}

/// Stored series. All time ranges include both ends.
pub trait Source {
    /// The series that match, with their handles. It may include series that have no samples in the range.
    fn select(&mut self, matchers: &[Matcher], from: i64, to: i64) -> Result<Vec<(usize, Labels)>, Error>;

    /// Appends up to `limit` samples of a series of the last selection, oldest first, including [`STALE`]
    /// markers.
    fn read(
        &mut self,
        series: usize,
        from: i64,
        to: i64,
        limit: usize,
        samples: &mut Vec<Sample>,
    ) -> Result<(), Error>;

    /// Fails once the query was cancelled or has timed out.
    fn check(&mut self) -> Result<(), Error>;
}

/// A parsed and checked expression.
pub struct Query(Plan);

impl Query {
    /// Fails if the expression is invalid, unsupported or too large.
    pub fn parse(text: &str) -> Result<Self, Error> {
        lower::parse(text).map(Self)
    }

    /// The matchers, if the expression is a plain selector.
    pub fn into_matchers(self) -> Result<Vec<Matcher>, Error> {
        match self.0 {
            Plan::Vector(plan::Vector::Selector(selector)) if selector.shift == Default::default() => {
                Ok(selector.matchers)
            }
            _ => Err(Error::Invalid("expected a series selector, such as up{job=\"node\"}".into())),
        }
    }

    /// Evaluates the expression. A selector uses a sample for `lookback_ms` after its time.
    pub fn evaluate(&self, source: &mut dyn Source, steps: Steps, lookback_ms: i64) -> Result<Value, Error> {
        eval::evaluate(&self.0, source, steps, lookback_ms, eval::Limits::default())
    }
}

/// Parses and evaluates arbitrary text, which must not panic.
pub fn fuzz_query(text: &str) {
    struct Fixed;

    impl Source for Fixed {
        fn select(&mut self, _: &[Matcher], _: i64, _: i64) -> Result<Vec<(usize, Labels)>, Error> {
            let labels = |bound| [(METRIC_NAME, "a"), ("le", bound)].into_iter().collect();
            Ok(["1", "+Inf"].into_iter().map(labels).enumerate().collect())
        }

        fn read(
            &mut self,
            _: usize,
            from: i64,
            to: i64,
            _: usize,
            out: &mut Vec<Sample>,
        ) -> Result<(), Error> {
            let samples = [(0, 1.0), (1000, f64::NAN), (2000, -3.0), (3000, STALE), (9000, 4.0)];
            out.extend(samples.iter().filter(|(time, _)| (from..=to).contains(time)));
            Ok(())
        }

        fn check(&mut self) -> Result<(), Error> {
            Ok(())
        }
    }

    let Ok(query) = Query::parse(text) else { return };
    for steps in [Steps::instant(9000), Steps::range(0, 9000, 3000)] {
        if let Ok(value) = steps.and_then(|steps| query.evaluate(&mut Fixed, steps, 5000)) {
            assert!(serde_json::from_str::<serde_json::Value>(&value.to_json()).is_ok());
        }
    }
}
