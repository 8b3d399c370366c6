//! The node's membership file, joining, and the cluster status in the API.

mod reachable_votes;

use super::join_target::{JoinTarget, unspecified_like};
use crate::config::{Live, Revision};
use crate::directory::{self, Directory, RootCredential, write_private};
use crate::journals::{self, InUse};
use crate::roles::Roles;
use crate::state::NodeState;
use crate::{inventory, machine};
use ed25519_dalek::SigningKey;
use http::StatusCode;
use reachable_votes::ReachableVotes;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_client::wire;
use stead_cluster::{
    ClusterError, Endpoint, FOUNDER, JoinOptions, Joined, NodeStatus, RaftLog, Relay, RepairProgress,
    Survival, Ticket,
};
use stead_event::NodeId;
use stead_module::Failure;
use stead_module::Registry;
use stead_module::api::ApiError;
use stead_module::codes;
use stead_module::files::TLS_CACHE;
use stead_module::machine::WakeFacts;
use stead_placement::map::DomainKind;
use stead_placement::rules;
use stead_placement::survive::Loss;
use stead_placement::votes::quorum;
use stead_placement::{Facts, Start};
use stead_runtime::{Mirror, Rng, Tasks};

/// The file's name in the data directory.
const FILE: &str = "cluster.json";

/// The content of `<data>/cluster.json`. The Raft log has the list of members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Membership {
    /// The node's Raft id.
    pub number: u64,
    /// The port of its mesh: the others know it.
    pub port: u16,
    /// The mesh address at the join: loopback or unspecified. `None` for the founder, and in older files.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// The members in the join grant.
    #[serde(default)]
    pub known: Vec<(NodeId, Vec<SocketAddr>)>,
}

impl Membership {
    /// The default mesh address: the one at the join, or else `usual`.
    pub fn listen(&self, usual: SocketAddr) -> SocketAddr {
        let kept = self.address.map(|address| SocketAddr::new(address, self.port));
        kept.unwrap_or(usual)
    }
}

/// An address to listen on at later starts, when the machine may have another one than this.
fn lasting(address: IpAddr) -> IpAddr {
    if address.is_loopback() { address } else { unspecified_like(address) }
}

/// The secrets that a new member receives.
#[derive(Serialize, Deserialize)]
struct Shared {
    /// The key that seals stored secrets, in hexadecimal.
    storage_key: String,
    root: RootCredential,
    /// Whether the admitting node uses TLS. The new node must know before it has the log.
    #[serde(default)]
    tls: bool,
    /// The shared settings, some of which a node reads only at startup.
    #[serde(default)]
    settings: Revision,
}

/// A request to join a cluster.
#[derive(Clone)]
pub(crate) struct Joining {
    pub target: JoinTarget,
    /// Shows the approval code.
    pub on_code: Arc<dyn Fn(&str) + Send + Sync>,
}

fn path(data: &Path) -> PathBuf {
    data.join(FILE)
}

/// Reads the membership file. `None` if the node has never had peers.
pub(super) fn read(data: &Path) -> Result<Option<Membership>, Failure> {
    let path = path(data);
    match std::fs::read(&path) {
        Ok(text) => serde_json::from_slice(&text)
            .map(Some)
            .map_err(|e| Failure::new(codes::START, format!("{} is not valid: {e}", path.display()))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Failure::io(format_args!("cannot read {}", path.display()), &e)),
    }
}

fn save(data: &Path, mirror: &Mirror, membership: &Membership) -> Result<(), Failure> {
    let path = path(data);
    let failed = |e: io::Error| Failure::io(format_args!("cannot write {}", path.display()), &e);
    let text = serde_json::to_vec_pretty(membership).map_err(|e| failed(io::Error::other(e)))?;
    write_private(mirror, &path, &text).map_err(failed)
}

/// Records that this node has founded a cluster with other members.
pub(super) fn record_founder(data: &Path, mirror: &Mirror, port: u16) -> Result<(), Failure> {
    if read(data)?.is_some() {
        return Ok(());
    }
    save(data, mirror, &Membership { number: FOUNDER, port, address: None, known: Vec::new() })
}

/// Remembers where the mesh of a member listens, where that is another port than before.
pub(super) fn listens_at(data: &Path, mirror: &Mirror, known: &Membership, port: u16) -> Result<(), Failure> {
    if known.port == port {
        return Ok(());
    }
    let known = known.clone();
    save(data, mirror, &Membership { port, ..known })
}

