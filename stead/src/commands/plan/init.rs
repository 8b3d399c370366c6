//! `plan init`: an inventory to begin with.

use crate::args::{Global, PlanInit};
use crate::client::{Needs, Url, find};
use crate::failure::Failure;
use crate::{machine, output};
use std::path::Path;
use stead_client::wire::{Machine, NodeMachine};
use stead_node::inventory;

pub(super) async fn run(global: &Global, args: &PlanInit) -> Result<u8, Failure> {
    let nodes = nodes(global).await?;
    let text = inventory::text(&nodes);
    if args.file.as_os_str() == "-" {
        output::print(&text);
        return Ok(crate::failure::OK);
    }
    super::create(&args.file, &text, args.force)?;
    let path = args.file.display();
    if global.json {
        let machines: Vec<_> = nodes.iter().map(described).collect();
        output::json(&serde_json::json!({ "file": args.file, "machines": machines }));
        return Ok(crate::failure::OK);
    }
    output::line(format_args!(
        "Wrote {path}. Edit it to match your hardware, then run: stead plan check {path}"
    ));
    Ok(crate::failure::OK)
}

fn described(node: &NodeMachine) -> serde_json::Value {
    let machine = node.machine.as_ref();
    serde_json::json!({
        "name": node.name,
        "part": machine.and_then(inventory::part),
        "disks": machine.map(|machine: &Machine| machine.disks.len()),
    })
}

/// The machines of the cluster, where a node runs here; else this one.
async fn nodes(global: &Global) -> Result<Vec<NodeMachine>, Failure> {
    match find(global, Needs::Node).await {
        Ok(client) => client.get(Url::new("/api/v1/cluster/machines")).await,
        // Do not fall back if the user named a server explicitly.
        Err(failure) if global.server.is_some() => Err(failure),
        Err(_) => {
            let machine = machine::read(Path::new("/"));
            Ok(vec![NodeMachine {
                name: machine.hostname.clone().unwrap_or_default(),
                machine: Some(machine),
                ..NodeMachine::default()
            }])
        }
    }
}
