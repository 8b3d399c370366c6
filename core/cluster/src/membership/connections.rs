//! Keeps a connection to every other member, and finds the members that cannot connect to each other.
//!
//! Nobody can dial a node behind NAT, and a node cannot tell whether it is one. So every node dials every member to
//! which it has no connection, and both sides send their requests over that connection.

use super::Membership;
use crate::consensus::{Consensus, PEER_TIMEOUT};
use crate::mesh::{Connections, Mesh, MeshError, Reply, Request};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_event::NodeId;
use tokio::time::Instant;

/// The remedy for members that cannot connect to each other.
pub const CONNECT_STEP: &str = "two nodes that are both behind NAT or a firewall need a relay: set `mesh.relay`, \
    connect them with a VPN, or open the mesh port (UDP 7305 by default) on one of them";

/// Poll interval for missing connections.
const TICK: Duration = Duration::from_secs(1);
/// Interval between contacts with a connected member. A request also lets that member reuse a connection that it has
/// set aside after an error.
const REFRESH: Duration = Duration::from_secs(10);
/// A member is unreachable once dialling has failed for this long. A dead member's connections have timed out by then.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(10);

/// The last successful contact with a member.
struct Contact {
    at: Instant,
    /// The addresses that this node had then.
    addresses: Vec<SocketAddr>,
}

/// A contact in progress. It yields the member, and `None` if it failed.
type Attempt = BoxFuture<'static, (NodeId, Option<Contact>)>;

/// Contacts each member independently, so that an offline one delays no other.
#[derive(Default)]
struct Dialer {
    contacts: BTreeMap<NodeId, Contact>,
    busy: BTreeSet<NodeId>,
}

/// Runs until the node stops.
pub(super) async fn maintain(consensus: Weak<Consensus>) {
    let mut dialer = Dialer::default();
    let mut attempts = FuturesUnordered::<Attempt>::new();
    let mut next_tick = Instant::now();

    loop {
        tokio::select! {
            Some((peer, contact)) = attempts.next() => dialer.finish(peer, contact),
            () = tokio::time::sleep_until(next_tick) => {
                let Some(consensus) = consensus.upgrade().filter(|consensus| !consensus.is_stopping()) else {
                    return;
                };
                attempts.extend(dialer.start_due(&consensus));
                next_tick = Instant::now() + TICK;
            }
        }
    }
}

impl Dialer {
    fn start_due(&mut self, consensus: &Arc<Consensus>) -> Vec<Attempt> {
        let Some(mesh) = consensus.link.get() else {
            return Vec::new();
        };

        let listed = BTreeSet::from_iter(consensus.others());
        let mut peers = consensus.gossip.members(consensus.membership_id());
        peers.remove(&consensus.node);
        peers.extend(listed.iter().cloned());
        self.contacts.retain(|peer, _| peers.contains(peer));

        let addresses = mesh.addresses();
        let sleeping = consensus.sleeping();
        // A refusal may come from a lagging member, so a node that seems to be removed keeps trying all of them.
        let is_isolated = consensus.leader().is_none() || consensus.is_removed();

        let mut attempts: Vec<Attempt> = Vec::new();
        for peer in peers {
            let is_connected = mesh.process(&peer).is_some();
            let last =
                self.contacts.get(&peer).filter(|contact| is_connected && contact.addresses == addresses);
            let needs_hello = is_isolated || last.is_none();

            let is_due = match last {
                _ if is_isolated => true,
                Some(contact) => contact.at.elapsed() >= REFRESH,
                None => is_connected || !sleeping.contains(&peer),
            };
            if !is_due || !self.busy.insert(peer.clone()) {
                continue;
            }

            let consensus = consensus.clone();
            let mesh = mesh.clone();
            let addresses = addresses.clone();
            let is_listed = listed.contains(&peer);
            attempts.push(Box::pin(async move {
                let hello = needs_hello.then(|| Request::Hello(addresses.clone()));
                let result = contact(&consensus, &mesh, &peer, hello, is_listed).await;
                if let Err(error) = &result {
                    tracing::debug!(%peer, %error, "cannot contact a member");
                }
                (peer, result.ok().map(|()| Contact { at: Instant::now(), addresses }))
            }));
        }
        attempts
    }

