//! `cluster status`: health, quorum and members on one screen.

use super::cluster::{label, print_nodes, spare};
use super::status::health_rows;
use crate::args::Global;
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use serde::Serialize;
use stead_client::wire;
use stead_placement::votes::quorum;

#[derive(Serialize)]
struct Report<'a> {
    health: Option<wire::Health>,
    warnings: &'a [wire::Warning],
    quorum: usize,
    /// `None` without a leader, because only the leader tracks the other nodes.
    voters_online: Option<usize>,
    #[serde(flatten)]
    cluster: &'a wire::Cluster,
}

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let status: wire::Status = client.get(Url::new("/api/v1/status")).await?;
    let cluster = &status.cluster;
    let in_state = |state| cluster.nodes.iter().filter(|node| node.voter && node.state == state).count();
    let voters = cluster.voters.len();
    let report = Report {
        health: status.health,
        warnings: &status.warnings,
        quorum: quorum(voters),
        voters_online: (in_state("unknown") == 0).then(|| in_state("up")),
        cluster,
    };
    if global.json {
        output::json(&report);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&[("", Align::Left), ("", Align::Left)]);
    let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
    health_rows(&status, &mut row);
    let leader = cluster.nodes.iter().find(|node| node.leader);
    row("leader", leader.map_or("none", |node| label(&node.name, &node.id)).to_owned());
    let online = report.voters_online.map_or("?".to_owned(), |online| online.to_string());
    row("voters", format!("{online}/{voters} online (quorum {})", report.quorum));
    row("can lose", spare(cluster));
    table.print();
    output::line("");
    print_nodes(cluster, None);
    if cluster.nodes.len() > 1 && !cluster.roles.is_empty() {
        output::line("");
        print_roles(&cluster.roles);
    }
    Ok(failure::OK)
}

fn print_roles(roles: &[wire::ClusterRole]) {
    let mut table = Table::new(&[("SERVICE", Align::Left), ("NODE", Align::Left), ("STANDBY", Align::Left)]);
    for role in roles {
        let standby = if role.standby.is_empty() { "none".to_owned() } else { role.standby.join(", ") };
        table.row([role.name.clone(), role.holder.clone().unwrap_or_else(|| "none".to_owned()), standby]);
    }
    table.print();

    for role in roles {
        role.limits.iter().for_each(|limit| output::line(format!("{}: {limit}", role.name)));
    }
}