/// The secrets for a new member. A witness gets no `storage_key`, but a random one that seals nothing.
pub(super) fn shared(storage_key: Option<&[u8; 32]>, data: &Path, rng: &Rng) -> Result<bytes::Bytes, String> {
    if directory::is_witness(data) {
        return Err("a witness is the leader, and has no keys for a new member; try again".into());
    }
    let root = match storage_key {
        Some(_) => directory::read_root(data)
            .map_err(|failure| failure.message)?
            .ok_or("root.json is missing on the leader")?,
        None => RootCredential::default(),
    };
    let shared = Shared {
        storage_key: hex::encode(storage_key.copied().unwrap_or_else(|| rng.bytes())),
        root,
        tls: data.join(TLS_CACHE).exists(),
        settings: Revision::load(data),
    };
    serde_json::to_vec(&shared).map(Into::into).map_err(|error| error.to_string())
}

/// This node's failure domains, capacity and power data.
pub(super) fn facts(data: &Path, live: &Live, registry: &Registry, name: &str) -> Facts {
    let settings = live.initial();
    let capacity = match settings.storage.capacity_gib {
        // In whole GiB, so that it stays the same.
        0 => stead_block::PackStore::capacity(&data.join("blocks")) >> 30 << 30,
        gib => gib << 30,
    };
    Facts { domains: settings.domains(name), capacity, start: wake_facts(live, registry) }
}

/// The detected MAC addresses and the catalogue's power figures, as adjusted by the module that publishes them.
fn wake_facts(live: &Live, registry: &Registry) -> Start {
    let Some((_, WakeFacts(adjust))) = registry.declared().next() else {
        return Start::default();
    };
    let machine = machine::read(Path::new("/"));
    let (start, run) = inventory::watts(&machine).unwrap_or_default();
    let detected = Start {
        cards: machine.cards.into_iter().filter_map(|card| card.address).collect(),
        start_watts: start.ceil() as u32,
        run_watts: run.ceil() as u32,
        breaker_watts: 0,
    };
    adjust(&live.effective(), detected)
}

/// The machine's host name.
pub(super) fn label() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.chars().filter(|c| !c.is_control()).take(64).collect()
}

/// Joins a cluster and stores its secrets. Writes nothing before approval. Also returns the ticket that it used.
pub(super) async fn join(
    directory: &Directory,
    key: &SigningKey,
    (listen, relay, name, facts): (SocketAddr, Option<Relay>, &str, &Facts),
    joining: &Joining,
    witness: bool,
    features: std::collections::BTreeSet<String>,
    (rng, tasks): (&Rng, &Tasks),
) -> Result<(Membership, Endpoint, Ticket), Failure> {
    if directory.has_history() {
        return Err(Failure::new(
            codes::CLUSTER,
            format!("{} already contains data, so it cannot join a cluster", directory.path().display()),
        )
        .next("join with an empty directory, then copy the objects over with `stead cp` or `rclone`"));
    }
    let options = JoinOptions {
        secret: key.to_bytes(),
        listen,
        relay,
        label: name.to_owned(),
        release: env!("CARGO_PKG_VERSION").into(),
        witness,
        facts: facts.clone(),
        run_id: rng.below(u64::MAX),
        features,
    };
    let ticket = joining.target.find(listen.ip()).await?;
    let joined = stead_cluster::join(&ticket, options, &*joining.on_code, (rng, tasks)).await;
    let Joined { number, endpoint, secrets, mut members } = joined.map_err(failure)?;
    let given: Shared = serde_json::from_slice(&secrets)
        .map_err(|e| Failure::new(codes::CLUSTER, format!("invalid join response from the cluster: {e}")))?;
    let mut storage_key = [0; 32];
    hex::decode_to_slice(&given.storage_key, &mut storage_key)
        .map_err(|e| Failure::new(codes::CLUSTER, format!("invalid join response from the cluster: {e}")))?;

    // A witness receives a random key and an empty credential.
    directory.save_storage_key(&storage_key)?;
    directory.save_root_credential(&given.root)?;
    if given.tls && !witness {
        directory.default_to_tls()?;
    }
    if given.settings.revision > 0 {
        let data = directory.path();
        given.settings.save(data, directory.mirror()).map_err(|error| Failure::io(data.display(), &error))?;
    }

    // A member behind a port forward does not advertise the address at which this node has reached it.
    if let Some((_, addresses)) = members.iter_mut().find(|(node, _)| *node == ticket.node) {
        addresses.retain(|address| !ticket.addresses.contains(address));
        *addresses = [ticket.addresses.as_slice(), addresses.as_slice()].concat();
    }
    let membership =
        Membership { number, port: endpoint.port(), address: Some(lasting(listen.ip())), known: members };
    // Save the membership last, because this commits the join.
    save(directory.path(), directory.mirror(), &membership)?;
    Ok((membership, endpoint, ticket))
}

