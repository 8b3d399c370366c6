//! `cluster links`.

use crate::args::Global;
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use stead_client::wire::{NetworkLink, NodeLinks};
use stead_module::text::size;

const NO_LINKS: &str = "no links: members use one connection unless they share two networks \
    (see links.interfaces in `stead config reference`)";

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let nodes: Vec<NodeLinks> = client.get(Url::new("/api/v1/cluster/links")).await?;
    if global.json {
        output::json(&nodes);
        return Ok(failure::OK);
    }
    let columns = [
        ("NODE", Align::Left),
        ("ADAPTER", Align::Left),
        ("PEER", Align::Left),
        ("PEER ADAPTER", Align::Left),
        ("STATE", Align::Left),
        ("SPEED", Align::Right),
        ("SENT", Align::Right),
        ("RECEIVED", Align::Right),
    ];
    let mut table = Table::new(&columns).or(NO_LINKS);
    for node in &nodes {
        node.links.iter().for_each(|link| table.row(row(&node.name, link)));
    }
    table.print();
    for node in &nodes {
        if let Some(error) = &node.error {
            output::notice(format!("node {} did not report its links: {error}", node.name));
        }
    }
    Ok(failure::OK)
}

fn row(node: &str, link: &NetworkLink) -> [String; 8] {
    let adapter = |interface: &str, address: &str| {
        format!("{interface} {}", address.rsplit_once(':').map_or(address, |(ip, _)| ip))
    };
    let speed = |bytes: u64| format!("{:.1} Mbit/s", bytes as f64 * 8.0 / 1e6);
    [
        node.to_owned(),
        adapter(&link.interface, &link.address),
        link.peer_name.clone(),
        adapter(&link.peer_interface, &link.peer_address),
        link.state.to_string(),
        link.bytes_per_second.map_or_else(|| "-".to_owned(), speed),
        size(link.sent_bytes),
        size(link.received_bytes),
    ]
}
