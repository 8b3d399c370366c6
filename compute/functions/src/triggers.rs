//! Calls functions on schedules and for log events. Of the reachable nodes that run functions, the lowest id does this.

use crate::api::GetActivity;
use crate::outgoing::boxed;
use crate::runtime::Functions;
use crate::server::TRIGGER;
use crate::state::Function;
use crate::{FAILED, NAME};
use bytes::Bytes;
use http_body_util::BodyExt;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Position;
use stead_module::state::EventKind;
use stead_module::{Failure, codes, health};
use stead_runtime::TaskKind;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const ELECTION_INTERVAL: Duration = Duration::from_secs(2);
const TIDY_INTERVAL: Duration = Duration::from_secs(60);

pub fn matches(pattern: &str, text: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == text, |prefix| text.starts_with(prefix))
}

pub fn start(functions: &Arc<Functions>) {
    let (this, schedules) = (functions.clone(), functions.host.run_jobs(functions.clone()));
    functions.host.health_check(move || {
        let warn = |(name, problem): (&String, &String)| {
            (FAILED, health::warn(NAME, problem, format!("run `stead fn logs {name}`")))
        };
        let mut problems = this.problems.lock().clone();
        let mut checks = Vec::new();
        match schedules.list() {
            Ok(jobs) => problems.extend(jobs.into_iter().filter_map(|job| Some((job.name, job.error?)))),
            Err(failure) => {
                let problem = format!("cannot read the schedules of functions: {}", failure.message);
                checks.push((FAILED, health::warn(NAME, problem, "run `stead logs`")));
            }
        }
        checks.extend(problems.iter().map(warn));
        checks
    });
    functions.host.spawn("function triggers", functions.clone().supervise());
}

impl Functions {
    async fn is_elected(&self) -> bool {
        let responses = self.host.request_all(&GetActivity(Some(String::new())), ELECTION_INTERVAL / 2).await;
        let candidates = responses.iter().filter(|(_, response)| response.is_ok());
        self.election.elect(candidates.map(|(node, _)| node)) == Some(&self.host.context().node)
    }

    async fn supervise(self: Arc<Self>) {
        let (context, mut workers) = (self.host.context(), HashMap::new());
        loop {
            let head = context.tail.head(&context.tenant).seq;
            let all = match self.list() {
                Ok(all) => all,
                Err(failure) => {
                    // The functions may still exist, so keep their workers, logs and compiled code.
                    tracing::warn!(error = failure.message, "cannot list the functions; retrying");
                    sleep(ELECTION_INTERVAL).await;
                    continue;
                }
            };
            self.tidy(&all);
            let triggered: Vec<_> =
                all.iter().filter(|(_, function)| !function.settings.events.is_empty()).collect();
            let own = if !triggered.is_empty() && self.is_elected().await { &triggered[..] } else { &[] };
            workers.retain(|(name, deployed), _| {
                own.iter().any(|(own, function)| own == name && function.deployed == *deployed)
            });
            self.problems.lock().retain(|name, _| workers.keys().any(|(own, _)| own == name));
            for (name, function) in own {
                let work = || {
                    AbortOnDropHandle::new(self.host.tasks().spawn(
                        TaskKind::Background,
                        "function trigger",
                        crate::events::deliver(self.clone(), name.clone(), function.deployed),
                    ))
                };
                workers.entry((name.clone(), function.deployed)).or_insert_with(work);
            }
            if triggered.is_empty() {
                let _ = timeout(TIDY_INTERVAL, context.tail.wait_past(&context.tenant, head)).await;
            }
            sleep(ELECTION_INTERVAL).await;
        }
    }

    pub fn note(&self, name: &str, result: &Result<(), Failure>) {
        match result {
            Err(failure) if !failure.is(codes::PRECONDITION) => {
                // The message may quote the function's output, so only the health check has it.
                tracing::warn!(function = name, "a trigger failed");
                self.problems.lock().insert(name.to_owned(), failure.message.clone());
            }
            _ => drop(self.problems.lock().remove(name)),
        }
    }

    pub async fn append(
        &self,
        name: &str,
        revision: Option<Position>,
        event: &(impl EventKind + Sync),
    ) -> Result<(), Failure> {
        let mut transaction = self.host.state().transaction(&self.system);
        revision.into_iter().for_each(|revision| transaction.expect(name, revision));
        transaction.append(name, event)?;
        Ok(transaction.commit().await.map(drop)?)
    }

    pub async fn trigger(
        self: &Arc<Self>,
        name: &str,
        function: Function,
        reason: &'static str,
        body: Bytes,
    ) -> Result<(), Failure> {
        let request = http::Request::post("/")
            .header("host", "localhost")
            .header(TRIGGER, reason)
            .header("content-type", "application/json");
        let request = request
            .body(boxed(body.into()))
            .map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))?;
        let failed = |problem: &dyn std::fmt::Display| {
            Failure::new(FAILED, format!("function {name} returned {problem} to its {reason} trigger"))
        };
        let (response, task) = self.start(name, function, request).await?;
        let (response, mut body) = response.into_parts();
        while let Some(frame) = body.frame().await {
            frame.map_err(|error| failed(&error))?;
        }
        // A function can go on after its response, and the next event must wait for it.
        task.await
            .unwrap_or_else(|error| Err(error.to_string()))
            .map_err(|error| failed(&format_args!("the error {error:?}")))?;
        response.status.is_success().then_some(()).ok_or_else(|| failed(&response.status))
    }
}
