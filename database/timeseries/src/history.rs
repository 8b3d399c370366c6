//! Records the node's in-memory metrics in a database, so that the console's charts survive a restart.

use crate::NAME;
use http::Request;
use http_body_util::BodyExt;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use stead_database::{Databases, Error, Session, Value};
use stead_models::Models;
use stead_models::series::{Batch, SeriesRetention, Tags};
use stead_module::api::{Access, ApiContext, ApiError, Body, Endpoint, InProcessApi, Json, Query, get, wire};
use stead_module::auth::{Caller, Identity};
use stead_module::net::Peer;
use stead_module::{Failure, Host};
use stead_runtime::scaled;

const DATABASE: &str = "metrics";
const MEASUREMENT: &str = "stead";
const STEP_SECS: u64 = 60;
const NANOS_PER_SEC: i64 = 1_000_000_000;
/// The range of the in-memory metrics, and of the longest chart.
const DAY_SECS: u32 = 86_400;
/// Charts load without their history if the database is unavailable.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

struct History {
    host: Host,
    databases: Arc<Databases>,
    models: Arc<Models>,
    system: Caller,
    tags: Tags,
}

pub fn start(host: &Host) -> Result<(), Failure> {
    let history = Arc::new(History {
        host: host.clone(),
        databases: host.require()?,
        models: host.require()?,
        system: Caller::new(Identity::local(NAME), Default::default()),
        tags: Tags::from([("node".into(), host.context().node.to_string())]),
    });
    host.provide(history.clone());
    host.spawn("metrics-history", async move {
        let (mut recorded_until, mut failing) = (0, false);
        loop {
            tokio::time::sleep(scaled(Duration::from_secs(STEP_SECS))).await;
            // After a failure, the next attempt also writes the minutes that were missed.
            let outcome = history.record(recorded_until).await;
            match &outcome {
                Ok(until) => recorded_until = *until,
                Err(error) if !failing => tracing::warn!("cannot record the node's metrics: {error}"),
                Err(_) => {}
            }
            failing = outcome.is_err();
        }
    });
    Ok(())
}

impl History {
    /// Writes the mean of each minute after `since`, at the time of its last sample. Returns the latest such time.
    async fn record(&self, since: i64) -> Result<i64, Error> {
        let (mut batch, mut until) = (Batch::default(), since);
        for series in self.samples(since).await.map_err(|error| Error::invalid(error.to_string()))?.series {
            let Some((first, _)) = series.points.first() else {
                continue;
            };
            let (index, minute) = (batch.add_series(MEASUREMENT, &series.name, &self.tags)?, |time: i64| {
                (time - first) / STEP_SECS as i64
            });
            for samples in series.points.chunk_by(|a, b| minute(a.0) == minute(b.0)) {
                let time = samples[samples.len() - 1].0;
                let mean = samples.iter().map(|(_, value)| value).sum::<f64>() / samples.len() as f64;
                batch.push(index, time.saturating_mul(NANOS_PER_SEC), Value::Real(mean))?;
                until = until.max(time);
            }
        }
        if batch.points() > 0 {
            let refusals = self.models.write_points(&mut self.open().await?, batch).await?;
            // Another attempt would be refused too.
            if let Err(error) = refusals.into_result() {
                tracing::warn!("cannot record some of the node's metrics: {error}");
            }
        }
        Ok(until)
    }

    async fn samples(&self, since: i64) -> Result<wire::SeriesSet, Box<dyn std::error::Error + Send + Sync>> {
        let request = Request::get(format!("/api/v1/series?since={since}")).body(Body::empty())?;
        let api = self.host.require::<Box<dyn InProcessApi>>()?;
        let response = api.call(self.system.identity.clone(), Peer { remote: None }, request).await;
        Ok(serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?)
    }

    /// Creates the database and the default retention policy if they are missing.
    async fn open(&self) -> Result<Session, Error> {
        let connect = || self.databases.connect(self.system.clone(), DATABASE);
        let mut session = match connect().await {
            Err(error) if error.is("3D000") => match self.databases.create(&self.system, DATABASE).await {
                Err(error) if !error.is("42P04") => return Err(error),
                _ => connect().await?,
            },
            session => session?,
        };
        let policies = self.models.run(&mut session, vec![SeriesRetention::default().into()]).await?;
        let policies = policies[0].as_array().map_or(&[][..], Vec::as_slice);
        if !policies.iter().any(|policy| policy["measurement"] == MEASUREMENT) {
            let [measurement, keep, rollup, keep_rollups] =
                [MEASUREMENT, "7d", "1h", "365d"].map(|text| Some(text.into()));
            let policy =
                SeriesRetention { measurement, keep, rollup, keep_rollups, ..SeriesRetention::default() };
            self.models.run(&mut session, vec![policy.into()]).await?;
        }
        Ok(session)
    }

    async fn read(&self, seconds: u32) -> Result<Vec<wire::Series>, Error> {
        let mut session = self.databases.connect(self.system.clone(), DATABASE).await?;
        let sql =
            "SELECT field, json_group_array(json_array(time / ?1, value) ORDER BY time) FROM stead_samples
                   WHERE measurement = ?2 AND tags = ?3 AND time > ?4 * ?1 GROUP BY field";
        let parameters = vec![
            Value::Integer(NANOS_PER_SEC),
            Value::Text(MEASUREMENT.into()),
            Value::Text(serde_json::json!(self.tags).to_string()),
            Value::Integer(self.host.context().now().as_secs() - i64::from(seconds)),
        ];
        let series = |row: Vec<Value>| match <[Value; 2]>::try_from(row) {
            Ok([Value::Text(name), Value::Text(points)]) => {
                Some(wire::Series { name, points: serde_json::from_str(&points).ok()?, ..Default::default() })
            }
            _ => None,
        };
        Ok(session.execute(sql, parameters).await?.rows.into_iter().filter_map(series).collect())
    }
}

#[derive(Deserialize, JsonSchema)]
struct HistoryQuery {
    /// The length of the range, which ends now. At most one day.
    seconds: u32,
}

pub fn route() -> Endpoint {
    get(
        "/api/v1/series/history",
        "node",
        "The node's recorded metrics; empty unless the timeseries module runs",
        history,
    )
    .access(Access::Monitor)
    .allow_stale()
    .label("Status")
    .query::<HistoryQuery>()
    .json::<wire::SeriesSet>()
}

async fn history(
    context: ApiContext,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<wire::SeriesSet>, ApiError> {
    let mut series = Vec::new();
    if let Ok(history) = context.service::<History>() {
        match tokio::time::timeout(READ_TIMEOUT, history.read(query.seconds.min(DAY_SECS))).await {
            Ok(Ok(recorded)) => series = recorded,
            Ok(Err(error)) if error.is("3D000") || error.is("42P01") => {}
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => return Err(Error::new("57P03", "timed out reading the metrics database").into()),
        }
    }
    Ok(Json(wire::SeriesSet { step_s: STEP_SECS, series }))
}
