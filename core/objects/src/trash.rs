//! The deleted files of a bucket.
//!
//! Nothing stores them. They follow from the past states of each name and from the log's event for each deletion, which
//! the log keeps as long as those states. A write therefore costs nothing extra, and all nodes agree.
//!
//! This module does not authorize. Callers pass a filter for the states that the user may see.

mod events;
mod files;
mod folders;
mod heirs;
mod lineage;
mod namesakes;

pub use events::{mark_folder_deletion, mark_recursive_deletion};
pub use files::UNLINKED_PREFIX;
pub use folders::{Entry, EntryId};
pub use heirs::SharedStates;
pub use lineage::FileState;

use crate::restore::has_same_content;
use crate::{ObjectError, ReadContext};
use events::Removal;
use files::{End, File};
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use stead_event::{Position, Timestamp};
use stead_view::names::{is_outdated, restored_at};
use stead_view::{Locations, Names, ObjectRecord};

/// Reported by the members that fold the puts of [`Objects::copy_from_trash`](crate::Objects::copy_from_trash).
pub const FEATURE: &str = "names.restored";

const KEYS_PER_PAGE: usize = 1000;

/// Whether the user may see a past state of a key.
pub type Sees<'a, E> = &'a dyn Fn(&str, &ObjectRecord) -> Result<bool, E>;

/// The trash of one bucket at one moment. Its methods block.
pub struct Trash<'a> {
    context: &'a ReadContext,
    names: &'a Names,
    bucket: &'a str,
    locations: Locations,
    pruned_before: Option<Timestamp>,
    removals: RefCell<HashMap<Position, Option<Rc<Removal>>>>,
    files: RefCell<HashMap<String, Rc<[File]>>>,
}

/// The status of a deleted file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is in the trash.
    Listed,
    /// It has returned under its own name.
    Restored,
    /// It is the temporary name of a file that was deleted while it was open.
    Unlinked,
    /// It was erased or restored elsewhere, or the user may not see it.
    Gone,
}

/// The deletion of one file, or of a folder's marker.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// The position of its event.
    pub id: Position,
    /// The time of that event.
    pub at: Timestamp,
    /// The key, after all later renames of the folders above it.
    pub key: String,
    /// The size of the last version.
    pub size: u64,
    /// Deletions that are no longer listed still determine the extent and id of a deleted folder.
    pub status: Status,
    location: String,
    /// The position of the last version.
    written: Position,
    /// The position from which the file had its last content.
    unchanged_since: Position,
    /// A hash of the actor and the protocol.
    client: u64,
    /// The number of folders in the key at the time.
    past_depth: usize,
    /// The depth of the folder that the client was deleting; 0 if it deleted single files.
    declared_depth: Option<usize>,
}

impl Deletion {
    /// Whether it is in the trash.
    pub fn is_listed(&self) -> bool {
        self.status == Status::Listed
    }

    /// Whether it deleted a file, and not just the marker of a folder.
    pub fn is_file(&self) -> bool {
        !self.key.ends_with('/') || self.size > 0
    }
}

/// The number of folders in a key.
fn depth(key: &str) -> usize {
    key.matches('/').count()
}

impl<'a> Trash<'a> {
    /// Opens the trash of an existing bucket.
    pub fn open(context: &'a ReadContext, names: &'a Names, bucket: &'a str) -> Result<Self, ObjectError> {
        let locations = names.locations(bucket, None)?;
        Ok(Self {
            context,
            names,
            bucket,
            locations: locations.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?,
            pruned_before: names.pruned_before()?,
            removals: RefCell::default(),
            files: RefCell::default(),
        })
    }

    /// The deletions of a key, newest first.
    pub fn of_key<E: From<ObjectError>>(&self, key: &str, sees: Sees<'_, E>) -> Result<Vec<Deletion>, E> {
        let mut deletions = Vec::new();
        for location in self.locations.layers(key).map_err(ObjectError::from)? {
            for file in self.files_at(&location)?.iter() {
                let Some(mut deletion) = self.deletion(key, &location, file)? else {
                    continue;
                };
                let needs_check = matches!(deletion.status, Status::Listed | Status::Unlinked);
                if let Some(last) = file.last().filter(|_| needs_check)
                    && !sees(key, last)?
                {
                    deletion.status = Status::Gone;
                }
                deletions.push(deletion);
            }
        }

        deletions.sort_by_key(|deletion| Reverse(deletion.id));
        Ok(deletions)
    }

