//! `node drain`.

use super::{copies_of, named, print_risk};
use crate::args::Global;
use crate::client::{Client, Needs, Url, find};
use crate::codes;
use crate::commands::{progress, workload_risks};
use crate::failure::{self, Failure};
use crate::output;
use stead_client::wire;

pub(super) async fn run(global: &Global, node: &str, undo: bool, wait: bool) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let wire::ClusterNode { id, name, .. } =
        named(&cluster, node).map_err(|reason| Failure::new(codes::CLUSTER, reason))?;
    let mut stranded = match undo {
        true => Vec::new(),
        false => workload_risks::fetch(&client).await?.unwrap_or_default(),
    };
    stranded.retain(|risk| risk.node == *name);
    let url = Url::new("/api/v1/cluster/nodes").segment(id).segment("drain");
    client.put(url, &wire::Drain { drain: !undo }).await?;
    if !undo && wait {
        wait_for_copies(global, &client, id).await?;
    }
    if global.json {
        output::json(&serde_json::json!({
            "node": node,
            "draining": !undo,
            "waited": !undo && wait,
            "workloads": stranded,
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

/// Waits until the other nodes have all their replicas. The responding node must know of the drain, or its report
/// would be outdated. An offline node must return first, because its contents are unknown.
async fn wait_for_copies(global: &Global, client: &Client, drained: &str) -> Result<(), Failure> {
    const JOURNAL_HINT: &str = "Still waiting for the journals of volumes and databases; `stead status` shows why. \
        If the node's disk is full, free space there, or run `stead volume detach NAME` on another node.";
    let (spinner, mut journal_polls) = (progress::spinner("replicas", global.json), 0);
    loop {
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        if let Some(own) = named(&cluster, drained).ok().filter(|own| !own.draining || own.out) {
            let why = if own.out { "is offline" } else { "is not draining yet" };
            progress::message(&spinner, &format!("{} {why}", own.name));
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            continue;
        }
        let takes = |node: &&wire::ClusterNode| !node.witness && !node.draining && !node.out;
        let mut behind = cluster
            .nodes
            .iter()
            .filter(takes)
            .filter(|node| !node.copies.as_ref().is_some_and(|copies| copies.level));
        let is_needed = |loss: &wire::NodeLoss| loss.ids == [drained] && !loss.data_stays;
        let waiting = match behind.next() {
            Some(first) => format!("{}: {}", first.name, copies_of(first)),
            None if cluster.losses.iter().any(is_needed) => {
                journal_polls += 1;
                if journal_polls == 30 {
                    output::notice(JOURNAL_HINT);
                }
                "moving journals".to_owned()
            }
            None => {
                spinner.finish_and_clear();
                return Ok(());
            }
        };
        progress::message(&spinner, &waiting);
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
}
