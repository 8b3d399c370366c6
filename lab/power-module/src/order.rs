//! In which order nodes are started, by what they say of themselves.
//!
//! Pure. Promises: what is behind one breaker is planned together, also with what runs there already. Switches, strips and
//! batteries feed others and come on with the mains; then come voters, then who is worth most.

use crate::settings::Power;
use std::collections::{BTreeMap, BTreeSet};
use stead_client::wire;
use stead_event::NodeId;
use stead_module::cluster::MemberStatus;
use stead_power::restart::{Circuit, Starter, start_plan};
use stead_power::source::MAX_WATTS;

/// Letters of a key from which on it names a node.
const SHORT_KEY: usize = 8;

/// How much a node is worth among those that a UPS feeds: its place in `power.ups_nodes`.
pub(super) fn worth(settings: &Power, node: &MemberStatus) -> Option<u32> {
    let labelled = |given: &String| *given == node.label;
    // A name of a few letters may be the beginning of somebody's key.
    let keyed = |given: &String| given.len() >= SHORT_KEY && node.node.0.starts_with(given.as_str());
    let given = &settings.ups_nodes;
    let at = given.iter().position(labelled);
    let at = at.or_else(|| given.iter().position(keyed))?;
    Some(u32::try_from(at).unwrap_or(u32::MAX))
}

/// Nodes behind one breaker.
pub(super) struct Group {
    /// What they call the breaker.
    pub name: Option<String>,
    /// What it bears, and what those that run draw.
    pub circuit: Circuit,
    /// Those that are away, by their keys.
    pub away: Vec<Starter>,
}

/// All nodes by their breakers. `measured` is what a node has measured behind its own.
pub(super) fn groups(
    settings: &Power,
    nodes: &[MemberStatus],
    answer: &BTreeSet<NodeId>,
    measured: Option<(Option<String>, f64)>,
) -> Vec<Group> {
    let mut groups: BTreeMap<Option<String>, Group> = BTreeMap::new();
    for node in nodes {
        let (name, start) = (node.facts.domains.circuit.clone(), &node.facts.start);
        let group = groups.entry(name.clone()).or_insert_with(|| Group {
            name,
            circuit: Circuit { limit_watts: MAX_WATTS, drawn_watts: 0.0 },
            away: Vec::new(),
        });
        if start.breaker_watts > 0 {
            group.circuit.limit_watts = group.circuit.limit_watts.min(start.breaker_watts.into());
        }
        if answer.contains(&node.node) {
            group.circuit.drawn_watts += f64::from(start.run_watts);
            continue;
        }
        group.away.push(Starter {
            name: node.node.to_string(),
            value: worth(settings, node).unwrap_or(0),
            votes: node.voter,
            start_watts: start.start_watts.into(),
            run_watts: start.run_watts.into(),
        });
    }
    if let Some((name, watts)) = measured
        && let Some(group) = groups.get_mut(&name)
    {
        // Others may draw from it, too.
        group.circuit.drawn_watts = group.circuit.drawn_watts.max(watts);
    }
    groups.into_values().collect()
}

fn find<'a>(nodes: &'a [MemberStatus], key: &str) -> Option<&'a MemberStatus> {
    nodes.iter().find(|node| node.node.0 == key)
}

/// The network cards by which a node is woken; none where nobody knows any.
pub(super) fn cards<'a>(nodes: &'a [MemberStatus], key: &str) -> &'a [String] {
    find(nodes, key).map_or(&[], |node| node.facts.start.cards.as_slice())
}

/// What people call a node.
pub(super) fn called(nodes: &[MemberStatus], key: &str) -> String {
    find(nodes, key).map_or_else(|| key.to_owned(), |node| node.label.clone())
}

/// The order of those that can be woken, as the API tells it; and who cannot.
pub(super) fn plan(settings: &Power, nodes: &[MemberStatus], groups: Vec<Group>) -> wire::StartPlan {
    let wakes = |node: &Starter| !cards(nodes, &node.name).is_empty();
    let settle = u32::try_from(settings.start_seconds).unwrap_or(u32::MAX);
    let mut plan = wire::StartPlan::default();
    for group in groups {
        let (woken, by_hand): (Vec<_>, Vec<_>) = group.away.into_iter().partition(wakes);
        plan.by_hand.extend(by_hand.iter().map(|node| called(nodes, &node.name)));
        let steps = start_plan(&woken, group.circuit, settle).unwrap_or_else(|why| {
            tracing::warn!(%why, "cannot compute the startup order");
            Vec::new()
        });
        let limit = group.circuit.limit_watts;
        plan.steps.extend(steps.into_iter().map(|step| wire::StartStep {
            at_seconds: step.at_seconds,
            circuit: group.name.clone(),
            nodes: step.nodes.iter().map(|name| called(nodes, name)).collect(),
            watts: step.watts.round() as u64,
            limit_watts: (limit < MAX_WATTS).then_some(limit.round() as u64),
        }));
    }
    plan.steps.sort_by_key(|step| step.at_seconds);
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_placement::Domains;
    use stead_placement::{Facts, Start};

    fn node(name: &str, voter: bool, circuit: &str, card: Option<&str>) -> MemberStatus {
        MemberStatus {
            node: NodeId(format!("{name}{name}{name}{name}")),
            voter,
            up: None,
            facts: Facts {
                domains: Domains { circuit: Some(circuit.into()), ..Domains::default() },
                start: Start {
                    cards: card.into_iter().map(str::to_owned).collect(),
                    start_watts: 60,
                    run_watts: 20,
                    breaker_watts: 100,
                },
                ..Facts::default()
            },
            number: 1,
            label: name.to_owned(),
            addresses: Vec::new(),
            leader: false,
            witness: false,
            draining: false,
            out: false,
            asleep: false,
        }
    }

    #[test]
    fn each_breaker_has_groups_of_its_own_and_who_has_no_address_is_named() {
        let settings = Power { ups_nodes: vec!["films".into(), "lab".into()], ..Power::default() };
        let card = Some("a4:bb:6d:00:11:22");
        let nodes = [
            node("films", false, "hall", card),
            node("lab", false, "hall", card),
            node("vote", true, "hall", card),
            node("attic", true, "roof", card),
            node("old", false, "roof", None),
        ];
        let shown = |answer: &BTreeSet<NodeId>, measured| {
            let plan = plan(&settings, &nodes, groups(&settings, &nodes, answer, measured));
            let steps = plan.steps.iter();
            let steps: Vec<_> =
                steps.map(|step| (step.at_seconds, step.nodes.join(" "), step.watts)).collect();
            (steps, plan.by_hand)
        };
        let (steps, by_hand) = shown(&BTreeSet::new(), None);
        let wanted = [
            (0, "vote".to_owned(), 60),
            (0, "attic".to_owned(), 60),
            (30, "lab".to_owned(), 80),
            (60, "films".to_owned(), 100),
        ];
        assert_eq!((steps.as_slice(), by_hand), (wanted.as_slice(), vec!["old".to_owned()]));
        let up = BTreeSet::from([nodes[0].node.clone(), nodes[3].node.clone(), nodes[4].node.clone()]);
        let (steps, by_hand) = shown(&up, Some((Some("hall".into()), 35.0)));
        let wanted = [(0, "vote".to_owned(), 95), (30, "lab".to_owned(), 115)];
        assert_eq!((steps.as_slice(), by_hand.len()), (wanted.as_slice(), 0));
    }
}
