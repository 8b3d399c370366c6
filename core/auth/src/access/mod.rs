//! Authorization for all gateways: [policies](policy), [ACLs](grants), Block Public Access and Object Ownership.
//!
//! [`Access::check`] decides in this order:
//!
//! 1. The request must be within the scope of the caller's key.
//! 2. A Deny in a role or in the bucket policy refuses it.
//! 3. Block Public Access removes public grants.
//! 4. A role, the policy, ownership or an ACL must allow it.
//! 5. The [permissions](files) of the file, and of the folders above it, must not refuse it.
//!
//! If Object Ownership leaves objects to their writers, the bucket policy grants no access to other users' objects. An
//! administrator may do everything that no policy denies, and callers on the local socket are not checked.
//!
//! Unknown policy elements never grant access. A bucket without documents costs one cache lookup. This module knows no
//! protocol: gateways supply condition keys through [`policy::Values`].

mod acl;
mod action;
mod block;
mod bucket;
mod decide;
mod explain;
pub mod files;
mod folders;
pub mod grants;
mod operation;
mod owners;
mod ownership;
mod permit;
pub mod policy;
mod publishing;
mod readers;
mod request;
mod rights;
mod short_paths;
mod subtree;
mod users;
mod values;

pub use acl::{AclSpec, ObjectAcl};
pub use action::{AccessLevel, AclRequirement, Action, ResourceType};
pub use block::PublicAccessBlock;
pub use bucket::{BucketAccess, document};
pub use folders::{Folder, HOME_BUCKET, MEMBER};
pub use grants::CannedAcl;
pub use operation::Operation;
pub use owners::owner_action;
pub use ownership::Ownership;
pub(crate) use permit::Permits;
pub use permit::Requirement;
pub use publishing::PublishRules;
pub use readers::Place;
pub use request::{AccessRequest, ObjectState};
pub use rights::{Rights, RoleDecision};
pub use short_paths::ShortPath;
pub use users::{ADMINISTRATOR, ANONYMOUS, ANONYMOUS_ID, Users};

use crate::{Identity, ObjectError};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_runtime::Clock;
use stead_view::Views;

/// The maximum number of buckets in the cache.
const MAX_CACHED_BUCKETS: usize = 1024;

/// Decides access requests, and caches users and bucket configurations.
pub struct Access {
    views: Views,
    clock: Clock,
    windows_domain: files::WindowsDomain,
    buckets: RwLock<Buckets>,
    users: RwLock<(Option<Position>, Arc<Users>)>,
}

/// The cached buckets. They are valid for one configuration count and one position of the system log.
#[derive(Default)]
struct Buckets {
    at: (u64, Position),
    found: HashMap<String, Option<Arc<BucketAccess>>>,
}

impl Access {
    /// Creates it with empty caches.
    pub fn new(views: Views, clock: Clock, windows_domain: files::WindowsDomain) -> Self {
        Self { views, clock, windows_domain, buckets: RwLock::default(), users: RwLock::default() }
    }

    /// All users. They are reloaded only after the system log, which holds the keys, has advanced.
    pub fn users(&self) -> Result<Arc<Users>, ObjectError> {
        // Read before the view, so that an entry is never newer in name than in fact.
        let position = self.views.position(&Tenant::system());
        {
            let known = self.users.read();
            if known.0 == Some(position) {
                return Ok(known.1.clone());
            }
        }
        let mut users = Users::read(&self.views)?;
        users.windows_domain = self.windows_domain;
        let users = Arc::new(users);
        *self.users.write() = (Some(position), users.clone());
        Ok(users)
    }

    /// A bucket's access configuration, or `None` if the bucket does not exist.
    ///
    /// # Errors
    /// If the views cannot be read, or a document is damaged.
    pub fn bucket(&self, bucket: &str) -> Result<Option<Arc<BucketAccess>>, ObjectError> {
        let at = (self.views.configured(), self.views.position(&Tenant::system()));
        {
            let known = self.buckets.read();
            if known.at == at
                && let Some(found) = known.found.get(bucket)
            {
                return Ok(found.clone());
            }
        }
        let users = self.users()?;
        let found = BucketAccess::read(&self.views.names()?, bucket, &users)?.map(Arc::new);
        let mut known = self.buckets.write();
        if known.at != at || known.found.len() >= MAX_CACHED_BUCKETS {
            *known = Buckets { at, found: HashMap::new() };
        }
        known.found.insert(bucket.to_owned(), found.clone());
        Ok(found)
    }

    /// Like [`Self::bucket`], but a missing bucket is [`ObjectError::NoSuchBucket`].
    pub fn existing(&self, bucket: &str) -> Result<Arc<BucketAccess>, ObjectError> {
        self.bucket(bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))
    }

    /// Whether a user sees a bucket in the list of its own: those that it owns, and those that its key is for.
    pub fn is_listed(&self, who: &Identity, name: &str, owner: Option<&str>) -> Result<bool, ObjectError> {
        if who.is_local() {
            return Ok(true);
        }
        if who.is_anonymous() || !who.may_read(name) {
            return Ok(false);
        }
        if who.rights().is_some_and(|rights| rights.may_list(who, name)) {
            return Ok(true);
        }
        let users = self.users()?;
        let owner = owner.unwrap_or_else(|| users.administrator());
        Ok(owner == who.canonical_id || self.is_scoped_in(who, &users))
    }

    /// Whether a key's scope grants access, because the administrator created the key for those buckets. If the user
    /// also has an unrestricted key, a read-only scope only restricts.
    fn is_scoped_in(&self, who: &Identity, users: &Users) -> bool {
        if who.is_of_administrator() {
            return who.is_restricted();
        }
        // Use the key's own scope, because narrowing a token must not grant access.
        who.rights().is_none() && users.scope_grants_access(&who.canonical_id, who.key_scope())
    }
}