    /// The deletions of the next keys with a prefix, by key, and the key to continue after.
    pub fn page<E: From<ObjectError>>(
        &self,
        prefix: &str,
        after: Option<&str>,
        sees: Sees<'_, E>,
    ) -> Result<(Vec<Deletion>, Option<String>), E> {
        let listed = self.names.list_deleted(self.bucket, prefix, after, KEYS_PER_PAGE);
        let (keys, next) = listed.map_err(ObjectError::from)?;
        self.read_removals(&keys)?;

        let mut deletions = Vec::new();
        for key in &keys {
            deletions.extend(self.of_key(key, sees)?);
        }
        Ok((deletions, next))
    }

    /// All deletions with a prefix, by key.
    pub fn below<E: From<ObjectError>>(&self, prefix: &str, sees: Sees<'_, E>) -> Result<Vec<Deletion>, E> {
        let mut deletions = Vec::new();
        let mut after = None;
        loop {
            let (page, next) = self.page(prefix, after.as_deref(), sees)?;
            deletions.extend(page);
            if next.is_none() {
                return Ok(deletions);
            }
            after = next;
        }
    }

    /// The state that a restore of a listed deletion brings back.
    pub fn last_state(&self, deletion: &Deletion) -> Result<ObjectRecord, ObjectError> {
        let mut states = self.locations.states(&deletion.location)?.into_iter();
        states.find(|state| state.seq == deletion.written).ok_or_else(|| ObjectError::NoSuchKey {
            bucket: self.bucket.to_owned(),
            key: deletion.key.clone(),
        })
    }

    /// Whether an ordinary copy of a deleted file to `key` would take it out of the trash.
    pub fn is_restored_by_copy(&self, deletion: &Deletion, key: &str) -> Result<bool, ObjectError> {
        if self.locations.locate(key)? != deletion.location {
            return Ok(false);
        }

        let last = self.last_state(deletion)?;
        let states = self.locations.states(&deletion.location)?;
        Ok(!states
            .iter()
            .any(|state| state.seq > last.seq && !state.marker && has_same_content(state, &last)))
    }

    /// The one place that decides whether the end of a file is a deletion.
    fn deletion(&self, key: &str, location: &str, file: &File) -> Result<Option<Deletion>, ObjectError> {
        let Some(end) = &file.end else {
            return Ok(None);
        };
        // Beyond the retention only snapshots hold states, and the rest of their story is missing.
        let has_expired = self.pruned_before.is_some_and(|pruned| end.at < pruned);
        if has_expired || end.is_rename() || self.is_discarded_backup(key, file)? {
            return Ok(None);
        }

        let removal = end.removal.as_deref();
        let mut client = DefaultHasher::new();
        removal.map(|removal| (&removal.actor, &removal.protocol)).hash(&mut client);

        let last = file.last();
        Ok(Some(Deletion {
            id: end.position,
            at: end.at,
            key: key.to_owned(),
            size: last.map_or(0, |last| last.size),
            status: self.status(key, file, end)?,
            location: location.to_owned(),
            written: last.map_or(0, |last| last.seq),
            unchanged_since: file.unchanged_since(),
            client: client.finish(),
            past_depth: depth(removal.map_or(key, |removal| &removal.key)),
            declared_depth: removal.and_then(|removal| removal.declared_depth),
        }))
    }

    fn status(&self, key: &str, file: &File, end: &End) -> Result<Status, ObjectError> {
        if end.restored_by.is_some() {
            return Ok(Status::Restored);
        }
        let Some(last) = file.last() else {
            return Ok(Status::Gone);
        };

        let is_restored = restored_at(self.names, last.seq)?.is_some_and(|position| position > end.position);
        if is_restored || is_outdated(self.names, last.seq)? {
            return Ok(Status::Gone);
        }
        Ok(if files::is_unlinked(key) { Status::Unlinked } else { Status::Listed })
    }
}
