//! The steps that `undelete` and the restore of an earlier version share.

use crate::ApiError;
use crate::gateway::Shared;
use crate::objects::protection_of;
use http::StatusCode;
use stead_auth::Caller;
use stead_auth::access::{AclSpec, Action};
use stead_module::api::Authorizer;
use stead_objects::restore::{RestorePlan, has_attributes, has_lost_block, missing_parents};
use stead_objects::{CopyRequest, Expect, Lock, ObjectError, Objects, PutOutput};
use stead_view::ObjectRecord;

/// Checks a past state for lost blocks, and restores the missing folders above its key.
pub(crate) async fn prepare(
    shared: &Shared,
    caller: &Caller,
    may: &Authorizer,
    bucket: &str,
    key: &str,
    state: &ObjectRecord,
) -> Result<(), ApiError> {
    let objects = shared.objects()?;
    let parents = deleted_parents(shared, may, bucket, key)?;
    if has_lost_block(shared.context(), state).await? && all_online(shared).await? {
        let error = ObjectError::Damaged(format!("this version of {bucket}/{key} has unreadable blocks"));
        return Err(ApiError::from(error).next("bring all disks online, or run `stead backup restore-files`"));
    }
    for (folder, last) in parents {
        match recreate(objects, caller, bucket, &folder, &last).await {
            // A concurrent request may have restored the folder first.
            Ok(_) | Err(ObjectError::Precondition(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Fails if a past state would return with narrower permissions.
pub(super) fn refuse_closed(
    shared: &Shared,
    caller: &Caller,
    bucket: &str,
    key: &str,
    state: &ObjectRecord,
) -> Result<(), ApiError> {
    let mut plan = RestorePlan::new(shared.context(), &caller.identity, (bucket, bucket), None)?;
    if !plan.restrict((key, None), state, key, &mut state.metadata.clone())? {
        return Ok(());
    }

    let message = format!("{bucket}/{key} would gain readers, so it can return only for its owner");
    Err(ApiError::new(StatusCode::CONFLICT, stead_codes::CONFLICT, message)
        .next("restore it without `skip_closed`"))
}

/// The last states of the missing folders above a key. Fails unless the caller may restore all of them, because the
/// key would otherwise return without their protection.
fn deleted_parents(
    shared: &Shared,
    may: &Authorizer,
    bucket: &str,
    key: &str,
) -> Result<Vec<(String, ObjectRecord)>, ApiError> {
    let mut parents = Vec::new();
    for folder in missing_parents(shared.context(), bucket, key)? {
        let states = shared.context().views.names()?.versions(bucket, &folder)?;
        let last = states.into_iter().find(|state| !state.marker);
        let Some(last) = last.filter(has_attributes) else {
            continue;
        };
        let add_next_step = |error: ApiError| match error.status {
            StatusCode::FORBIDDEN => {
                error.next(format!("ask the owner of {bucket}/{folder} to restore it first"))
            }
            _ => error,
        };
        may.object(Action::PutObject, bucket, &folder, None).map_err(add_next_step)?;
        may.read_past(bucket, &folder, &last).map_err(add_next_step)?;
        parents.push((folder, last));
    }
    Ok(parents)
}

/// Stores a past state under its key, which must be free. An S3 ACL that the caller may not set is dropped.
pub(super) async fn recreate(
    objects: &Objects,
    caller: &Caller,
    bucket: &str,
    key: &str,
    state: &ObjectRecord,
) -> Result<PutOutput, ObjectError> {
    let source_key = objects.context().views.names()?.original_key(bucket, key, state.seq)?;
    let request = || CopyRequest {
        acl: Default::default(),
        checksum_algorithm: None,
        encryption: protection_of(state),
        source_customer_key: None,
        single_part: false,
        source_bucket: bucket.to_owned(),
        source_key: source_key.clone(),
        source_version: None,
        source_at: Some(state.seq),
        source_etag: None,
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        metadata: None,
        tags: None,
        expect: Some(Expect::Absent),
        lock: Lock::default(),
        caller: caller.clone(),
    };
    if !state.acl.is_empty() {
        let acl = AclSpec::Grants(state.acl.clone());
        match objects.copy(CopyRequest { acl, ..request() }).await {
            Err(ObjectError::Denied { .. } | ObjectError::AclsDisabled(_)) => {}
            result => return result,
        }
    }
    objects.copy(request()).await
}

/// A block is not lost while an offline member may have it.
async fn all_online(shared: &Shared) -> Result<bool, ApiError> {
    let cluster = shared.api.node().cluster().await?;
    Ok(cluster.nodes.iter().all(|node| node.state == "up"))
}
