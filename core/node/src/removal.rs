//! The guard for giving up a member's replicas. Drains, removals and replacements all pass it.

mod assessment;

pub(crate) use assessment::losses;

use super::members::{api_error, find};
use crate::journals;
use crate::state::NodeState;
use assessment::{Read, journal_losses, verify_blocks};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_client::wire::{NodeReadiness, VerifiedReplicas};
use stead_cluster::{ClusterError, NodeStatus, Survival};
use stead_event::NodeId;
use stead_module::api::{ApiError, Progress};
use stead_module::loss::{self, Proposal};
use stead_placement::map::DomainKind;
use stead_placement::survive::Loss;
use tokio::time::Instant;

/// How long to wait for syncing members, which takes a few seconds after a membership change. A member that has just
/// failed is marked offline by then.
const COMPARED: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum attempts if the membership changes during the check.
const TRIES: usize = 5;
/// Maximum resources in an error message.
const MAX_NAMED: usize = 10;

/// A reason to refuse the removal of a member.
struct Objection {
    why: ClusterError,
    /// Whether it may resolve itself shortly.
    may_pass: bool,
}

/// Removes a member; with `force`, even if data is lost. Errors name only the tenants that `caller` may see.
pub(super) async fn remove(
    state: &NodeState,
    caller: Option<&Caller>,
    name: &str,
    force: bool,
) -> Result<(), ApiError> {
    let raft = &state.running()?.raft;
    let nodes = raft.nodes().await;
    let member = find(&nodes, name).map_err(api_error)?;

    for _ in 0..TRIES {
        let judged = if force { None } else { Some(check(state, caller, member).await?) };
        // Two nodes with the same data may each be removable, but not both, so the second removal is checked again.
        if raft.remove(&member.node, judged).await.map_err(api_error)? {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(api_error(ClusterError::Refused("another membership change is in progress; try again".into())))
}

/// Removes a new member that has made no progress since the Raft term `term`. Returns whether it was removed.
pub(super) async fn undo_join(state: &NodeState, node: &NodeId, term: u64) -> Result<bool, ApiError> {
    let raft = &state.running()?.raft;
    // A new leader does not know what the member has received from the previous one.
    let is_unused =
        |member: &NodeStatus| !member.voter && member.up == Some(false) && raft.status().term == term;

    let nodes = raft.nodes().await;
    let member = find(&nodes, &node.0).map_err(api_error)?;
    if !is_unused(member) {
        return Ok(false);
    }

    let judged = check(state, None, member).await?;

    // The member may have started during the check.
    let nodes = raft.nodes().await;
    if !find(&nodes, &node.0).is_ok_and(is_unused) {
        return Ok(false);
    }
    raft.remove(node, Some(judged)).await.map_err(api_error)
}

/// Starts a drain. An offline member cannot hand over the data that only it has, so that needs `force`.
pub(super) async fn drain(
    state: &NodeState,
    caller: &Caller,
    name: &str,
    force: bool,
) -> Result<(), ApiError> {
    let raft = &state.running()?.raft;
    let nodes = raft.nodes().await;
    let member = find(&nodes, name).map_err(api_error)?;

    // A drain wakes a sleeping member.
    if !force && member.up == Some(false) && !member.asleep {
        let blocks = verify_blocks(state, &nodes, member, Read::Unverified, Arc::new(|_| {})).await?;
        let label = &member.label;
        let problem = format!("{label} is offline, and data depends on it");
        let next = format!("start {label}; with --force, the drain begins now and waits for it");
        refuse_if_any(state, Some(caller), blocks.losses, &problem, &next)?;
    }

    raft.drain(&member.node, true).await.map_err(api_error)
}

/// Verifies and repairs the replicas that remain without a member, and fails unless it is as ready as `require` says.
pub(super) async fn verify(
    state: &NodeState,
    caller: &Caller,
    name: &str,
    require: Option<NodeReadiness>,
    progress: Progress,
) -> Result<VerifiedReplicas, ApiError> {
    // The member to replace may have been the leader a moment ago.
    let until = Instant::now() + COMPARED;
    while require.is_some() && !journals::catch_up(state).await && Instant::now() < until {
        tokio::time::sleep(PAUSE).await;
    }

    let nodes = state.running()?.raft.nodes().await;
    let member = find(&nodes, name).map_err(api_error)?;

    let read = if require == Some(NodeReadiness::Drained) { Read::All } else { Read::Unverified };
    let mut blocks = verify_blocks(state, &nodes, member, read, progress).await?;

    match require {
        None => {}
        Some(NodeReadiness::Removable) => _ = check(state, Some(caller), member).await?,
        Some(NodeReadiness::Drained) => {
            let label = &member.label;
            let cause = blocks.failure.map(|failure| format!(" ({failure})")).unwrap_or_default();
            let problem = format!("{label} is not drained{cause}");
            let next = format!(
                "keep {label} running; run `stead doctor` and `stead scrub` on the other nodes, then repeat the drain"
            );

            let mut affected = journal_losses(state, &nodes, member).await?;
            affected.append(&mut blocks.losses);
            affected.append(&mut blocks.unprotected);
            refuse_if_any(state, Some(caller), affected, &problem, &next)?;
        }
    }
    Ok(blocks.totals)
}

/// Fails if the removal would lose data, or if that cannot be determined. Returns the membership that was checked.
async fn check(
    state: &NodeState,
    caller: Option<&Caller>,
    member: &NodeStatus,
) -> Result<(u64, u64), ApiError> {
    let (membership, objection) = wait_until_settled(state, &member.node).await?;
    let label = &member.label;
    let force_hint = "--force continues anyway, and loses any data stored only there";

    let proposal = Proposal::RemoveNode { node: member.node.to_string() };
    let losses = loss::assess(&state.running()?.host, &proposal).await?;
    let problem = format!("removing {label} would lose data");
    let next = format!("start any offline nodes, and run `stead node drain {label}` first; {force_hint}");
    refuse_if_any(state, caller, losses, &problem, &next)?;

    // The assessment can take hours, in which an offline member may return and accept writes.
    let objection = match objection {
        None => wait_until_settled(state, &member.node).await?.1,
        objection => objection,
    };
    match objection {
        Some(why) => Err(api_error(why).next(force_hint)),
        None => Ok(membership),
    }
}

/// Waits briefly for a quorum, for syncing members and for moving journals. Returns the membership at that time, and
/// any objection that remains.
async fn wait_until_settled(
    state: &NodeState,
    node: &NodeId,
) -> Result<((u64, u64), Option<ClusterError>), ApiError> {
    let raft = &state.running()?.raft;
    let until = Instant::now() + COMPARED;
    loop {
        let (nodes, copies) = tokio::join!(raft.nodes(), raft.repair_progress());
        let member = find(&nodes, &node.0).map_err(api_error)?;
        let survival = raft.survival(&nodes, &copies).await;
        let objection = judge(&nodes, &survival, node, copies.contains_key(node));

        let may_pass = match &objection {
            Some(objection) => objection.may_pass,
            // The assessment reports the journals, or the error, once the wait is over.
            None => {
                nodes.len() > 1
                    && !journal_losses(state, &nodes, member).await.is_ok_and(|losses| losses.is_empty())
            }
        };
        if may_pass && Instant::now() < until {
            tokio::time::sleep(PAUSE).await;
            continue;
        }

        return match objection.map(|objection| objection.why) {
            Some(why @ ClusterError::NoLeader(_)) => Err(api_error(why)),
            why => Ok((member.described_at, why)),
        };
    }
}

/// Fails with the names of the affected resources, if there are any.
fn refuse_if_any(
    state: &NodeState,
    caller: Option<&Caller>,
    affected: Vec<loss::Loss>,
    problem: &str,
    next: &str,
) -> Result<(), ApiError> {
    if affected.is_empty() {
        return Ok(());
    }

    let visible = match caller {
        Some(caller) => loss::visible_to(&state.running()?.host, caller, affected),
        None => affected,
    };
    let mut names = Vec::from_iter(visible.iter().take(MAX_NAMED).map(ToString::to_string));
    if visible.len() > MAX_NAMED {
        names.push(format!("and {} more", visible.len() - MAX_NAMED));
    }

    Err(api_error(ClusterError::Refused(format!("{problem}: {}", names.join("; ")))).next(next))
}

/// The effect of one node's failure.
fn failure_of<'a>(survival: &'a Survival, node: &NodeId) -> Option<&'a Loss> {
    let mut losses = survival.losses.iter();
    losses.find(|loss| loss.kind == DomainKind::Node && loss.name == node.0)
}

/// The objection to removing `gone` now, if any. `answers` is whether it has just responded to this node.
///
/// The assessment covers the data that exists. This covers the writes that a running member accepts meanwhile.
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
    // An offline node accepts no writes.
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
        format!("{name} may store data that no other{answering} node has: {first}")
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
        let wanted = "b may store data that no other node has: run `stead node drain b` first";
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
    fn offline_nodes_and_witnesses_are_left_to_the_assessment() {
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
