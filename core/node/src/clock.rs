//! The node's clocks. The system clock is untrusted input; `docs/reference/time.md` describes the rules.
//!
//! Owns: cluster time (timestamps), retention time (everything that destroys data) and `clock.json`.
//! Promises: both advance with monotonic time between polls, so a jump of the system clock has no effect until
//! [`State::observe`] has evaluated it.
//! Never: refuses a write, or stops because the state cannot be saved. A stale file only delays expiry.

mod correction;
mod log;
mod state;
mod status;
mod sync;
#[cfg(test)]
mod tests;

pub(super) use status::{check, status};
pub(super) use sync::{confirm, serve_peers, start};

use crate::directory::write_private;
use state::{SECOND, Sample, State};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};
use stead_event::{NodeId, Timestamp};
use stead_runtime::Mirror;
use stead_runtime::{Clock, TimeSource, blocking};

/// The state file in the data directory.
const FILE: &str = "clock.json";

/// The time source of every component of a node.
pub(super) struct ClusterClock {
    system: Clock,
    data: PathBuf,
    mirror: Mirror,
    /// Whether the state came from the file.
    loaded: bool,
    inner: RwLock<Inner>,
    /// Serializes writes of the file.
    saving: Mutex<()>,
}

struct Inner {
    state: State,
    /// The monotonic instant that `state` refers to.
    updated: Instant,
    /// The machine's total suspend time at that instant.
    slept: Duration,
    /// The peers that responded to the last poll, with their clocks as offsets from cluster time.
    peers: Vec<(NodeId, Sample)>,
    save_error: Option<String>,
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

fn load(path: &Path) -> io::Result<State> {
    let state: State = serde_json::from_slice(&std::fs::read(path)?)?;
    if !state.is_valid() {
        return Err(io::Error::other("value out of range"));
    }
    Ok(state)
}

impl ClusterClock {
    /// Loads the saved state. Call [`Self::recover`] once the log is open.
    pub fn open(data: &Path, mirror: &Mirror, system: Clock) -> Arc<Self> {
        let saved = load(&data.join(FILE)).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read {FILE}; recovering the time from the log");
            }
        });
        Arc::new(Self {
            data: data.to_owned(),
            mirror: mirror.clone(),
            loaded: saved.is_ok(),
            inner: RwLock::new(Inner {
                state: saved.unwrap_or_default(),
                updated: system.instant(),
                slept: system.slept(),
                peers: Vec::new(),
                save_error: None,
            }),
            system,
            saving: Mutex::default(),
        })
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Advances the state to the present and applies `change`, which also receives the system time.
    fn update<T>(&self, change: impl FnOnce(&mut Inner, i64) -> T) -> T {
        let mut inner = self.inner.write().unwrap_or_else(PoisonError::into_inner);
        let (now, slept) = (self.system.instant(), self.system.slept());
        let (awake, suspended) = (now - inner.updated, slept.saturating_sub(inner.slept));
        inner.state.advance(micros(awake), micros(suspended));
        (inner.updated, inner.slept) = (now, slept.max(inner.slept));
        change(&mut inner, self.system.now_micros())
    }

    /// Reads all three clocks.
    fn sample(&self) -> Sample {
        let inner = self.read();
        let awake = self.system.instant() - inner.updated;
        let suspended = self.system.slept().saturating_sub(inner.slept);
        let (time, retention) = inner.state.project(micros(awake), micros(suspended));
        let system = self.system.now_micros();
        // Blocks that arrive during startup need a timestamp before the first poll.
        let provisional = !inner.state.observed && inner.state.is_plausible(system);
        let in_sync = (system - time).abs() < SECOND;
        let time = if provisional || in_sync { system } else { time };
        Sample { system, time, retention: retention.min(time), synchronized: inner.state.is_synchronized() }
    }

    /// Everything stamped before the result is at least `age` old. An age of zero needs no trusted clock.
    pub fn cutoff(&self, age: Duration) -> Timestamp {
        let now = self.sample();
        if age.is_zero() {
            return Timestamp::from_micros(now.time);
        }
        let limit = now.retention.saturating_sub(micros(age)).max(0);
        Timestamp::from_micros(self.read().state.corrections.cutoff(limit))
    }

    /// Saves the state. A failure is logged once and reported by the health check.
    pub async fn save(self: &Arc<Self>) {
        let clock = self.clone();
        blocking(move || {
            let _saving = clock.saving.lock().unwrap_or_else(PoisonError::into_inner);
            let json = clock.update(|inner, _| serde_json::to_vec(&inner.state));
            let saved = json
                .map_err(io::Error::from)
                .and_then(|json| write_private(&clock.mirror, &clock.data.join(FILE), &json));
            let error = saved.err().map(|error| error.to_string());
            let previous = clock.update(|inner, _| std::mem::replace(&mut inner.save_error, error.clone()));
            if let (None, Some(error)) = (previous, error) {
                tracing::warn!(%error, "cannot save {FILE}; will retry");
            }
        })
        .await;
    }
}

impl TimeSource for ClusterClock {
    fn now_micros(&self) -> i64 {
        self.sample().time
    }

    fn slept(&self) -> Duration {
        self.system.slept()
    }

    fn system_micros(&self) -> i64 {
        self.system.now_micros()
    }

    fn retention_micros(&self) -> i64 {
        self.sample().retention
    }

    fn correction_micros(&self, timestamp: i64) -> i64 {
        let state = &self.read().state;
        state.corrections.shift(timestamp, state.time)
    }
}
