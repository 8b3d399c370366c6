//! The persistent state of scrubs: the last result, the progress of the current run, and the schedule.
//!
//! An invalid file does not prevent a start; the interval then restarts.

use crate::directory::write_private;
use crate::due::{SETTLE, after, is_ahead};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::time::Duration;
use stead_client::wire;
use stead_event::Timestamp;
use stead_runtime::Mirror;

/// The file's name in the data directory.
const FILE: &str = "scrub.json";
/// Damaged blocks that are named at most; the log names all.
pub(super) const NAMED: usize = 1000;

/// The file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScrubHistory {
    /// When the last complete run ended; before the first, when the node was started first.
    pub since: Timestamp,
    /// The result of that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<wire::Scrubbed>,
    /// A run that has not read everything yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<Part>,
}

/// The progress of an unfinished run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Part {
    /// The next pack.
    pub next: u32,
    /// The result for the earlier packs.
    pub found: wire::Scrubbed,
}

impl ScrubHistory {
    /// Reads the file.
    pub fn load(data: &Path, now: Timestamp) -> Self {
        let kept: Option<Self> = crate::state_file::read_json(&data.join(FILE));
        kept.unwrap_or(Self { since: now, found: None, part: None })
    }

    /// Restarts the interval if the saved time is in the future. Returns whether it did.
    pub fn correct(&mut self, now: Timestamp, uptime: Duration) -> bool {
        let is_ahead = is_ahead(self.since, now, uptime);
        if is_ahead {
            self.since = now;
        }
        is_ahead
    }

    /// Writes the file.
    pub fn write(&self, data: &Path, mirror: &Mirror) -> io::Result<()> {
        write_private(mirror, &data.join(FILE), &serde_json::to_vec(self)?)
    }

    /// A complete run ended now.
    pub fn end(&mut self, now: Timestamp, mut found: wire::Scrubbed) {
        found.damaged.truncate(NAMED);
        *self = Self { since: now, found: Some(found), part: None };
    }

    /// The start of the next scheduled run. `share` delays it, so that the nodes do not all scrub at once.
    pub fn due(&self, period: Duration, share: f64, up: Timestamp) -> Timestamp {
        let settled = after(up, (period / 1000).min(SETTLE).mul_f64(1.0 + share));
        match self.part {
            Some(_) => settled,
            None => settled.max(after(self.since, period.mul_f64(1.0 + share / 100.0))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const MONTH: Duration = Duration::from_secs(720 * 3600);
    const NOW: Timestamp = Timestamp::from_micros(1_795_132_800_000_000);

    fn at(hours: u32) -> Timestamp {
        after(NOW, HOUR * hours)
    }

    fn new() -> ScrubHistory {
        ScrubHistory::load(Path::new("/nowhere"), NOW)
    }

    #[test]
    fn the_first_run_is_a_whole_period_after_the_first_start_however_often_the_node_is_restarted() {
        let kept = new();
        for up in [0, 168, 336, 504, 719] {
            assert_eq!(kept.due(MONTH, 0.0, at(up)), at(720), "{up}");
        }
        let last = kept.due(MONTH, 1.0, NOW);
        assert!(last > at(727) && last < at(728), "{last}");
    }

    #[test]
    fn what_is_due_or_was_interrupted_begins_soon_after_a_start_and_not_at_it() {
        let mut kept = new();
        let soon = |due: Timestamp, up| due > at(up) && due < at(up + 1);
        assert!(soon(kept.due(MONTH, 0.5, at(2000)), 2000));
        kept.part = Some(Part::default());
        assert!(soon(kept.due(MONTH, 0.5, at(3)), 3));
        kept.end(at(4), wire::Scrubbed::default());
        assert_eq!(kept.due(MONTH, 0.0, at(3)), at(724));
    }

    #[test]
    fn what_is_written_down_is_read_back_and_neither_rubbish_nor_the_future_counts() {
        let data = tempfile::tempdir().unwrap();
        let mut kept = new();
        kept.end(at(1), wire::Scrubbed::default());
        kept.part = Some(Part { next: 7, ..Part::default() });
        kept.write(data.path(), &Mirror::NONE).unwrap();
        let again = ScrubHistory::load(data.path(), at(2));
        assert_eq!((again.since, again.part.unwrap().next), (at(1), 7));
        assert!(again.found.is_some());
        let mut early = ScrubHistory::load(data.path(), NOW);
        assert!(!early.correct(NOW, HOUR / 2) && early.since == at(1), "the clock of now may be behind");
        assert!(early.correct(NOW, HOUR) && early.since == NOW, "the clock was ahead");
        std::fs::write(data.path().join(FILE), "rubbish").unwrap();
        assert_eq!(ScrubHistory::load(data.path(), at(9)).since, at(9));
    }
}
