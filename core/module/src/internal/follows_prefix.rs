//! Lets a module follow the keys in part of a bucket.

use stead_objects::{ObjectError, ReadContext};

/// Like [`FollowsKeys`](crate::FollowsKeys), for a bucket and the prefix that a directory is renamed from or to.
pub struct FollowsPrefix(pub fn(&ReadContext, &str, &str) -> Result<bool, ObjectError>);