/// Why something about the cluster did not work, for the command line.
pub(super) fn failure(error: ClusterError) -> Failure {
    let message = error.to_string();
    match error {
        ClusterError::NoLeader(_) => Failure::new(codes::NO_LEADER, message),
        ClusterError::Outdated(_) => Failure::new(codes::CLUSTER, message).next(stead_cluster::UPGRADE_STEP),
        _ => Failure::new(codes::CLUSTER, message),
    }
}

/// Converts a cluster error for the API.
pub(super) fn api_error(error: ClusterError) -> ApiError {
    let (status, code) = match &error {
        ClusterError::NoLeader(_) => (StatusCode::SERVICE_UNAVAILABLE, codes::NO_LEADER),
        ClusterError::Refused(_) | ClusterError::Outdated(_) => (StatusCode::CONFLICT, codes::CLUSTER),
        _ => (StatusCode::BAD_GATEWAY, codes::CLUSTER),
    };
    let next = codes::explain(&code.to_string()).map(|page| page.next).unwrap_or_default();
    ApiError::new(status, code, error.to_string()).next(next)
}

/// Finds a member by its id, a prefix of its id, or its name.
pub(super) fn find<'a>(nodes: &'a [NodeStatus], name: &str) -> Result<&'a NodeStatus, ClusterError> {
    super::selector::select(nodes, name, |node| (&node.node.0, &node.label)).map_err(ClusterError::Refused)
}

/// The cluster as the API tells it.
pub(super) async fn cluster(raft: &Arc<RaftLog>, state: &NodeState) -> wire::Cluster {
    let own = &state.read.node;
    let (mut nodes, waiting, copies, is_current, roles, disconnected) = tokio::join!(
        raft.nodes(),
        raft.pending_joins(),
        raft.repair_progress(),
        journals::catch_up(state),
        Roles::survey(state),
        // Only connected peers are asked, and they answer from memory.
        raft.disconnected_pairs(),
    );
    // A member that has just failed is marked offline while the requests above time out.
    if nodes.iter().any(|node| node.up == Some(true) && node.node != *own && !copies.contains_key(&node.node))
    {
        nodes = raft.nodes().await;
    }
    let mut survival = raft.survival(&nodes, &copies).await;
    let mut survivable = raft.survivable_once_verified(&nodes).await;
    let (mut can_lose, mut because) = can_lose(&nodes, &survival);

    // The leader may reach voters that could not elect its successor, because they do not reach each other.
    if let Some((one, other)) = disconnected.first() {
        let votes = ReachableVotes::new(&nodes, &survival, &disconnected);
        survival.losses.iter_mut().for_each(|loss| votes.limit(loss));

        let spare = votes.spare();
        if spare < can_lose {
            can_lose = spare;
            because = format!(
                "{} and {} cannot connect to each other",
                raft.display_name(one),
                raft.display_name(other)
            );
        }
    }

    // Without a quorum, no journal can be created, so the local list is the best there is.
    let journals = InUse::read(state, &nodes).filter(|_| is_current || survival.spare_votes.is_none());
    for loss in &mut survival.losses {
        loss.data_stays &= journals.as_ref().is_some_and(|journals| journals.survive(loss));
        loss.service_goes_on &= loss.data_stays;
    }
    survivable.retain(|loss| journals.as_ref().is_none_or(|journals| journals.survive(loss)));
    match journals.as_ref().map(InUse::weakest) {
        None if can_lose > 0 => {
            (can_lose, because) = (0, "this node cannot list the current journals yet".into())
        }
        Some(Some((spare, journal))) if (spare as u64) < can_lose => {
            (can_lose, because) =
                (spare as u64, format!("the journal of {journal} has too few replicas online for more"));
        }
        _ => {}
    }
    let waiting = waiting.into_iter().map(|waiting| wire::WaitingNode {
        id: waiting.node.to_string(),
        name: waiting.label,
        code: waiting.code,
    });
    let name = |node: &NodeStatus| node.node.to_string();
    wire::Cluster {
        voters: nodes.iter().filter(|node| node.voter).map(name).collect(),
        leader: nodes.iter().find(|node| node.leader).map(name),
        can_lose,
        because,
        losses: survival.losses.iter().map(|loss| shown_loss(loss, &nodes, &survivable, &roles)).collect(),
        roles: roles.list(&nodes),
        roles_unchecked: roles.is_unchecked(),
        waiting: waiting.collect(),
        nodes: nodes.iter().map(|node| shown(node, own, copies.get(&node.node))).collect(),
    }
}

