//! `status`.

use super::cluster::{label, state_label};
use crate::args::Global;
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table, count, size};
use std::collections::BTreeMap;
use stead_client::wire::{self, DiskState};

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Read).await?;
    let status: wire::Status = client.get(Url::new("/api/v1/status")).await?;
    let (summary, resources) = stead_resources::summary(&client).await.unzip();
    if global.json {
        #[derive(serde::Serialize)]
        struct Report {
            #[serde(flatten)]
            status: wire::Status,
            #[serde(skip_serializing_if = "Option::is_none")]
            resources: Option<serde_json::Value>,
        }
        output::json(&Report { status, resources });
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[("", Align::Left), ("", Align::Left)]);
    let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
    let state = match status.uptime_secs {
        Some(secs) if status.running => format!("up for {}", output::duration(secs)),
        _ => "not running; showing the stored state".to_owned(),
    };
    row("node", state);
    health_rows(&status, &mut row);
    let nodes = &status.cluster.nodes;
    let own = nodes.iter().find(|node| node.this && !node.name.is_empty());
    match own {
        Some(own) => row("name", own.name.clone()),
        None => row("id", status.node.clone()),
    }
    if nodes.len() > 1 {
        row("cluster", members(&status.cluster));
    }
    row("release", status.release.clone());
    for (name, url) in &status.endpoints {
        row(name, url.clone());
    }
    row("data", format!("{}, {} free", status.data, size(status.free_bytes)));
    let (buckets, objects) = (count(status.buckets, "bucket"), count(status.objects, "object"));
    row("objects", format!("{objects} in {buckets}, {}", size(status.object_bytes)));
    if let Some(summary) = summary.filter(|summary| !summary.is_empty()) {
        row("resources", format!("{summary}; see `stead du`"));
    }
    if status.history_bytes > 0 {
        row("history", super::reclaim::history(status.history_bytes));
    }
    let blocks = &status.blocks;
    let (number, packs) = (count(blocks.blocks, "block"), count(blocks.packs, "pack"));
    row(
        "blocks",
        format!("{number} in {packs}, {}, {} on disk", size(blocks.bytes), size(blocks.disk_bytes)),
    );
    for disk in status.disks.iter().filter(|_| status.disks.len() > 1) {
        let how = match disk.state {
            DiskState::InUse => format!("{} of blocks, {} free", size(disk.bytes), size(disk.free_bytes)),
            state => state.label().to_owned(),
        };
        row("disk", format!("{}, {how}", disk.path));
    }
    for log in &status.logs {
        row(&format!("log {}", log.tenant), format!("position {}", log.position));
    }
    if let Some(raft) = &status.raft {
        let leader = match (nodes.iter().find(|node| node.leader), raft.leader) {
            (Some(leader), _) => label(&leader.name, &leader.id).to_owned(),
            (None, Some(number)) => number.to_string(),
            (None, None) => "none".to_owned(),
        };
        let (applied, durable) = (raft.applied.unwrap_or(0), raft.durable.unwrap_or(0));
        let voters = count(raft.voters.len() as u64, "voter");
        row(
            "consensus",
            format!("term {}, leader {leader}, {voters}, applied {applied}, durable {durable}", raft.term),
        );
    }
    if let Some(power) = &status.power {
        row("power", said(power));
    }
    table.print();
    Ok(failure::OK)
}

pub(super) fn health_rows(status: &wire::Status, row: &mut impl FnMut(&str, String)) {
    if let Some(health) = status.health {
        row("health", health.to_string());
    }
    for warning in &status.warnings {
        row("problem", format!("{} [{}]", warning.what, warning.code));
    }
}

/// How many nodes are up, how the others are, and how many more may be lost.
fn members(cluster: &wire::Cluster) -> String {
    let mut by_state: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in &cluster.nodes {
        by_state.entry(&node.state).or_default().push(label(&node.name, &node.id));
    }
    let up = by_state.remove("up").unwrap_or_default().len();
    let others =
        by_state.iter().map(|(state, names)| format!("{}: {}", state_label(state), names.join(", ")));
    let others: Vec<String> = others.collect();
    let others = match others.is_empty() {
        true => String::new(),
        false => format!(" ({})", others.join("; ")),
    };
    let (all, spare) = (cluster.nodes.len(), cluster.can_lose);
    format!("{up}/{all} nodes online{others}; fault tolerance: {spare}")
}

/// Describes the power draw and the state of each UPS.
fn said(power: &wire::Power) -> String {
    let mut said = match power.watts {
        Some(watts) => vec![format!("{watts:.0} W")],
        None => vec!["no readings".to_owned()],
    };
    for ups in &power.ups {
        said.push(format!("UPS {}: {}", ups.name, ups.supply.replace('_', " ")));
    }
    if !power.failed.is_empty() {
        said.push(format!("{} failed", count(power.failed.len() as u64, "source")));
    }
    if let Some(left) = power.stops_in_seconds {
        said.push(format!("stops in {left} s"));
    }
    said.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_client::wire::ClusterNode;

    #[test]
    fn who_is_not_up_is_named() {
        let node = |name: &str, state: &str| ClusterNode {
            id: "0123456789abcdef".into(),
            name: name.into(),
            state: state.into(),
            ..ClusterNode::default()
        };
        let mut cluster = wire::Cluster {
            nodes: vec![node("attic", "up"), node("cellar", "up"), node("shed", "up")],
            can_lose: 1,
            ..wire::Cluster::default()
        };
        assert_eq!(members(&cluster), "3/3 nodes online; fault tolerance: 1");
        cluster.nodes[2].state = "away".into();
        cluster.nodes.push(node("", "asleep"));
        cluster.can_lose = 0;
        assert_eq!(
            members(&cluster),
            "2/4 nodes online (asleep: 0123456789ab; offline: shed); fault tolerance: 0"
        );
    }
}
