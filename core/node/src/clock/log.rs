//! The clock's use of the log: recovering the time at startup, and sharing corrections with peers and backups.

use super::correction::Correction;
use super::state::{CATCH_UP_RATE, DAY, MAX_STEP, State, TOLERANCE, is_valid_time};
use super::sync::SAVE_INTERVAL;
use super::{ClusterClock, micros};
use crate::{collect, root};
use std::sync::Arc;
use stead_event::body::Ext;
use stead_event::{Body, Ipld, Tenant, Timestamp};
use stead_log::{Line, Tail};
use stead_objects::{ObjectError, WriteContext};
use stead_runtime::blocking;

/// The owner and version of correction events.
const OWNER: &str = "clock";
const VERSION: u32 = 1;
/// Events per read.
const PAGE: usize = 1024;
/// A longer gap between two events may be a clock jump.
const MAX_GAP: i64 = 8 * DAY;

fn encode(correction: Correction) -> Body {
    let Correction { from, to, shift } = correction;
    let fields = [("from_micros", from), ("to_micros", to), ("shift_micros", shift)];
    let fields = fields.map(|(name, value)| (name.to_owned(), Ipld::Integer(value.into())));
    Body::Ext(Ext { body: Ipld::Map(fields.into()), owner: OWNER.to_owned(), version: VERSION })
}

fn decode(line: &Line) -> Option<Correction> {
    // Avoids parsing nearly all lines.
    std::str::from_utf8(&line.bytes).ok()?.find("shift_micros")?;
    let ext = match line.event().ok()?.body {
        Body::Ext(ext) if ext.owner == OWNER && ext.version == VERSION => ext,
        _ => return None,
    };
    let field = |name: &str| match ext.body.get(name) {
        Ok(Some(Ipld::Integer(value))) => i64::try_from(*value).ok(),
        _ => None,
    };
    let correction =
        Correction { from: field("from_micros")?, to: field("to_micros")?, shift: field("shift_micros")? };
    correction.is_valid().then_some(correction)
}

/// The timestamps of the last `count` events, oldest first, and of earlier ones until one is valid.
/// Skipping unreadable events can only make the recovered time earlier.
fn recent_timestamps(tail: &Tail, tenant: &Tenant, count: usize) -> Vec<i64> {
    let mut timestamps = Vec::new();
    let mut found_valid = false;
    for position in (stead_log::archive::archived(tail, tenant) + 1..=tail.head(tenant).seq).rev() {
        let lines = tail.read(tenant, position, 1).unwrap_or_default();
        if let Some(Ok(event)) = lines.first().map(Line::event) {
            found_valid |= is_valid_time(event.at.as_micros());
            timestamps.push(event.at.as_micros());
        }
        if found_valid && timestamps.len() >= count {
            break;
        }
    }
    timestamps.reverse();
    timestamps
}

/// Rebuilds a missing state from timestamps in log order. Retention time does not follow their jumps.
pub(super) fn rebuild(timestamps: &[i64], system: i64) -> State {
    let mut state = State::default();
    for &time in timestamps {
        if !is_valid_time(time) {
            state.corrections.undated_history = true;
            continue;
        }
        state.retention = match time - state.time {
            _ if !state.initialized => time,
            gap @ 0..=MAX_GAP => time.min(state.retention + gap * CATCH_UP_RATE),
            _ => time.min(state.retention),
        };
        (state.time, state.floor, state.initialized) = (time, state.retention, true);
    }
    if is_valid_time(system) {
        state.retention = state.retention.min(system);
    }
    state
}

impl ClusterClock {
    /// Brings the saved state up to date with the log, or rebuilds it if there is none.
    pub async fn recover(self: &Arc<Self>, tail: &Tail) {
        let (clock, tail) = (self.clone(), tail.clone());
        blocking(move || {
            if clock.loaded {
                clock.recover_unsaved_time(&tail);
            } else {
                clock.rebuild_state(&tail);
            }
            clock.read_corrections(&tail);
        })
        .await;
    }

    fn rebuild_state(&self, tail: &Tail) {
        let mut timestamps = recent_timestamps(tail, &stead_view::DATA_TENANT, PAGE);
        if timestamps.is_empty() {
            timestamps = recent_timestamps(tail, &Tenant::system(), PAGE);
        }
        // An idle node writes no events, but still runs GC.
        let last_gc = collect::last_run(&self.data).as_micros();
        if timestamps.last().is_some_and(|&last| last < last_gc) {
            timestamps.push(last_gc);
        }
        self.update(|inner, system| inner.state = rebuild(&timestamps, system));
    }

    /// After a crash, the last event may be newer than the file.
    fn recover_unsaved_time(&self, tail: &Tail) {
        let last = recent_timestamps(tail, &stead_view::DATA_TENANT, 1).pop().unwrap_or(0);
        self.update(|inner, _| match last - inner.state.time {
            // The step that made this event appear to be in the future has been reverted.
            _ if inner.state.was_set_back() => {}
            gap if (0..=micros(SAVE_INTERVAL)).contains(&gap) => inner.state.advance(gap, 0),
            0..=MAX_STEP => inner.state.time = last,
            _ => {}
        });
    }

    /// Loads new corrections from the system log. Blocking.
    fn read_corrections(&self, tail: &Tail) {
        let tenant = Tenant::system();
        let head = tail.head(&tenant).seq;
        let mut position = self.read().state.corrections.position.min(head);
        let mut found = Vec::new();
        while position < head {
            // Log verification reports damaged lines; the corrections after them still apply.
            let lines = tail.read(&tenant, position + 1, PAGE).unwrap_or_else(|error| {
                tracing::warn!(position = position + 1, %error, "skipping an unreadable event that may be a clock correction");
                Vec::new()
            });
            found.extend(lines.iter().filter_map(decode));
            position = lines.last().map_or(position + 1, |line| line.seq);
        }
        self.update(|inner, _| {
            let corrections = &mut inner.state.corrections;
            corrections.pending.retain(|pending| !found.contains(pending));
            corrections.logged.extend(found);
            corrections.position = position;
        });
    }

    /// Reads new corrections, logs those that have become final, and repairs a history limit in the future.
    pub(super) async fn sync_log(self: &Arc<Self>, write: &WriteContext) -> Result<(), ObjectError> {
        let (clock, tail) = (self.clone(), write.tail.clone());
        blocking(move || clock.read_corrections(&tail)).await;
        let now = self.sample();
        let pending = self.read().state.corrections.pending.clone();
        for correction in pending {
            if correction.to + correction.shift <= now.retention + TOLERANCE {
                root::append(write, Tenant::system(), Vec::new(), encode(correction)).await?;
            }
        }
        let pruned = write.views.names()?.pruned_before()?;
        let in_future = pruned.is_some_and(|before| before.as_micros() > now.time + 2 * TOLERANCE);
        if in_future && now.synchronized && write.is_leader() {
            // Prunes nothing; the fold moves the limit back to the time of this event.
            let body = stead_view::names::prune_body(Timestamp::default());
            root::append(write, write.tenant.clone(), Vec::new(), body).await?;
        }
        Ok(())
    }
}
