//! `ticket`, `approve`, `node`, `cluster`: the nodes that share one consensus.

mod drain;
pub(super) mod verify;

use super::node_names::NodeNames;
use super::progress;
use crate::args::{Approve, ClusterCommand, Global, NodeCommand};
use crate::client::{Client, Needs, Url, find, json_request};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use http::Method;
use std::collections::BTreeMap;
use stead_client::wire;
use stead_cluster::Ticket;
use stead_event::NodeId;
use stead_node::selector::select;
use stead_placement::votes::{odd, quorum};

pub(super) async fn ticket(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let nothing = serde_json::json!({});
    let made: wire::Ticket = client.post(Url::new("/api/v1/cluster/ticket"), &nothing).await?;
    if global.json {
        output::json(&made);
    } else {
        output::line(&made.ticket);
        if is_for_this_machine(&made.ticket) {
            output::notice(
                "this ticket works only on this machine; restart the node with `--listen ADDRESS:7300` so \
                 that others can join",
            );
        }
    }
    Ok(failure::OK)
}

/// Whether every address in a ticket is one that no other machine reaches.
fn is_for_this_machine(ticket: &str) -> bool {
    ticket.parse().is_ok_and(|ticket: Ticket| {
        let mut addresses = ticket.addresses.iter();
        !ticket.addresses.is_empty() && addresses.all(|address| address.ip().is_loopback())
    })
}

pub(super) async fn approve(global: &Global, args: &Approve) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;

    // Resolve the name first: the new node may have the same one.
    let mut replaced = None;
    if let Some(name) = &args.instead_of {
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        let id = check_dead(&cluster, name)?.id.clone();

        // The guard runs before the approval, so that a refusal leaves the join request pending.
        match verify::run(global, &client, &id, Some(wire::NodeReadiness::Removable)).await {
            Ok(_) => {}
            Err(failure) if !args.force => return Err(failure),
            Err(failure) => output::notice(format_args!("continuing with --force: {}", failure.message)),
        }
        replaced = Some((name, id));
    }

    // An installation prints its own result, which includes the node.
    #[cfg(feature = "operations")]
    let installed = args.install.run(global, &client, &args.code, !args.no_wait).await?;
    #[cfg(not(feature = "operations"))]
    let installed: Option<String> = None;
    let is_installed = installed.is_some();
    let node: wire::NodeName = match installed {
        Some(node) => wire::NodeName { node },
        None => {
            let url = Url::new("/api/v1/cluster/approve").with("no_wait", "true");
            client.post(url, &wire::Approve { code: args.code.clone() }).await?
        }
    };

    if args.no_wait {
        if !is_installed {
            let id = NodeId::short_of(&node.node);
            output::report(global, &node, |_| {
                output::line(format!("node {id} was approved; `stead node list` shows when it is online"))
            });
        }
        return Ok(failure::OK);
    }

    // A member whose first join was interrupted joins again under its old id.
    let replaced = replaced.filter(|(_, id)| *id != node.node);

    // Undoing the join of an installed machine would require another installation.
    let caught_up =
        wait_for_member(global, &client, &node.node, wire::CatchUp { undo_join: !is_installed }).await;
    let caught_up = caught_up.map_err(|failure| match &replaced {
        Some((name, _)) => {
            Failure { message: format!("{}; {name} was not removed", failure.message), ..failure }
        }
        None => failure,
    })?;

    if !global.json {
        let names = NodeNames::fetch(&client).await;
        output::line(format!("node {} joined", names.get(&node.node)));
    }
    for warning in &caught_up.warnings {
        output::notice(format_args!("warning: {}; {}", warning.what, warning.next));
    }

    if let Some((name, id)) = replaced {
        let removed = remove_with(global, &client, &id, name, args.force).await;
        removed.map_err(|failure| Failure {
            message: format!("the new node joined, but {name} was not removed: {}", failure.message),
            next: format!("run `stead node remove {}`", NodeId::short_of(&id)),
            ..failure
        })?;
    }

    if !global.json {
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        let soon = soon(&cluster, &node.node)
            .map_or(String::new(), |has| format!("; the new node is still waiting for {has}"));
        output::line(format!("fault tolerance: {}{soon}", spare(&cluster)));
    } else if !is_installed {
        output::json(&node);
    }
    Ok(failure::OK)
}

/// Shows the progress of an approved node until it has caught up.
async fn wait_for_member(
    global: &Global,
    client: &Client,
    node: &str,
    options: wire::CatchUp,
) -> Result<wire::CaughtUp, Failure> {
    let url = Url::new("/api/v1/cluster/nodes").segment(node).segment("catch-up");
    let request = json_request(Method::POST, url, &options)?;

    let spinner = progress::spinner("waiting for the node to catch up", global.json);
    let show = |step: wire::Progress| {
        if step.total > 0 {
            progress::message(&spinner, &format!("{} of {} blocks and events", step.done, step.total));
        }
    };
    let result = client.steps(request, show).await;
    spinner.finish_and_clear();

    result.map_err(|failure| match failure.is(codes::CLUSTER) {
        true => failure,
        false => Failure {
            message: format!("the node was approved, but its progress is unknown: {}", failure.message),
            next: "`stead node list` shows when it is online".into(),
            ..failure
        },
    })
}

