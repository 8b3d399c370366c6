//! Combines the deletions that removed a folder into one entry.
//!
//! A client either [declares](super::mark_folder_deletion) the folder that it deletes, or deletes key by key. In the
//! second case, the entry has the run of deletions with which one client left the folder empty.

use super::{Deletion, Sees, Status, Trash, depth};
use crate::ObjectError;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use stead_auth::access::files::{folder_of, parent};
use stead_event::{Position, Timestamp};
use stead_view::ListQuery;

/// A longer pause ends a run of deletions.
const MAX_PAUSE_SECONDS: i64 = 10;
/// The same for a declared folder, whose deletion may have been interrupted.
const MAX_DECLARED_PAUSE_SECONDS: i64 = 3600;

/// Names an entry of a bucket's trash. It does not change when a folder is renamed or a part of the entry is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// The position of the entry's last deletion.
    position: Position,
    /// For a folder, its depth in the key of that deletion.
    depth: Option<usize>,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.depth {
            Some(depth) => write!(f, "{}-{depth}", self.position),
            None => write!(f, "{}", self.position),
        }
    }
}

impl FromStr for EntryId {
    type Err = ObjectError;

    fn from_str(text: &str) -> Result<Self, ObjectError> {
        let invalid = |_| ObjectError::Invalid(format!("{text:?} is not the id of a deleted file or folder"));
        let (position, depth) = match text.split_once('-') {
            Some((position, depth)) => (position, Some(depth.parse().map_err(invalid)?)),
            None => (text, None),
        };
        Ok(Self { position: position.parse().map_err(invalid)?, depth })
    }
}

/// A deleted file, or a deleted folder with its contents.
#[derive(Debug)]
pub struct Entry {
    /// Its id.
    pub id: EntryId,
    /// The time of its last deletion.
    pub at: Timestamp,
    /// The key that it returns to. That of a folder ends with a slash.
    pub key: String,
    /// Starts the keys of the members. It differs from `key` if a later folder of that name was renamed.
    pub prefix: String,
    /// The deletions that are in the trash, by key. There is at least one.
    pub members: Vec<Deletion>,
    /// Whether some of a folder has already returned under its own name.
    pub is_partly_restored: bool,
}

impl Entry {
    /// Whether it is a folder with its contents.
    pub fn is_folder(&self) -> bool {
        self.id.depth.is_some()
    }
}

impl From<Deletion> for Entry {
    fn from(deletion: Deletion) -> Self {
        Self {
            id: EntryId { position: deletion.id, depth: None },
            at: deletion.at,
            key: deletion.key.clone(),
            prefix: deletion.key.clone(),
            members: vec![deletion],
            is_partly_restored: false,
        }
    }
}

/// Consecutive deletions of one client in one folder, newest first.
#[derive(Default)]
struct Run {
    deletions: Vec<Deletion>,
    is_declared: bool,
    /// The last write to any of its files. A deletion before it was a separate action.
    last_write: Position,
    markers: BTreeSet<String>,
}

impl Run {
    fn accepts(&self, earlier: &Deletion) -> bool {
        let pause = if self.is_declared { MAX_DECLARED_PAUSE_SECONDS } else { MAX_PAUSE_SECONDS };
        let is_close = self.deletions.last().is_none_or(|later| later.at <= earlier.at.plus_secs(pause));
        is_close && earlier.id > self.last_write && !self.markers.contains(&earlier.key)
    }

    fn push(&mut self, deletion: Deletion) {
        // File protocols write a folder's marker when they delete its last file.
        if deletion.key.ends_with('/') {
            self.markers.insert(deletion.key.clone());
        } else {
            self.last_write = self.last_write.max(deletion.unchanged_since);
        }
        self.deletions.push(deletion);
    }
}

/// The depth that a folder above a deleted key had at the time.
fn past_depth(folder: &str, deletion: &Deletion) -> Option<usize> {
    (deletion.past_depth + depth(folder)).checked_sub(depth(&deletion.key)).filter(|depth| *depth > 0)
}

/// The outermost `depth` folders of a key.
fn ancestor(key: &str, depth: usize) -> Option<&str> {
    let (slash, _) = key.match_indices('/').nth(depth.checked_sub(1)?)?;
    Some(&key[..=slash])
}

/// The file or subfolder of `folder` that is or contains a key.
fn child<'k>(folder: &str, key: &'k str) -> &'k str {
    ancestor(key, depth(folder) + 1).unwrap_or(key)
}

