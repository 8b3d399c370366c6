//! Follows a file back through its renames and restores, to find all of its versions.

use super::files::{File, UNLINKED_PREFIXES, source_key};
use super::{Deletion, Status, Trash};
use crate::ObjectError;
use crate::moves::changes_owner;
use std::collections::BTreeSet;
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
type Link = (String, Position);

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

    fn follow(&self, mut pending: Vec<Link>, with_temporary: bool) -> Result<Vec<FileState>, ObjectError> {
        let mut found = Vec::new();
        let mut visited = BTreeSet::new();
        while let Some((location, position)) = pending.pop() {
            let files = self.files_at(&location)?;
            let Some(file) = files.iter().find(|file| file.contains(position)) else {
                continue;
            };
            if !visited.insert(file.states[0].seq) {
                continue;
            }

            for (index, state) in file.states.iter().enumerate() {
                if state.source.is_some() {
                    pending.extend(self.restored_from(&location, &files, state)?);
                }
                // A rename over an existing file is how editors save, and the temporary file has no versions of interest.
                if index == 0 || with_temporary {
                    pending.extend(self.renamed_from(state)?);
                }
                found.push(FileState { location: location.clone(), record: state.clone() });
            }
            if with_temporary {
                pending.extend(self.discarded_backups(file)?);
            }
        }
        Ok(found)
    }

    /// The last state of the deleted file that `state` restored. `files` are those of its own location.
    fn restored_from(
        &self,
        location: &str,
        files: &[File],
        state: &ObjectRecord,
    ) -> Result<Option<Link>, ObjectError> {
        if let Some((key, written)) = state.source.as_deref().and_then(restored_state)
            && restored_at(self.names, written)? == Some(state.seq)
        {
            let origin = self.locations.at(written).locate(key)?;
            let from = self.locations.key(&origin)?;
            let to = self.locations.key(location)?;

            // The history in another home is not this file's to show or to erase.
            return Ok((!changes_owner(self.bucket, &from, &to)).then_some((origin, written)));
        }

        let is_restored =
            |file: &&File| file.end.as_ref().is_some_and(|end| end.restored_by == Some(state.seq));
        let Some(last) = files.iter().find(is_restored).and_then(File::last) else {
            return Ok(None);
        };

        // A history belongs to one file. If it was restored under another name, this is only a copy.
        let is_taken = restored_at(self.names, last.seq)?.is_some();
        Ok((!is_taken).then(|| (location.to_owned(), last.seq)))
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
