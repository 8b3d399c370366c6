//! The clock status and health check.

use super::state::{DAY, SECOND, agree};
use super::{FILE, Inner};
use crate::doctor::{fail, ok, warn};
use crate::state::NodeState;
use stead_client::wire::{Check, ClockSource, ClockStatus, PeerClock};
use stead_event::Timestamp;
use stead_module::text::duration;

/// A retention lag up to this is normal after a night or a weekend offline.
const NORMAL_LAG: i64 = 3 * DAY;
const NAME: &str = "clock";
const SET_CLOCK: &str = "set the system clock (`timedatectl set-ntp true`)";

/// The clocks as of the last poll. For a stopped node, the clocks that it would start with on its own.
pub(crate) fn status(node: &NodeState) -> ClockStatus {
    let members = node.running.as_ref().map(|running| running.raft.traffic());
    node.clock.update(|inner, system| {
        if node.running.is_none() {
            inner.state.observe(system, &[], 1);
        }
        let peers = members.into_iter().flatten().map(|(id, name, _)| {
            let sample = inner.peers.iter().find(|(peer, _)| *peer == id);
            PeerClock { id: id.0, name, offset_seconds: sample.map(|(_, sample)| sample.system / SECOND) }
        });
        let peers: Vec<_> = peers.collect();
        let state = &inner.state;
        ClockStatus {
            system_time: Timestamp::from_micros(system),
            time: Timestamp::from_micros(state.time),
            retention_time: Timestamp::from_micros(state.retention),
            retention_lag_seconds: ((state.time - state.retention) / SECOND).unsigned_abs(),
            source: state.source,
            check: evaluate(inner, system, &peers),
            peers,
        }
    })
}

pub(crate) fn check(node: &NodeState) -> Check {
    status(node).check
}

fn evaluate(inner: &Inner, system: i64, peers: &[PeerClock]) -> Check {
    let state = &inner.state;
    let span = |micros: i64| duration((micros / SECOND).unsigned_abs());
    let reading = format!("the system clock reads {}", Timestamp::from_micros(system));
    let confirm = format!("if the date is correct, run `stead clock confirm`; otherwise {SET_CLOCK}");
    if !agree(system, state.time) || state.source == ClockSource::Holdover {
        let direction = if system > state.time { "ahead of" } else { "behind" };
        let message =
            format!("{reading}, {} {direction} cluster time, and is ignored", span(system - state.time));
        return match state.source {
            ClockSource::Peers => warn(NAME, message, SET_CLOCK),
            _ if !super::state::is_valid_time(system) => fail(NAME, message, SET_CLOCK),
            _ => warn(NAME, message, confirm),
        };
    }
    let lag = state.time - state.retention;
    if lag > NORMAL_LAG {
        let message =
            format!("{reading}; unconfirmed downtime or a clock jump delays expiry by {}", span(lag));
        return warn(NAME, message, confirm);
    }
    if let Some((peer, sample)) = inner.peers.iter().find(|(_, peer)| !agree(peer.system, 0)) {
        let named = peers.iter().find(|known| known.id == peer.0 && !known.name.is_empty());
        let message = format!(
            "the clock of node {} differs by {}",
            named.map_or(peer.short(), |known| &known.name),
            span(sample.system)
        );
        return warn(NAME, message, format!("compare the nodes with `stead clock`, then {SET_CLOCK}"));
    }
    if let Some(error) = &inner.save_error {
        let next = "check the free space and permissions of the data directory";
        return warn(NAME, format!("cannot save {FILE}: {error}"), next);
    }
    ok(NAME, format!("{reading}; retention lag {}", span(lag)))
}
