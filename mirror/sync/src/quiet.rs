//! Decides whether an unchanged freshness file lets a sync skip the scan. No I/O.
//!
//! An upstream may publish that file before the rest of its update, and may pause at any point. Only a scan that
//! finds no change shows that the update has ended, and the evidence grows with the time since the last change.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_runtime::scaled;

/// Syncs skip for this multiple of the quiet time, so the number of scans grows only with its logarithm.
const SKIP_FACTOR: u64 = 2;
/// Repeated requests within this time cost no further scan.
const MIN_SKIP: Duration = Duration::from_secs(60);
/// If only the freshness file has changed, its update is probably still to come. Every sync scans for this long.
const CONTENT_TIMEOUT: Duration = Duration::from_mins(15);

/// The results of the syncs under one version of the freshness file. Times are Unix seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Quiet {
    /// The hash of the freshness file or Release files.
    pub marker: u64,
    /// Whether a file list named the paths of this update, so that a scan needs to cover only those.
    pub is_listed: bool,
    /// Whether any content has arrived under this marker.
    has_content: bool,
    /// When the marker or the content last changed.
    changed_at: i64,
    /// The start of the last scan, if it found no change.
    scanned_at: Option<i64>,
}

impl Quiet {
    pub fn new(marker: u64, is_listed: bool, now: i64) -> Self {
        Self { marker, is_listed, changed_at: now, ..Self::default() }
    }

    pub fn record_change(&mut self, now: i64) {
        self.has_content = true;
        self.changed_at = now;
        self.scanned_at = None;
    }

    pub fn record_unchanged_scan(&mut self, started: i64) {
        // The clock may have moved back.
        self.changed_at = self.changed_at.min(started);
        self.scanned_at = Some(started);
    }

    pub fn allows_skip(&self, now: i64) -> bool {
        let Some(scanned_at) = self.scanned_at.filter(|time| *time <= now) else {
            return false;
        };

        let quiet_secs = scanned_at.abs_diff(self.changed_at);
        let awaits_content = !self.has_content && quiet_secs < scaled(CONTENT_TIMEOUT).as_secs();
        let skip_secs = quiet_secs.saturating_mul(SKIP_FACTOR).max(scaled(MIN_SKIP).as_secs());
        !awaits_content && now.abs_diff(scanned_at) < skip_secs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The minutes at which a day of syncs at this interval scans, if the upstream changes at minute 0.
    fn scans(has_content: bool, interval_mins: usize) -> Vec<i64> {
        let mut quiet = Quiet::new(1, false, 0);
        if has_content {
            quiet.record_change(0);
        }

        let mut scans = Vec::new();
        for minute in (0..1440).step_by(interval_mins).skip(1) {
            if !quiet.allows_skip(minute * 60) {
                quiet.record_unchanged_scan(minute * 60);
                scans.push(minute);
            }
        }
        scans
    }

    #[test]
    fn scans_become_rarer_while_the_upstream_is_quiet() {
        assert_eq!(scans(true, 240), [240, 720]);
        assert_eq!(scans(true, 5), [5, 15, 45, 135, 405, 1215]);
        assert_eq!(scans(false, 5), [5, 10, 15, 45, 135, 405, 1215]);
    }

    #[test]
    fn a_change_or_a_clock_that_moves_back_ends_the_skipping() {
        let mut quiet = Quiet::new(1, false, 0);
        quiet.record_unchanged_scan(1000);
        assert!(quiet.allows_skip(1001));
        assert!(!quiet.allows_skip(999));

        quiet.record_change(1002);
        assert!(!quiet.allows_skip(1003));
    }
}
