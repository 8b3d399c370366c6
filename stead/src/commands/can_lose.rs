//! `cluster can-lose`: the data and the services that each single failure would affect.

use super::cluster::spare;
use super::workload_risks::{self, WorkloadRisk};
use crate::args::Global;
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use std::collections::BTreeSet;
use stead_client::wire;

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let risks = workload_risks::fetch(&client).await?;
    // A witness lacks the route, which must not hide the rest of the report.
    let pool = super::disk::pool::fetch(&client).await;
    if global.json {
        output::json(&serde_json::json!({
            "can_lose": cluster.can_lose,
            "because": cluster.because,
            "losses": cluster.losses,
            "roles": (!cluster.roles_unchecked).then_some(&cluster.roles),
            "workloads": risks,
            "disks": pool.ok().map(|pool| pool.disks),
        }));
        return Ok(failure::OK);
    }
    output::line(format!("fault tolerance: {}", spare(&cluster)));
    losses(&cluster.losses, risks.as_deref().unwrap_or_default()).print();
    cluster.losses.iter().for_each(print_stops);
    if cluster.roles_unchecked {
        output::notice("SMB, backups and the other roles were not checked; upgrade all nodes first");
    }
    if risks.is_none() {
        output::notice(
            "apps and virtual machines were not checked; that needs `compute:Read` and an upgraded node",
        );
    }
    risks.iter().flatten().for_each(print_risk);
    match pool {
        Ok(pool) => {
            output::line("");
            super::disk::pool::print_losses(&pool);
        }
        Err(failure) => output::notice(format_args!("disks were not checked: {}", failure.message)),
    }
    Ok(failure::OK)
}

fn print_stops(loss: &wire::NodeLoss) {
    for role in &loss.stops {
        output::line(describe_stop(loss, role));
    }
}

fn describe_stop(loss: &wire::NodeLoss, role: &wire::StoppedRole) -> String {
    format!("{} stops without {} {} ({})", role.name, loss.kind, loss.name, role.reason)
}

/// Warns about the services that no other member can take over from the member with this id.
pub(super) fn warn_of_stops(cluster: &wire::Cluster, id: &str) {
    // Nodes are listed before the failure domains, which may also consist of one node.
    let Some(loss) = cluster.losses.iter().find(|loss| loss.ids == [id]) else {
        return;
    };

    for role in &loss.stops {
        output::notice(format_args!("warning: {}", describe_stop(loss, role)));
    }
}

pub(super) fn print_risk(risk: &WorkloadRisk) {
    let (workload, service, node) = (&risk.workload, &risk.service, &risk.node);
    output::line(match Vec::from_iter(risk.host_data.iter().cloned()).join(", ") {
        paths if paths.is_empty() => {
            format!("{workload}: service {service} cannot leave {node}: {}", risk.reason)
        }
        paths => {
            format!("{workload}: service {service} cannot leave {node}, which has the only copy of {paths}")
        }
    });
}

/// A table of the effect of each single failure.
fn losses(losses: &[wire::NodeLoss], risks: &[WorkloadRisk]) -> Table {
    let mut table = Table::new(&[
        ("FAILURE", Align::Left),
        ("DATA", Align::Left),
        ("SERVICE", Align::Left),
        ("NODES", Align::Left),
    ]);
    for loss in losses {
        let data = match (loss.data_stays, loss.kind.as_str()) {
            (true, _) => "safe",
            _ if loss.unverified => "unverified",
            (false, "switch" | "circuit") => "temporarily unavailable",
            (false, _) => "partly lost",
        };
        let service = match (loss.service_goes_on, loss.votes < loss.quorum) {
            (true, _) => "available".to_owned(),
            (false, true) => format!("no quorum: {} of {} votes", loss.votes, loss.quorum),
            _ if loss.unverified => "unverified".to_owned(),
            (false, false) => "some reads fail".to_owned(),
        };

        let workloads = risks.iter().filter(|risk| loss.nodes.contains(&risk.node));
        let with_data = workloads.clone().filter(|risk| !risk.host_data.is_empty());
        let lost = with_data.map(|risk| risk.workload.as_str());
        let roles = loss.stops.iter().map(|role| role.name.as_str());
        let stopped = roles.chain(workloads.map(|risk| risk.workload.as_str()));
        table.row([
            format!("{} {}", loss.kind, loss.name),
            except(data, lost.filter(|_| loss.data_stays)),
            except(&service, stopped.filter(|_| loss.service_goes_on)),
            loss.nodes.join(", "),
        ]);
    }
    table
}

fn except<'a>(text: &str, names: impl Iterator<Item = &'a str>) -> String {
    match Vec::from_iter(BTreeSet::from_iter(names)).join(", ") {
        names if names.is_empty() => text.to_owned(),
        names => format!("{text}, except {names}"),
    }
}
