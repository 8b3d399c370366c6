//! Options and results of a scrub, for all backends.

use std::time::Duration;
use stead_event::Cid;
use stead_runtime::Shutdown;

/// The rate limit and extent of a scrub.
#[derive(Clone, Debug, Default)]
pub struct ScrubOptions {
    /// The rate limit, if any.
    pub bytes_per_second: Option<u64>,
    /// Ends the scrub early, between blocks.
    pub shutdown: Option<Shutdown>,
    /// Reads only the first pack with at least this number. `None` reads all packs.
    pub single_pack_from: Option<u32>,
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

/// The progress of a scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubProgress {
    /// Blocks read.
    pub blocks: u64,
    /// Bytes read.
    pub bytes: u64,
    /// The estimated total bytes.
    pub total_bytes: u64,
}

/// Corrupt data that a scrub found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The block, if its CID is known.
    pub cid: Option<Cid>,
    /// The pack's number, or 0 on a backend without packs.
    pub pack: u32,
    /// The offset of the damage.
    pub offset: u64,
    /// The failed check.
    pub why: &'static str,
}

/// The result of a scrub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Blocks read.
    pub blocks: u64,
    /// Bytes read.
    pub bytes: u64,
    /// The damage found.
    pub damaged: Vec<Damage>,
    /// Whether the scrub reached the end of the last pack.
    pub complete: bool,
    /// The pack at which to resume, if the scrub is incomplete.
    pub next: Option<u32>,
}
