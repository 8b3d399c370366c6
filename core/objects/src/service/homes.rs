//! The rule that an active member's home always exists. Deleting a home only empties it, and it cannot be moved.

use super::{ObjectError, Reader};
use stead_auth::Identity;
use stead_auth::access::{Folder, HOME_BUCKET};
use stead_auth::directory::Directory;
use stead_event::Tenant;
use stead_view::modules::StateError;

impl Reader {
    /// Whether a folder is a home that `who` cannot remove.
    pub fn is_fixed_home(&self, who: &Identity, bucket: &str, folder: &str) -> Result<bool, ObjectError> {
        if bucket != HOME_BUCKET || folder.split_once('/').is_none_or(|(_, rest)| !rest.is_empty()) {
            return Ok(false);
        }
        if who.is_in_home(bucket, folder) {
            return Ok(true);
        }

        // Another owner of the bucket can read every home, and the remedy is to delete the bucket.
        let access = self.context.access();
        if access.existing(bucket)?.owner != access.users()?.administrator() {
            return Ok(false);
        }

        // A node without the identity module has no members.
        let Ok(directory) = Directory::open(&self.context.views) else {
            return Ok(false);
        };
        belongs_to_member(&directory, &self.context.tenant, folder)
            .map_err(|error| ObjectError::State(error.to_string()))
    }

    /// Whether a delete must be skipped, because it would remove the current marker of such a home.
    pub(super) fn removes_home(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> Result<bool, ObjectError> {
        if !self.is_fixed_home(who, bucket, key)? {
            return Ok(false);
        }

        let current = self.context.views.names()?.object(bucket, key)?;
        Ok(current
            .is_some_and(|current| !current.marker && version.is_none_or(|id| id == current.version_id())))
    }
}

fn belongs_to_member(directory: &Directory, tenant: &Tenant, folder: &str) -> Result<bool, StateError> {
    // The home of a reused name has a suffix, as in `ana+2/`.
    let name = folder.split(['+', '/']).next().unwrap_or_default();
    let Some(account) = directory.account_named(tenant, name)? else {
        return Ok(false);
    };

    Ok(directory.is_member(&account)?
        && directory.is_active(&account)?
        && Folder::home(directory, &account)?.prefix == folder)
}
