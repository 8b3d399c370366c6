//! Divides the states of one name among the files that have had it.
//!
//! A file keeps its identity when it is overwritten, also by a rename, and when an editor saves it in several steps.

use super::Trash;
use super::events::Removal;
use crate::ObjectError;
use crate::log_index::split_source;
use crate::restore::has_same_content;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use stead_auth::access::files::parent;
use stead_event::{Position, Timestamp};
use stead_view::ObjectRecord;
use stead_view::names::restored_state;

/// Starts the name under which a mount keeps a deleted file until it is closed.
pub const UNLINKED_PREFIX: &str = ".fuse_hidden";
/// The same for the NFS clients of Unix systems, and the SMB client of macOS.
pub(super) const UNLINKED_PREFIXES: [&str; 3] = [UNLINKED_PREFIX, ".nfs", ".smbdelete"];
/// All of them are followed by a serial number.
const MIN_SERIAL_BYTES: usize = 8;

/// The longest time for which an editor keeps the previous version under another name while it saves.
const SAVE_SECONDS: i64 = 60;
/// The longest time between an editor's removal of a file and the rename of its replacement.
const SWAP_SECONDS: i64 = 2;
const MAX_CACHED_NAMES: usize = 64;

/// The states that one file had under one name.
#[derive(Default)]
pub(super) struct File {
    /// Oldest first, without markers. They are missing if the file was erased.
    pub states: Vec<ObjectRecord>,
    /// The key and position of each copy that an editor set aside while it saved the file.
    pub backups: Vec<(String, Position)>,
    /// The positions of the states that copied another file of this name. Each has the position of its original, if that is
    /// at the same location.
    pub restores: BTreeMap<Position, Option<Position>>,
    /// `None` while it has the name.
    pub end: Option<End>,
}

/// The event with which a file lost its name.
pub(super) struct End {
    pub position: Position,
    pub at: Timestamp,
    pub removal: Option<Rc<Removal>>,
    /// The position of the event that returned the file to this name.
    pub restored_by: Option<Position>,
}

impl File {
    /// The newest version. One that S3 still lists precedes those that were deleted by their ids.
    pub fn last(&self) -> Option<&ObjectRecord> {
        self.states.iter().rfind(|state| state.listed).or(self.states.last())
    }

    /// The position from which it had its last content. Later states changed only attributes.
    pub fn unchanged_since(&self) -> Position {
        let content = self.states.last().and_then(|last| last.cid);
        let unchanged = self.states.iter().rev().take_while(|state| state.cid == content);
        unchanged.last().map_or(0, |state| state.seq)
    }

    pub fn contains(&self, position: Position) -> bool {
        self.states.binary_search_by_key(&position, |state| state.seq).is_ok()
    }
}

impl End {
    pub fn renamed_to(&self) -> Option<&str> {
        self.removal.as_ref()?.renamed_to.as_deref()
    }

    /// Whether the file lives on under another name.
    pub fn is_rename(&self) -> bool {
        self.renamed_to().is_some_and(|key| !is_unlinked(key))
    }

    /// Whether it was a step of a save, which `next` completes.
    fn is_part_of_save(&self, next: &ObjectRecord) -> bool {
        let is_within = |seconds| next.at <= self.at.plus_secs(seconds);
        let Some(removal) = self.removal.as_ref().filter(|removal| removal.actor == next.actor.0) else {
            return false;
        };

        if self.is_rename() {
            return self.renamed_to().is_some_and(is_temporary) && is_within(SAVE_SECONDS);
        }
        source_key(next).is_some_and(|key| is_temporary(key) && key != removal.key) && is_within(SWAP_SECONDS)
    }
}

/// The key that a state was copied or renamed from, unless it names the state that it restored.
pub(super) fn source_key(state: &ObjectRecord) -> Option<&str> {
    let source = state.source.as_deref().filter(|source| restored_state(source).is_none())?;
    Some(split_source(source)?.1)
}

pub(super) fn is_unlinked(key: &str) -> bool {
    let name = &key[parent(key).len()..];
    let mut serials = UNLINKED_PREFIXES.iter().filter_map(|prefix| name.strip_prefix(prefix));
    serials.any(|serial| {
        let mut bytes = serial.bytes();
        serial.len() >= MIN_SERIAL_BYTES && bytes.all(|byte| byte.is_ascii_hexdigit() || byte == b'.')
    })
}

/// The names that Vim, Emacs, office suites, JetBrains IDEs and macOS use during a save.
fn is_temporary(key: &str) -> bool {
    let name = key[parent(key).len()..].to_ascii_lowercase();
    let has_suffix =
        ["~", ".tmp", "___jb_old___", "___jb_tmp___"].iter().any(|suffix| name.ends_with(suffix));
    !key.ends_with('/') && (has_suffix || key.contains(".sb-"))
}

