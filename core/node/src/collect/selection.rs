//! Selects the history that a period discards. Everything here blocks.
#![allow(clippy::result_large_err)] // the views' own error type

use stead_event::{Position, Timestamp};
use stead_view::names::{Discard, PastState, past_states};
use stead_view::{Names, ViewError};

/// The oldest part of one bucket's history.
#[derive(Default)]
pub(super) struct Selection {
    event: Option<Discard>,
    total: Total,
}

impl Selection {
    /// The states that ended before the position `end`.
    fn until(names: &Names, bucket: u64, end: Position) -> Result<Self, ViewError> {
        let mut total = Total::default();
        let mut through = None;
        for state in past_states(names, bucket, 0)? {
            let state = state?;
            if state.ended < end {
                total = total.with(&state);
                through = through.max(Some(state.ended));
            }
        }
        let event = through.map(|through| Discard { bucket, exempt: 0, through });
        Ok(Self { event, total })
    }

    /// The states up to the first one that ended at or after `cutoff`.
    pub fn before(names: &Names, bucket: u64, cutoff: Timestamp) -> Result<Self, ViewError> {
        let mut first_kept = Position::MAX;
        for state in past_states(names, bucket, 0)? {
            let state = state?;
            if state.ended_at >= cutoff {
                first_kept = first_kept.min(state.ended);
            }
        }
        Self::until(names, bucket, first_kept)
    }

    pub fn total(&self) -> Total {
        self.total
    }

    /// The event that discards the selection, unless it is empty.
    pub fn event(&self) -> Option<Discard> {
        self.event
    }
}

/// The number and size of past objects.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Total {
    pub objects: u64,
    pub bytes: u64,
}

impl Total {
    pub fn with(self, state: &PastState) -> Self {
        Self {
            objects: self.objects + u64::from(state.root.is_some()),
            bytes: self.bytes.saturating_add(state.size),
        }
    }
}
