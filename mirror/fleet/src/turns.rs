//! Decides where each edge syncs a project from. A few get an upstream slot, and the others copy from those.

use crate::route::uniform;
use crate::{Selection, Sibling};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of edges that fill from one sibling at once.
const MAX_FILLS: usize = 4;
/// An edge that has a copy stops waiting for a sync that has run this long.
const MAX_WAIT_SECS: u64 = 3600;

/// [`CopyDetails`] by project.
pub type Details = BTreeMap<String, CopyDetails>;

/// The dates, warnings and turn of one project on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CopyDetails {
    /// The date of the freshness file, or else of the newest file, in Unix seconds.
    pub content_time: Option<i64>,
    /// Paths that the last sync skipped, and further broken repositories.
    pub warnings: Vec<String>,
    /// For a copy of subtrees, the other paths below which it has files.
    pub paths: Vec<String>,
    /// Set while the node waits for a [`Turn`].
    pub waiting: Option<Ticket>,
    /// Set while the node uses a turn.
    pub turn: Option<Turn>,
    /// Seconds since that turn began.
    pub turn_secs: u64,
    /// Whether the node's last sync from the upstream failed, or it lacks the password.
    pub has_failed: bool,
    /// Whether the node's last sync found an update at the upstream, and then ran out of space.
    pub lacks_space_for_update: bool,
    /// The assignment's serial when the upstream was last checked, by this node or for it.
    pub checked_serial: Option<u64>,
}

/// A node's request for a turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Ticket {
    /// A random number.
    pub id: u32,
    /// The sync request that the node must complete, if any.
    pub request: Option<u64>,
    /// Whether a sibling's copy is not enough.
    pub needs_upstream: bool,
}

/// The permission to start a sync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Turn {
    /// The [`Ticket::id`].
    pub ticket: u32,
    /// The node to copy from. Without one, the turn is an upstream slot.
    pub sibling: Option<Sibling>,
    /// The sibling's [`CopyDetails::checked_serial`].
    pub checked_serial: u64,
    /// Seconds since that check.
    pub checked_age_secs: u64,
}

/// The state of one project on an edge that takes turns.
#[derive(Clone, Debug, Default)]
pub struct Participant {
    /// The node's name.
    pub name: String,
    /// The assigned part.
    pub selection: Selection,
    /// Set if siblings can copy from the node.
    pub urls: Option<Sibling>,
    /// Its `waiting` is also set if the node has yet to see a sync request.
    pub details: CopyDetails,
    /// Seconds since its last successful sync. `None` without a copy.
    pub age_secs: Option<u64>,
    /// A trusted node gets the upstream slot first, which saves the second download.
    pub is_trusted: bool,
}

/// The rules of one project.
#[derive(Clone, Copy, Debug, Default)]
pub struct Policy {
    /// The number of upstream slots.
    pub slots: usize,
    /// The interval of scheduled syncs.
    pub interval: Option<Duration>,
    /// A check from before this serial used other settings.
    pub settings_serial: u64,
}

impl Participant {
    fn can_supply(&self, other: &Self, ticket: Ticket) -> bool {
        !ticket.needs_upstream && self.urls.is_some() && self.selection.contains(&other.selection)
    }

    /// Whether a copy of this node's tree is as good as a sync from the upstream.
    fn satisfies(&self, other: &Self, ticket: Ticket, policy: Policy) -> bool {
        let Some((serial, age)) = self.details.checked_serial.zip(self.age_secs) else {
            return false;
        };
        let is_recent = match ticket.request {
            Some(request) => serial >= request,
            None => {
                policy.interval.is_some_and(|interval| age < interval.as_secs() / 2)
                    && other.age_secs.is_none_or(|own| age < own)
            }
        };
        is_recent && serial >= policy.settings_serial && self.can_supply(other, ticket)
    }
}

