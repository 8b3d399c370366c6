//! Runs the steps of one scenario.

use crate::file::{Process, Scenario, Step};
use crate::scratch::retry;
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;
use stead_cli::client::{self, Client, Url};
use stead_module::{Failure, codes};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(200);

struct Run<'a> {
    client: &'a Client,
    process: &'a Process,
    /// Expectations see only the events after this position: that of the section's first write, or of the last match.
    after: Option<u64>,
    /// The positions of the scenario's own writes, which meet no expectation.
    written: Vec<Value>,
}

/// Fails with the step and the reason.
pub async fn run(
    client: &Client,
    process: &Process,
    scenario: &Scenario,
    number: usize,
) -> Result<(), String> {
    let mut run = Run { client, process, after: None, written: Vec::new() };
    let mut earlier = None;
    for (section, steps) in [("given", &scenario.given), ("when", &scenario.when), ("then", &scenario.then)] {
        match section {
            "when" => earlier = run.after.take(),
            _ => run.after = run.after.or(earlier),
        }
        for (step, index) in steps.iter().zip(1..) {
            let result = run.step(step, &format!("{number}-{section}-{index}")).await;
            result.map_err(|failure| format!("{section} step {index}: {}", failure.message))?;
        }
    }
    Ok(())
}

fn failed(message: String) -> Failure {
    Failure::new(crate::FAILED, message)
}

/// Whether `actual` has every member of `expected`. Lists must have the same length.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| actual.get(key).is_some_and(|own| contains(own, value)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(own, value)| contains(own, value))
        }
        _ => {
            actual == expected
                || (actual.is_f64() != expected.is_f64()
                    && actual.as_f64().is_some_and(|own| Some(own) == expected.as_f64()))
        }
    }
}

fn object_url(route: &str, path: &str) -> Url {
    Url::new(route).key(path)
}

