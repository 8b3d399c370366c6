//! The file or folder that a share or link points to, and the right to share it.

use crate::{Sharing, tenant_of};
use stead_accounts::Result;
use stead_accounts::errors::{denied, not_found};
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_objects::{GetRequest, Reader};
use stead_view::{ListQuery, ObjectRecord};

pub const MAX_KEY_BYTES: usize = 1024;

/// A file, or a folder. A folder's key is empty or ends with a slash.
pub struct Target {
    pub bucket: String,
    pub key: String,
}

pub fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

/// Whether a user's own roles, or the root user's rights, cover a file or a whole folder.
pub fn may_share(who: &Identity, bucket: &str, key: &str, writable: bool) -> bool {
    Permission::SharePath { bucket, key, writable }.allows(who)
}

/// The current state of a file that `who` may read.
pub fn file(reader: &Reader, who: &Identity, bucket: &str, key: &str) -> Result<ObjectRecord> {
    Ok(reader.head(&GetRequest { who, bucket, key, version: None, at: None, range: None })?)
}

impl std::fmt::Display for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.bucket, self.key)
    }
}

impl Sharing {
    /// Finds `BUCKET[/KEY]`, which the caller must be allowed to share. A folder needs no trailing slash.
    pub(crate) async fn target(&self, caller: &Caller, path: &str, writable: bool) -> Result<Target> {
        let (who, (bucket, key)) = (&caller.identity, path.split_once('/').unwrap_or((path, "")));
        if bucket.len() > 63 || key.len() > MAX_KEY_BYTES {
            return Err(ApiError::invalid(format!(
                "a shared path has at most {MAX_KEY_BYTES} bytes after its bucket"
            )));
        }
        let host = self.host.for_tenant(&tenant_of(caller)).await?;
        let reader = Reader::new(host.context().read_only().clone());
        let prefix = if is_folder(key) { key.to_owned() } else { format!("{key}/") };
        let first_key = ListQuery { prefix: prefix.clone(), max: 1, ..ListQuery::default() };
        let listing = reader.list(who, bucket, &first_key);
        let has_contents = listing.as_ref().is_ok_and(|(page, _)| key.is_empty() || !page.objects.is_empty());
        let key = if has_contents { &prefix } else { key };
        if !may_share(who, bucket, key, writable) {
            let next = "users can share what their own roles allow, with a session or a key without a scope";
            return Err(denied(caller, "share", path).next(next));
        }
        if !is_folder(key) {
            file(&reader, who, bucket, key)?;
        } else if !has_contents {
            listing?;
            return Err(not_found("folder", path).next("check the path with `stead ls`"));
        }
        Ok(Target { bucket: bucket.to_owned(), key: key.to_owned() })
    }

    /// Refuses a link to a folder that its visitors could not open.
    pub(crate) async fn check_open_to_visitors(&self, caller: &Caller, target: &Target) -> Result<()> {
        if !is_folder(&target.key) {
            return Ok(());
        }

        let host = self.host.for_tenant(&tenant_of(caller)).await?;
        let rules = host.context().access().file_rules(&target.bucket)?;
        if rules.map_or(Ok(true), |rules| rules.for_visitors(&target.key).may_list(&target.key))? {
            return Ok(());
        }
        Err(ApiError::invalid(format!("the permissions of {target} close it to visitors"))
            .next("let everyone read the folder, for example with `chmod o+rx`, or link to single files"))
    }
}
