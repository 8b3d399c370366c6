//! Detects members that were rolled back or whose logs have diverged.
//!
//! Raft assumes that a member never forgets what it acknowledged. A restored copy of a data directory breaks that
//! assumption, so a node verifies each peer before it serves the peer's first request, and every second afterwards.
//! Each node draws its own conclusions from the replies; no message orders a node into quarantine. No check reads the
//! wall clock or depends on a path or an address.

mod compare;

mod file;
mod history;
mod peers;
mod quarantine;

pub use quarantine::Quarantine;

use history::History;
use parking_lot::Mutex;
use peers::Peers;
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use stead_event::NodeId;
use stead_runtime::Mirror;

/// File in the Raft directory that holds this directory's [`History`].
const HISTORY_FILE: &str = "history";
/// File in the Raft directory that holds [`Peers`].
const PEERS_FILE: &str = "peers";

/// Verification state of this node and its peers.
#[derive(Default)]
pub(crate) struct Integrity {
    pub history: Mutex<History>,
    pub peers: Mutex<Peers>,
    /// Content of the peers file. The lock serializes writers.
    saved_peers: Mutex<Peers>,
    pub quarantine: OnceLock<Quarantine>,
}

impl Integrity {
    /// Loads the state and durably records this run. Must finish before the node answers any peer. Blocking.
    pub fn open(
        &self,
        dir: &Path,
        mirror: &Mirror,
        (start, id): (u64, u64),
        last_index: u64,
    ) -> io::Result<()> {
        let mut history = file::load(&dir.join(HISTORY_FILE))?.unwrap_or_else(History::lost);
        history.begin_run(start, id, last_index);
        file::save(mirror, &dir.join(HISTORY_FILE), &history)?;
        *self.history.lock() = history;
        *self.peers.lock() = file::load(&dir.join(PEERS_FILE))?.unwrap_or_default();
        Ok(())
    }

    /// Records the end of the log before a snapshot install, which may truncate committed entries. Blocking.
    pub fn save_high_water_mark(&self, dir: &Path, mirror: &Mirror, last_index: u64) -> io::Result<()> {
        let mut history = self.history.lock();
        history.high_water_mark = history.high_water_mark.max(last_index);
        file::save(mirror, &dir.join(HISTORY_FILE), &*history)
    }

    /// Writes the peers file if it is out of date. Blocking.
    pub fn save_peers(&self, dir: &Path, mirror: &Mirror) -> io::Result<()> {
        let mut saved = self.saved_peers.lock();
        let current = self.peers.lock().clone();
        if current != *saved {
            file::save(mirror, &dir.join(PEERS_FILE), &current)?;
            *saved = current;
        }
        Ok(())
    }

    /// Why this node must not exchange data or votes with `peer`, if it must not.
    pub fn refusal(&self, peer: &NodeId) -> Option<String> {
        if let Some(own) = self.quarantine.get() {
            return Some(own.to_string());
        }
        let peers = self.peers.lock();
        Some(format!("node {} {}", peer.short(), peers.fault(peer)?.describe()))
    }

    /// Start count and id of the last run of `peer` that passed verification.
    pub fn last_verified_run(&self, peer: &NodeId) -> Option<(u64, u64)> {
        let seen = self.peers.lock().observation(peer)?;
        Some((seen.start, seen.run))
    }
}
