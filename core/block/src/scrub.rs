//! Options and results of a scrub, for all backends.

use std::time::Duration;
use stead_event::Cid;
use stead_runtime::Shutdown;

/// How fast to scrub, and when to stop.
#[derive(Clone, Debug, Default)]
pub struct ScrubOptions {
    /// At most so many bytes a second; no limit where `None`.
    pub bytes_per_second: Option<u64>,
    /// Ends the scrub early, between blocks.
    pub shutdown: Option<Shutdown>,
    /// Reads one pack alone, the first from this number on; all of them where `None`.
    pub one_from: Option<u32>,
}

impl ScrubOptions {
    /// Sleeps for up to a second if reading `bytes` in `elapsed` exceeds the rate limit.
    pub(crate) fn throttle(&self, bytes: u64, elapsed: Duration) {
        if let Some(rate) = self.bytes_per_second {
            let due = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            std::thread::sleep(due.saturating_sub(elapsed).min(Duration::from_secs(1)));
        }
    }
}

/// How far a scrub is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubProgress {
    /// Blocks read.
    pub blocks: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Bytes in all, as far as known.
    pub total_bytes: u64,
}

/// Something that is not what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The block, where its name is known.
    pub cid: Option<Cid>,
    /// The pack's number, or 0 on a backend without packs.
    pub pack: u32,
    /// Where the damage begins.
    pub offset: u64,
    /// What does not hold.
    pub why: &'static str,
}

/// What a scrub found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Blocks read.
    pub blocks: u64,
    /// Bytes read.
    pub bytes: u64,
    /// What is damaged.
    pub damaged: Vec<Damage>,
    /// Whether nothing is left to read: it was not stopped early, and no pack is behind the one that was to be read.
    pub complete: bool,
    /// The pack to go on with, where something is left.
    pub next: Option<u32>,
}
