//! Blocking commands. They wait on the client's node, and run again when the primary has something for them.

use crate::batch::{Job, Request};
use crate::connection::Connection;
use crate::parser::Words;
use crate::reply::{Blocked, Reply, Result};
use crate::store::Watch;
use crate::waiters::Waiter;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use tokio::sync::watch;
use tokio::time::Instant;

/// An earlier client can leave the queue without a commit, so the clients behind it also poll at this
/// interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A client further back than this sleeps for a time that depends on its place, instead of polling after each
/// commit.
const NEAR_PLACES: usize = 4;
const SLEEP_PER_PLACE: Duration = Duration::from_millis(1);
const MAX_SLEEP_PLACES: usize = 500;
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Counts a client as blocked until it is dropped.
struct Waiting(Gauge);

impl Waiting {
    fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Connection {
    pub async fn run_blocking(&mut self, words: Words, writes: bool) -> Result {
        self.waiter = Some(Waiter::default());
        let (mut waiting, start) = (None, Instant::now());
        let reply = self.retry_until_served(words, writes, start, &mut waiting).await;
        // Otherwise the client's next command could queue behind its own old place.
        if let Some(left) = self.leave_queues() {
            _ = tokio::time::timeout(LEAVE_TIMEOUT, left).await;
        }
        reply
    }

    /// Gives up the client's place, if it has one. The request is sent even if the result is dropped.
    pub fn leave_queues(&mut self) -> Option<impl Future<Output: Send> + use<>> {
        let waiter = self.waiter.take().filter(|waiter| waiter.place.is_some())?;
        Some(self.state.binding.as_ref()?.dispatcher.submit(Job { waiter: Some(waiter), ..Job::default() }))
    }

    async fn retry_until_served(
        &mut self,
        mut words: Words,
        writes: bool,
        start: Instant,
        waiting: &mut Option<Waiting>,
    ) -> Result {
        let mut changes = None;
        loop {
            let Blocked { keys, timeout_ms, resolved } =
                match self.call(Request::Command(words.clone()), writes).await? {
                    Reply::Blocked(blocked) => *blocked,
                    reply => return Ok(reply),
                };
            words.splice(words.len() - resolved.len().., resolved);
            let deadline = start.checked_add(Duration::from_millis(timeout_ms)).filter(|_| timeout_ms > 0);
            let (names, versions): (Vec<_>, Vec<_>) =
                keys.into_iter().map(|Watch(name, version)| (name, version)).unzip();
            let (unchanged, dispatcher) = (Reply::from_iter(versions), self.bind().await?.dispatcher);
            let changes = changes.get_or_insert_with(|| dispatcher.changes());
            waiting.get_or_insert_with(|| Waiting::new(&self.server.metrics.blocked_clients));
            self.closing |= self.flush().await.is_err();
            // Polling needs no write lock, and shares a batch with the other waiting clients.
            while self.call(Request::Versions(names.clone()), false).await? == unchanged {
                if self.has_timed_out(deadline) || !self.pause(changes, deadline).await {
                    return Ok(Reply::NilArray);
                }
            }
            // This notices a disconnect during the poll.
            self.wait_for_change(None, Some(start)).await;
            if self.closing || self.has_timed_out(deadline) {
                return Ok(Reply::NilArray);
            }
        }
    }

    /// A client does not time out while an element is there for it, and it only waits for earlier clients to
    /// pop.
    fn has_timed_out(&self, deadline: Option<Instant>) -> bool {
        deadline.is_some_and(|deadline| deadline <= Instant::now())
            && !self.waiter.as_ref().is_some_and(|waiter| waiter.covered)
    }

    /// Waits until the next poll is due. Returns false if the command must end.
    async fn pause(&mut self, changes: &mut watch::Receiver<()>, deadline: Option<Instant>) -> bool {
        let now = Instant::now();
        let (changes, poll) = match self.waiter.as_ref().and_then(|waiter| waiter.behind) {
            None => (Some(changes), None),
            Some(..=NEAR_PLACES) => (Some(changes), Some(now + POLL_INTERVAL)),
            Some(places) => (None, Some(now + SLEEP_PER_PLACE * places.min(MAX_SLEEP_PLACES) as u32)),
        };
        let until =
            deadline.filter(|deadline| poll.is_none() || *deadline > now).into_iter().chain(poll).min();
        self.wait_for_change(changes, until).await;
        !self.closing && !self.has_timed_out(deadline)
    }
}