impl Trash<'_> {
    /// The files that have had a location, oldest first.
    pub(super) fn files_at(&self, location: &str) -> Result<Rc<[File]>, ObjectError> {
        if let Some(known) = self.files.borrow().get(location) {
            return Ok(known.clone());
        }

        let mut states = self.locations.states(location)?;
        states.reverse();
        let mut files = self.divide(states)?;
        self.find_restores(location, &mut files)?;

        let files: Rc<[File]> = files.into();
        let mut cache = self.files.borrow_mut();
        if cache.len() >= MAX_CACHED_NAMES {
            cache.clear();
        }
        cache.insert(location.to_owned(), files.clone());
        Ok(files)
    }

    fn end(&self, position: Position, at: Timestamp) -> Result<End, ObjectError> {
        Ok(End { position, at, removal: self.removal(position)?, restored_by: None })
    }

    /// `states` are those of one location, oldest first.
    fn divide(&self, states: Vec<ObjectRecord>) -> Result<Vec<File>, ObjectError> {
        let positions = Vec::from_iter(states.iter().map(|state| state.seq));
        let has_state_at = |position: Position| positions.binary_search(&position).is_ok();
        let current =
            states.iter().rfind(|state| state.listed).filter(|state| !state.marker).map(|state| state.seq);

        let mut files = Vec::new();
        let mut file = File::default();
        let mut states = states.into_iter().peekable();
        while let Some(state) = states.next() {
            // A state or marker was deleted, and not overwritten, if no other state took its place.
            let deleted = state.superseded.filter(|(position, _)| !has_state_at(*position));
            let mut end = match (state.marker, deleted) {
                (true, Some((removed, _))) => {
                    // Removing a delete marker undoes its deletion.
                    let end = End { restored_by: Some(removed), ..self.end(state.seq, state.at)? };
                    files.push(File { end: Some(end), ..File::default() });
                    None
                }
                (true, None) if state.listed && file.states.is_empty() => None,
                (true, None) => Some(self.end(state.seq, state.at)?),
                (false, deleted) => {
                    file.states.push(state);
                    // A history limit can discard a tombstone, and spare the state that it ended.
                    let end = deleted.map(|(position, at)| self.end(position, at)).transpose()?;
                    end.filter(|end| end.removal.as_ref().is_some_and(|removal| removal.deletes_key))
                }
            };

            if let Some(next) = states.peek().filter(|next| !next.marker)
                && let Some(step) = end.take_if(|end| end.is_part_of_save(next))
            {
                file.backups.extend(step.renamed_to().map(|key| (key.to_owned(), step.position - 1)));
            }
            if end.is_some() && !current.is_some_and(|current| file.contains(current)) {
                files.push(File { end, ..std::mem::take(&mut file) });
            }
        }

        // A file also ends when all of its versions are deleted by their ids.
        if !file.states.iter().any(|state| state.listed) {
            let last_removal = file.states.iter().filter_map(|state| state.superseded).max();
            file.end = last_removal.map(|(position, at)| self.end(position, at)).transpose()?;
        }
        if !file.states.is_empty() {
            files.push(file);
        }
        Ok(files)
    }

    /// A copy of a name onto itself restores the newest earlier state with its content.
    fn find_restores(&self, location: &str, files: &mut [File]) -> Result<(), ObjectError> {
        let states = files
            .iter()
            .enumerate()
            .flat_map(|(index, file)| file.states.iter().map(move |state| (index, state)));

        let mut restores = Vec::new();
        let mut newest = HashMap::<(&str, u64), (usize, &ObjectRecord)>::new();
        for (index, state) in states {
            let earlier = newest.insert((state.etag.as_str(), state.size), (index, state));
            let Some(source) = source_key(state) else {
                continue;
            };

            let original = earlier.filter(|(_, earlier)| has_same_content(state, earlier));
            let is_restore = match original {
                // The source can be the key of any time, if a folder above it was renamed.
                Some((file, _)) => file != index && self.keys_of(location)?.contains(source),
                // The original may have left with a renamed folder.
                None => self.locations.at(state.seq).locate(source)? == location,
            };
            if is_restore {
                restores.push((index, state.seq, original.map(|(file, earlier)| (file, earlier.seq))));
            }
        }

        for (index, position, original) in restores {
            files[index].restores.insert(position, original.map(|(_, written)| written));
            if let Some((file, written)) = original
                && files[file].last().is_some_and(|last| last.seq == written)
                && let Some(end) = files[file].end.as_mut().filter(|end| !end.is_rename())
            {
                end.restored_by = Some(position);
            }
        }
        Ok(())
    }

    /// Whether a file was only an editor's backup during one save. Its content is a version of the saved file.
    pub(super) fn is_discarded_backup(&self, key: &str, file: &File) -> Result<bool, ObjectError> {
        let (Some(first), Some(end)) = (file.states.first(), &file.end) else {
            return Ok(false);
        };
        let is_brief = end.at <= first.at.plus_secs(SAVE_SECONDS) && file.unchanged_since() == first.seq;
        let Some(source) = source_key(first).filter(|_| is_brief && is_temporary(key) && !end.is_rename())
        else {
            return Ok(false);
        };

        let originals = self.files_at(&self.locations.at(first.seq).locate(source)?)?;
        Ok(originals
            .iter()
            .flat_map(|original| &original.backups)
            .any(|(_, position)| *position == first.seq))
    }
}
