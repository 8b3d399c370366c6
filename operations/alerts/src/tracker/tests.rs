//! Alert decisions over simulated time.

use super::*;
use stead_module::health;

const NONE: [&str; 0] = [];

#[derive(Default)]
struct Cluster {
    tracker: Tracker,
    ledger: Ledger,
    elapsed: Duration,
    leader: usize,
    settings: Settings,
}

impl Cluster {
    /// Returns the notifications of a period. Each character of `states` is one member's result: `o`k, `w`arn, `f`ail,
    /// `-` if it does not run the check, or `x` if it is offline.
    fn run(&mut self, check: &str, states: &str, seconds: u32) -> Vec<String> {
        let mut sent = Vec::new();
        for _ in 0..seconds {
            self.elapsed += Duration::from_secs(1);
            let members = states.chars().enumerate().map(|(index, state)| Member {
                id: NodeId(index.to_string()),
                name: index.to_string(),
                leader: index == self.leader,
                offline: state == 'x',
                complete: state != 'x',
                checks: match state {
                    'o' => vec![health::ok(check, "")],
                    'w' => vec![health::warn(check, format!("{:?}", self.elapsed), "")],
                    'f' => vec![health::fail(check, "", "")],
                    _ => Vec::new(),
                },
            });
            let round = Round {
                members: members.collect(),
                elapsed: self.elapsed,
                now: Timestamp::default(),
                newest_receiver: 1,
            };
            self.tracker.update(&mut self.ledger, &round, &self.settings);
            let pending = self.ledger.pending(1);
            sent.extend(pending.0.values().map(|entry| match entry.is_firing() {
                true => format!("{:?} {}", entry.alert.severity, entry.alert.nodes.concat()),
                false => "Resolved".to_owned(),
            }));
            self.ledger.merge(pending);
        }
        sent
    }
}

#[test]
fn only_lasting_deterioration_and_recovery_notify() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("disk", "fff", 10), NONE);
    assert_eq!(cluster.run("disk", "ooo", 100), NONE);
    assert_eq!(cluster.run("disk", "wwo", 100), ["Warning 01"]);
    assert_eq!(cluster.run("disk", "www", 100), ["Warning 012"]);
    assert_eq!(cluster.run("disk", "wfw", 100), ["Critical 012"]);
    assert_eq!(cluster.run("disk", "owo", 100), NONE);
    assert_eq!(cluster.run("disk", "ooo", 200), ["Resolved"]);
    assert_eq!(cluster.ledger.pending(2), Ledger::default(), "a new receiver gets no old notices");
}

#[test]
fn a_silent_node_does_not_recover_until_it_is_removed() {
    let mut cluster = Cluster { leader: 2, ..Cluster::default() };
    assert_eq!(cluster.run("disk", "owf", 20), ["Critical 12"]);
    cluster.leader = 0;
    for states in ["owx", "owf", "oox"] {
        assert_eq!(cluster.run("disk", states, 1000), NONE);
    }
    assert_eq!(cluster.run("disk", "oo", 100), ["Resolved"]);
}

#[test]
fn a_check_of_the_leader_survives_an_election() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("mirror", "w--", 20), ["Warning 0"]);
    cluster.leader = usize::MAX;
    assert_eq!(cluster.run("mirror", "---", 1000), NONE);
    cluster.leader = 1;
    assert_eq!(cluster.run("mirror", "x--", 1000), NONE);
    assert_eq!(cluster.run("mirror", "xw-", 30), NONE);
    assert_eq!(cluster.run("mirror", "xo-", 100), ["Resolved"]);
}

#[test]
fn a_check_that_disappears_resolves_slowly() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("packs", "-w-", 20), ["Warning 1"]);
    assert_eq!(cluster.run("packs", "---", 200), NONE);
    assert_eq!(cluster.run("packs", "---", 100), ["Resolved"]);
}

#[test]
fn each_further_offline_node_alerts_unless_ignored() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("nodes", "wwwwx", 20), ["Warning 4"]);
    assert_eq!(cluster.run("nodes", "wwwxx", 20), ["Warning 34"]);
    cluster.settings.ignore.push("nodes".into());
    assert_eq!(cluster.run("nodes", "wwxxx", 20), NONE);
}

#[test]
fn the_delay_of_an_offline_node_counts_from_its_last_response() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("nodes", "ooo", 100), NONE);

    // A restart, which the check reports for longer than it lasts.
    assert_eq!(cluster.run("nodes", "oox", 5), NONE);
    assert_eq!(cluster.run("nodes", "wwx", 7), NONE);
    assert_eq!(cluster.run("nodes", "wwo", 6), NONE);
    assert_eq!(cluster.run("nodes", "ooo", 100), NONE);

    assert_eq!(cluster.run("nodes", "oox", 12), NONE);
    assert_eq!(cluster.run("nodes", "wwx", 3), ["Warning 2"]);
}

#[test]
fn separate_outages_get_separate_alerts() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.run("nodes", "wxw", 20), ["Warning 1"]);
    assert_eq!(cluster.run("nodes", "ooo", 50), NONE);
    assert_eq!(cluster.run("nodes", "wwx", 20), ["Resolved", "Warning 2"]);
}

#[test]
fn flapping_is_damped() {
    let mut cluster = Cluster::default();
    let cycle = |_| cluster.run("clock", "w", 30).len() + cluster.run("clock", "o", 150).len();
    assert_eq!((0..100).map(cycle).sum::<usize>(), 5);
}

#[test]
fn ledgers_converge_after_a_partition() {
    let (mut left, mut right) = (Cluster::default(), Cluster::default());
    left.run("nodes", "wwx", 20);
    right.run("nodes", "xxw", 20);
    right.run("consensus", "xxf", 20);
    let before = left.ledger.clone();
    left.ledger.merge(right.ledger.clone());
    right.ledger.merge(before);
    assert_eq!(left.ledger, right.ledger);
    assert_eq!(left.run("consensus", "ooo", 100), ["Resolved"]);
}