fn shown(node: &NodeStatus, own: &NodeId, copies: Option<&RepairProgress>) -> wire::ClusterNode {
    let domains = &node.facts.domains;
    let state = match (node.up, node.asleep) {
        (Some(true), _) => "up",
        (_, true) => "asleep",
        (Some(false), _) => "away",
        (None, _) => "unknown",
    };
    wire::ClusterNode {
        id: node.node.to_string(),
        name: node.label.clone(),
        this: node.node == *own,
        addresses: node.addresses.clone(),
        voter: node.voter,
        leader: node.leader,
        witness: node.witness,
        state: state.into(),
        behind: node.behind,
        site: domains.site.clone(),
        rack: domains.rack.clone(),
        circuit: domains.circuit.clone(),
        switch: domains.switch.clone(),
        capacity_bytes: node.facts.capacity,
        cards: node.facts.start.cards.clone(),
        draining: node.draining,
        out: node.out,
        copies: copies.map(|copies| wire::NodeCopies {
            level: copies.missing == 0 && rules::is_in_sync_at(copies.in_sync_at, node.described_at),
            missing: copies.missing,
            fetched: copies.fetched,
            fetched_bytes: copies.fetched_bytes,
            remaining_secs: copies.remaining_seconds(),
            given_up: copies.evicted,
        }),
    }
}

/// The number of node failures that the cluster tolerates, and the limiting factor.
fn can_lose(nodes: &[NodeStatus], survival: &Survival) -> (u64, String) {
    if nodes.len() <= 1 {
        return (0, "a single node has no redundancy".into());
    }
    let Some(votes) = survival.spare_votes else {
        let voting = voting(&survival.votes);
        return (0, format!("{voting}: writes are unavailable"));
    };
    let copies = survival.spare_copies;
    let because = if votes <= copies {
        voting(&survival.votes)
    } else if let Some(behind) = nodes.iter().find(|node| survival.behind.contains(&node.node)) {
        format!("the replicas on {} are not verified yet", behind.label)
    } else {
        match copies {
            0 => "some blocks have only 1 replica online".into(),
            more => format!("some blocks have {} replicas online", more + 1),
        }
    };
    (votes.min(copies) as u64, because)
}

/// Describes the online voters and the quorum, for both voter sets during a membership change.
pub(super) fn voting(votes: &[(usize, usize)]) -> String {
    let of = |(up, all): (usize, usize), who: &str| {
        let quorum = quorum(all);
        format!("{up}/{all} {who} online (quorum {quorum})")
    };
    match *votes {
        [old, new] => {
            format!("the voters are changing: {}, and {}", of(old, "old voters"), of(new, "new voters"))
        }
        _ => of(votes.first().copied().unwrap_or_default(), "voters"),
    }
}

fn shown_loss(loss: &Loss, nodes: &[NodeStatus], survivable: &[Loss], roles: &Roles) -> wire::NodeLoss {
    let called = |id: &str| {
        let node = nodes.iter().find(|node| node.node.0 == id);
        node.map_or_else(|| id.to_owned(), |node| node.label.clone())
    };
    wire::NodeLoss {
        kind: loss.kind.word().into(),
        name: match loss.kind {
            DomainKind::Node => called(&loss.name),
            _ => loss.name.clone(),
        },
        nodes: loss.nodes.iter().map(|node| called(&node.0)).collect(),
        ids: loss.nodes.iter().map(|node| node.0.clone()).collect(),
        data_stays: loss.data_stays,
        unverified: !loss.data_stays && survivable.iter().any(|other| other.nodes == loss.nodes),
        service_goes_on: loss.service_goes_on,
        stops: roles.stopped_by(loss, nodes),
        votes: loss.votes.0 as u64,
        quorum: loss.votes.1 as u64,
    }
}

