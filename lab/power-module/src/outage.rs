//! Which nodes stopped for a UPS, and waking them when the mains are back.
//!
//! Owns: `<data>/outage.json`, which outlasts the outage. Every node behind the UPS writes down the same when it is to
//! stop, so whichever is up first knows whom to wake. Never: wakes a node that did not stop for the UPS.

use super::waker::Waker;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_module::files::write_private;
use stead_power::turns::sees_to_it;

/// The file's name in the data directory.
const FILE: &str = "outage.json";
/// How long after the mains are back everybody forgets: who has not come by then is a person's business.
const FORGET: Duration = Duration::from_secs(3600);
/// Older notes are of an outage that this node slept through, in microseconds.
const OLD_MICROS: i64 = 7 * 86_400 * 1_000_000;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Note {
    /// Microseconds since 1970.
    at: i64,
    /// The keys of the nodes that were to stop.
    nodes: BTreeSet<String>,
}

fn read_note(path: &Path) -> io::Result<Option<Note>> {
    match std::fs::read(path) {
        Ok(json) => Ok(Some(serde_json::from_slice(&json)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The last outage, as long as somebody may be away because of it.
pub(super) struct Outage {
    path: PathBuf,
    note: Note,
    /// Since when the mains are back.
    mains: Option<Instant>,
    /// Whether this node has begun to wake the others since.
    seen_to: bool,
    /// Who did not answer when it was looked last: one that is busy may miss a look.
    silent: BTreeSet<String>,
}

impl Outage {
    /// What was written down before this start.
    pub fn read(data: &Path, now_micros: i64) -> Self {
        let path = data.join(FILE);
        let note = read_note(&path).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the outage record: this node will not wake the others");
            None
        });
        let note = note.filter(|note| now_micros.saturating_sub(note.at) < OLD_MICROS);
        Self { path, note: note.unwrap_or_default(), mains: None, seen_to: false, silent: BTreeSet::new() }
    }

    /// These nodes are to stop now.
    pub fn begins(&mut self, nodes: BTreeSet<String>, at: i64) {
        self.note.at = at;
        self.note.nodes.extend(nodes);
        let text = serde_json::to_vec(&self.note).unwrap_or_default();
        if let Err(error) = write_private(&stead_module::Mirror::NONE, &self.path, &text) {
            tracing::warn!(%error, "cannot save the outage record: this node will not wake the others");
        }
    }

    /// The mains are not there, or the battery is too empty to rely on them.
    pub fn goes_on(&mut self, waker: &Waker) {
        if self.mains.take().is_some() {
            waker.hold();
        }
        self.seen_to = false;
        self.silent.clear();
    }

    /// The mains are there. Who had begun to stop has `stop` to end; then those that are away are woken, by one node.
    pub async fn is_over(&mut self, own: &str, waker: &Arc<Waker>, (now, stop): (Instant, Duration)) {
        if self.note.nodes.is_empty() {
            return;
        }
        let since = now.saturating_duration_since(*self.mains.get_or_insert(now));
        if since < stop {
            return;
        }
        let cluster = waker.host.cluster();
        let answer: BTreeSet<String> =
            cluster.online_members().await.iter().map(ToString::to_string).collect();
        let away: BTreeSet<String> = self.note.nodes.difference(&answer).cloned().collect();
        if away.is_empty() || since > FORGET {
            if !away.is_empty() {
                tracing::warn!(nodes = ?away, "nodes are still offline after the outage; giving up");
            }
            self.forget();
            return;
        }
        let silent = std::mem::replace(&mut self.silent, away.clone());
        let away: BTreeSet<String> = away.intersection(&silent).cloned().collect();
        if away.is_empty() {
            return;
        }
        let leader = cluster.leader_name().map(|leader| leader.to_string());
        if !self.seen_to && sees_to_it(own, leader.as_deref(), &self.note.nodes, &answer) {
            self.seen_to = true;
            tracing::info!(
                nodes = away.len(),
                "mains power restored: waking the nodes that stopped for the outage"
            );
            waker.begin(away, false);
        }
    }

    fn forget(&mut self) {
        self.note = Note::default();
        if let Err(error) = std::fs::remove_file(&self.path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove the outage record");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_down_outlasts_a_start_for_a_week() {
        let data = tempfile::tempdir().unwrap();
        let nodes = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        Outage::read(data.path(), 0).begins(nodes.clone(), 5);
        assert_eq!(Outage::read(data.path(), 6).note.nodes, nodes);
        assert!(Outage::read(data.path(), OLD_MICROS + 5).note.nodes.is_empty());
        Outage::read(data.path(), 6).forget();
        assert!(Outage::read(data.path(), 6).note.nodes.is_empty());
        std::fs::write(data.path().join(FILE), "rubbish").unwrap();
        assert!(Outage::read(data.path(), 6).note.nodes.is_empty());
    }
}
