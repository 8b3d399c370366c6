//! The last step of an undelete, and its response.

use crate::gateway::Shared;
use crate::{ApiError, wire};
use stead_auth::Caller;
use stead_auth::access::files::is_withheld;
use stead_module::FollowsUndeletes;
use stead_view::ObjectRecord;

/// A restored object.
#[derive(serde::Serialize, schemars::JsonSchema)]
pub(crate) struct Undeleted {
    #[serde(flatten)]
    pub object: wire::Undeleted,
    /// The object's history had expired, so it has the state of a snapshot. Later changes may be missing.
    pub from_snapshot: bool,
    /// The object has narrower permissions than it had, so that nobody gains access. `/api/v1/reopen` undoes that.
    pub closed: bool,
}

/// Whether a restore has withheld the permissions of a key's current object.
pub(crate) fn is_closed(shared: &Shared, bucket: &str, key: &str) -> Result<bool, ApiError> {
    let current = shared.context().views.names()?.object(bucket, key)?;
    Ok(current.is_some_and(|record| is_withheld(&record.metadata)))
}

/// Whether a past state has outlived the history around it, which only a snapshot allows.
pub(super) fn is_only_in_snapshot(shared: &Shared, state: &ObjectRecord) -> Result<bool, ApiError> {
    let Some(pruned) = shared.context().views.names()?.pruned_before()? else {
        return Ok(false);
    };
    Ok(state.superseded.is_some_and(|(_, ended)| ended < pruned))
}

pub(super) async fn announce(shared: &Shared, caller: &Caller, bucket: &str, key: &str) {
    for follower in shared.api.registry().services::<Box<dyn FollowsUndeletes>>() {
        follower.undeleted(caller, bucket, key).await;
    }
}
