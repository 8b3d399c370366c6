//! What the API asks about machines: waking one, what each is, and what each draws.

use super::wake;
use crate::members::{api_error, find};
use http::StatusCode;
use std::collections::BTreeMap;
use stead_client::wire;
use stead_cluster::{NodeStatus, RaftLog};
use stead_module::api::ApiError;
use stead_module::codes;

fn refused(status: StatusCode, what: String) -> ApiError {
    let page = codes::find(&codes::WAKE.to_string());
    let next = page.map(|page| page.next).unwrap_or_default();
    ApiError::new(status, codes::WAKE, what).next(next)
}

/// Has every node that answers wake another; nobody does where it answers itself.
pub(crate) async fn wake_node(raft: &RaftLog, name: &str) -> Result<wire::Woken, ApiError> {
    let (nodes, answer) = tokio::join!(raft.nodes(), raft.answering());
    let node = find(&nodes, name).map_err(api_error)?;
    let cards = node.facts.start.cards.clone();
    let id = node.node.to_string();
    if answer.contains(&node.node) {
        return Ok(wire::Woken {
            node: id,
            answers: true,
            cards,
            by: Vec::new(),
        });
    }
    if cards.is_empty() {
        let what = format!("of {} no hardware address of a network card is known", node.label);
        return Err(refused(StatusCode::CONFLICT, what));
    }
    let by = wake::wake_from_all(raft, &cards).await.map_err(|why| {
        let what = format!("no node can send anything that wakes {}: {why}", node.label);
        refused(StatusCode::BAD_GATEWAY, what)
    })?;
    Ok(wire::Woken {
        node: id,
        answers: false,
        cards,
        by,
    })
}

/// Every member, where it is, and its machine where it answers.
pub(crate) async fn machines(raft: &RaftLog) -> Vec<wire::NodeMachine> {
    let (nodes, told) = tokio::join!(raft.nodes(), wake::machines(raft));
    let mut told: BTreeMap<_, _> = told.into_iter().collect();
    let shown = |node: NodeStatus| {
        let domains = node.facts.domains;
        wire::NodeMachine {
            machine: told.remove(&node.node),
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
    nodes.into_iter().map(shown).collect()
}

/// Every member that measures power, with what it has measured last.
pub(crate) async fn drawn(raft: &RaftLog) -> Vec<wire::NodePower> {
    let (nodes, told) = tokio::join!(raft.nodes(), wake::drawn(raft));
    let mut told: BTreeMap<_, _> = told.into_iter().collect();
    let shown = |node: NodeStatus| {
        let drawn = told.remove(&node.node)?;
        Some(wire::NodePower {
            id: node.node.to_string(),
            name: node.label,
            watts: drawn.watts,
            month_watt_hours: drawn.month_watt_hours,
        })
    };
    nodes.into_iter().filter_map(shown).collect()
}
