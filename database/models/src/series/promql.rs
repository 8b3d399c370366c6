//! The API route behind `stead series promql`.

use super::prometheus::{Evaluate, database_error};
use super::times;
use crate::Models;
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use stead_database::Error;
use stead_module::api::{ApiError, Json, Path, Query, Service};
use stead_module::auth::Caller;
use stead_promql::{Steps, parse_duration};
use stead_runtime::blocking;

/// The number of steps in a range that names no step.
const DEFAULT_STEPS: i64 = 20;

/// An instant query, or with `from` a range query.
#[derive(Args, Deserialize, JsonSchema)]
pub struct PromqlQuery {
    /// The PromQL expression
    #[arg(allow_hyphen_values = true)]
    pub query: String,
    /// Evaluate a range from this UTC time or age, such as 1h
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// The time of evaluation, or the end of the range (default: now)
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
    /// The interval between evaluations, such as 5m (default: a twentieth of the range)
    #[arg(long, value_name = "DURATION", requires = "from")]
    pub step: Option<String>,
}

/// The result of a PromQL query.
#[derive(Serialize, JsonSchema)]
pub struct PromqlResult {
    /// `resultType` and `result`, as in Prometheus's query API.
    #[schemars(with = "serde_json::Value")]
    data: Box<RawValue>,
    /// Reasons why the result is incomplete.
    warnings: Vec<String>,
}

impl PromqlQuery {
    fn steps(&self, now: i64) -> Result<Steps, Error> {
        let millis = |nanos: i64| nanos.div_euclid(1_000_000);
        let bound = |text: &Option<String>| text.as_ref().map(|text| times::bound(text, now)).transpose();
        let end = millis(bound(&self.to)?.unwrap_or(now));
        let steps = match (bound(&self.from)?.map(millis), &self.step) {
            (None, None) => Steps::instant(end),
            (None, Some(_)) => return Err(Error::invalid("a step requires the start of a range")),
            (Some(start), None) => Steps::range(start, end, ((end - start) / DEFAULT_STEPS).max(1)),
            (Some(start), Some(step)) => parse_duration(step).and_then(|step| Steps::range(start, end, step)),
        };
        steps.map_err(database_error)
    }
}

pub async fn evaluate(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<PromqlQuery>,
) -> Result<Json<PromqlResult>, ApiError> {
    let mut session = models.connect(&caller, &name, None).await?;
    let steps = query.steps(times::nanos(models.host.context().now()))?;
    let outcome = models.read_series(&mut session, Evaluate::new(&query.query, steps, None)).await?;
    let (value, warnings) = (outcome.data, outcome.warnings);
    let data = blocking(move || RawValue::from_string(value.to_json())).await;
    let data = data.map_err(|error| Error::new("XX000", error.to_string()))?;
    Ok(Json(PromqlResult { data, warnings }))
}
