//! Exchanges hardware descriptions between members.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use stead_client::wire;
use stead_module::cluster::MemberStatus;
use stead_module::{Host, Registry};
use stead_runtime::blocking;

const TIMEOUT: Duration = Duration::from_secs(3);

stead_module::requests! {
    Machine -> wire::Machine;
}

/// Handles members' requests for this machine's description.
pub(crate) fn serve_peers(registry: &Registry) {
    registry
        .handle(crate::CORE, &(), |(), Machine| async { Ok(blocking(|| super::read(Path::new("/"))).await) });
}

/// All members, with the hardware of those that are online.
pub(crate) async fn members(host: &Host) -> Vec<wire::NodeMachine> {
    let (nodes, responses) = tokio::join!(host.cluster().nodes(), host.request_all(&Machine, TIMEOUT));
    let mut machines = BTreeMap::from_iter(responses);
    let describe = |node: MemberStatus| {
        let domains = node.facts.domains;
        wire::NodeMachine {
            machine: machines.remove(&node.node).and_then(Result::ok),
            id: node.node.to_string(),
            name: node.label,
            witness: node.witness,
            capacity_bytes: node.facts.capacity,
            site: domains.site,
            rack: domains.rack,
            circuit: domains.circuit,
            switch: domains.switch,
        }
    };
    nodes.into_iter().map(describe).collect()
}
