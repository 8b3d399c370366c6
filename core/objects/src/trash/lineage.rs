//! Follows a file back through its renames and restores, to find all of its versions.
//!
//! A restored file has the versions up to the one that it restored. It can [share](super::heirs) them with other files.

use super::files::{File, UNLINKED_PREFIXES, source_key};
use super::{Deletion, Status, Trash};
use crate::ObjectError;
use crate::moves::changes_owner;
use crate::restore::has_same_content;
use std::collections::HashMap;
use stead_auth::access::files::parent;
use stead_event::Position;
use stead_view::ObjectRecord;
use stead_view::names::{restored_at, restored_state};

/// One version of a file.
#[derive(Clone, Debug)]
pub struct FileState {
    /// The location of the name that the file had.
    pub location: String,
    /// The state.
    pub record: ObjectRecord,
}

/// A location, and the position of a state there.
pub(super) type Link = (String, Position);

impl Trash<'_> {
    /// The versions of the file that has a key, or had it last, under all of its names.
    pub fn versions(&self, key: &str) -> Result<Vec<FileState>, ObjectError> {
        let mut newest = None;
        for location in self.locations.layers(key)? {
            for last in self.files_at(&location)?.iter().filter_map(File::last) {
                newest = newest.max(Some((last.listed, last.seq, location.clone())));
            }
        }

        let start = newest.map(|(_, position, location)| (location, position));
        self.follow(Vec::from_iter(start), false)
    }

    /// Every state that holds content of a deleted file: its versions, and the temporary files that became one.
    pub fn states(&self, deletion: &Deletion) -> Result<Vec<FileState>, ObjectError> {
        self.follow(vec![(deletion.location.clone(), deletion.written)], true)
    }

    /// The temporary names under which mounts kept the files in the folder of `key` that were deleted while open.
    pub fn unlinked_beside(&self, key: &str) -> Result<Vec<Deletion>, ObjectError> {
        let mut found = Vec::new();
        for prefix in UNLINKED_PREFIXES {
            found.extend(self.below::<ObjectError>(&format!("{}{prefix}", parent(key)), &|_, _| Ok(true))?);
        }

        found.retain(|deletion| deletion.status == Status::Unlinked);
        Ok(found)
    }

    pub(super) fn follow(
        &self,
        mut pending: Vec<Link>,
        with_temporary: bool,
    ) -> Result<Vec<FileState>, ObjectError> {
        let mut found = Vec::new();
        // The number of states that were taken from each file, by the position of its first one.
        let mut taken = HashMap::new();
        while let Some((location, position)) = pending.pop() {
            let files = self.files_at(&location)?;
            let Some(file) = files.iter().find(|file| file.contains(position)) else {
                continue;
            };

            // The last version stands for the whole file, including newer ones that were deleted by their ids.
            let is_last = file.last().is_some_and(|last| last.seq == position);
            let end = file.states.partition_point(|state| is_last || state.seq <= position);
            let start = taken.get(&file.states[0].seq).copied().unwrap_or(0);
            if start >= end {
                continue;
            }
            taken.insert(file.states[0].seq, end);

            for (index, state) in file.states.iter().enumerate().take(end).skip(start) {
                pending.extend(self.restored_from(&location, file, state)?);
                // A rename over an existing file is how editors save, and the temporary file has no versions of interest.
                if index == 0 || with_temporary {
                    pending.extend(self.renamed_from(state)?);
                }
                found.push(FileState { location: location.clone(), record: state.clone() });
            }
            if with_temporary {
                let until = file.states.get(end).map_or(Position::MAX, |next| next.seq);
                pending
                    .extend(self.discarded_backups(file)?.into_iter().filter(|(_, copied)| *copied < until));
            }
        }
        Ok(found)
    }

    /// The state of another file that `state` restored.
    fn restored_from(
        &self,
        location: &str,
        file: &File,
        state: &ObjectRecord,
    ) -> Result<Option<Link>, ObjectError> {
        let named = state.source.as_deref().and_then(restored_state);
        let original = match (named, file.restores.get(&state.seq)) {
            (Some((key, written)), _) if restored_at(self.names, written)? == Some(state.seq) => {
                Some((self.locations.at(written).locate(key)?, written))
            }
            (_, Some(Some(written))) => Some((location.to_owned(), *written)),
            (_, Some(None)) => self.original_elsewhere(location, state)?,
            (_, None) => None,
        };
        let Some((origin, written)) = original else {
            return Ok(None);
        };

        // The history in another home is not this file's to show or to erase.
        let from = self.locations.key(&origin)?;
        let to = self.locations.key(location)?;
        Ok((!changes_owner(self.bucket, &from, &to)).then_some((origin, written)))
    }

    /// The newest earlier state with the same content, among those that a folder's rename has taken from its key.
    fn original_elsewhere(&self, location: &str, state: &ObjectRecord) -> Result<Option<Link>, ObjectError> {
        let is_original = |earlier: &&ObjectRecord| {
            earlier.seq < state.seq && !earlier.marker && has_same_content(state, earlier)
        };

        let mut newest = None;
        for namesake in self.namesakes(location)? {
            let states = self.locations.states(&namesake)?;
            newest = newest.max(states.iter().find(is_original).map(|original| (original.seq, namesake)));
        }
        Ok(newest.map(|(position, namesake)| (namesake, position)))
    }

    /// The last state under the previous name, if a rename wrote `state`.
    fn renamed_from(&self, state: &ObjectRecord) -> Result<Option<Link>, ObjectError> {
        let Some(key) = source_key(state) else {
            return Ok(None);
        };

        let location = self.locations.at(state.seq).locate(key)?;
        let files = self.files_at(&location)?;
        let is_source = |file: &&File| {
            file.end.as_ref().is_some_and(|end| end.position == state.seq + 1 && end.is_rename())
        };
        Ok(files.iter().find(is_source).and_then(File::last).map(|last| (location, last.seq)))
    }

    /// The backups of a file that an editor has deleted. The others are files of their own.
    fn discarded_backups(&self, file: &File) -> Result<Vec<Link>, ObjectError> {
        let mut links = Vec::new();
        for (key, position) in &file.backups {
            let location = self.locations.at(*position).locate(key)?;
            let files = self.files_at(&location)?;
            if let Some(backup) = files.iter().find(|backup| backup.contains(*position))
                && self.is_discarded_backup(key, backup)?
            {
                links.push((location, *position));
            }
        }
        Ok(links)
    }
}
