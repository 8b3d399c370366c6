//! Decides whether a single event damages a file.

use super::WINDOW_SECS;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use stead_event::body::{ObjectDeleted, ObjectPut};
use stead_event::{Body, Event, Position, Timestamp};
use stead_objects::restore::PROTOCOL as RESTORE;
use stead_view::{Names, ObjectRecord, ViewError};

/// A writer may replace its own files of this age. Steady turnover of older files changes at most a quarter of a
/// folder within the window, so it raises no alarm at any speed.
const FRESH_SECS: i64 = 4 * WINDOW_SECS;
/// The longest period of a job that rewrites its own files.
const PERIOD_SECS: i64 = 8 * 86_400;
/// The states that are read to see past changes of attributes.
const STATES: usize = 6;
/// The size of each of the two generations of remembered writes.
const MAX_WRITES: usize = 50_000;
/// The node's own writers. Mirrors have no protocol.
const INTERNAL_PROTOCOLS: [&str; 3] = ["", "lifecycle", RESTORE];
/// Folders whose content a program generates.
const GENERATED: [&str; 9] =
    [".cache", ".git", ".venv", "__pycache__", "build", "cache", "dist", "node_modules", "target"];
/// Extensions that rotation, compression and conversion append.
const ORDINARY_SUFFIXES: [&str; 10] = ["bak", "bz2", "done", "gz", "mp4", "old", "part", "tmp", "xz", "zst"];

/// How a file was changed, in order of suspicion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Its writer overwrote it routinely. It counts only if the new content looks encrypted.
    Refreshed,
    /// Its writer overwrote it within days. It counts unless the file format stays the same.
    Rewritten,
    /// It was deleted or renamed. It counts unless the oldest files are being pruned.
    Removed,
    /// It was overwritten, or replaced by a name with another extension appended.
    Replaced,
}

/// A change that may be part of an attack.
pub struct Hit {
    pub kind: Kind,
    /// The position and time of the change's first event.
    pub position: Position,
    pub at: Timestamp,
    /// The position and time at which the lost content was written.
    pub written: Position,
    pub written_at: Timestamp,
}

#[derive(Clone, Copy)]
struct Write {
    position: Position,
    at: Timestamp,
    size: u64,
}

/// The state that an event ends.
struct Victim {
    /// The first state with the same content, because a change of attributes does not make a file new.
    origin: ObjectRecord,
    age_secs: i64,
    is_own: bool,
    is_routine: bool,
}

/// Remembers recent writes, because a later deletion may complete a move or a replacement.
#[derive(Default)]
pub struct Classifier {
    recent: HashMap<u64, Write>,
    older: HashMap<u64, Write>,
}

fn fingerprint(event: &Event, parts: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&event.actor.0, parts).hash(&mut hasher);
    hasher.finish()
}

fn file_name(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or(key)
}

fn without_version(source: &str) -> &str {
    source.split_once("?versionId=").map_or(source, |(path, _)| path)
}

fn is_generated(key: &str) -> bool {
    let mut folders = key.rsplit('/').skip(1);
    folders.any(|name| GENERATED.contains(&name) || name.ends_with(".sparsebundle"))
}

/// Whether a file is named after a hash, as in the repositories of backup programs.
fn is_content_addressed(key: &str) -> bool {
    file_name(key).split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() >= 32)
}

impl Victim {
    fn find(names: &Names, event: &Event, bucket: &str, key: &str) -> Result<Option<Self>, ViewError> {
        let states = names.states_before(bucket, key, event.seq, STATES)?;
        let stood = |state: &&ObjectRecord| state.superseded.is_none_or(|(end, _)| end == event.seq);
        let Some(last) = states.first().filter(stood).filter(|state| !state.marker && state.size > 0) else {
            return Ok(None);
        };

        let is_unchanged = match &event.body {
            Body::ObjectPut(put) => {
                last.cid == Some(put.cid) || (!put.etag.is_empty() && put.etag == last.etag)
            }
            Body::ObjectDeleted(deleted) => {
                deleted.version.as_ref().is_some_and(|id| id != last.version_id())
            }
            _ => true,
        };
        if is_unchanged {
            return Ok(None);
        }

        let same = states.iter().take_while(|state| state.cid == last.cid).count();
        let origin = &states[same - 1];
        let age_secs = event.at.as_secs() - origin.at.as_secs();

        // Moving or restoring a file does not make it the actor's work.
        let source = origin.source.as_deref().map(without_version);
        let is_moved = source.is_some_and(|source| file_name(source) == file_name(key));
        let is_own = origin.actor == event.actor && !is_moved && last.via.protocol != RESTORE;

        let is_periodic = states[same..].iter().filter(|state| state.size > 0).any(|earlier| {
            let period_secs = origin.at.as_secs() - earlier.at.as_secs();
            earlier.actor == event.actor
                && (period_secs / 2..=PERIOD_SECS.min(period_secs * 2)).contains(&age_secs)
        });
        let is_routine = is_own && (age_secs < FRESH_SECS || is_periodic);
        Ok(Some(Self { origin: origin.clone(), age_secs, is_own, is_routine }))
    }

