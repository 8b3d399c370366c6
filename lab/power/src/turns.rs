//! Waking nodes group by group: whose turn it is now, and which node sees to it.
//!
//! Pure: time is given. Promises: the groups are those of [`start_plan`], computed anew for each from who is up by then; a
//! group has its time to settle before the next is woken. Who does not come is woken three times, and then named.

use crate::restart::{Circuit, StartStep, Starter, start_plan};
use crate::shutdown::PlanError;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a node is woken at most.
const TIMES: u32 = 3;
/// How long a node may take to come: old servers test their memory for minutes.
const PATIENCE: Duration = Duration::from_secs(180);

/// Whose turn it is.
#[derive(Clone, Debug, PartialEq)]
pub enum Turn {
    /// These are to be woken now.
    Wake(StartStep),
    /// Nobody's yet.
    Wait,
    /// Nobody's any more; these did not come.
    Over(Vec<String>),
}

/// The nodes behind one breaker, while they are woken.
#[derive(Clone, Debug)]
pub struct Turns {
    settle: Duration,
    /// How often each was woken, and when last.
    woken: BTreeMap<String, (u32, Duration)>,
}

impl Turns {
    /// Nobody woken yet; a group draws what it draws for good after `settle`.
    pub fn new(settle: Duration) -> Self {
        Self { settle, woken: BTreeMap::new() }
    }

    /// Whose turn it is at `now`, a time since any fixed moment, with `away` those that are still to come and `circuit`
    /// what the others draw. Who is named counts as woken.
    ///
    /// # Errors
    /// As [`start_plan`].
    pub fn next(&mut self, away: &[Starter], circuit: Circuit, now: Duration) -> Result<Turn, PlanError> {
        let since = |last: Duration| now.saturating_sub(last);
        if self.woken.values().any(|(_, last)| since(*last) < self.settle) {
            return Ok(Turn::Wait);
        }
        let tried = |node: &Starter| self.woken.get(&node.name).copied();
        let is_new = |node: &&Starter| tried(node).is_none();
        let is_late = |node: &&Starter| {
            tried(node).is_some_and(|(times, last)| times < TIMES && since(last) >= PATIENCE)
        };
        let mut due: Vec<Starter> = away.iter().filter(is_new).cloned().collect();
        if due.is_empty() {
            due = away.iter().filter(is_late).cloned().collect();
        }
        if due.is_empty() {
            let may_come = |node: &Starter| tried(node).is_some_and(|(_, last)| since(last) < PATIENCE);
            return Ok(match away.iter().any(may_come) {
                true => Turn::Wait,
                false => Turn::Over(away.iter().map(|node| node.name.clone()).collect()),
            });
        }
        // Who was woken and does not answer yet may draw power all the same, also one that is woken again.
        let coming = away.iter().filter(|node| tried(node).is_some());
        let drawn_watts = circuit.drawn_watts + coming.map(|node| node.run_watts).sum::<f64>();
        let steps = start_plan(&due, Circuit { drawn_watts, ..circuit }, 0)?;
        let Some(step) = steps.into_iter().next() else {
            return Ok(Turn::Wait);
        };
        for name in &step.nodes {
            let times = self.woken.get(name).map_or(0, |(times, _)| *times);
            self.woken.insert(name.clone(), (times + 1, now));
        }
        Ok(Turn::Wake(step))
    }
}

