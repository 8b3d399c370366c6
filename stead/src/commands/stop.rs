//! `stop`: shuts down one node.

use super::progress;
use crate::args::Global;
use crate::client::{Needs, Url, empty, find, local_directory, request};
use crate::failure::{self, Failure};
use crate::{directory, output};
use http::{Method, StatusCode};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::time::Duration;
use stead_module::codes;
use tokio::net::UnixStream;

/// How long a local node has to respond before it gets SIGTERM instead of a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let local = local_directory(global).ok();
    let starting = match &local {
        Some(data) => unresponsive_process(data).await,
        None => None,
    };
    match starting {
        Some(pid) => kill_process(pid, Signal::TERM)
            .map_err(|error| Failure::io("cannot signal the node", &error.into()))?,
        None => request_stop(global).await?,
    }
    // A remote node closes its listeners first, so the end of its shutdown cannot be observed.
    if let Some(data) = &local {
        let spinner = progress::spinner("stopping", global.json);
        let unlocked = tokio::task::block_in_place(|| directory::wait_until_unlocked(data));
        spinner.finish_and_clear();
        unlocked.map_err(|error| Failure::io("cannot wait for the node to stop", &error))?;
    }
    let state = if local.is_some() { "stopped" } else { "stopping" };
    if global.json {
        output::json(&serde_json::json!({ "state": state }));
    } else {
        output::line(format!("The node is {state}."));
    }
    Ok(failure::OK)
}

async fn request_stop(global: &Global) -> Result<(), Failure> {
    let stop = request(Method::POST, Url::new("/api/v1/node/stop"), empty())?;
    match find(global, Needs::Node).await?.send(stop).await?.status() {
        StatusCode::ACCEPTED => Ok(()),
        status => Err(Failure::new(
            codes::PROTOCOL,
            format!("the server is not a Stead API: unexpected status {status}"),
        )),
    }
}

/// The `stead` process behind a socket that does not respond, as during startup or while a join awaits approval.
async fn unresponsive_process(data: &Path) -> Option<Pid> {
    let socket = stead_node::directory::socket(data);
    let client = stead_client::Client::at_socket(&socket).await.ok()?;
    tokio::time::timeout(RESPONSE_TIMEOUT, client.call(Method::GET, &Url::new("/healthz"))).await.err()?;
    let pid = UnixStream::connect(&socket).await.ok()?.peer_cred().ok()?.pid()?;
    // A program that embeds a node may not handle the signal.
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Pid::from_raw(pid).filter(|_| name.trim_end() == "stead")
}