impl Run<'_> {
    async fn get(&self, url: Url) -> Result<Value, Failure> {
        retry(self.process.timeout(), async || self.client.get(url.clone()).await).await
    }

    /// Replaces each `{$link: BUCKET/KEY}` with a link to that object.
    async fn resolve(&self, value: &Value) -> Result<Value, Failure> {
        let mut value = value.clone();
        let mut pending = vec![&mut value];
        while let Some(own) = pending.pop() {
            if let Some(path) = own["$link"].as_str() {
                *own = json!({ "/": self.causes(path).await?[0]["data"]["cid"] });
                continue;
            }
            match own {
                Value::Object(members) => pending.extend(members.values_mut()),
                Value::Array(items) => pending.extend(items),
                _ => {}
            }
        }
        Ok(value)
    }

    async fn causes(&self, of: &str) -> Result<Value, Failure> {
        Ok(self.get(Url::new("/api/v1/causes").with("of", of)).await?["chain"].take())
    }

    async fn step(&mut self, step: &Step, key: &str) -> Result<(), Failure> {
        match step {
            Step::Put { path, data, rejected } => {
                self.write(
                    Method::PUT,
                    object_url("/api/v1/objects", path),
                    self.resolve(data).await?,
                    rejected.as_deref(),
                )
                .await
            }
            Step::Append { stream, r#type, data, rejected } => {
                let body = json!({ "events": [{ "type": r#type, "data": self.resolve(data).await? }], "idempotency_key": key });
                self.write(Method::POST, object_url("/api/v1/streams", stream), body, rejected.as_deref())
                    .await
            }
            Step::Event { stream, r#type, data, caused_by } => {
                self.expect_event(stream, r#type, data.as_ref(), caused_by.as_deref()).await
            }
            Step::NoEvent { stream, r#type } => {
                self.check_type(stream, r#type.as_deref()).await?;
                sleep(self.process.quiet()).await;
                match self
                    .events(stream)
                    .await?
                    .iter()
                    .find(|event| r#type.as_ref().is_none_or(|wanted| event["type"] == **wanted))
                {
                    Some(event) => Err(failed(format!(
                        "unexpected event {} in {stream}: {}",
                        event["type"], event["data"]
                    ))),
                    None => Ok(()),
                }
            }
            Step::Object { path, data } => self.expect_object(path, data.as_ref()).await,
        }
    }

    async fn write(
        &mut self,
        method: Method,
        url: Url,
        body: Value,
        rejected: Option<&str>,
    ) -> Result<(), Failure> {
        let send = async || {
            client::read::<Value>(
                self.client.send(client::json_request(method.clone(), url.clone(), &body)?).await?,
            )
            .await
        };
        match (retry(self.process.timeout(), send).await, rejected) {
            (Ok(stored), None) => {
                self.after = self.after.or(stored["position"].as_u64());
                self.written.push(stored["position"].clone());
            }
            (Ok(_), Some(_)) => return Err(failed("the write was accepted".into())),
            (Err(failure), Some(text)) if failure.is(codes::INVALID) && failure.message.contains(text) => {}
            (Err(failure), _) => return Err(failure),
        }
        Ok(())
    }

    /// The node refuses an event type that the stream's type lacks.
    async fn check_type(&self, source: &str, wanted: Option<&str>) -> Result<(), Failure> {
        self.get(
            Url::new("/api/v1/stream-events").with("source", source).maybe("type", wanted).with("limit", "1"),
        )
        .await
        .map(drop)
    }

    async fn events(&self, source: &str) -> Result<Vec<Value>, Failure> {
        let (mut all, mut after) = (Vec::new(), self.after.unwrap_or(0).to_string());
        loop {
            let page = self
                .get(Url::new("/api/v1/stream-events").with("source", source).with("after", &after))
                .await?;
            all.extend(
                page["events"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(|event| !self.written.contains(&event["position"]))
                    .cloned(),
            );
            after = page["next"].to_string();
            if page["more"] != true {
                return Ok(all);
            }
        }
    }

    async fn expect_event(
        &mut self,
        stream: &str,
        wanted: &str,
        data: Option<&Value>,
        caused_by: Option<&str>,
    ) -> Result<(), Failure> {
        self.check_type(stream, Some(wanted)).await?;
        let started = Instant::now();
        let event = loop {
            let seen = self.events(stream).await?;
            if let Some(event) = seen.iter().find(|event| event["type"] == wanted) {
                break event.clone();
            }
            if started.elapsed() > self.process.timeout() {
                let types = Value::from_iter(seen.iter().map(|event| event["type"].clone()));
                return Err(failed(format!(
                    "no {wanted} event in {stream} after {} s; its new events are {types}",
                    self.process.timeout().as_secs()
                )));
            }
            sleep(POLL).await;
        };
        self.after = event["position"].as_u64();
        self.compare(&event["data"], data).await?;
        let Some(path) = caused_by else { return Ok(()) };
        let chain = self.causes(event["id"].as_str().unwrap_or_default()).await?;
        let is_put = |cause: &Value| {
            cause["version"].is_null()
                && path.split_once('/').is_some_and(|(bucket, key)| {
                    cause["data"]["bucket"] == bucket && cause["data"]["key"] == key
                })
        };
        chain
            .as_array()
            .into_iter()
            .flatten()
            .any(is_put)
            .then_some(())
            .ok_or_else(|| failed(format!("the {wanted} event was not caused by {path}")))
    }

    async fn expect_object(&self, path: &str, data: Option<&Value>) -> Result<(), Failure> {
        let started = Instant::now();
        while let Err(failure) = self.causes(path).await {
            if !failure.is(codes::NO_SUCH_KEY) || started.elapsed() > self.process.timeout() {
                return Err(failure);
            }
            sleep(POLL).await;
        }
        match data {
            Some(_) => self.compare(&self.get(object_url("/api/v1/objects", path)).await?, data).await,
            None => Ok(()),
        }
    }

    async fn compare(&self, actual: &Value, expected: Option<&Value>) -> Result<(), Failure> {
        let Some(expected) = expected else { return Ok(()) };
        let expected = self.resolve(expected).await?;
        contains(actual, &expected)
            .then_some(())
            .ok_or_else(|| failed(format!("expected {expected}, found {actual}")))
    }
}
