//! Tells a misspelled path or actor from a restore that has nothing left to do.
//!
//! The result depends only on what the caller may see, so a hidden name fails like a missing one.

use super::Restore;
use super::scope::has_keys;
use crate::service::Result;
use stead_module::api::{ApiError, Authorizer, StatusCode};
use stead_module::auth::Permission;
use stead_module::auth::directory::Directory;
use stead_module::codes;
use stead_view::names::FolderComparison;
use stead_view::{Names, ObjectRecord};

const KEYS_PER_READ: usize = 500;

impl Restore<'_> {
    /// Checks the path and the `by` of a restore that has reported no key.
    pub(super) fn check_for_mistakes(&self, may: &Authorizer, by: Option<&str>) -> Result<()> {
        let names = self.context().views.names()?;
        let path = format!("{}/{}", self.target, self.job.scope.path);

        if !self.is_present(may, &names)? && !self.has_visible_state(may, &names, |_| true)? {
            let message =
                format!("{path} does not exist, and has no history since that time that you may read");
            let error = ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_KEY, message);
            return Err(error.next("check the path, or choose an earlier time"));
        }

        // Tokens and deleted users are known only by their changes.
        if let Some(by) = by
            && !self.knows_actor(by)?
            && !self.has_visible_state(may, &names, |state| state.actor.0 == by)?
        {
            let message =
                format!("{by:?} is not a known user or access key, and has changed nothing in {path}");
            return Err(ApiError::invalid(message)
                .next("check the name; `stead history PATH` shows who changed a file"));
        }
        Ok(())
    }

    fn is_present(&self, may: &Authorizer, names: &Names) -> Result<bool> {
        let scope = &self.job.scope;

        if let Some(file) = &scope.file
            && names.object(self.target, &file.now)?.is_some_and(|record| !record.marker)
            && may.may_find(self.target, &file.now)?
        {
            return Ok(true);
        }

        let Some(folder) = &scope.folder else {
            return Ok(false);
        };
        Ok(folder.now.is_empty()
            || (has_keys(names, self.target, &folder.now, None)?
                && may.may_find(self.target, &folder.now)?))
    }

    /// Whether the file, or a changed key of the folder, has a wanted state that the caller may see.
    fn has_visible_state(
        &self,
        may: &Authorizer,
        names: &Names,
        is_wanted: impl Fn(&ObjectRecord) -> bool,
    ) -> Result<bool> {
        let bucket = self.target;
        let has_state = |key: &str| -> Result<bool> {
            for state in names.versions(bucket, key)? {
                if is_wanted(&state) && may.sees(bucket, key, &state)? {
                    return Ok(true);
                }
            }
            Ok(false)
        };

        if let Some(file) = &self.job.scope.file
            && has_state(&file.now)?
        {
            return Ok(true);
        }
        let Some(folder) = &self.job.scope.folder else {
            return Ok(false);
        };

        let folders =
            FolderComparison { then: (bucket, &folder.then), at: self.job.at, now: (bucket, &folder.now) };
        let mut after = None;
        loop {
            let page = names.changed_keys(&folders, after.as_deref(), KEYS_PER_READ)?;
            for name in page.names {
                if has_state(&format!("{}{name}", folder.now))? {
                    return Ok(true);
                }
            }

            after = page.next;
            if after.is_none() {
                return Ok(false);
            }
        }
    }

    /// Whether `by` names a user or a key, and the caller may know that.
    fn knows_actor(&self, by: &str) -> Result<bool> {
        let context = self.context();
        let who = &self.caller.identity;

        // Only the id of an access key resolves to another name.
        let is_key_id = self.job.by.as_ref().is_some_and(|actor| actor.name != by);
        if is_key_id || who.principal.0 == by {
            return Ok(true);
        }

        // Users also learn each other's names by sharing a folder.
        let is_administrator = Permission::AdministerTenant.allows(who);
        if (is_administrator || who.has_account())
            && Directory::open(&context.views)?.account_named(&context.tenant, by)?.is_some()
        {
            return Ok(true);
        }

        Ok(is_administrator
            && context.is_main()
            && context.views.keys()?.keys()?.iter().any(|key| key.name == by))
    }
}
