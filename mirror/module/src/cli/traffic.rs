//! `stead mirror traffic`.

use super::url;
use crate::wire;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stead_cli::Global;
use stead_cli::client::{Needs, find};
use stead_cli::output::{self, Align, Table};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  stead mirror traffic\n  stead mirror traffic --by network --top 20")]
pub struct Args {
    /// How to group the traffic; asn and country need mirror.mmdb
    #[arg(long, value_enum, default_value = "project")]
    by: Group,
    /// Show only the N largest groups
    #[arg(long, value_name = "N")]
    top: Option<usize>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Group {
    Project,
    Node,
    Network,
    Asn,
    Country,
}

#[derive(Default, Serialize)]
struct Total {
    name: String,
    requests: u64,
    bytes: u64,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let traffic: wire::FleetTraffic = find(global, Needs::Node).await?.get(url("traffic")).await?;
    let secs = traffic.nodes.values().map(|node| node.secs).max().unwrap_or(0);
    let mut totals = totals(&traffic, args.by);

    let top = args.top.unwrap_or(usize::MAX);
    let truncated = totals.len() > top;
    if truncated {
        output::notice(format_args!("note: showing {top} of {} groups; omit --top to see all", totals.len()));
    }
    totals.truncate(top);

    if global.json {
        output::json(&serde_json::json!({ "secs": secs, "traffic": totals, "truncated": truncated }));
        return Ok(OK);
    }
    let columns = [("NAME", Align::Left), ("REQUESTS", Align::Right), ("SENT", Align::Right)];
    let mut table = Table::new(&columns).or("No traffic.");
    for total in totals {
        table.row([total.name, total.requests.to_string(), output::size(total.bytes)]);
    }
    table.print();
    let nodes = output::count(traffic.nodes.len() as u64, "node");
    output::notice(format_args!("Reported by {nodes} for up to {}.", output::duration(secs)));
    Ok(OK)
}

/// Sums the traffic by group, largest first.
fn totals(traffic: &wire::FleetTraffic, by: Group) -> Vec<Total> {
    let mut groups = BTreeMap::<String, Total>::new();
    for (node, reported) in &traffic.nodes {
        for row in &reported.rows {
            let network = row.network.map(|network| network.to_string());
            let origin = network.as_ref().and_then(|network| traffic.networks.get(network));
            let name = match by {
                Group::Project => Some(row.project.clone()),
                Group::Node => Some(node.clone()),
                Group::Network => network,
                Group::Asn => origin.and_then(|origin| Some(format!("AS{}", origin.asn?))),
                Group::Country => origin.and_then(|origin| origin.location.country.clone()),
            };
            let total = groups.entry(name.unwrap_or_else(|| "other".into())).or_default();
            total.requests = total.requests.saturating_add(row.requests);
            total.bytes = total.bytes.saturating_add(row.bytes);
        }
    }
    let mut totals: Vec<_> = groups.into_iter().map(|(name, total)| Total { name, ..total }).collect();
    totals.sort_by_key(|total| Reverse(total.bytes));
    totals
}
