//! Chooses the sender, which polls all members and delivers the notifications.

use crate::message::Message;
use crate::receivers::Receiver;
use crate::service::Alerts;
use crate::tracker::{Member, Round, Tracker};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use stead_module::roles::Election;
use stead_runtime::Backoff;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A member starts polling when no member with a lower id has polled it for this long.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(6);
const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(60));

pub(crate) async fn run(alerts: Arc<Alerts>) {
    let context = alerts.host.context();
    let election = Election::new("alerts");
    let mut sender = None;
    loop {
        let position = alerts.load_receivers();
        alerts.save().await;
        let receivers = alerts.state.lock().receivers.clone();
        let outranked = alerts.outranked.lock().is_some_and(|at| at.elapsed() < TAKEOVER_TIMEOUT);
        if receivers.is_empty() || outranked || alerts.host.cluster().is_removed() {
            election.withdraw();
            sender = None;
        } else {
            alerts.in_round.store(true, Ordering::SeqCst);
            poll(&alerts, &election, &mut sender, &receivers).await;
            alerts.in_round.store(false, Ordering::SeqCst);
        }
        alerts.is_sender.store(sender.is_some(), Ordering::Relaxed);
        *alerts.errors.lock() = sender.as_ref().map(Sender::errors).unwrap_or_default();
        if receivers.is_empty() {
            context.tail.wait_past(&context.tenant, position).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn poll(alerts: &Alerts, election: &Election, sender: &mut Option<Sender>, receivers: &[Receiver]) {
    let context = alerts.host.context();
    let (mut reports, nodes) = tokio::join!(alerts.sync(), alerts.host.cluster().nodes());
    let peers = || {
        reports
            .iter()
            .filter(|(id, _)| **id != context.node)
            .filter_map(|(id, report)| Some((id, report.as_ref()?)))
    };
    let candidates = peers().filter(|(_, report)| report.has_receivers).map(|(id, _)| id);
    if election.elect(candidates.chain([&context.node])) != Some(&context.node) {
        *sender = None;
        return;
    }
    // The previous sender must finish its deliveries first.
    if sender.is_none() && peers().any(|(_, report)| report.in_round) {
        return;
    }

    // A successor continues from its predecessor's last poll, so that the takeover does not delay the alert about it.
    let last_poll = alerts.outranked.lock().filter(|at| at.elapsed() < 3 * TAKEOVER_TIMEOUT);
    let sender = sender.get_or_insert_with(|| Sender {
        started: last_poll.unwrap_or_else(|| context.clock.instant()),
        tracker: Tracker::default(),
        retries: BTreeMap::new(),
    });
    let members = nodes.into_iter().map(|node| {
        let offline = !reports.contains_key(&node.node) && node.up != Some(true) && !node.asleep;
        let report = reports.remove(&node.node).flatten();
        Member {
            name: if node.label.is_empty() { node.node.short().to_string() } else { node.label },
            id: node.node,
            leader: node.leader,
            offline,
            complete: report.as_ref().is_some_and(|report| report.complete),
            checks: report.map(|report| report.checks).unwrap_or_default(),
        }
    });
    let round = Round {
        members: members.collect(),
        elapsed: sender.started.elapsed(),
        now: context.now(),
        newest_receiver: receivers.iter().map(|receiver| receiver.id).max().unwrap_or(0),
    };
    let settings = alerts.host.settings().unwrap_or_default();
    sender.tracker.update(&mut alerts.state.lock().ledger, &round, &settings);
    // Just after a restart, members with a newer ledger may not be connected yet.
    if round.elapsed >= POLL_INTERVAL {
        sender.deliver(alerts, receivers).await;
    }
}

struct Sender {
    started: Instant,
    tracker: Tracker,
    /// By receiver name.
    retries: BTreeMap<String, Retry>,
}

struct Retry {
    failed_at: Instant,
    failures: u32,
    backoff: Duration,
    error: String,
}

impl Sender {
    fn errors(&self) -> BTreeMap<String, String> {
        self.retries.iter().map(|(name, retry)| (name.clone(), retry.error.clone())).collect()
    }

    async fn deliver(&mut self, alerts: &Alerts, receivers: &[Receiver]) {
        let attempts = receivers.iter().map(|receiver| {
            let retry = self.retries.remove(&receiver.name);
            async move { Some((receiver.name.clone(), notify(alerts, receiver, retry).await?)) }
        });
        self.retries = join_all(attempts).await.into_iter().flatten().collect();
    }
}

/// Sends a receiver's pending alerts as one message. Returns the next retry if they are still pending.
async fn notify(alerts: &Alerts, receiver: &Receiver, retry: Option<Retry>) -> Option<Retry> {
    let pending = alerts.state.lock().ledger.pending(receiver.id);
    if pending.0.is_empty() {
        return None;
    }
    if retry.as_ref().is_some_and(|retry| retry.failed_at.elapsed() < retry.backoff) {
        return retry;
    }
    let message = Message::new(pending.0.values().map(|entry| entry.alert.clone()).collect());
    if let Err(error) = alerts.send(receiver, &message).await {
        tracing::warn!(receiver = receiver.name, error, "cannot deliver an alert");
        let failures = retry.map_or(1, |retry| retry.failures + 1);
        return Some(Retry {
            failures,
            failed_at: alerts.host.context().clock.instant(),
            backoff: BACKOFF.delay(failures, &alerts.host.context().rng),
            error,
        });
    }
    tracing::info!(receiver = receiver.name, title = message.title, "alert delivered");
    alerts.state.lock().ledger.merge(pending);
    alerts.sync().await;
    None
}
