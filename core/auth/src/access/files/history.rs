//! Permissions for past states. A reader needs both those of the time and those of today: closing a file or folder
//! closes its history, and opening or deleting it reveals none.

use super::rules::States;
use super::{FileAccess, FilePermissions, FileRules, parent, right};
use crate::ObjectError;
use std::sync::Arc;
use stead_event::{Position, TextMap};
use stead_view::{ListQuery, ObjectRecord, VersionQuery};

/// The versions below a common prefix that are searched for one which the user may find.
const MAX_SEARCHED_VERSIONS: usize = 100;

/// The position from which a state was no longer current.
fn end_of(state: &ObjectRecord) -> Position {
    state.superseded.map_or(Position::MAX, |(position, _)| position)
}

impl FileRules<'_> {
    /// The permissions of the marker that a folder last had, before `end`, while a state was in it.
    pub(super) fn past_folder(
        &self,
        folder: &str,
        record: &ObjectRecord,
        end: Position,
    ) -> Result<Option<Arc<FilePermissions>>, ObjectError> {
        let markers = self.states(folder)?;
        let last = markers.iter().find(|state| !state.marker && state.seq < end);

        // A marker that was removed before the file was written belonged to an earlier folder of the same name.
        let last = last.filter(|last| record.marker || end_of(last) > record.seq);
        Ok(last.map(|last| Arc::new(self.of(folder, last))))
    }
}

impl FileAccess<'_> {
    /// The access to a past state of the bucket, with the paths of that time.
    #[must_use]
    pub fn at(self, position: Position) -> Self {
        let mut past = self;
        past.at = Some(position);
        past
    }

    /// The permissions that a folder has, and in a past state also those that it had.
    pub(super) fn folder_states(
        &self,
        folder: &str,
    ) -> Result<impl Iterator<Item = Arc<FilePermissions>> + use<>, ObjectError> {
        let rules = &self.rules;
        let Some(at) = self.at.filter(|_| !folder.is_empty()) else {
            return Ok(Some(rules.folder(folder)?).into_iter().chain(None));
        };

        let then = rules.names.object_at(rules.name, folder, at)?.filter(|state| !state.marker);
        let now = rules.folder(&rules.names.current_key(rules.name, folder, at)?)?;
        Ok(Some(now).into_iter().chain(then.map(|then| Arc::new(rules.of(folder, &then)))))
    }

    /// Whether the user may read any version of a key. `key` is its present path, or the one that it had when it was
    /// written or in a snapshot.
    pub fn may_read_past(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        let Some((key, states)) = self.find_states(key, record)? else {
            return Ok(false);
        };
        if self.is_in_home(&key) {
            return Ok(true);
        }

        let is_readable = |state: &ObjectRecord| self.has(&key, &self.rules.of(&key, state), right::READ);
        Ok(is_readable(record)
            && states.iter().find(|state| !state.marker).is_none_or(is_readable)
            && self.may_use_fork(&key, right::READ)?
            && self.passed_folders(&key, record, right::SEARCH)?)
    }

    /// Whether the user could find a past state or a deletion by listing folders. `key` is as in [`Self::may_read_past`].
    pub fn may_find_past(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        let Some((key, _)) = self.find_states(key, record)? else {
            return Ok(false);
        };
        self.passed_folders(&key, record, right::READ | right::SEARCH)
    }

    /// Whether the user may learn a common prefix of a version listing. It may have existed only inside a closed
    /// folder that was deleted since.
    pub fn may_find_past_prefix(&self, prefix: &str) -> Result<bool, ObjectError> {
        let rules = &self.rules;
        let current = ListQuery { prefix: prefix.to_owned(), max: 1, ..ListQuery::default() };
        if self.is_in_home(prefix) || !rules.names.list(rules.name, &current)?.objects.is_empty() {
            return Ok(true);
        }

        let past =
            VersionQuery { prefix: prefix.to_owned(), max: MAX_SEARCHED_VERSIONS, ..VersionQuery::default() };
        for version in rules.names.list_versions(rules.name, &past)?.versions {
            if self.passed_folders(prefix, &version.record, right::READ | right::SEARCH)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_current(&self, key: &str, state: &ObjectRecord) -> Result<bool, ObjectError> {
        Ok(state.listed && self.rules.current(key)?.is_some_and(|current| current.seq == state.seq))
    }

    /// Whether the user may see the metadata of any state, or a deletion, of a key that the user has named.
    pub fn may_see(&self, key: &str, state: &ObjectRecord) -> Result<bool, ObjectError> {
        if state.marker {
            return self.may_find_past(key, state);
        }
        match self.is_current(key, state)? {
            true => self.may_read(key, state),
            false => self.may_read_past(key, state),
        }
    }

    /// Like [`Self::may_see`], for an entry of a listing. No listing checks the folders of past states.
    pub fn may_see_listed(&self, key: &str, state: &ObjectRecord) -> Result<bool, ObjectError> {
        match self.is_current(key, state)? {
            true => self.may_read(key, state),
            false => Ok(self.may_find_past(key, state)? && (state.marker || self.may_read_past(key, state)?)),
        }
    }

    /// Whether the user may see an event about a key. `state` is the affected one, if the history has it, and
    /// `metadata` is the event's own. Use it [at](Self::at) the event's position.
    pub fn may_see_event(
        &self,
        key: &str,
        state: Option<&ObjectRecord>,
        metadata: Option<&TextMap>,
    ) -> Result<bool, ObjectError> {
        if !self.may_find(key)? {
            return Ok(false);
        }
        if let Some(state) = state {
            return self.may_see_listed(key, state);
        }

        let own = metadata.map(|metadata| Arc::new(self.rules.of_metadata(key, metadata)));
        let present_key =
            self.rules.names.current_key(self.rules.name, key, self.at.unwrap_or(Position::MAX))?;
        let current = self.rules.existing(&present_key)?;
        Ok(own.into_iter().chain(current).all(|permissions| self.has(key, &permissions, right::READ)))
    }

    /// The present path of a state, and states of that path, newest first. History moves with a renamed folder.
    fn find_states(&self, key: &str, record: &ObjectRecord) -> Result<Option<(String, States)>, ObjectError> {
        let names = &self.rules.names;
        // A key that is often overwritten has many states, and only the newest is needed.
        let has_renames = names.locations(self.rules.name, None)?.is_some_and(|now| now.is_redirected());
        if !has_renames && let Some(current) = self.rules.current(key)? {
            return Ok(Some((key.to_owned(), [current].into())));
        }

        let states = self.rules.states(key)?;
        if states.iter().any(|state| state.seq == record.seq) {
            return Ok(Some((key.to_owned(), states)));
        }

        let Some((present_key, _)) = names.follow_state(self.rules.name, key, record.seq)? else {
            return Ok(None);
        };
        let states = self.rules.states(&present_key)?;
        Ok(Some((present_key, states)))
    }

    /// Whether the folders above a state give the user a right today, and gave it when the state was removed.
    fn passed_folders(&self, key: &str, record: &ObjectRecord, wanted: u32) -> Result<bool, ObjectError> {
        let rules = &self.rules;
        // A deletion lasts, but belongs to the folder as it was at that moment.
        let end = if record.marker { record.seq } else { end_of(record) };

        let states = |folder: &str| -> Result<_, ObjectError> {
            Ok(rules.past_folder(folder, record, end)?.into_iter().chain([rules.folder(folder)?]))
        };
        Ok(self.first_closed(parent(key), key, wanted, false, states)?.is_none())
    }
}
