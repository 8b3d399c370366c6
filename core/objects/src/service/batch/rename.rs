//! Adds the rename of a directory to a batch.

use super::Batch;
use crate::moves::changes_owner;
use crate::service::{ObjectError, TYPE_DOCUMENT, rules};
use stead_auth::Permission;
use stead_auth::access::{AccessRequest, Action, ObjectState};
use stead_event::body::Versioning;
use stead_view::{DirectoryRename, ListQuery, ObjectRecord};

impl Batch {
    /// Renames a directory with one event, if that needs no decision about a single key. Otherwise it adds nothing and
    /// returns false. The batch must already delete the `replaced` keys below `to`.
    pub fn rename_directory(&mut self, from: &str, to: &str, replaced: u64) -> Result<bool, ObjectError> {
        rules::path(to)?;
        let (context, who, bucket) = (self.objects.context(), &*self.caller.identity, &self.bucket);
        let (names, access) = (context.views.names()?, context.access());
        let query = ListQuery { prefix: from.to_owned(), max: 1, ..ListQuery::default() };
        let (Some(record), Some((_, first))) =
            (names.bucket(bucket)?, names.list(bucket, &query)?.objects.pop())
        else {
            return Ok(false);
        };
        if record.versioning != Versioning::Off || names.config(bucket, TYPE_DOCUMENT)?.is_some() {
            return Ok(false);
        }
        let is_owner = Permission::AccessAllBuckets.allows(who) || access.existing(bucket)?.is_owned_by(who);
        let is_top_level = |prefix: &str| prefix.matches('/').count() == 1;
        let renames_home = is_owner && is_top_level(from) && is_top_level(to);
        // The event would hand the folder's history to the new owner, and leave nothing in the first owner's trash.
        if changes_owner(bucket, from, to) && !renames_home {
            return Ok(false);
        }
        // The object that is hardest to read: private, and another user's unless the caller controls the bucket.
        let private =
            ObjectRecord { owner: (!is_owner).then(|| "another user".to_owned()), acl: Vec::new(), ..first };
        let read = AccessRequest {
            object: ObjectState::Present(&private),
            ..AccessRequest::object(who, Action::GetObject, bucket, from)
        };
        let delete = AccessRequest::object(who, Action::DeleteObject, bucket, from);
        for request in [read, delete, AccessRequest::object(who, Action::PutObject, bucket, to)] {
            if context.authorize_action(&request).is_err() || !access.applies_to_subtree(&request)? {
                return Ok(false);
            }
        }
        // The objects keep their tags and ACLs.
        for action in [Action::PutObjectTagging, Action::PutObjectAcl] {
            let request = AccessRequest::object(who, action, bucket, to);
            if access.check_not_denied(&request).is_err() || !access.applies_to_subtree(&request)? {
                return Ok(false);
            }
        }
        crate::service::quota::check_rename(self.objects.context(), &names, bucket, from, to)?;
        self.add_rename(from, to, replaced, None).map(|()| true)
    }

    /// Requires that the `keys` that the batch moves one by one, and those that it replaces, are all that exist.
    pub fn expect_directories(
        &mut self,
        from: &str,
        to: &str,
        replaced: u64,
        keys: u64,
    ) -> Result<(), ObjectError> {
        self.add_rename(from, to, replaced, Some(keys))
    }

    fn add_rename(
        &mut self,
        from: &str,
        to: &str,
        replaced: u64,
        keys: Option<u64>,
    ) -> Result<(), ObjectError> {
        let who = &self.caller.identity;
        if self.objects.is_fixed_home(who, &self.bucket, from)? {
            return Err(ObjectError::Denied {
                who: who.principal.0.clone(),
                what: "move the home of an active user, only the contents of".into(),
                on: format!("{}/{from}", self.bucket),
            });
        }
        self.events.append(&mut self.home_deletions);

        let mut rename = DirectoryRename::new(&self.bucket, from, to, self.caller.via.clone());
        (rename.replaced, rename.keys) = (replaced, keys);
        crate::key_stamp::add_stamp(&mut rename.via, &self.caller.identity);
        let body = rename.into_body().map_err(|error| ObjectError::Internal(error.to_string()))?;
        self.events.push(self.objects.draft(&self.caller.identity, body));
        Ok(())
    }
}
