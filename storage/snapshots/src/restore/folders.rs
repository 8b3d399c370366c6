//! Takes back the renames of folders, so that they keep their history, shares and quotas.
//!
//! This only saves work and keeps identities. The keys of a folder that cannot be renamed are restored one by one.

use super::Restore;
use super::api::{RestoreAction, RestoreChange};
use super::scope::has_keys;
use super::timeline::History;
use crate::service::Result;
use std::collections::{BTreeMap, BTreeSet};
use stead_module::auth::access::document::POLICY;
use stead_module::auth::access::files::{parent, path_to};
use stead_objects::restore::RestorePlan;
use stead_view::{ListQuery, Names};

/// The keys of a folder that are searched for a file.
const SAMPLED_KEYS: usize = 100;

/// The renames that a restore can take back.
#[derive(Default)]
pub(super) struct FolderRenames {
    /// The old and new prefixes, outer folders first. Each is named as it is after the earlier steps.
    steps: Vec<(String, String)>,
    /// The prefix that each renamed folder gets, by the one that it has now.
    by_present_name: BTreeMap<String, String>,
    earlier_names: BTreeSet<String>,
}

impl FolderRenames {
    /// The name that a present key gets, if a folder above it is renamed.
    pub fn renamed(&self, key: &str) -> Option<String> {
        path_to(key)
            .rev()
            .find_map(|folder| Some(format!("{}{}", self.by_present_name.get(folder)?, &key[folder.len()..])))
    }

    /// Whether a key of the earlier state returns with its folder.
    pub fn returns(&self, earlier_key: &str) -> bool {
        path_to(earlier_key).any(|folder| self.earlier_names.contains(folder))
    }
}

impl Restore<'_> {
    pub(super) async fn rename_folders_back(&mut self) -> Result<()> {
        let renames = tokio::task::block_in_place(|| self.find_renames(&self.context().views.names()?))?;

        for (from, to) in renames.steps {
            if !self.is_preview() {
                match self.share(self.target)?.redirect_directory(&from, &to).await {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(error) => {
                        tracing::info!(bucket = self.target, %error, "cannot rename a folder back; restoring its keys");
                        continue;
                    }
                }
            }
            self.record(RestoreChange { from: Some(from), ..RestoreChange::new(&to, RestoreAction::Rename) });
        }
        Ok(())
    }

    pub(super) fn find_renames(&self, names: &Names) -> Result<FolderRenames> {
        let mut renames = FolderRenames::default();
        let Some(scope) = self.job.scope.folder.as_ref().filter(|_| self.source == self.target) else {
            return Ok(renames);
        };
        // A policy can give single keys other readers under another name.
        if names.config(self.target, POLICY)?.is_some() {
            return Ok(renames);
        }

        let history = History::new(self.context(), names, self.target, self.job.at)?;
        let mut plan =
            RestorePlan::new(self.context(), &self.caller.identity, (self.target, self.target), None)?;
        for (earlier, present) in self.renamed_folders(&history)? {
            let Some(name) = earlier.strip_prefix(&scope.then).filter(|name| !name.is_empty()) else {
                continue;
            };
            let to = format!("{}{name}", scope.now);
            let from = renames.renamed(&present).unwrap_or_else(|| present.clone());

            // In another parent, the files would be under other permissions and shares.
            if from == to || parent(&from) != parent(&to) {
                continue;
            }

            let new_name = format!("{}{}", parent(&present), &to[parent(&to).len()..]);
            let file = names.object(self.target, new_name.trim_end_matches('/'))?;
            let is_taken =
                file.is_some_and(|file| !file.marker) || has_keys(names, self.target, &new_name, None)?;
            if is_taken || !self.may_rename(names, &mut plan, &present, &new_name)? {
                continue;
            }

            renames.steps.push((from, to.clone()));
            renames.by_present_name.insert(present, to);
            renames.earlier_names.insert(earlier);
        }
        Ok(renames)
    }

    /// The present names of the folders whose renames the restore takes back, by their earlier names.
    fn renamed_folders(&self, history: &History<'_>) -> Result<BTreeMap<String, String>> {
        let past = history.locations.at(self.job.at);
        let mut folders = BTreeMap::new();

        for (location, positions) in history.names.moved_directories(self.target, self.job.at)? {
            let earlier = past.key(&location)?;
            let present = history.locations.key(&location)?;
            let mut is_selected = self.job.scope.covered(&earlier)
                && past.locate(&earlier)? == location
                && history.locations.locate(&present)? == location
                && has_keys(history.names, self.target, &earlier, Some(self.job.at))?;

            for position in positions {
                is_selected &= position <= self.job.planned;
                if let Some(actor) = &self.job.by {
                    is_selected = is_selected && history.is_by(position, actor)?;
                }
            }
            if is_selected {
                folders.insert(earlier, present);
            }
        }
        Ok(folders)
    }

    /// Whether the caller sees a folder, and its files would gain no readers under the new name.
    fn may_rename(&self, names: &Names, plan: &mut RestorePlan, from: &str, to: &str) -> Result<bool> {
        let query = ListQuery { prefix: from.to_owned(), max: SAMPLED_KEYS, ..ListQuery::default() };
        let objects = names.list(self.target, &query)?.objects;
        let Some((key, record)) = objects.iter().find(|(key, _)| !key.ends_with('/')).or(objects.first())
        else {
            return Ok(false);
        };
        if !self.sees(key, record)? {
            return Ok(false);
        }

        let new_key = format!("{to}{}", &key[from.len()..]);
        Ok(!plan.restrict((key, None), record, &new_key, &mut record.metadata.clone())?)
    }
}