/// Describes what a newly joined node still needs before the cluster reaches the fault tolerance of its size. Returns
/// `None` if it is already reached, or if the node does not change it.
fn soon(cluster: &wire::Cluster, new: &str) -> Option<&'static str> {
    let known = cluster.nodes.iter().find(|node| node.id == new);
    // The queried node may not know the new member yet.
    let voters = odd(cluster.nodes.len() + usize::from(known.is_none()));
    if cluster.can_lose >= (voters - quorum(voters)) as u64 {
        return None;
    }
    let is_level = known.is_some_and(|node| node.copies.as_ref().is_some_and(|copies| copies.level));
    let has_copies = is_level || known.is_some_and(|node| node.witness);
    match (has_copies, cluster.voters.len() < voters) {
        (false, true) => Some("replicas and promotion to voter"),
        (false, false) => Some("replicas"),
        (true, true) => Some("promotion to voter"),
        (true, false) => None,
    }
}

pub(super) async fn node(global: &Global, command: NodeCommand) -> Result<u8, Failure> {
    match command {
        NodeCommand::List => list(global).await,
        NodeCommand::Drain { node, undo, no_wait, force } => {
            drain::run(global, &node, wire::Drain { drain: !undo, force }, !no_wait).await
        }
        NodeCommand::Address { node, addresses } => address(global, node, addresses).await,
        #[cfg(not(feature = "lab"))]
        NodeCommand::Wake { .. } => Err(crate::features::not_built("`stead node wake`", "lab")),
        #[cfg(feature = "lab")]
        NodeCommand::Wake { node, no_wait } => {
            stead_module_power::cli::wake_node(global, &node, !no_wait).await
        }
        NodeCommand::Remove { node, force } => remove(global, &node, force).await,
    }
}

pub(super) async fn leave(global: &Global, force: bool) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let own = cluster.nodes.iter().find(|node| node.this).map(|node| node.id.clone());
    let own = own.unwrap_or_default();
    client.call(Method::DELETE, member(&own, force)).await?;
    if global.json {
        output::json(&serde_json::json!({ "node": own, "left": true }));
    } else {
        output::line(
            "this node left the cluster; stop it, and keep its data directory until `stead doctor` on a member finds no lost blocks",
        );
    }
    Ok(failure::OK)
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let (cluster, releases) =
        tokio::join!(client.get::<wire::Cluster>(Url::new("/api/v1/cluster")), releases(&client));
    let cluster = cluster?;

    if global.json {
        let mut document = serde_json::json!(cluster);
        for (index, node) in cluster.nodes.iter().enumerate() {
            document["nodes"][index]["release"] = serde_json::json!(releases.get(&node.id));
        }
        output::json(&document);
    } else {
        print_nodes(&cluster, Some(&releases));
    }
    Ok(failure::OK)
}

/// The release of each member that reports one, by id.
async fn releases(client: &Client) -> BTreeMap<String, String> {
    stead_upgrade::cli::releases(client).await.unwrap_or_else(|failure| {
        // The list matters most when the cluster is unhealthy, so it shows the releases as unknown.
        tracing::debug!(error = failure.message, "cannot list the releases of the members");
        BTreeMap::new()
    })
}

pub(super) fn print_nodes(cluster: &wire::Cluster, releases: Option<&BTreeMap<String, String>>) {
    let mut columns = vec![
        ("NODE", Align::Left),
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("ROLE", Align::Left),
        ("REPLICAS", Align::Left),
        ("ADDRESS", Align::Left),
    ];
    columns.extend(releases.map(|_| ("RELEASE", Align::Left)));

    let mut table = Table::new(&columns);
    for node in &cluster.nodes {
        let state = match node.behind {
            Some(behind) if behind > 0 && node.state == "up" => format!("online, lag {behind}"),
            _ => state_label(&node.state).to_owned(),
        };
        let this = if node.this { " (this)" } else { "" };
        let mut row = vec![
            format!("{}{this}", NodeId::short_of(&node.id)),
            node.name.clone(),
            state,
            role(node),
            match (cluster.nodes.len(), &node.copies) {
                (1, None) => "-".into(),
                _ => copies_of(node),
            },
            node.addresses.join(" "),
        ];
        row.extend(releases.map(|known| known.get(&node.id).map_or("unknown", String::as_str).to_owned()));
        table.row(row);
    }
    table.print();
    if let Some(why) = unsure(cluster) {
        output::line(why);
    }
    for waiting in &cluster.waiting {
        output::line(format!(
            "{} ({}) is waiting for approval: stead approve {}",
            NodeId::short_of(&waiting.id),
            waiting.name,
            waiting.code
        ));
    }
}

