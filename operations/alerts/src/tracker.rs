//! Decides when a check fires or resolves. Performs no I/O.

#[cfg(test)]
mod tests;

use crate::Settings;
use crate::ledger::{Alert, Entry, Ledger, Severity, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stead_event::{NodeId, Position, Timestamp};
use stead_module::health::{Check, Verdict};

const NODES: &str = "nodes";
/// Checks that describe the cluster, regardless of the node that runs them.
const CLUSTER_WIDE: [&str; 5] = [NODES, "consensus", "replication", "blocks", "redundancy"];
/// Repeats the checks of other members.
const PEERS: &str = "peers";
/// A check that has disappeared may only be waiting for its first result, so it resolves this much more slowly.
const ABSENT_FACTOR: u32 = 4;
const FLAP_WINDOW: Duration = Duration::from_secs(3600);
/// After a longer gap between two rounds, a member's outage counts as having begun this long before the second.
const MAX_GAP: Duration = Duration::from_secs(10);
const MAX_DOUBLINGS: u32 = 5;
const MAX_MESSAGE_BYTES: usize = 1000;

pub(crate) struct Member {
    pub id: NodeId,
    pub name: String,
    pub leader: bool,
    /// Unreachable and not asleep.
    pub offline: bool,
    /// Empty if the results are unknown.
    pub checks: Vec<Check>,
    /// Whether `checks` is the member's full list.
    pub complete: bool,
}

impl Member {
    fn runs(&self, name: &str) -> bool {
        self.checks.iter().any(|check| check.name == name)
    }

    fn failures(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.verdict != Verdict::Ok && check.name != PEERS)
    }
}

/// The result of polling all members.
pub(crate) struct Round {
    pub members: Vec<Member>,
    /// Monotonic time, for all decisions.
    pub elapsed: Duration,
    /// Wall time, only for display.
    pub now: Timestamp,
    pub newest_receiver: Position,
}

impl Round {
    /// The alert for a check, if it fails on any member.
    fn problem(&self, name: &str) -> Option<Entry> {
        let failures =
            self.members.iter().flat_map(|member| member.failures().map(move |check| (member, check)));
        let failures: Vec<_> = failures.filter(|(_, check)| check.name == name).collect();
        let (_, worst) = failures.iter().max_by_key(|(member, check)| (check.verdict, member.leader))?;
        let cluster_wide = CLUSTER_WIDE.contains(&name);
        let affected = self.members.iter().filter(|member| match name {
            NODES => member.offline,
            _ => !cluster_wide && member.failures().any(|check| check.name == name),
        });
        let mut message = worst.message.clone();
        if !cluster_wide && failures.iter().any(|(_, check)| check.message != message) {
            let lines = failures.iter().map(|(member, check)| format!("{}: {}", member.name, check.message));
            message = lines.collect::<Vec<_>>().join("; ");
        }
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        Some(Entry {
            revision: 0,
            alert: Alert {
                check: name.to_owned(),
                status: Status::Firing,
                severity: if worst.verdict == Verdict::Fail { Severity::Critical } else { Severity::Warning },
                nodes: affected.clone().map(|member| member.name.clone()).collect(),
                message,
                next: worst.next.clone(),
                since: self.now,
            },
            affected: affected.map(|member| member.id.clone()).collect(),
            follows_leader: !cluster_wide
                && self.members.iter().any(|member| member.complete && !member.leader)
                && self.members.iter().all(|member| member.runs(name) == member.leader),
            newest_receiver: self.newest_receiver,
            delivered: BTreeSet::new(),
        })
    }

    /// Whether a member's silence hides the result of a check. A removed member hides nothing.
    fn is_unknown(&self, id: &NodeId, name: &str) -> bool {
        self.members.iter().any(|member| member.id == *id && !member.complete && name != NODES)
    }

    /// The evidence that an alert is over, given that no member reports its problem.
    fn recovery(&self, entry: &Entry) -> Option<Change> {
        let name = entry.alert.check.as_str();
        let members = || self.members.iter();
        let (passes, known) = if CLUSTER_WIDE.contains(&name) {
            // One failing cluster-wide check can prevent the others from running.
            let blocked =
                members().flat_map(Member::failures).any(|check| CLUSTER_WIDE.contains(&&*check.name));
            (members().any(|member| member.runs(name)), !blocked && members().any(|member| member.complete))
        } else {
            let known = !entry.affected.iter().any(|id| self.is_unknown(id, name));
            if entry.follows_leader {
                let leader = members().find(|member| member.leader && member.complete)?;
                (leader.runs(name), known)
            } else {
                let mut affected = members().filter(|member| entry.affected.contains(&member.id));
                (affected.all(|member| member.runs(name)), known)
            }
        };
        passes.then_some(Change::Passed).or(known.then_some(Change::Absent))
    }

    fn resolve(&self, active: &Entry) -> Entry {
        let mut resolved = active.clone();
        resolved.alert.status = Status::Resolved;
        resolved.newest_receiver = self.newest_receiver;
        resolved.delivered.clear();
        resolved
    }