/// Divides the deletions in a folder into runs, newest first.
fn runs(folder: &str, mut deletions: Vec<Deletion>) -> Vec<Run> {
    deletions.sort_by_key(|deletion| Reverse(deletion.id));

    let mut runs = Vec::<Run>::new();
    let mut open = BTreeMap::new();
    for deletion in deletions {
        let covers_folder =
            |declared: &usize| *declared > 0 && Some(*declared) <= past_depth(folder, &deletion);
        let declared = deletion.declared_depth.filter(covers_folder);
        let index = open.entry((deletion.client, declared)).or_insert(runs.len());
        if !runs.get(*index).is_some_and(|run| run.accepts(&deletion)) {
            *index = runs.len();
            runs.push(Run { is_declared: declared.is_some(), ..Run::default() });
        }
        runs[*index].push(deletion);
    }
    runs
}

/// A folder's location, and a position from which it is known to have had a key.
type Occupied = Option<(String, Position)>;

impl Trash<'_> {
    /// The entries of the next files and subfolders with a prefix, and the key to continue after. That key reveals no
    /// hidden name.
    pub fn entries<E: From<ObjectError>>(
        &self,
        prefix: &str,
        mut after: Option<String>,
        sees: Sees<'_, E>,
    ) -> Result<(Vec<Entry>, Option<String>), E> {
        let folder = folder_of(prefix);
        let mut pending = Vec::new();
        loop {
            let (page, next) = self.page(prefix, after.as_deref(), sees)?;
            pending.extend(page);

            // A subfolder is complete once the scan has left it.
            let unfinished = next.as_deref().map(|key| child(folder, key));
            let complete = pending
                .partition_point(|deletion| unfinished.is_none_or(|name| deletion.key.as_str() < name));
            let entries = self.group(folder, pending.drain(..complete).collect())?;

            let last = entries.iter().map(|entry| child(folder, &entry.prefix)).max();
            if next.is_none() || last.is_some() {
                let end_of = |name: &str| {
                    if name.ends_with('/') && name != folder {
                        format!("{name}{}", char::MAX)
                    } else {
                        name.to_owned()
                    }
                };
                let cursor = next.and(last).map(end_of);
                return Ok((entries, cursor));
            }
            after = next;
        }
    }

    /// The entry with an id, if any of it is in the trash.
    pub fn find<E: From<ObjectError>>(&self, id: EntryId, sees: Sees<'_, E>) -> Result<Option<Entry>, E> {
        let Some(key) = self.key_of(id)? else {
            return Ok(None);
        };
        if id.depth.is_none() {
            let mut deletions = self.of_key(&key, sees)?.into_iter();
            return Ok(deletions
                .find(|deletion| deletion.id == id.position && deletion.is_listed())
                .map(Entry::from));
        }

        let mut deletions = self.below(&key, sees)?;
        deletions.retain(|deletion| deletion.id <= id.position);
        Ok(self.last_folder(&key, deletions)?.filter(|entry| entry.id == id))
    }

    /// The entry of a folder, if the newest of the `deletions` in it removed the folder itself.
    pub fn last_folder(&self, folder: &str, deletions: Vec<Deletion>) -> Result<Option<Entry>, ObjectError> {
        match runs(folder, deletions).into_iter().next() {
            Some(run) if self.removes_folder(folder, &run, &mut None)? => self.entry(folder, run),
            _ => Ok(None),
        }
    }

    /// The entry of a folder whose history has moved, because a later folder of the same name was renamed.
    pub fn displaced_folder<E: From<ObjectError>>(
        &self,
        folder: &str,
        sees: Sees<'_, E>,
    ) -> Result<Option<Entry>, E> {
        let above = parent(folder);
        if self.locations.renames(above, folder).map_err(ObjectError::from)?.is_empty() {
            return Ok(None);
        }

        let mut after = None;
        loop {
            let (entries, next) = self.entries(above, after, sees)?;
            let found = entries.into_iter().find(|entry| entry.key == folder);
            if found.is_some() || next.is_none() {
                return Ok(found);
            }
            after = next;
        }
    }

    /// The present key of the file or folder that an id names.
    fn key_of(&self, id: EntryId) -> Result<Option<String>, ObjectError> {
        // The bucket's creation precedes every deletion.
        if !(2..=self.names.position()?).contains(&id.position) {
            return Ok(None);
        }
        let Some(removal) = self.removal(id.position)? else {
            return Ok(None);
        };

        let key = id.depth.map_or(Some(removal.key.as_str()), |depth| ancestor(&removal.key, depth));
        key.map(|key| self.current_key(key, id.position)).transpose()
    }

    /// Unlike [`stead_view::Names::current_key`], it ignores other buckets that had this one's name at the time.
    fn current_key(&self, key: &str, at: Position) -> Result<String, ObjectError> {
        Ok(self.locations.key(&self.locations.at(at).locate(key)?)?)
    }

    /// The entries of the deletions in a folder, by key and newest first. An outer folder takes precedence.
    fn group(&self, folder: &str, deletions: Vec<Deletion>) -> Result<Vec<Entry>, ObjectError> {
        let mut entries = Vec::new();
        let mut pending = vec![(folder.to_owned(), deletions)];
        while let Some((folder, deletions)) = pending.pop() {
            let mut subfolders = BTreeMap::<String, Vec<Deletion>>::new();
            for deletion in deletions {
                match ancestor(&deletion.key, depth(&folder) + 1) {
                    Some(subfolder) => subfolders.entry(subfolder.to_owned()).or_default().push(deletion),
                    // The marker of a folder that outlived it is of no interest.
                    None if deletion.is_listed() && deletion.is_file() => entries.push(deletion.into()),
                    None => {}
                }
            }

            for (subfolder, deletions) in subfolders {
                let mut rest = Vec::new();
                let mut occupied = None;
                for run in runs(&subfolder, deletions) {
                    if !run.deletions.iter().any(Deletion::is_listed) {
                        continue;
                    }
                    match self.removes_folder(&subfolder, &run, &mut occupied)? {
                        true => entries.extend(self.entry(&subfolder, run)?),
                        false => rest.extend(run.deletions),
                    }
                }
                pending.push((subfolder, rest));
            }
        }

        entries.sort_by(|a: &Entry, b: &Entry| a.key.cmp(&b.key).then(b.id.position.cmp(&a.id.position)));
        Ok(entries)
    }

    /// The key that a folder had at a deletion in it.
    fn past_folder(&self, folder: &str, deletion: &Deletion) -> Result<Option<String>, ObjectError> {
        let key = self.locations.at(deletion.id).key(&deletion.location)?;
        Ok(past_depth(folder, deletion).and_then(|depth| ancestor(&key, depth)).map(str::to_owned))
    }

    /// Call it for the newest run first. `occupied` spares the older ones a scan of the folder's history.
    fn removes_folder(&self, folder: &str, run: &Run, occupied: &mut Occupied) -> Result<bool, ObjectError> {
        if run.is_declared {
            return Ok(true);
        }
        // A folder without a marker also vanishes with its only file, or when the user deletes its parts.
        let is_undeclared = run.deletions.iter().all(|deletion| deletion.declared_depth.is_none());
        if !(run.markers.contains(folder) || (is_undeclared && run.deletions.len() > 1)) {
            return Ok(false);
        }

        let last = &run.deletions[0];
        let Some(prefix) = self.past_folder(folder, last)? else {
            return Ok(false);
        };
        let location = self.locations.at(last.id).locate(&prefix)?;
        if occupied.as_ref().is_some_and(|(known, since)| *known == location && *since < last.id) {
            return Ok(false);
        }

        let query = ListQuery { prefix, max: 1, ..ListQuery::default() };
        let first = self.names.list_at(self.bucket, &query, last.id)?.objects.pop();
        *occupied = first.map(|(_, record)| (location, record.seq));
        Ok(occupied.is_none())
    }

    fn entry(&self, folder: &str, run: Run) -> Result<Option<Entry>, ObjectError> {
        let last = &run.deletions[0];
        let Some(past) = self.past_folder(folder, last)? else {
            return Ok(None);
        };
        let id = EntryId { position: last.id, depth: Some(depth(&past)) };
        let at = last.at;

        // The rename of a later folder at the same location does not rename the deleted one.
        let is_partly_restored = run.deletions.iter().any(|deletion| deletion.status == Status::Restored);
        let (above, name) = past.split_at(parent(&past).len());
        let key = match is_partly_restored {
            true => folder.to_owned(),
            false => self.current_key(above, id.position)? + name,
        };

        let mut members = run.deletions;
        members.retain(Deletion::is_listed);
        members.sort_by(|a, b| a.key.cmp(&b.key));
        let is_empty = members.is_empty() || (is_partly_restored && !members.iter().any(Deletion::is_file));
        Ok((!is_empty).then(|| Entry { id, at, key, prefix: folder.to_owned(), members, is_partly_restored }))
    }
}