/// Why it is not known whether nodes run; nothing where it is.
fn unsure(cluster: &wire::Cluster) -> Option<String> {
    let is_known = cluster.nodes.iter().all(|node| node.state != "unknown");
    let leader = cluster.nodes.iter().find(|node| node.leader && !node.this);
    match (is_known, leader) {
        (true, _) => None,
        (false, Some(leader)) => Some(format!(
            "node states are unknown: the leader {} is not responding",
            label(&leader.name, &leader.id)
        )),
        (false, None) => Some(
            "node states are unknown: there is no leader. Reads and writes are unavailable until a majority \
             of voters is online; run `stead doctor` for details"
                .into(),
        ),
    }
}

/// The display text for a node state of the API.
pub(super) fn state_label(state: &str) -> &str {
    match state {
        "up" => "online",
        "away" => "offline",
        other => other,
    }
}

fn role(node: &wire::ClusterNode) -> String {
    let role = match (node.leader, node.voter, node.witness) {
        (true, _, _) => "leader",
        (_, true, true) => "witness",
        (_, true, false) => "voter",
        (_, false, _) => "learner",
    };
    match (node.draining, node.out) {
        (true, _) => format!("{role}, draining"),
        (_, true) => format!("{role}, out of service"),
        _ => role.to_owned(),
    }
}

/// Where a node's copies stand, in words.
fn copies_of(node: &wire::ClusterNode) -> String {
    let Some(copies) = &node.copies else {
        return if node.witness { String::new() } else { "unknown".into() };
    };
    match (node.witness, copies.level, copies.missing) {
        (true, ..) => String::new(),
        (_, true, _) => "in sync".into(),
        (_, false, 0) => "syncing".into(),
        (_, false, missing) => {
            let left = copies.remaining_secs.map_or(String::new(), |left| format!(", {left} s left"));
            format!("{missing} to fetch{left}")
        }
    }
}

async fn address(global: &Global, node: String, addresses: Vec<String>) -> Result<u8, Failure> {
    let ticket = node.parse::<Ticket>().ok().filter(|_| addresses.is_empty());
    let from_ticket = ticket.is_some();
    let (node, addresses) = match ticket {
        Some(ticket) => {
            let addresses = ticket.addresses.iter().map(ToString::to_string).collect();
            (ticket.node.0, addresses)
        }
        None if addresses.is_empty() => {
            return Err(Failure::usage("specify a node name followed by an address, or a ticket"));
        }
        None => (node, addresses),
    };
    let client = find(global, Needs::Node).await?;
    let url = Url::new("/api/v1/cluster/nodes").segment(&node).segment("address");
    let there = wire::NodeAddress { addresses };
    client.put(url, &there).await?;
    if global.json {
        output::json(&serde_json::json!({ "node": node, "addresses": there.addresses }));
    } else {
        let names = NodeNames::fetch(&client).await;
        let name = if from_ticket { names.get(&node) } else { &node };
        output::line(format!("updated the address of node {name}"));
    }
    Ok(failure::OK)
}

/// Refuses a name that no member has, and a member that answers, or would if it were woken: that one is to give up its
/// copies first.
fn check_dead<'a>(cluster: &'a wire::Cluster, name: &str) -> Result<&'a wire::ClusterNode, Failure> {
    let dead = named(cluster, name)
        .map_err(|reason| Failure::usage(reason).next("`stead node list` shows all names and ids"))?;
    let (does, first) = match dead.state.as_str() {
        "up" => ("online", String::new()),
        "asleep" => ("asleep", format!("wake it (stead node wake {name}), ")),
        _ => return Ok(dead),
    };
    Err(Failure::usage(format!("cannot replace node {name}: it is {does}")).next(format!(
        "{first}approve without --instead-of, then drain the old node: stead node drain {name}"
    )))
}

/// The only member with this name or id prefix.
pub(super) fn named<'a>(cluster: &'a wire::Cluster, name: &str) -> Result<&'a wire::ClusterNode, String> {
    select(&cluster.nodes, name, |node| (&node.id, &node.name))
}

async fn remove(global: &Global, node: &str, force: bool) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    remove_with(global, &client, node, node, force).await?;
    if global.json {
        output::json(&serde_json::json!({ "node": node, "removed": true }));
    }
    Ok(failure::OK)
}

/// A member that is to go; with `force`, whatever is lost with it.
fn member(node: &str, force: bool) -> Url {
    let url = Url::new("/api/v1/cluster/nodes").segment(node);
    url.maybe("force", force.then_some("true"))
}

