//! The steps that `undelete` and the restore of an earlier version share.

use crate::ApiError;
use crate::gateway::Shared;
use crate::objects::protection_of;
use http::StatusCode;
use stead_auth::Caller;
use stead_auth::access::files::is_withheld;
use stead_auth::access::{AclSpec, Action};
use stead_module::api::Authorizer;
use stead_objects::restore::{RestorePlan, has_attributes, has_lost_block, missing_parents};
use stead_objects::{CopyRequest, Expect, Lock, ObjectError, Objects, PutOutput};
use stead_view::ObjectRecord;

const SKIP_CLOSED_HINT: &str = "restore it without `skip_closed`";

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
        match recreate(objects, caller, bucket, (&folder, &folder), &last, false).await {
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
    (from, key): (&str, &str),
    state: &ObjectRecord,
) -> Result<(), ApiError> {
    let mut plan = RestorePlan::new(shared.context(), &caller.identity, (bucket, bucket), None)?;
    if !plan.restrict((from, None), state, key, &mut state.metadata.clone())? {
        return Ok(());
    }

    let message = format!("{bucket}/{key} would gain readers, so it can return only for its owner");
    Err(ApiError::new(StatusCode::CONFLICT, stead_codes::CONFLICT, message).next(SKIP_CLOSED_HINT))
}

/// Whether an error is that of [`refuse_closed`].
pub(super) fn is_refusal_to_close(error: &ApiError) -> bool {
    error.body.next == SKIP_CLOSED_HINT
}

/// Whether a restore has withheld the permissions of a key's current object.
pub(crate) fn is_closed(shared: &Shared, bucket: &str, key: &str) -> Result<bool, ApiError> {
    let current = shared.context().views.names()?.object(bucket, key)?;
    Ok(current.is_some_and(|record| is_withheld(&record.metadata)))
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

/// Stores a past state of `from` under `key`, which must be free. An S3 ACL that the caller may not set is dropped.
pub(super) async fn recreate(
    objects: &Objects,
    caller: &Caller,
    bucket: &str,
    (from, key): (&str, &str),
    state: &ObjectRecord,
    has_reference: bool,
) -> Result<PutOutput, ObjectError> {
    let source_key = objects.context().views.names()?.original_key(bucket, from, state.seq)?;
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
        match copy(objects, CopyRequest { acl, ..request() }, has_reference).await {
            Err(ObjectError::Denied { .. } | ObjectError::AclsDisabled(_)) => {}
            result => return result,
        }
    }
    copy(objects, request(), has_reference).await
}

async fn copy(
    objects: &Objects,
    request: CopyRequest,
    has_reference: bool,
) -> Result<PutOutput, ObjectError> {
    match has_reference {
        true => objects.copy_from_trash(request).await,
        false => objects.copy(request).await,
    }
}

/// A block is not lost while an offline member may have it.
async fn all_online(shared: &Shared) -> Result<bool, ApiError> {
    let cluster = shared.api.node().cluster().await?;
    Ok(cluster.nodes.iter().all(|node| node.state == "up"))
}