/// A member for tests: it votes and is up.
#[cfg(test)]
pub(super) fn example(name: &str) -> NodeStatus {
    NodeStatus {
        number: 1,
        node: NodeId(name.to_owned()),
        label: name.to_owned(),
        addresses: Vec::new(),
        voter: true,
        leader: false,
        witness: false,
        up: Some(true),
        behind: Some(0),
        facts: Facts::default(),
        draining: false,
        out: false,
        asleep: false,
        described_at: (1, 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u64, voter: bool, up: bool, witness: bool) -> NodeStatus {
        NodeStatus {
            number,
            node: NodeId(format!("{number:064x}")),
            voter,
            leader: number == 1,
            witness,
            up: Some(up),
            ..example(&format!("n{number}"))
        }
    }

    #[test]
    fn a_mesh_stays_where_it_was_when_its_node_was_let_in() {
        let usual: SocketAddr = "127.0.0.1:7305".parse().expect("is an address");
        let at = |text: &str| {
            let known: Membership = serde_json::from_str(text).expect("is a membership");
            known.listen(usual).to_string()
        };
        assert_eq!(at(r#"{"number": 2, "port": 7405, "address": "0.0.0.0"}"#), "0.0.0.0:7405");
        assert_eq!(at(r#"{"number": 2, "port": 7405}"#), "127.0.0.1:7305", "an older file");
        let kept = |at: &str| lasting(at.parse().expect("is an address")).to_string();
        assert_eq!([kept("127.0.0.2"), kept("10.0.0.2")], ["127.0.0.2", "0.0.0.0"]);
        assert_eq!([kept("::1"), kept("2001:db8::2")], ["::1", "::"]);
    }

    #[test]
    fn what_may_be_lost_is_bounded_by_votes_and_by_copies() {
        let of = |nodes: &[NodeStatus], votes, copies| {
            let up = nodes.iter().filter(|node| node.up == Some(true)).count();
            let survival = Survival {
                losses: Vec::new(),
                votes: vec![(up, nodes.len())],
                spare_votes: votes,
                spare_copies: copies,
                behind: Vec::new(),
            };
            can_lose(nodes, &survival)
        };
        assert_eq!(of(&[node(1, true, true, false)], Some(0), 0).0, 0);
        let three: Vec<_> = (1..=3).map(|n| node(n, true, true, false)).collect();
        let (count, because) = of(&three, Some(1), 2);
        assert_eq!((count, because.contains("3/3 voters")), (1, true), "{because}");
        let (count, because) = of(&three, Some(1), 0);
        assert_eq!((count, because.contains("only 1 replica")), (0, true), "{because}");
        let mut away = three.clone();
        for node in &mut away[1..] {
            node.up = Some(false);
        }
        let (count, because) = of(&away, None, 0);
        assert_eq!((count, because.contains("writes are unavailable")), (0, true), "{because}");
    }

    #[test]
    fn while_voters_change_most_of_the_old_and_of_the_new_ones_are_needed() {
        // The fourth node should replace the offline third node as a voter.
        let nodes: Vec<_> = (1..=4).map(|n| node(n, true, n != 3, false)).collect();
        let survival = |votes: &[(usize, usize)], spare_votes| Survival {
            losses: Vec::new(),
            votes: votes.to_vec(),
            spare_votes,
            spare_copies: 2,
            behind: Vec::new(),
        };
        let (count, because) = can_lose(&nodes, &survival(&[(2, 3), (3, 3)], Some(0)));
        let wanted =
            "the voters are changing: 2/3 old voters online (quorum 2), and 3/3 new voters online (quorum 2)";
        assert_eq!((count, because.as_str()), (0, wanted));
        let (_, because) = can_lose(&nodes, &survival(&[(1, 3), (2, 3)], None));
        assert!(because.contains("1/3 old voters online (quorum 2)"), "{because}");
        assert!(because.ends_with(": writes are unavailable"), "{because}");
    }

    #[test]
    fn a_node_is_found_by_name_or_the_beginning_of_its_key() {
        let nodes = [node(1, true, true, false), node(2, true, true, false)];
        assert_eq!(find(&nodes, "n2").expect("is there").number, 2);
        assert!(find(&nodes, "0000").is_err(), "both begin so");
        assert!(find(&nodes, "n3").is_err());
    }
}
