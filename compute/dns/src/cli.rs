//! `stead dns`.

use crate::api::{DnsRecord, DnsStatus, PATH};
use crate::settings::PORT;
use clap::Subcommand;
use std::net::SocketAddr;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{notice, report, table};
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub enum Command {
    /// Inspect the DNS names of the cluster and its apps
    #[command(subcommand, after_help = "Example:\n  stead dns list")]
    Dns(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// List the records, and the DNS servers to enter in your router
    #[command(after_help = "Example:\n  stead dns list")]
    List,
}

pub async fn run(global: &Global, Command::Dns(Action::List): Command) -> Result<u8, Failure> {
    let status: DnsStatus = find(global, Needs::Node).await?.get(Url::new(PATH)).await?;
    report(global, status, |status| print(&status));
    Ok(failure::OK)
}

fn print(status: &DnsStatus) {
    let row = |record: &DnsRecord| {
        let addresses = Some(record.addresses.join(", ")).filter(|text| !text.is_empty());
        vec![
            record.name.clone(),
            addresses.unwrap_or_else(|| "-".into()),
            record.purpose.clone(),
            record.node.clone().unwrap_or_else(|| "-".into()),
        ]
    };
    let headings = ["Name", "Addresses", "Purpose", "Node"];
    table(&headings, "no records", status.records.iter().map(row));
    notice("");
    notice(router_hint(status));
    if !status.upstreams.is_empty() {
        let upstreams = Vec::from_iter(status.upstreams.iter().map(|upstream| upstream.address.as_str()));
        notice(format!("Other names are forwarded to {}.", upstreams.join(", ")));
    }
    if !status.mdns.is_empty() {
        notice(format!("This node announces {} with mDNS.", status.mdns.join(", ")));
    }
    for problem in &status.problems {
        notice(format!("Warning: {problem}. Run `stead doctor` for the next step."));
    }
}

fn router_hint(status: &DnsStatus) -> String {
    let servers = status.servers.iter().filter_map(|server| server.parse::<SocketAddr>().ok());
    let usable = servers.filter(|server| server.port() == PORT && !server.ip().is_loopback());
    let addresses = Vec::from_iter(usable.map(|server| server.ip().to_string()));
    if addresses.is_empty() {
        return "No node answers other machines on port 53. Set dns.listen or cluster.listen_address.".into();
    }
    let mut hint = format!("In your router's DHCP settings, enter as DNS servers: {}", addresses.join(", "));
    if let Some(name) = &status.name {
        hint += &format!("\nIf the router can forward single domains, forward {name} to them instead.");
    }
    hint
}
