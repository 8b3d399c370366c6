//! Permanent removal of a member, unless it would lose data.

mod assessment;

pub(crate) use assessment::losses;

use super::members::{api_error, find};
use crate::journals::{self, InUse};
use crate::state::NodeState;
use std::time::Duration;
use stead_cluster::{ClusterError, NodeStatus, Survival};
use stead_event::NodeId;
use stead_module::api::ApiError;
use stead_placement::map::DomainKind;
use stead_placement::survive::Loss;
use tokio::time::Instant;

/// How long to wait for syncing members, which takes a few seconds after a membership change. A member that has just
/// failed is marked offline by then.
const COMPARED: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum attempts if the membership changes during the check.
const TRIES: usize = 5;

/// A reason to refuse the removal of a member.
struct Objection {
    why: ClusterError,
    /// Whether it may resolve itself shortly.
    may_pass: bool,
}

/// Makes a node no member any more; with `force`, whatever is lost.
pub(super) async fn remove(state: &NodeState, name: &str, force: bool) -> Result<(), ApiError> {
    let raft = &state.running()?.raft;
    let nodes = raft.nodes().await;
    let node = find(&nodes, name).map_err(api_error)?.node.clone();
    for _ in 0..TRIES {
        let judged = if force { None } else { Some(check(state, &node).await?) };
        // Two nodes with the same data may each be removable, but not both, so the second removal is checked again.
        if raft.remove(&node, judged).await.map_err(api_error)? {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(api_error(ClusterError::Refused("another membership change is in progress; try again".into())))
}

/// Fails if the removal would lose data, or if that cannot be determined in time. Returns the membership that was
/// checked.
async fn check(state: &NodeState, node: &NodeId) -> Result<(u64, u64), ApiError> {
    let raft = &state.running()?.raft;
    let until = Instant::now() + COMPARED;
    loop {
        let (nodes, copies) = tokio::join!(raft.nodes(), raft.repair_progress());
        let survival = raft.survival(&nodes, &copies).await;
        let objection = match judge(&nodes, &survival, node, copies.contains_key(node)) {
            None if nodes.len() > 1 => check_journals(state, &nodes, node).await,
            objection => objection,
        };
        let Some(Objection { why, may_pass }) = objection else {
            return Ok(nodes.first().map_or((0, 0), |node| node.described_at));
        };
        if may_pass && Instant::now() < until {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let is_refused = matches!(why, ClusterError::Refused(_));
        let error = api_error(why);
        return Err(match is_refused {
            true => error.next(
                "`stead node remove NAME --force` removes it anyway and loses any data stored only there; \
                 for a new node, that is at most the data written since it joined",
            ),
            false => error,
        });
    }
}

/// Also protects a member that is offline, because its journals become usable again if it returns.
async fn check_journals(state: &NodeState, members: &[NodeStatus], node: &NodeId) -> Option<Objection> {
    let name = &members.iter().find(|member| member.node == *node)?.label;
    let is_current = journals::catch_up(state).await;
    let why = match InUse::read(state, members).filter(|_| is_current) {
        None => ClusterError::NoLeader("cannot list the current journals".into()),
        Some(journals) => ClusterError::Refused(format!(
            "recent writes of {} cannot be recovered without {name}: start any offline nodes, and run `stead node drain {name}`",
            journals.needing(node).first()?
        )),
    };
    Some(Objection { why, may_pass: true })
}

/// The effect of one node's failure.
fn failure_of<'a>(survival: &'a Survival, node: &NodeId) -> Option<&'a Loss> {
    let mut losses = survival.losses.iter();
    losses.find(|loss| loss.kind == DomainKind::Node && loss.name == node.0)
}

/// The objection to removing `gone` now, if any. `answers` is whether it has just responded to this node.
fn judge(nodes: &[NodeStatus], survival: &Survival, gone: &NodeId, answers: bool) -> Option<Objection> {
    let node = nodes.iter().find(|node| node.node == *gone)?;
    // The only one is refused in any case, and says so.
    if node.witness || nodes.len() == 1 {
        return None;
    }
    let Some(up) = node.up else {
        return Some(Objection {
            why: ClusterError::NoLeader("cannot remove a node now".into()),
            may_pass: nodes.iter().any(|node| node.leader),
        });
    };
    // Nobody comes or goes without them, and a leader that they do not answer cannot tell what others have, either.
    if survival.spare_votes.is_none() {
        return Some(Objection {
            why: ClusterError::NoLeader("a membership change requires a quorum".into()),
            may_pass: true,
        });
    }
    // An offline node cannot be drained. `stead disk import` recovers its blocks if its disk still works.
    if !up && !answers && !node.asleep {
        return None;
    }
    let loss = failure_of(survival, gone);
    if loss.is_some_and(|loss| loss.data_stays) {
        return None;
    }
    let name = &node.label;
    let others = nodes.iter().filter(|other| other.node != *gone && !other.witness);
    let others: Vec<&NodeStatus> = others.collect();
    let is_comparing = others.iter().any(|other| survival.behind.contains(&other.node));
    let why = if loss.is_none() || is_comparing {
        format!(
            "replicas are still syncing, so {name} may store the only replica of some data: try again when \
             `stead node list` shows `in sync`"
        )
    } else {
        let answering = if others.iter().all(|other| other.up == Some(true)) { "" } else { " online" };
        let first = if node.draining {
            "wait until it is drained".to_owned()
        } else {
            format!("run `stead node drain {name}` first")
        };
        format!("{name} stores data that no other{answering} node has: {first}")
    };
    Some(Objection {
        why: ClusterError::Refused(why),
        may_pass: loss.is_none() || !survival.behind.is_empty(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::example;

    fn node(name: &str) -> NodeStatus {
        NodeStatus { leader: name == "a", ..example(name) }
    }

    /// The objection to removing b, followed by `;` if it may be temporary.
    fn said(b: NodeStatus, data_stays: bool, behind: &[&str]) -> String {
        let answers = b.up == Some(true);
        let survival = survival(data_stays, behind);
        match judge(&[node("a"), b], &survival, &NodeId("b".into()), answers) {
            Some(Objection { why, may_pass }) => format!("{why}{}", if may_pass { ";" } else { "" }),
            None => String::new(),
        }
    }

    /// The effect of losing b in a cluster of two nodes.
    fn survival(data_stays: bool, behind: &[&str]) -> Survival {
        Survival {
            losses: vec![Loss {
                kind: DomainKind::Node,
                name: "b".into(),
                nodes: vec!["b".into()],
                data_stays,
                service_goes_on: true,
                votes: (1, 1),
            }],
            votes: vec![(2, 2)],
            spare_votes: Some(0),
            spare_copies: 0,
            behind: behind.iter().map(|name| NodeId((*name).to_owned())).collect(),
        }
    }

    #[test]
    fn who_holds_what_no_other_holds_does_not_go() {
        assert_eq!(said(node("b"), true, &["b"]), "");
        let wanted = "b stores data that no other node has: run `stead node drain b` first";
        assert_eq!(said(node("b"), false, &[]), wanted);
        let asleep = NodeStatus { up: Some(false), asleep: true, ..node("b") };
        assert_eq!(said(asleep, false, &[]), wanted);
        let comparing = said(node("b"), false, &["a"]);
        assert!(
            comparing.starts_with("replicas are still syncing") && comparing.ends_with(';'),
            "{comparing}"
        );
    }

    #[test]
    fn the_dead_and_witnesses_go_whatever_is_lost() {
        let dead = NodeStatus { up: Some(false), ..node("b") };
        assert_eq!(said(dead, false, &[]), "");
        let witness = NodeStatus { witness: true, ..node("b") };
        assert_eq!(said(witness, false, &[]), "");
    }

    #[test]
    fn nobody_goes_while_nobody_knows_how_it_is() {
        let unknown = NodeStatus { up: None, ..node("b") };
        assert_eq!(said(unknown, false, &[]), "no leader: cannot remove a node now;");
    }

    #[test]
    fn nobody_goes_while_too_few_voters_answer() {
        let few = Survival { spare_votes: None, ..survival(false, &["a"]) };
        let said = judge(&[node("a"), node("b")], &few, &NodeId("b".into()), true);
        assert!(said.is_some_and(|said| matches!(said.why, ClusterError::NoLeader(_)) && said.may_pass));
    }
}
