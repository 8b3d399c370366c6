//! Lets a module follow renames and undeletes.

use async_trait::async_trait;
use stead_auth::{Caller, ObjectError};
use stead_objects::ReadContext;

/// Updates the paths that a module has stored. Provided as a `Box<dyn FollowsMoves>`.
#[async_trait]
pub trait FollowsMoves: Send + Sync {
    /// Called after a rename has been committed. The keys of a directory end with a slash.
    async fn moved(&self, caller: &Caller, bucket: &str, from: &str, to: &str);
}

/// Declared by a module that follows single keys. While the function returns true for a bucket, renaming a directory in it
/// puts and deletes each key.
pub struct FollowsKeys(pub Predicate);

type Predicate = fn(&ReadContext, &str) -> Result<bool, ObjectError>;

impl FollowsKeys {
    /// The declaration for a module's manifest.
    pub fn new(follows: Predicate) -> Self {
        Self(follows)
    }
}

/// Like [`FollowsKeys`], for a bucket and the prefix that a directory is renamed from or to.
pub struct FollowsPrefix(pub fn(&ReadContext, &str, &str) -> Result<bool, ObjectError>);

/// Restores the state that a module keeps outside an object. Provided as a `Box<dyn FollowsUndeletes>`.
#[async_trait]
pub trait FollowsUndeletes: Send + Sync {
    /// Called after the undelete has been committed.
    async fn undeleted(&self, caller: &Caller, bucket: &str, key: &str);
}
