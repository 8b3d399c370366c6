//! `node drain`.

use super::{copies_of, named, verify};
use crate::args::Global;
use crate::client::{Client, Needs, Url, find};
use crate::codes;
use crate::commands::can_lose::{print_risk, warn_of_stops};
use crate::commands::{progress, workload_risks};
use crate::failure::{self, Failure};
use crate::output;
use std::time::Duration;
use stead_client::wire;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long an online node may fetch nothing before a verification looks for the cause.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(
    global: &Global,
    node: &str,
    request: wire::Drain,
    wait: bool,
) -> Result<u8, Failure> {
    let undo = !request.drain;
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let wire::ClusterNode { id, name, state, .. } =
        named(&cluster, node).map_err(|reason| Failure::new(codes::CLUSTER, reason))?;
    let mut stranded = match undo {
        true => Vec::new(),
        false => workload_risks::fetch(&client).await?.unwrap_or_default(),
    };
    stranded.retain(|risk| risk.node == *name);

    if !undo && !request.force && state == "away" {
        verify::before_assessment(global, &client, id).await;
    }
    let url = Url::new("/api/v1/cluster/nodes").segment(id).segment("drain");
    client.put(url, &request).await?;
    if !undo {
        warn_of_stops(&cluster, id);
    }

    let mut verified = None;
    if !undo && wait {
        wait_for_copies(global, &client, id).await?;

        // After a stall, the verification either copies the rest or reports why it cannot.
        verified = Some(verify::run(global, &client, id, Some(wire::NodeReadiness::Drained)).await?);
    }

    if global.json {
        output::json(&serde_json::json!({
            "node": node,
            "draining": !undo,
            "waited": !undo && wait,
            "workloads": stranded,
            "verified": verified,
        }));
    } else if undo {
        output::line(format!("node {node} is back in service"));
    } else if !stranded.is_empty() {
        let state = if wait { "has moved" } else { "is moving" };
        output::line(format!("node {node} {state} its replicas, but these workloads stay on it:"));
        stranded.iter().for_each(print_risk);
    } else if wait {
        output::line(format!("node {node} is drained; to remove it, run: stead node remove {node}"));
    } else {
        output::line(format!("node {node} is draining; `stead node list` shows the progress"));
    }
    Ok(failure::OK)
}

/// Waits until the other nodes have all their replicas, or stall. The responding node must know of the drain, or
/// its report would be outdated. An offline node must return first, because its contents are unknown.
async fn wait_for_copies(global: &Global, client: &Client, drained: &str) -> Result<(), Failure> {
    const JOURNAL_HINT: &str = "Still waiting for the journals of volumes and databases; `stead status` shows why. \
        If the node's disk is full, free space there, or run `stead volume detach NAME` on another node.";
    let spinner = progress::spinner("replicas", global.json);
    let mut journal_polls = 0;
    let mut fetched_bytes = 0;
    let mut last_progress = Instant::now();

    loop {
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        if let Some(own) = named(&cluster, drained).ok().filter(|own| !own.draining || own.out) {
            let why = if own.out { "is offline" } else { "is not draining yet" };
            progress::message(&spinner, &format!("{} {why}", own.name));
            tokio::time::sleep(POLL_INTERVAL).await;
            last_progress = Instant::now();
            continue;
        }

        // The wait for an offline node is no stall: it returns, or its replicas are reassigned.
        let fetched: u64 =
            cluster.nodes.iter().filter_map(|node| Some(node.copies.as_ref()?.fetched_bytes)).sum();
        let awaits_node = cluster.nodes.iter().any(|node| node.state == "away" && !node.out && !node.witness);
        if fetched != fetched_bytes || awaits_node {
            fetched_bytes = fetched;
            last_progress = Instant::now();
        }

        let takes = |node: &&wire::ClusterNode| !node.witness && !node.draining && !node.out;
        let mut behind = cluster
            .nodes
            .iter()
            .filter(takes)
            .filter(|node| !node.copies.as_ref().is_some_and(|copies| copies.level));
        let is_needed = |loss: &wire::NodeLoss| loss.ids == [drained] && !loss.data_stays;
        let waiting = match behind.next() {
            Some(first) if last_progress.elapsed() < STALL_TIMEOUT => {
                format!("{}: {}", first.name, copies_of(first))
            }
            None if cluster.losses.iter().any(is_needed) => {
                journal_polls += 1;
                if journal_polls == 30 {
                    output::notice(JOURNAL_HINT);
                }
                "moving journals".to_owned()
            }
            _ => {
                spinner.finish_and_clear();
                return Ok(());
            }
        };
        progress::message(&spinner, &waiting);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