/// Returns the turns that can start now, by node. Members with the same reports decide alike.
pub fn grant(project: &str, participants: &[Participant], policy: Policy) -> BTreeMap<String, Turn> {
    let with_turn = participants.iter().filter_map(|node| Some((node, node.details.turn.clone()?)));
    let (mut running, mut granted): (Vec<_>, _) = (with_turn.collect(), BTreeMap::new());
    let mut waiting: Vec<_> =
        participants.iter().filter_map(|node| Some((node, node.details.waiting?))).collect();
    // The hash gives a project the same node each time, and spreads the projects over the fleet.
    waiting.sort_by_key(|(node, _)| {
        let supplied = participants.iter().filter(|other| node.can_supply(other, Ticket::default())).count();
        (
            node.details.has_failed,
            node.age_secs.is_none(),
            Reverse(supplied),
            !node.is_trusted,
            uniform((project, &node.name)).to_bits(),
        )
    });
    for (node, ticket) in waiting {
        let fills = |source: &Participant| {
            let is_from = |turn: &Turn| turn.sibling.as_ref().is_some_and(|from| from.name == source.name);
            running.iter().filter(|(_, turn)| is_from(turn)).count()
        };
        let sources = participants
            .iter()
            .filter(|source| source.name != node.name && source.satisfies(node, ticket, policy));
        // A node that is syncing may publish during the transfer.
        let source = sources.min_by_key(|source| (source.details.turn.is_some(), fills(source)));
        let holders = running.iter().filter(|(holder, turn)| {
            turn.sibling.is_none() && (holder.details.turn_secs < MAX_WAIT_SECS || node.age_secs.is_none())
        });
        let holders: Vec<_> = holders.map(|(holder, _)| holder).collect();
        let turn = match source {
            Some(source) if fills(source) < MAX_FILLS => Turn {
                ticket: ticket.id,
                sibling: source.urls.clone(),
                checked_serial: source.details.checked_serial.unwrap_or(0),
                checked_age_secs: source.age_secs.unwrap_or(0),
            },
            None if holders.len() < policy.slots
                && !holders.iter().any(|holder| holder.can_supply(node, ticket)) =>
            {
                Turn { ticket: ticket.id, ..Turn::default() }
            }
            _ => continue,
        };
        granted.insert(node.name.clone(), turn.clone());
        running.push((node, turn));
    }
    granted
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy = Policy { slots: 2, interval: Some(Duration::from_secs(7200)), settings_serial: 1 };

    fn fleet(count: usize, request: Option<u64>) -> Vec<Participant> {
        let node = |name: String| Participant {
            urls: Some(Sibling { name: name.clone(), ..Sibling::default() }),
            name,
            details: CopyDetails {
                waiting: Some(Ticket { request, ..Ticket::default() }),
                checked_serial: Some(1),
                ..CopyDetails::default()
            },
            age_secs: Some(7200),
            ..Participant::default()
        };
        (0..count).map(|number| node(format!("n{number}"))).collect()
    }

    /// Finishes all turns in rounds. Returns the number of upstream slots and of sibling fills in each.
    fn rounds(mut nodes: Vec<Participant>) -> Vec<(usize, usize)> {
        let mut rounds = Vec::new();
        while nodes.iter().any(|node| node.details.waiting.is_some()) {
            let turns = grant("p", &nodes, POLICY);
            assert!(!turns.is_empty(), "nodes wait forever");
            let upstream = turns.values().filter(|turn| turn.sibling.is_none()).count();
            rounds.push((upstream, turns.len() - upstream));
            for node in nodes.iter_mut().filter(|node| turns.contains_key(&node.name)) {
                (node.details.waiting, node.details.checked_serial, node.age_secs) = (None, Some(9), Some(0));
            }
        }
        rounds
    }

    #[test]
    fn one_edge_syncs_and_the_copy_fans_out() {
        for request in [None, Some(5)] {
            assert_eq!(rounds(fleet(30, request)), [(1, 0), (0, 4), (0, 20), (0, 5)]);
        }
    }

    #[test]
    fn edges_that_cannot_share_use_the_slots_in_turn() {
        let mut nodes = fleet(5, Some(5));
        nodes.iter_mut().for_each(|node| node.selection.subtrees = vec![node.name.clone()]);
        assert_eq!(rounds(nodes.clone()), [(2, 0), (2, 0), (1, 0)]);
        nodes[3].selection = Selection::default();
        assert_eq!(rounds(nodes), [(1, 0), (0, 4)]);
    }

    #[test]
    fn a_failed_or_slow_edge_does_not_hold_up_the_others() {
        let mut nodes = fleet(3, None);
        let holder = |nodes: &[Participant]| Vec::from_iter(grant("p", nodes, POLICY).into_keys());
        let first = holder(&nodes);
        let index = nodes.iter().position(|node| node.name == first[0]).unwrap();
        nodes[index].details.has_failed = true;
        assert_ne!(holder(&nodes), first);
        (nodes[index].details.waiting, nodes[index].details.turn) = (None, Some(Turn::default()));
        assert!(holder(&nodes).is_empty());
        nodes[index].details.turn_secs = MAX_WAIT_SECS;
        assert_eq!(holder(&nodes).len(), 1);
    }
}
