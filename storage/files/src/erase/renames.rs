//! Follows the files that once had a deleted key, to find those that still exist under another name.

use super::is_unlinked;
use crate::history::{current_key, earlier_name};
use std::collections::BTreeSet;
use stead_event::{Body, Position};
use stead_module::api::ApiError;
use stead_module::log_archive;
use stead_objects::ReadContext;
use stead_objects::moves::{changes_owner, renamed_to};
use stead_view::{Names, ObjectRecord};

pub struct Renames<'a> {
    pub context: &'a ReadContext,
    pub names: &'a Names,
    pub bucket: &'a str,
}

impl Renames<'_> {
    /// Whether the last file of this name was renamed and still exists. Such a key is not in the trash.
    pub fn is_old_name_of_existing_file(&self, key: &str) -> Result<bool, ApiError> {
        if renamed_to(self.context, self.names, self.bucket, key)?.is_none() {
            return Ok(false);
        }
        let states = self.names.versions(self.bucket, key)?;
        match states.iter().find(|state| state.marker) {
            Some(deletion) => self.survives(key, deletion.seq),
            None => Ok(false),
        }
    }

    /// Whether an existing file would lose a version if all states of the key were erased.
    pub fn holds_versions_of_existing_file(&self, key: &str) -> Result<bool, ApiError> {
        let states = self.names.versions(self.bucket, key)?;
        // Each group is one use of the name: its deletion, and then its versions, newest first.
        for group in states.chunk_by(|_, older| !older.marker) {
            if let [deletion, versions @ ..] = group
                && self.has_earlier_versions(versions)?
                && self.survives(key, deletion.seq)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A rename copies the last version, so only other contents and the link to an earlier name can be lost.
    fn has_earlier_versions(&self, versions: &[ObjectRecord]) -> Result<bool, ApiError> {
        for version in versions {
            // File protocols create every file empty.
            let has_other_content = version.size > 0 && version.cid != versions[0].cid;
            if has_other_content || earlier_name(self.names, self.bucket, version)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the file that left a key at this position still exists.
    fn survives(&self, key: &str, deletion: Position) -> Result<bool, ApiError> {
        let mut pending = vec![(key.to_owned(), deletion)];
        let mut visited = BTreeSet::new();
        while let Some((key, deletion)) = pending.pop() {
            let Some(target) = self.rename_target(&key, deletion)? else {
                continue;
            };
            if self.names.object(self.bucket, &target)?.is_some_and(|state| !state.marker) {
                return Ok(true);
            }
            // The file may have been restored after a deletion, so any later one can be its next rename.
            for state in self.names.versions(self.bucket, &target)? {
                if state.marker && state.seq > deletion && visited.insert(state.seq) {
                    pending.push((target.clone(), state.seq));
                }
            }
        }
        Ok(false)
    }

    /// The new key, if this deletion was part of a rename that kept the file's owner.
    fn rename_target(&self, key: &str, deletion: Position) -> Result<Option<String>, ApiError> {
        let copied = deletion - 1;
        let line = log_archive::line(&self.context.tail, &self.context.tenant, copied);
        // The line of a copy stays as long as its state.
        let Some(line) = line.map_err(ApiError::log_damaged)? else {
            return Ok(None);
        };
        let Body::ObjectPut(put) = line.event().map_err(ApiError::log_damaged)?.body else {
            return Ok(None);
        };
        let Some(target) = current_key(self.names, self.bucket, &put.key, copied)? else {
            return Ok(None);
        };
        if put.source.is_none() || is_unlinked(&target) || changes_owner(self.bucket, key, &target) {
            return Ok(None);
        }
        let states = self.names.versions(self.bucket, &target)?;
        let Some(copy) = states.iter().find(|state| state.seq == copied) else {
            return Ok(None);
        };
        let source = earlier_name(self.names, self.bucket, copy)?;
        Ok((source.as_deref() == Some(key)).then_some(target))
    }
}