    fn hit(&self, kind: Kind, position: Position, at: Timestamp) -> Hit {
        Hit { kind, position, at, written: self.origin.seq, written_at: self.origin.at }
    }
}

impl Classifier {
    /// Returns the bucket and key of a file that the event may have damaged.
    pub fn classify<'e>(
        &mut self,
        names: &Names,
        event: &'e Event,
    ) -> Result<Option<(&'e str, &'e str, Hit)>, ViewError> {
        let is_external = |protocol: &str| !INTERNAL_PROTOCOLS.contains(&protocol);
        Ok(match &event.body {
            Body::ObjectPut(put) if is_external(&put.via.protocol) => {
                self.remember(event, put);
                let hit = Self::overwrite(names, event, put)?;
                hit.map(|hit| (put.bucket.as_str(), put.key.as_str(), hit))
            }
            Body::ObjectDeleted(deleted) if is_external(&deleted.via.protocol) => {
                let hit = self.deletion(names, event, deleted)?;
                hit.map(|hit| (deleted.bucket.as_str(), deleted.key.as_str(), hit))
            }
            _ => None,
        })
    }

    fn remember(&mut self, event: &Event, put: &ObjectPut) {
        if self.recent.len() >= MAX_WRITES {
            self.older = std::mem::take(&mut self.recent);
        }
        let write = Write { position: event.seq, at: event.at, size: put.size };
        let name = file_name(&put.key);

        let moved = match put.source.as_deref().map(without_version) {
            Some(source) if file_name(source) == name => fingerprint(event, ("source", source)),
            Some(source) => fingerprint(event, ("renamed", source)),
            None => fingerprint(event, ("content", name, put.cid)),
        };
        self.recent.insert(moved, write);

        let extension = name.rsplit('.').next().unwrap_or_default();
        if ORDINARY_SUFFIXES.contains(&extension) || extension.parse::<u8>().is_ok() {
            return;
        }
        let start = put.key.len() - name.len();
        for (dot, _) in name.match_indices('.').take(4) {
            let stem = fingerprint(event, ("stem", put.bucket.as_str(), &put.key[..start + dot]));
            // File protocols write a file in several steps, and the first one starts the damage.
            let first = self.recent.entry(stem).or_insert(write);
            if first.at.plus_secs(WINDOW_SECS) < write.at {
                *first = write;
            }
            first.size = write.size;
        }
    }

    /// Finds a write from after the victim's own.
    fn find(&self, event: &Event, victim: &Victim, parts: impl Hash) -> Option<Write> {
        let id = fingerprint(event, parts);
        let write = self.recent.get(&id).or_else(|| self.older.get(&id))?;
        (write.position > victim.origin.seq).then_some(*write)
    }

    fn overwrite(names: &Names, event: &Event, put: &ObjectPut) -> Result<Option<Hit>, ViewError> {
        let Some(victim) = Victim::find(names, event, &put.bucket, &put.key)? else {
            return Ok(None);
        };

        let source = put.source.as_deref().map(without_version).and_then(|source| source.split_once('/'));
        let is_earlier_version = source == Some((put.bucket.as_str(), put.key.as_str()));
        if is_earlier_version || (victim.is_own && is_generated(&put.key)) {
            return Ok(None);
        }

        let kind = if victim.is_routine {
            Kind::Refreshed
        } else if victim.is_own && victim.age_secs < PERIOD_SECS {
            Kind::Rewritten
        } else {
            Kind::Replaced
        };
        Ok(Some(victim.hit(kind, event.seq, event.at)))
    }

    fn deletion(
        &self,
        names: &Names,
        event: &Event,
        deleted: &ObjectDeleted,
    ) -> Result<Option<Hit>, ViewError> {
        let bucket = deleted.bucket.as_str();
        let key = deleted.key.as_str();
        let Some(victim) = Victim::find(names, event, bucket, key)? else {
            return Ok(None);
        };
        if victim.is_own && is_generated(key) {
            return Ok(None);
        }

        // A much smaller file is a companion, such as a checksum.
        let successor = self.find(event, &victim, ("stem", bucket, key));
        let successor = successor.filter(|write| write.size >= victim.origin.size / 2);
        if let Some(write) = successor.filter(|write| event.at <= write.at.plus_secs(WINDOW_SECS)) {
            return Ok(Some(victim.hit(Kind::Replaced, write.position, write.at)));
        }

        let path = format!("{bucket}/{key}");
        let copy = self.find(event, &victim, ("source", path.as_str()));
        let upload =
            victim.origin.cid.and_then(|cid| self.find(event, &victim, ("content", file_name(key), cid)));
        let is_moved = copy.or(upload).is_some();
        if is_moved || victim.is_routine || (victim.is_own && is_content_addressed(key)) {
            return Ok(None);
        }

        // A rename starts with the copy that precedes the deletion.
        let renamed = self.find(event, &victim, ("renamed", path.as_str()));
        let renamed = renamed.filter(|write| event.at <= write.at.plus_secs(WINDOW_SECS));
        Ok(Some(victim.hit(Kind::Removed, renamed.map_or(event.seq, |write| write.position), event.at)))
    }
}
