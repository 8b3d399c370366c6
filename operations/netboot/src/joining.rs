//! Admits an installed machine when it asks to join with the key that was approved.

use crate::state::{self, Snapshot, Stage, own_caller};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::time::Duration;
use stead_module::Host;
use stead_module::api::{Body, InProcessApi};
use stead_module::net::Peer;

const POLL: Duration = Duration::from_secs(2);

/// Calls the routes of `stead ticket` and `stead approve`, which also record that a single node has formed a cluster.
async fn call(host: &Host, route: &str, body: Value) -> Result<Value, String> {
    let api = host.require::<Box<dyn InProcessApi>>().map_err(|failure| failure.message)?;
    let request = http::Request::post(format!("/api/v1/cluster/{route}"))
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(Body::from(body.to_string()))
        .map_err(|error| error.to_string())?;
    let response = api.call(own_caller().identity, Peer { remote: None }, request).await;
    let (head, body) = response.into_parts();
    let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
    match head.status.is_success() {
        true => serde_json::from_slice(&body).map_err(|error| error.to_string()),
        false => Err(String::from_utf8_lossy(&body).into_owned()),
    }
}

pub async fn ticket(host: &Host) -> Result<String, String> {
    let response = call(host, "ticket", json!({})).await?;
    Ok(response["ticket"].as_str().ok_or("the response has no ticket")?.to_owned())
}

/// Runs on every member, because the leader may not have the module. Each admission is idempotent.
pub async fn run(host: Host) {
    let mut last_error = None;
    loop {
        if let Ok(state) = Snapshot::read_local(&host) {
            let mut stages = state.machines.iter().map(|machine| machine.stage);
            if stages.any(|stage| matches!(stage, Stage::Approved | Stage::Installed)) {
                let error = admit(&host).await.err();
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    tracing::warn!(%error, "cannot admit an installed machine; retrying");
                }
                last_error = error;
            } else {
                state::changed(&host, &state).await;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn admit(host: &Host) -> Result<(), String> {
    let requests = host.cluster().pending_joins().await;
    let state = Snapshot::read(host).await.map_err(|error| error.to_string())?;
    // A machine that lost power before its last report is only approved, but can boot from its disk.
    for machine in state.machines.iter().filter(|machine| machine.stage != Stage::Joined) {
        if let Some(request) = requests.iter().find(|request| machine.is_approved_for(&request.node.0)) {
            // One machine's download must not delay the admission of the others.
            call(host, "approve?no_wait=true", json!({ "code": request.code })).await?;
        }
        // Once this is recorded, a node that is removed later needs a new approval.
        if host.cluster().peer_ids().iter().any(|(peer, _)| machine.is_approved_for(&peer.0)) {
            let recorded = state.advance(host, machine, Stage::Joined).await;
            return recorded.map_err(|error| error.to_string());
        }
    }
    Ok(())
}
