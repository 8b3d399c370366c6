//! Detects changes that another program made to an open pack.

use super::Pack;
use super::record::{PACK_HEADER_BYTES, PackHeader};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The result of a pack's last inspection. A fault clears if the file is restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// The file is shorter than the store left it.
    pub truncated: bool,
    /// The file no longer has this pack's header, so a restart would not find its records.
    pub overwritten: bool,
    /// The file was deleted, moved or replaced. It is readable until the store closes.
    pub unlinked: bool,
}

/// The expected and the observed state of a pack's file.
#[derive(Debug)]
pub(super) struct Tracking {
    /// Raised after an append and lowered before a truncation, so an intact file is never shorter.
    pub expected_len: AtomicU64,
    condition: Mutex<Condition>,
    had_fault: AtomicBool,
}

impl Tracking {
    pub fn new(len: u64) -> Self {
        Self { expected_len: len.into(), condition: Mutex::default(), had_fault: false.into() }
    }
}

impl Pack {
    /// The length that the store's own writes and truncations gave the file.
    pub fn expected_len(&self) -> u64 {
        self.tracking.expected_len.load(Ordering::Acquire)
    }

    /// Records that the file was already shorter than `expected_len` when it was opened.
    pub fn set_truncated_from(&self, expected_len: u64) {
        self.tracking.expected_len.store(expected_len, Ordering::Release);
        self.tracking.condition.lock().truncated = true;
    }

    pub fn condition(&self) -> Condition {
        *self.tracking.condition.lock()
    }

    /// Whether the condition has changed since the pack was opened. Such a pack takes no more appends.
    pub fn had_fault(&self) -> bool {
        self.tracking.had_fault.load(Ordering::Acquire)
    }

    /// Whether bytes of the file were lost, as of the last inspection.
    pub fn is_corrupt(&self) -> bool {
        let condition = self.condition();
        condition.truncated || condition.overwritten
    }

    /// Updates the condition and returns whether it changed. Without `read_header`, an intact pack costs one `stat`.
    pub fn inspect(&self, read_header: bool) -> bool {
        let before = self.expected_len();
        let linked_len = self.linked_len();
        // Reads and writes report I/O errors themselves.
        let Some(len) = linked_len.or_else(|| self.len().ok()) else {
            return false;
        };
        // An append or a compaction may run concurrently.
        let expected = before.min(self.expected_len());
        let found = Condition {
            truncated: len < expected,
            overwritten: (read_header || len != expected || self.had_fault()) && self.has_wrong_header(),
            unlinked: linked_len.is_none() && !self.is_linked(),
        };
        let mut condition = self.tracking.condition.lock();
        let changed = std::mem::replace(&mut *condition, found) != found;
        self.tracking.had_fault.fetch_or(changed, Ordering::AcqRel);
        changed
    }

    fn has_wrong_header(&self) -> bool {
        let mut bytes = Vec::new();
        self.read_into(&mut bytes, 0, PACK_HEADER_BYTES as usize).is_ok()
            && !PackHeader::parse(&bytes).is_ok_and(|(header, _)| header == self.header)
    }
}
