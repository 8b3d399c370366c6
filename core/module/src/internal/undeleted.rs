//! Lets modules complete an undelete.

use crate::async_trait;
use stead_auth::Caller;

/// Restores the state that a module keeps outside an object. Provided as a `Box<dyn FollowsUndeletes>`.
#[async_trait]
pub trait FollowsUndeletes: Send + Sync {
    /// Called after the undelete has been committed.
    async fn undeleted(&self, caller: &Caller, bucket: &str, key: &str);
}
