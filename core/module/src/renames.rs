//! Lets a module keep the renames of directories from becoming one event.

use stead_auth::ObjectError;
use stead_objects::ReadContext;

/// Declared by a module that follows single keys. While the function returns true for a bucket, renaming a directory in it
/// puts and deletes each key.
#[non_exhaustive]
pub struct FollowsKeys(pub Predicate);

type Predicate = fn(&ReadContext, &str) -> Result<bool, ObjectError>;

impl FollowsKeys {
    /// The declaration for a module's manifest.
    pub fn new(follows: Predicate) -> Self {
        Self(follows)
    }
}