    fn finish(&mut self, peer: NodeId, contact: Option<Contact>) {
        self.busy.remove(&peer);
        match contact {
            Some(contact) => self.contacts.insert(peer, contact),
            None => self.contacts.remove(&peer),
        };
    }
}

/// Connects to a member if necessary, sends `hello`, and asks for members that this node does not know yet.
async fn contact(
    consensus: &Consensus,
    mesh: &Arc<Mesh>,
    peer: &NodeId,
    hello: Option<Request>,
    is_listed: bool,
) -> Result<(), MeshError> {
    if let Some(hello) = hello {
        mesh.repeat_handshake_if_needed(peer).await;
        mesh.request(peer, &hello, PEER_TIMEOUT).await?;
    }

    // A member that is known only from gossip could otherwise renew that gossip forever.
    if is_listed {
        consensus.request_gossip(mesh, peer).await?;
    }
    Ok(())
}

impl Membership {
    /// This node's connections. Performs no I/O.
    pub(crate) fn connections(&self) -> Connections {
        let mut connections = Connections::default();
        let Some(mesh) = self.consensus.link.get() else {
            return connections;
        };

        for peer in self.consensus.others() {
            if mesh.process(&peer).is_some() {
                connections.connected.insert(peer);
            } else if mesh.offline_for(&peer).is_some_and(|time| time >= UNREACHABLE_AFTER) {
                connections.unreachable.insert(peer);
            }
        }
        connections
    }

    /// The connections of this node and of its connected peers. Members of release 1d823f41 report none.
    pub(super) async fn survey_connections(&self) -> BTreeMap<NodeId, Connections> {
        let own = self.connections();
        let peers = Vec::from_iter(own.connected.iter().cloned());
        let mut survey = BTreeMap::from([(self.consensus.node.clone(), own)]);

        for (peer, reply) in self.consensus.request_each(&peers, &Request::Connections).await {
            if let Reply::Connections(connections) = reply {
                survey.insert(peer, connections);
            }
        }
        survey
    }

    pub(crate) fn disconnected_pairs(&self) -> BoxFuture<'_, BTreeSet<(NodeId, NodeId)>> {
        Box::pin(async move { disconnected_pairs(&self.survey_connections().await) })
    }
}

/// Whether any member in the survey is connected to `node`, which shows that it runs.
pub(super) fn is_running(survey: &BTreeMap<NodeId, Connections>, node: &NodeId) -> bool {
    survey.values().any(|connections| connections.connected.contains(node))
}

/// The pairs of running members in which neither can dial the other.
fn disconnected_pairs(survey: &BTreeMap<NodeId, Connections>) -> BTreeSet<(NodeId, NodeId)> {
    let mut pairs = BTreeSet::new();
    for (node, connections) in survey {
        for peer in &connections.unreachable {
            let is_mutual = match survey.get(peer) {
                Some(connections) => connections.unreachable.contains(node),
                None => is_running(survey, peer),
            };
            if is_mutual {
                pairs.insert((node.min(peer).clone(), node.max(peer).clone()));
            }
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is a node, its connected peers and its unreachable peers, with one letter for each node.
    fn pairs(reports: &[(&str, &str, &str)]) -> Vec<String> {
        let nodes = |letters: &str| letters.chars().map(|letter| NodeId(letter.into())).collect();
        let survey = reports.iter().map(|(node, connected, unreachable)| {
            let connections = Connections { connected: nodes(connected), unreachable: nodes(unreachable) };
            (NodeId((*node).into()), connections)
        });

        let pairs = disconnected_pairs(&survey.collect());
        pairs.into_iter().map(|(one, other)| one.0 + &other.0).collect()
    }

    #[test]
    fn two_members_behind_nat_are_reported_once_from_any_node() {
        assert_eq!(pairs(&[("a", "xy", ""), ("x", "a", "y"), ("y", "a", "x")]), ["xy"]);
        assert_eq!(pairs(&[("a", "xy", ""), ("y", "a", "x")]), ["xy"]);
    }

    #[test]
    fn a_stopped_or_just_restarted_member_is_not_reported() {
        assert!(pairs(&[("a", "x", "y"), ("x", "a", "y")]).is_empty());
        assert!(pairs(&[("a", "xy", ""), ("x", "a", "y"), ("y", "a", "")]).is_empty());
    }
}
