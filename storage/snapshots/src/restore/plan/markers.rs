//! Decides what happens to a folder whose marker is newer than the restored state.
//!
//! A folder exists while it has any key, so deleting its marker moves it to the trash only if its keys go too.

use super::{Planner, Step};
use crate::restore::Mode;
use crate::restore::api::RestoreAction;
use crate::restore::scope::has_keys;
use crate::restore::timeline::{Earlier, Run};
use crate::service::Result;
use stead_event::Position;

/// In a folder that stays, one of the first keys usually shows that.
const KEYS_PER_READ: usize = 64;

impl Planner<'_> {
    /// Corrects a step that would trash a folder which stays. Returns whether the step is still needed.
    pub(super) fn adjust_for_folder(&mut self, earlier_key: &str, step: &mut Step) -> Result<bool> {
        let key = step.change.key.as_str();
        let is_removal = step.change.action == RestoreAction::Trash && key.ends_with('/');
        let is_known_empty = self.emptied.as_ref().is_some_and(|folder| key.starts_with(folder));
        if !is_removal || is_known_empty || matches!(self.restore.mode, Mode::Snapshot(_)) {
            return Ok(true);
        }

        let had_keys = self.had_keys(earlier_key, key)?;
        let has_returning_keys = had_keys && self.restore.job.by.is_none();
        if !has_returning_keys && !self.keeps_any_key(earlier_key, key)? {
            self.emptied = Some(key.to_owned());
            return Ok(true);
        }

        // An older folder loses only the attributes in its marker. A newer one keeps them for the files that stay.
        step.change.action = RestoreAction::Revert;
        Ok(had_keys)
    }

    fn had_keys(&self, earlier_folder: &str, folder: &str) -> Result<bool> {
        let at = self.restore.job.at;
        let locations = &self.present.locations;
        let earlier_folder = match self.renames.renamed(folder) {
            Some(_) => locations.at(at).key(&locations.locate(folder)?)?,
            None => earlier_folder.to_owned(),
        };
        has_keys(self.names, self.restore.source, &earlier_folder, Some(at))
    }

    /// Whether any key below a folder exists after the restore.
    fn keeps_any_key(&self, earlier_folder: &str, folder: &str) -> Result<bool> {
        // The empty name is the folder's own marker.
        let mut after = String::new();
        loop {
            let mut names =
                self.names.retained_keys((self.restore.target, folder), Some(&after), KEYS_PER_READ)?;
            for name in &names {
                if self.exists_afterwards(&format!("{earlier_folder}{name}"), &format!("{folder}{name}"))? {
                    return Ok(true);
                }
            }

            match names.pop() {
                Some(last) => after = last,
                None => return Ok(false),
            }
        }
    }

    fn exists_afterwards(&self, earlier_key: &str, key: &str) -> Result<bool> {
        let timeline = self.present.timeline(key, Position::MAX)?;
        let current = timeline.at(Position::MAX);
        let wanted = self.wanted_state((earlier_key, key), &timeline)?;
        let Some(Run { before, obstacle: None }) = wanted.filter(|_| !self.has_changed_since_plan(&timeline))
        else {
            return Ok(current.is_some());
        };

        Ok(match (&before, current) {
            (Earlier::Object(_), Some(_)) => true,
            (Earlier::Object(past), None) => self.restore.may_read(past)?,
            (_, Some(current)) => {
                !self.restore.sees(key, current)?
                    || self.remove((earlier_key, key), &before, current)?.is_none_or(|step| !step.is_change())
            }
            (_, None) => false,
        })
    }
}
