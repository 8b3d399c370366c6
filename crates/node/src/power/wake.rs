//! Errands between nodes about machines: waking one, telling what one is, and what it draws.
//!
//! Owns: the form of these errands (JSON). Promises: a release that does not know one says so, and is passed over.

use super::LastPower;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use stead_client::wire::{Machine, WakeCaller};
use stead_cluster::{Call, RaftLog};
use stead_event::NodeId;
use stead_power::wake::{CardAddress, wake};
use stead_runtime::blocking;

/// How long nodes may take over an errand.
const LIMIT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
enum Errand {
    /// Send magic packets for these network cards.
    Wake(Vec<String>),
    /// Say what your machine is.
    Machine,
    /// Say what you have measured.
    Power,
}

/// What a node has measured last.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Drawn {
    pub watts: Option<f64>,
    pub month_watt_hours: f64,
}

impl Drawn {
    /// Nothing where nothing measures.
    fn last(power: &LastPower) -> Option<Self> {
        let last = power.lock().unwrap_or_else(PoisonError::into_inner);
        last.as_ref().map(|power| Self {
            watts: power.watts,
            month_watt_hours: power.month_watt_hours,
        })
    }
}

/// Handles power requests from members.
pub(crate) fn serve_peers(node: &crate::operations::NodeOperations) {
    let (more, power) = (
        Arc::new(node.live.begun().power.wake_to.clone()),
        node.power.clone(),
    );
    node.registry.add_rpc(crate::CORE, move |errand: Errand| {
        let (more, power) = (more.clone(), power.clone());
        async move {
            let done = match errand {
                Errand::Wake(cards) => serde_json::to_value(send(&cards, &more).await?),
                Errand::Machine => {
                    serde_json::to_value(blocking(|| crate::machine::read(Path::new("/"))).await)
                }
                Errand::Power => serde_json::to_value(Drawn::last(&power)),
            };
            done.map_err(|error| error.to_string())
        }
    });
}

async fn send(cards: &[String], more: &[SocketAddr]) -> Result<Vec<String>, String> {
    let cards: Result<Vec<CardAddress>, String> = cards.iter().map(|card| card.parse()).collect();
    let places = wake(&cards?, more).await.map_err(|error| error.to_string())?;
    Ok(places.iter().map(ToString::to_string).collect())
}

async fn all(raft: &RaftLog, errand: &Errand) -> Vec<(NodeId, Result<Bytes, String>)> {
    let errand = serde_json::to_vec(errand).unwrap_or_default();
    raft.errand(errand.into(), LIMIT).await
}

/// Has every node that answers call these network cards. Answers who did, or why nobody could.
pub(super) async fn wake_from_all(raft: &RaftLog, cards: &[String]) -> Result<Vec<WakeCaller>, String> {
    let (mut callers, mut failed) = (Vec::new(), Vec::new());
    for (node, done) in all(raft, &Errand::Wake(cards.to_vec())).await {
        let to = done.and_then(|done| serde_json::from_slice(&done).map_err(|error| error.to_string()));
        match to {
            Ok(to) => callers.push(WakeCaller { node: node.0, to }),
            Err(why) => failed.push(format!("{}: {why}", node.short())),
        }
    }
    match callers.is_empty() {
        true => Err(failed.join("; ")),
        false => Ok(callers),
    }
}

/// How the cluster wakes nodes that sleep.
pub(crate) fn call(raft: &Arc<RaftLog>) -> Call {
    let raft = Arc::downgrade(raft);
    Box::new(move |cards| {
        let raft = raft.upgrade();
        Box::pin(async move {
            let Some(raft) = raft else { return };
            if let Err(why) = wake_from_all(&raft, &cards).await {
                tracing::warn!(why, "nodes that sleep cannot be woken");
            }
        })
    })
}

/// The machines of the nodes that answer.
pub(super) async fn machines(raft: &RaftLog) -> Vec<(NodeId, Machine)> {
    let told = all(raft, &Errand::Machine).await.into_iter();
    told.filter_map(|(node, done)| Some((node, serde_json::from_slice(&done.ok()?).ok()?)))
        .collect()
}

/// What the nodes that answer have measured last, of those that measure.
pub(super) async fn drawn(raft: &RaftLog) -> Vec<(NodeId, Drawn)> {
    let told = all(raft, &Errand::Power).await.into_iter();
    let measured = |done: Result<Bytes, String>| serde_json::from_slice::<Option<Drawn>>(&done.ok()?).ok()?;
    told.filter_map(|(node, done)| Some((node, measured(done)?)))
        .collect()
}
