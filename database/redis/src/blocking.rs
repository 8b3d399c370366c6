//! Blocking commands. They wait on the client's node, and run again when one of their keys changes.

use crate::batch::Request;
use crate::connection::Connection;
use crate::parser::Words;
use crate::reply::{Blocked, Reply, Result};
use crate::store::Watch;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use tokio::time::Instant;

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
    pub async fn run_blocking(&mut self, mut words: Words, writes: bool) -> Result {
        let (start, mut changes) = (Instant::now(), None);
        loop {
            let Blocked {
                keys,
                timeout_ms,
                resolved,
            } = match self.call(Request::Command(words.clone()), writes).await? {
                Reply::Blocked(blocked) => *blocked,
                reply => return Ok(reply),
            };
            words.splice(words.len() - resolved.len().., resolved);
            let deadline = start
                .checked_add(Duration::from_millis(timeout_ms))
                .filter(|_| timeout_ms > 0);
            let (names, versions): (Vec<_>, Vec<_>) = keys
                .into_iter()
                .map(|Watch(name, version)| (name, version))
                .unzip();
            let (unchanged, dispatcher) = (Reply::from_iter(versions), self.bind().await?.dispatcher);
            let changes = changes.get_or_insert_with(|| dispatcher.changes());
            let _waiting = Waiting::new(&self.server.metrics.blocked_clients);
            self.closing |= self.flush().await.is_err();
            // Reading the versions needs no write lock, and shares a batch with the other waiting clients.
            while self.call(Request::Versions(names.clone()), false).await? == unchanged {
                if !self.wait_for_change(changes, deadline).await {
                    return Ok(Reply::NilArray);
                }
            }
            if self.closing || deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Ok(Reply::NilArray);
            }
        }
    }
}
