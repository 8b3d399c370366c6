//! Polls the members' clocks and distributes the operator's confirmation. Polls never enter the log.

use super::state::{SAMPLE_AGE, SECOND, Sample, agree, is_valid_time, quorum_time};
use super::{ClusterClock, micros};
use crate::Ambient;
use crate::state::NodeState;
use http::StatusCode;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::{self, ClockSource};
use stead_event::{NodeId, Timestamp};
use stead_module::api::ApiError;
use stead_module::{Host, Rpc, codes};

/// Interval between checks for a jump of the system clock.
const TICK: Duration = Duration::from_secs(1);
/// Interval between polls while the system clock is steady.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Polls at startup, for members that start at the same time.
const STARTUP_POLLS: u32 = 3;
/// Interval between saves. Steps are saved immediately.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_secs(600);

stead_module::requests! {
    ReadClock as "read_clock" -> Sample;
    ConfirmClock(i64) as "confirm_clock" -> Sample;
}

/// Handles clock requests from members.
pub(crate) fn serve_peers(node: &NodeState) {
    let (registry, clock) = (&node.registry, &node.clock);
    registry.handle(crate::CORE, clock, |clock, ReadClock| async move { Ok(clock.sample()) });
    registry.handle(crate::CORE, clock, |clock, ConfirmClock(time)| async move {
        if !is_valid_time(time) {
            return Err("time out of range".to_owned());
        }
        clock.update(|inner, system| inner.state.confirm(time, system));
        tracing::info!(time = %Timestamp::from_micros(time), "the operator confirmed the time");
        clock.save().await;
        Ok(clock.sample())
    });
}

/// The responses to one request.
#[derive(Default)]
struct Poll {
    nodes: Vec<NodeId>,
    samples: Vec<Sample>,
    members: usize,
}

struct Poller {
    clock: Arc<ClusterClock>,
    host: Host,
}

impl Poller {
    fn empty_poll(&self) -> Poll {
        Poll { members: self.host.cluster().peer_ids().len() + 1, ..Poll::default() }
    }

    async fn broadcast(&self, request: &impl Rpc<Response = Sample>) -> Poll {
        let started = self.clock.system.shared_instant();
        let responses = self.host.request_all(request, POLL_TIMEOUT).await;
        let mut poll = self.empty_poll();
        poll.members = poll.members.max(responses.len());
        // The samples are stale if the process was paused.
        if micros(self.clock.system.shared_instant() - started) > SAMPLE_AGE {
            return poll;
        }
        for (node, response) in responses {
            if let Some(sample) = response.ok().filter(|_| node != self.host.context().node) {
                poll.nodes.push(node);
                poll.samples.push(sample);
            }
        }
        poll
    }

    /// Applies a poll. Returns whether the state should be saved now.
    fn apply(&self, poll: Poll) -> bool {
        let rejected = |source| matches!(source, ClockSource::Peers | ClockSource::Holdover);
        self.clock.update(|inner, system| {
            let state = &mut inner.state;
            let (time, retention, was_rejected) = (state.time, state.retention, rejected(state.source));
            state.observe(system, &poll.samples, poll.members);
            let relative = poll.samples.iter().map(|peer| Sample {
                system: peer.system.saturating_sub(state.time),
                time: peer.time.saturating_sub(state.time),
                retention: peer.retention.saturating_sub(state.time),
                ..*peer
            });
            inner.peers = poll.nodes.into_iter().zip(relative).collect();
            let is_rejected = rejected(state.source);
            if is_rejected && !was_rejected {
                let (system, cluster) = (Timestamp::from_micros(system), Timestamp::from_micros(state.time));
                tracing::warn!(%system, %cluster, "ignoring the system clock; see `stead clock`");
            }
            is_rejected != was_rejected || !agree(time, state.time) || !agree(retention, state.retention)
        })
    }

    /// Consults the peers unless the system clock continues the saved time.
    async fn startup_poll(&self) -> Poll {
        let mut poll = self.empty_poll();
        if self.clock.update(|inner, system| agree(inner.state.time, system)) {
            return poll;
        }
        for _ in 0..STARTUP_POLLS {
            poll = self.broadcast(&ReadClock).await;
            if poll.members == 1 || !poll.samples.is_empty() {
                break;
            }
            tokio::time::sleep(TICK / 2).await;
        }
        poll
    }

    fn offset(&self) -> i64 {
        let now = self.clock.sample();
        now.system - now.time
    }

    async fn run(self) {
        let mut saved = self.clock.system.instant();
        let mut interval = TICK;
        loop {
            let (offset, polled) = (self.offset(), self.clock.system.instant());
            let synced = tokio::time::timeout(POLL_INTERVAL, self.clock.sync_log(self.host.context())).await;
            if let Ok(Err(error)) = synced {
                tracing::warn!(%error, "cannot log a clock correction; will retry");
            }
            while polled.elapsed() < interval && (self.offset() - offset).abs() < SECOND {
                tokio::time::sleep(TICK).await;
            }
            let changed = self.apply(self.broadcast(&ReadClock).await);
            interval = if changed { TICK } else { POLL_INTERVAL.min(interval * 2) };
            let failed = self.clock.read().save_error.is_some();
            if changed || failed || saved.elapsed() >= SAVE_INTERVAL {
                self.clock.save().await;
                saved = self.clock.system.instant();
            }
        }
    }
}

/// Evaluates the system clock before the node serves requests, then keeps polling in the background.
pub(crate) async fn start(ambient: &Ambient, host: Host) {
    let poller = Poller { clock: ambient.cluster_clock.clone(), host };
    poller.apply(poller.startup_poll().await);
    poller.clock.save().await;
    ambient.until_stopped("clock", poller.run());
}

/// Confirms this node's system clock on all online members. `expected` is the time that the operator checked.
pub(crate) async fn confirm(node: &NodeState, expected: Timestamp) -> Result<wire::ClockStatus, ApiError> {
    let running = node.running()?;
    let poller = Poller { clock: node.clock.clone(), host: running.host.clone() };
    let poll = poller.broadcast(&ReadClock).await;
    let system = node.clock.system.now_micros();
    let quorum = quorum_time(system, &poll.samples, poll.members);
    let reason = if !is_valid_time(system) {
        "it is outside the supported range".to_owned()
    } else if !agree(system, expected.as_micros()) {
        format!("the request confirms {expected}")
    } else if let Some(time) = quorum.filter(|&time| !agree(time, system)) {
        format!("a quorum of members reports {}", Timestamp::from_micros(time))
    } else {
        poller.apply(poller.broadcast(&ConfirmClock(system)).await);
        return Ok(super::status(node));
    };
    let message = format!("cannot confirm the system time {}: {reason}", Timestamp::from_micros(system));
    Err(ApiError::new(StatusCode::CONFLICT, codes::CLOCK_NOT_CONFIRMED, message)
        .next("set this node's clock (`timedatectl set-ntp true`), then run `stead clock`"))
}
