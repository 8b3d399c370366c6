//! Previous Versions for users who may use only some folders of a bucket.
//!
//! Such a user may not list a snapshot as a whole, so each entry is authorized like a past version of its key.

use crate::tree::Tree;
use crate::{ErrorKind, Result};
use stead_module::auth::access::{AccessRequest, Action};

/// The most keys that are searched for one that makes a deleted directory visible.
const MAX_SEARCHED_KEYS: usize = 100;

impl Tree<'_> {
    /// Whether this is a snapshot in which the caller sees only the entries that it may read.
    pub fn is_filtered_snapshot(&self) -> bool {
        let share = self.share;
        if self.at == 0 || share.samba.is_none() {
            return false;
        }
        let who = &share.caller.identity;
        let access = share.files.host.context().access();
        !who.folders_below(&share.bucket, "").is_empty() && access.check_history(who, &share.bucket).is_err()
    }

    /// Authorizes a directory of a [filtered snapshot](Self::is_filtered_snapshot).
    pub fn authorize_past_directory(&self, directory: &str) -> Result<()> {
        let context = self.share.files.host.context();
        let who = &self.share.caller.identity;
        let bucket = &self.share.bucket;
        let present = self.share.local_tree(0)?;
        present.authorize_browse(directory)?;
        let list_versions = AccessRequest::bucket(who, Action::ListBucketVersions, bucket);
        context.access().check_not_denied(&list_versions)?;
        if self.at < context.history_start(who)?.saturating_sub(1) {
            return Err(ErrorKind::Denied.with("the snapshot is older than the access key"));
        }
        // The caller already knows the directories on the way to its folders.
        let folders = who.folders_below(bucket, directory);
        if folders.iter().any(|folder| folder.len() > directory.len()) {
            return Ok(());
        }
        let read = AccessRequest::object(who, Action::GetObjectVersion, bucket, directory);
        let shared_since = context.access().check_key_history(&read)?;
        if self.at >= shared_since && present.get(directory)?.is_some() {
            return Ok(());
        }
        // Even the name of a directory is private if its owner has moved it out of a shared folder.
        for (key, record) in self.list(directory, None, false, MAX_SEARCHED_KEYS)?.objects {
            if self.share.authorize_get(self.at, &key, &record).is_ok() {
                return Ok(());
            }
        }
        Err(ErrorKind::Denied.with("the directory is outside the history of the shared folder"))
    }
}
