//! Runs the code of a command on the node, so that the console and the command line share one implementation.
//!
//! A procedure calls the API with its caller's own rights. It continues if the client disconnects.

use crate::Scheduler;
use crate::api::refusal;
use crate::cli::Remote;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;
use serde::Serialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use stead_cli::client::Client;
use stead_client::{BodyError, ResponseBody, Transport};
use stead_module::api::{self, ApiError, Body, InProcessApi, IntoResponse};
use stead_module::auth::{Caller, Identity};
use stead_module::net::Peer;
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;
use stead_workload::{Kind, check_name};
use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The limit on procedures that run on one node at the same time.
const MAX_RUNNING: usize = 8;
/// The interval of empty progress lines, which keep proxies from closing the connection.
const KEEPALIVE: Duration = Duration::from_secs(10);

struct InProcess {
    api: Arc<Box<dyn InProcessApi>>,
    identity: Arc<Identity>,
    peer: Peer,
}

impl Transport for InProcess {
    fn send(
        &self,
        request: Request<stead_client::Body>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, stead_client::Error>> {
        Box::pin(async move {
            let request = request.map(Body::new);
            let response = self.api.call(self.identity.clone(), self.peer, request).await;
            Ok(response.map(|body| body.map_err(BodyError::from).boxed_unsync()))
        })
    }
}

/// Keeps a second procedure for the same workload from starting on this node.
struct Claim(Arc<Scheduler>, String);

impl Claim {
    fn take(scheduler: &Arc<Scheduler>, subject: String) -> Result<Self, Failure> {
        let mut running = scheduler.procedures.lock();
        let problem = if running.len() >= MAX_RUNNING {
            format!("this node is already changing {MAX_RUNNING} workloads")
        } else if running.insert(subject.clone()) {
            return Ok(Self(scheduler.clone(), subject));
        } else {
            format!("{subject} is already being changed")
        };
        Err(Failure::new(codes::CONFLICT, problem).next("wait until that has finished"))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.procedures.lock().remove(&self.1);
    }
}

fn progress(message: &str) -> Value {
    json!({ "progress": { "done": 0, "total": 0, "message": message } })
}

fn stream(steps: UnboundedReceiver<Value>) -> api::Response {
    let lines = futures::stream::unfold(steps, |mut steps| async move {
        let step = tokio::time::timeout(KEEPALIVE, steps.recv()).await;
        let step = step.unwrap_or_else(|_| Some(progress("")))?;
        Some((Ok::<_, Infallible>(format!("{step}\n")), steps))
    });
    let headers = [("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(lines)).into_response()
}

impl Scheduler {
    /// A client of this node's API. A role that admitted the caller to one route gives it no rights
    /// on others.
    pub fn client_for(&self, caller: &Caller) -> Result<Client, Failure> {
        let remote = caller.via.remote.as_ref();
        let transport = InProcess {
            api: self.host.require()?,
            identity: caller.undelegated().identity,
            peer: Peer { remote: remote.and_then(|address| address.parse().ok()) },
        };
        let client = stead_client::Client::new(Arc::new(transport));
        Ok(Client::new(client, self.node().to_owned()))
    }

    /// Starts a procedure for a workload. The response streams its [notes](Remote::note), and then
    /// its result.
    pub fn run_procedure<T: Serialize + 'static>(
        self: &Arc<Self>,
        caller: &Caller,
        kind: Kind,
        name: &str,
        work: impl AsyncFnOnce(&Remote<'static>) -> Result<T, Failure> + Send + 'static,
    ) -> Result<api::Response, ApiError> {
        check_name(name).map_err(crate::invalid)?;
        let claim = Claim::take(self, format!("{kind} {name}"))?;
        let (sender, steps) = mpsc::unbounded_channel();
        let notes = sender.clone();
        let on_note = Box::new(move |text: &str| _ = notes.send(progress(text)));
        let remote = Remote::on_node(self.client_for(caller)?, kind, on_note);
        let (tasks, runtime) = (self.host.tasks(), tokio::runtime::Handle::current());
        let mut stop = tasks.shutdown_signal();
        // Commands read files with blocking calls, and their futures are not `Send`.
        let run = move || {
            let outcome = runtime.block_on(Box::pin(async {
                tokio::select! {
                    outcome = work(&remote) => outcome,
                    () = stop.wait() => Err(Failure::new(codes::SHUTTING_DOWN, "the node is stopping")),
                }
            }));
            let last = match outcome {
                Ok(result) => json!({ "result": result }),
                Err(failure) => {
                    // The message can quote the request, which may hold secrets.
                    tracing::warn!(workload = claim.1, code = failure.code, "a change has failed");
                    json!({ "error": *refusal(failure).body })
                }
            };
            drop(claim);
            let _ = sender.send(last);
        };
        tasks
            .thread(TaskKind::Background, "procedure", run)
            .map_err(|error| Failure::io("cannot start a thread", &error))?;
        Ok(stream(steps))
    }
}