/// Whether this node wakes those that stopped with it: whoever leads does, where it is one of them, else the first of them
/// that answers. Needs nobody's leave, so that it goes on before there is a quorum. Two that do not see each other may both;
/// a machine that runs is not changed by being woken.
pub fn sees_to_it(
    own: &str,
    leader: Option<&str>,
    stopped: &BTreeSet<String>,
    answer: &BTreeSet<String>,
) -> bool {
    let leads =
        leader.filter(|leader| stopped.contains(*leader) && (*leader == own || answer.contains(*leader)));
    let first = || {
        let mut up = stopped.iter().filter(|node| *node == own || answer.contains(*node));
        up.next().map(String::as_str)
    };
    leads.or_else(first) == Some(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SETTLE: Duration = Duration::from_secs(30);

    fn starter(name: &str, votes: bool, start_watts: f64, run_watts: f64) -> Starter {
        Starter { name: name.to_owned(), value: 0, votes, start_watts, run_watts }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn names(turn: Turn) -> Vec<String> {
        match turn {
            Turn::Wake(step) => step.nodes,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn who_does_not_come_is_woken_three_times_and_then_named() {
        let circuit = Circuit { limit_watts: 100.0, drawn_watts: 0.0 };
        let (a, dead) = (starter("a", true, 60.0, 20.0), starter("dead", false, 60.0, 20.0));
        let mut turns = Turns::new(SETTLE);
        let both = [a, dead.clone()];
        assert_eq!(names(turns.next(&both, circuit, at(0)).unwrap()), ["a"]);
        assert_eq!(turns.next(&both, circuit, at(29)).unwrap(), Turn::Wait);
        // It answers now, or it does not yet: it draws the same.
        assert_eq!(names(turns.next(&both, circuit, at(30)).unwrap()), ["dead"]);
        let left = [dead];
        assert_eq!(turns.next(&left, circuit, at(100)).unwrap(), Turn::Wait);
        for again in [210, 390] {
            assert_eq!(names(turns.next(&left, circuit, at(again)).unwrap()), ["dead"]);
        }
        assert_eq!(turns.next(&left, circuit, at(569)).unwrap(), Turn::Wait);
        let over = turns.next(&left, circuit, at(570)).unwrap();
        assert_eq!(over, Turn::Over(vec!["dead".into()]));
        assert_eq!(turns.next(&[], circuit, at(571)).unwrap(), Turn::Over(Vec::new()));
    }

    proptest! {
        #[test]
        fn groups_stay_below_the_limit_and_apart(
            facts in prop::collection::vec((any::<bool>(), 1.0..300.0, 1.0..200.0, 1u64..400), 1..8),
            limit in 50.0..1000.0,
        ) {
            let nodes: Vec<(Starter, u64)> = facts
                .iter()
                .enumerate()
                .map(|(n, (votes, start, run, takes))| (starter(&format!("n{n}"), *votes, *start, *run), *takes))
                .collect();
            let mut turns = Turns::new(SETTLE);
            let mut woken: BTreeMap<String, u64> = BTreeMap::new();
            let mut last = None;
            for second in (0..3600).step_by(5) {
                let is_up = |(node, takes): &(Starter, u64)| woken.get(&node.name).is_some_and(|at| at + takes <= second);
                let away: Vec<Starter> = nodes.iter().filter(|node| !is_up(node)).map(|(node, _)| node.clone()).collect();
                let drawn: f64 = nodes.iter().filter(|node| is_up(node)).map(|(node, _)| node.run_watts).sum();
                let circuit = Circuit { limit_watts: limit, drawn_watts: drawn };
                match turns.next(&away, circuit, at(second)).unwrap() {
                    Turn::Wait => {}
                    Turn::Over(left) => {
                        prop_assert!(left.is_empty(), "{:?} came in time", left);
                        prop_assert_eq!(woken.len(), nodes.len());
                        return Ok(());
                    }
                    Turn::Wake(step) => {
                        prop_assert!(last.is_none_or(|last| second - last >= SETTLE.as_secs()));
                        last = Some(second);
                        // Counted anew: who was woken before runs, whether it answers or not.
                        let draws = |(node, _): &&(Starter, u64)| match step.nodes.contains(&node.name) {
                            true => node.start_watts.max(node.run_watts),
                            false if woken.contains_key(&node.name) => node.run_watts,
                            false => 0.0,
                        };
                        let sum: f64 = nodes.iter().map(|node| draws(&node)).sum();
                        prop_assert!(sum <= limit + 1e-6 || step.nodes.len() == 1, "{} W of {}", sum, limit);
                        for name in step.nodes {
                            woken.entry(name).or_insert(second);
                        }
                    }
                }
            }
            prop_assert!(false, "it never ended");
        }

        #[test]
        fn one_of_those_that_see_each_other_sees_to_it(up in prop::collection::btree_set(0u8..6, 1..6), leader in 0u8..8) {
            let name = |n: &u8| format!("n{n}");
            let stopped: BTreeSet<String> = (0..6).map(|n| name(&n)).collect();
            let up: BTreeSet<String> = up.iter().map(name).collect();
            let leader = name(&leader);
            for leader in [None, Some(leader.as_str())] {
                let count = up.iter().filter(|own| sees_to_it(own, leader, &stopped, &up)).count();
                prop_assert_eq!(count, 1);
            }
        }
    }
}