    /// The next state of a check's entry, if it differs from the active one.
    fn change(&self, name: &str, active: Option<&Entry>) -> Option<(Change, Entry)> {
        let Some(mut next) = self.problem(name) else {
            let resolved = self.resolve(active?);
            return Some((self.recovery(&resolved)?, resolved));
        };
        let Some(active) = active else {
            return Some((Change::Worse, next));
        };

        let has_outages = name == NODES && !active.affected.is_empty() && !next.affected.is_empty();
        if has_outages && next.affected.is_disjoint(&active.affected) {
            return Some((Change::Superseded, self.resolve(active)));
        }

        next.alert.since = active.alert.since;
        let moved = active.follows_leader && next.follows_leader;
        let spread = !moved && !next.affected.is_subset(&active.affected);
        let silent: Vec<_> =
            active.affected.iter().filter(|id| !moved && self.is_unknown(id, name)).collect();
        if !silent.is_empty() {
            next.affected.extend(silent.into_iter().cloned());
            next.alert.severity = next.alert.severity.max(active.alert.severity);
        }
        if spread || next.alert.severity > active.alert.severity {
            return Some((Change::Worse, next));
        }
        next.delivered = active.delivered.clone();
        let differs = next.affected != active.affected || next.alert.severity != active.alert.severity;
        differs.then_some((Change::Better, next))
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Change {
    /// The problem is new, more severe, or affects another node.
    Worse,
    /// The problem has shrunk or moved with the leader. This is recorded without a notification.
    Better,
    Passed,
    Absent,
    /// The alert's nodes are back, and others are offline. It resolves at once, so that they get their own alert.
    Superseded,
}

/// Applies a change to the ledger once it has lasted long enough.
#[derive(Default)]
pub(crate) struct Tracker {
    /// Changes that are waiting, and when they were first seen.
    waiting: BTreeMap<String, (Change, Duration)>,
    /// The number of recent recoveries of each check, and the time of the last.
    flaps: BTreeMap<String, (u32, Duration)>,
    /// The members that are offline, and when each was last seen.
    outages: BTreeMap<NodeId, Duration>,
    previous_round: Duration,
}

impl Tracker {
    pub fn update(&mut self, ledger: &mut Ledger, round: &Round, settings: &Settings) {
        self.record_outages(round);

        let failing = round.members.iter().flat_map(Member::failures).map(|check| &check.name);
        let names: BTreeSet<_> = failing.chain(ledger.firing().map(|alert| &alert.check)).cloned().collect();
        let waiting = std::mem::take(&mut self.waiting);
        self.flaps.retain(|name, (_, last)| names.contains(name) || round.elapsed - *last < FLAP_WINDOW);
        for name in names {
            let previous = ledger.0.get(&name);
            let active = previous.filter(|entry| entry.is_firing());
            let Some((change, mut entry)) = round.change(&name, active) else {
                continue;
            };
            let flaps = self.flaps.get(&name).map_or(0, |(count, _)| *count);
            let recovery = Duration::from_secs(settings.recovery_seconds << flaps.min(MAX_DOUBLINGS));
            let delay = match change {
                Change::Worse if settings.ignore.contains(&name) => continue,
                Change::Worse => Duration::from_secs(settings.delay_seconds),
                Change::Better | Change::Passed => recovery,
                Change::Absent => recovery * ABSENT_FACTOR,
                Change::Superseded => Duration::ZERO,
            };
            let since = waiting.get(&name).filter(|(waiting, _)| *waiting == change);
            let since = since.map_or(round.elapsed, |(_, since)| *since);
            // The check notices an outage only after an election and several polls, which count towards the delay.
            let outage = self.first_new_outage(active).filter(|_| name == NODES && change == Change::Worse);
            if round.elapsed - outage.map_or(since, |outage| outage.min(since)) < delay {
                self.waiting.insert(name, (change, since));
                continue;
            }
            if change != Change::Worse {
                self.flaps.insert(name.clone(), (flaps + 1, round.elapsed));
            }
            entry.revision = previous.map_or(1, |previous| previous.revision + 1);
            ledger.0.insert(name, entry);
        }
    }

    fn record_outages(&mut self, round: &Round) {
        let last_seen = self.previous_round.max(round.elapsed.saturating_sub(MAX_GAP));
        let known = std::mem::take(&mut self.outages);

        for member in round.members.iter().filter(|member| member.offline) {
            self.outages.insert(member.id.clone(), known.get(&member.id).copied().unwrap_or(last_seen));
        }
        self.previous_round = round.elapsed;
    }

    /// The start of the longest outage that the active alert does not cover.
    fn first_new_outage(&self, active: Option<&Entry>) -> Option<Duration> {
        let is_new = |id: &NodeId| active.is_none_or(|entry| !entry.affected.contains(id));
        self.outages.iter().filter(|(id, _)| is_new(id)).map(|(_, since)| *since).min()
    }
}
