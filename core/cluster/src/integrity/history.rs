//! The runs of a data directory, and the rule that tells whether it contains a state that a peer observed.
//!
//! A start counter is not enough: a copy overtakes it by restarting in isolation, and a snapshot of a running node
//! shares it. So each run has a random id and records where the Raft log ended when it began.

use crate::reports::Observation;
use serde::{Deserialize, Serialize};

/// Runs kept. Older observations are checked by log index only.
const MAX_RUNS: usize = 1024;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Run {
    start: u64,
    id: u64,
    initial_index: u64,
}

/// The runs of this data directory, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    runs: Vec<Run>,
    /// Earlier runs were dropped or lost.
    truncated: bool,
    /// The log has reached this index, even if a snapshot install has truncated it since.
    pub high_water_mark: u64,
}

impl History {
    /// Replaces a corrupt history.
    pub fn lost() -> Self {
        Self { truncated: true, ..Self::default() }
    }

    pub fn begin_run(&mut self, start: u64, id: u64, last_index: u64) {
        let initial_index = last_index.max(self.high_water_mark);
        self.runs.push(Run { start, id, initial_index });
        if self.runs.len() > MAX_RUNS {
            self.runs.remove(0);
            self.truncated = true;
        }
    }

    /// Whether this directory, whose log now ends at `last_index`, descends from the observed state.
    pub fn contains(&self, seen: &Observation, member: u64, last_index: u64) -> bool {
        if seen.member != member {
            return seen.member < member;
        }
        let predates_history = self.runs.first().is_some_and(|first| seen.start < first.start);
        let next_run = match self.runs.iter().position(|run| run.id == seen.run) {
            Some(position) => self.runs.get(position + 1),
            None if self.truncated && predates_history => self.runs.first(),
            None => return false,
        };
        let last_index = last_index.max(self.high_water_mark);
        seen.index <= next_run.map_or(last_index, |run| run.initial_index) && seen.acknowledged <= last_index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEN: Observation = Observation { member: 2, start: 1, run: 77, index: 50, acknowledged: 0 };

    /// A history with these runs, each an id and an initial index.
    fn history(runs: impl IntoIterator<Item = (u64, u64)>) -> History {
        let mut history = History::default();
        for (start, (id, index)) in (1..).zip(runs) {
            history.begin_run(start, id, index);
        }
        history
    }

    #[test]
    fn restarts_neither_hide_a_rollback_nor_look_like_one() {
        for restarts in [1, 5, 2 * MAX_RUNS as u64] {
            let restarted_at =
                |index| history([(77, 10)].into_iter().chain((0..restarts).map(|n| (100 + n, index))));
            assert!(restarted_at(50).contains(&SEEN, 2, 50));
            assert!(!restarted_at(49).contains(&SEEN, 2, 49));
            assert!(!restarted_at(49).contains(&SEEN, 2, 900), "a sole voter can write on its own");
        }
    }

    #[test]
    fn a_copy_lacks_the_observed_run_whatever_its_start_count() {
        assert!(!history([(1, 50), (2, 50), (3, 50)]).contains(&SEEN, 2, 50));
    }

    #[test]
    fn a_resumed_memory_snapshot_lacks_entries() {
        let resumed = history([(77, 10)]);
        assert!(resumed.contains(&SEEN, 2, 50));
        assert!(!resumed.contains(&SEEN, 2, 49));
        assert!(!resumed.contains(&Observation { acknowledged: 51, ..SEEN }, 2, 50));
    }

    #[test]
    fn a_crash_during_a_snapshot_install_is_not_a_rollback() {
        let mut history = history([(77, 10)]);
        history.high_water_mark = 60;
        assert!(history.contains(&SEEN, 2, 40));
        history.begin_run(2, 78, 40);
        assert!(history.contains(&SEEN, 2, 40));
    }

    #[test]
    fn a_corrupt_history_falls_back_to_the_index() {
        for (index, accepted) in [(50, true), (49, false)] {
            let mut history = History::lost();
            history.begin_run(2, 78, index);
            assert_eq!(history.contains(&SEEN, 2, index), accepted);
        }
    }

    #[test]
    fn a_key_that_joins_again_supersedes_its_old_directory() {
        assert!(history([(5, 0)]).contains(&SEEN, 3, 0));
        assert!(!history([(77, 50)]).contains(&SEEN, 1, 50));
    }
}
