//! Gaps in an inventory that would make a failure forecast meaningless.

use super::FailureKind as Kind;
use super::graph::Graph;
use super::reasons::listed;
use crate::NodeState;
use crate::lab::model::Role;
use crate::lab::{Resolved, ThingId};

/// Why the inventory cannot show that the lab survives this kind of failure, if it cannot.
///
/// Forecasts fail only the components that are listed. A node still depends on a building, a circuit and a network
/// when the file omits them.
pub fn unverifiable(lab: &Resolved, kind: Kind) -> Option<String> {
    let members = lab.members().filter(|(_, node)| node.state != NodeState::Lost);
    let members: Vec<ThingId> = members.map(|(id, _)| id).collect();
    let missing = |what: &str, is_missing: &dyn Fn(ThingId) -> bool| {
        let nodes = members.iter().filter(|id| is_missing(**id));
        let names: Vec<&str> = nodes.map(|id| lab.thing(*id).name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "The inventory lists no {what} for {}, so that failure cannot be checked.",
                listed(&names)
            )
        })
    };
    match kind {
        _ if members.is_empty() => Some("The lab has no cluster members.".to_owned()),
        Kind::Node | Kind::Off => None,
        Kind::Site if lab.lab.sites.is_empty() => Some(
            "The lab has only one site (it lists no [[site]]), and losing it loses everything.".to_owned(),
        ),
        Kind::Site => missing("site", &|id| lab.thing(id).site.is_none()),
        Kind::Disk => {
            missing("disk", &|id| lab.role(id) == Some(Role::Storage) && lab.thing(id).disks.is_empty())
        }
        Kind::Card | Kind::Cable | Kind::Switch => missing("network", &|_| lab.links.is_empty()),
        Kind::Power
            if !lab.lab.sites.is_empty() && members.iter().any(|id| has_circuit_without_site(lab, *id)) =>
        {
            missing("site of the circuit", &|id| has_circuit_without_site(lab, id))
        }
        Kind::Supply | Kind::Outlet | Kind::Circuit | Kind::Pdu | Kind::Ups | Kind::Battery | Kind::Power => {
            missing("power source", &|id| lab.circuits_of(id).is_empty())
        }
    }
}

fn has_circuit_without_site(lab: &Resolved, node: ThingId) -> bool {
    lab.circuits_of(node).iter().any(|id| lab.thing(*id).site.is_none())
}

/// Members outside the largest connected group when nothing has failed. Empty if the lab lists no cables.
pub(crate) fn disconnected(lab: &Resolved) -> Vec<&str> {
    let graph = Graph::new(lab);
    let intact = graph.whole();
    let groups = graph.reaches(&intact, &graph.alive(&intact, true));
    let largest = groups.iter().rev().max_by_key(|group| group.to.count());
    lab.members()
        .enumerate()
        .filter(|(at, (_, node))| {
            node.state != NodeState::Lost && largest.is_some_and(|group| !group.to.has(*at))
        })
        .map(|(_, (id, _))| lab.thing(id).name.as_str())
        .collect()
}