async fn remove_with(
    global: &Global,
    client: &Client,
    node: &str,
    name: &str,
    force: bool,
) -> Result<(), Failure> {
    client.call(Method::DELETE, member(node, force)).await?;
    if !global.json {
        output::line(format!("node {name} was removed"));
        output::notice(
            "Unless it was a witness, its disk still holds the cluster's keys. If you cannot erase it, run `stead key rotate`.",
        );
    }
    Ok(())
}

pub(super) async fn cluster(global: &Global, command: ClusterCommand) -> Result<u8, Failure> {
    match command {
        ClusterCommand::Status => super::cluster_status::run(global).await,
        ClusterCommand::Links => super::cluster_links::run(global).await,
        ClusterCommand::CanLose => super::can_lose::run(global).await,
        ClusterCommand::Upgrade(args) => stead_upgrade::cli::run(global, &args).await,
        ClusterCommand::Stop => stop(global).await,
        ClusterCommand::Recover { i_have_lost_quorum, dry_run } => {
            super::recover::run(global, i_have_lost_quorum, dry_run).await
        }
    }
}

async fn stop(global: &Global) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let nothing = serde_json::json!({});
    let names = NodeNames::fetch(&client).await;
    let stopped: wire::Stopped = client.post(Url::new("/api/v1/cluster/stop"), &nothing).await?;
    if global.json {
        output::json(&stopped);
    } else if stopped.deaf.is_empty() {
        output::line("all nodes are stopping");
        if !stopped.asleep.is_empty() {
            output::line(format!("skipped sleeping nodes: {}", names.list(&stopped.asleep)));
        }
    }
    if stopped.deaf.is_empty() {
        return Ok(failure::OK);
    }
    Err(Failure::new(
        codes::PARTIAL,
        format!("could not reach {}; the other nodes are stopping", names.list(&stopped.deaf)),
    ))
}

/// The node's name, or else a prefix of its key.
pub(super) fn label<'a>(name: &'a str, key: &'a str) -> &'a str {
    match name {
        "" => NodeId::short_of(key),
        name => name,
    }
}

/// How many nodes may be lost, and what bounds it.
pub(super) fn spare(cluster: &wire::Cluster) -> String {
    format!("{}; {}", output::count(cluster.can_lose, "node"), cluster.because)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, state: &str) -> wire::ClusterNode {
        wire::ClusterNode {
            id: format!("key-of-{name}"),
            name: name.into(),
            state: state.into(),
            ..wire::ClusterNode::default()
        }
    }

    #[test]
    fn what_a_new_node_has_yet_to_get_is_said_where_it_counts() {
        let of = |names: &[&str], voters: usize, can_lose| wire::Cluster {
            nodes: names.iter().map(|name| node(name, "up")).collect(),
            voters: names[..voters].iter().map(|name| (*name).to_owned()).collect(),
            can_lose,
            ..wire::Cluster::default()
        };
        assert_eq!(soon(&of(&["a", "b"], 1, 0), "key-of-b"), None, "of two, one votes");
        let all = Some("replicas and promotion to voter");
        assert_eq!(soon(&of(&["a", "b", "c"], 1, 0), "key-of-c"), all);
        assert_eq!(soon(&of(&["a", "b"], 1, 0), "key-of-c"), all, "not heard of yet");
        assert_eq!(soon(&of(&["a", "b", "c"], 3, 1), "key-of-c"), None);
        let copies = Some("replicas");
        assert_eq!(soon(&of(&["a", "b", "c", "d"], 3, 0), "key-of-d"), copies);
        let mut witnessed = of(&["a", "b", "c"], 1, 0);
        witnessed.nodes[2].witness = true;
        assert_eq!(soon(&witnessed, "key-of-c"), Some("promotion to voter"));
    }

    #[test]
    fn why_a_state_is_not_known_is_said() {
        let mut cluster = wire::Cluster {
            nodes: vec![node("attic", "up"), node("shed", "away")],
            ..wire::Cluster::default()
        };
        assert_eq!(unsure(&cluster), None);
        cluster.nodes = vec![node("attic", "unknown"), node("shed", "unknown")];
        assert!(unsure(&cluster).is_some_and(|why| why.contains("no leader")));
        cluster.nodes[1].leader = true;
        assert!(unsure(&cluster).is_some_and(|why| why.contains("the leader shed is not responding")));
    }

    #[test]
    fn only_a_dead_node_is_replaced() {
        let nodes = [("a", "up"), ("b", "asleep"), ("c", "away")];
        let cluster = wire::Cluster {
            nodes: nodes.map(|(name, state)| node(name, state)).into(),
            ..wire::Cluster::default()
        };
        let is_dead = |name| check_dead(&cluster, name).is_ok();
        assert_eq!(["a", "b", "c", "d"].map(is_dead), [false, false, true, false]);
    }
}
