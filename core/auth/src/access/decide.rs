//! The decision.

use super::policy::{Decision, Subject, Values};
use super::values::{ActionValues, RequestValues};
use super::{
    Access, AccessLevel, AccessRequest, AclRequirement, AclSpec, Action, BucketAccess, ObjectState,
    ResourceType, Rights, RoleDecision, grants,
};
use crate::Permission;
use crate::{Identity, ObjectError};
use std::cell::Cell;
use stead_event::TextMap;
use stead_view::ObjectRecord;

impl Access {
    /// Authorizes a request.
    ///
    /// A missing object is not an error if the caller may learn that it is missing. The operation reports that itself.
    ///
    /// # Errors
    /// [`ObjectError::Denied`], [`ObjectError::NoSuchBucket`], or an error of the views.
    pub fn check(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        if request.who.is_local() {
            return Ok(());
        }
        in_scope(request)?;
        if request.action.acl_requirement() == AclRequirement::Signed {
            // An account needs a role to create buckets, but not to list its own.
            let by_default =
                request.who.rights().is_none() || request.action.resource_type() == ResourceType::Service;
            let allowed = self.role_decision(request, "", None).map_or(by_default, |ruling| ruling.allows);
            return if allowed && !request.who.is_anonymous() { Ok(()) } else { Err(denied(request)) };
        }
        let bucket = self.existing(request.bucket)?;
        let found;
        let mut request = *request;
        if request.object.is_unknown()
            && request.action.reveals_existence()
            && !self.needs_no_object(&request, &bucket)
        {
            found = self.object(&request)?;
            request.object = found.as_ref().map_or(ObjectState::Missing, ObjectState::Present);
        }
        let allowed = self.decide(&request, &bucket)? && self.file_obstacle(&request)?.is_none();
        if allowed { Ok(()) } else { Err(denied(&request)) }
    }

    /// Fails only on an explicit Deny. Use it for an action that another one implies, such as the tags of a put.
    pub fn check_not_denied(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        if request.who.is_local() {
            return Ok(());
        }
        let bucket = self.existing(request.bucket)?;
        if self.policy_decision(request, &bucket) == Decision::Deny { Err(denied(request)) } else { Ok(()) }
    }

    /// Whether the policy denies `s3:GetObject` or `s3:GetObjectVersion` for an object state with these tags.
    ///
    /// # Errors
    /// If the view cannot be read.
    pub fn denies_state(&self, request: &AccessRequest<'_>, tags: &TextMap) -> Result<bool, ObjectError> {
        if request.who.is_local() {
            return Ok(false);
        }
        Ok(self.bucket(request.bucket)?.is_some_and(|bucket| {
            let denies = |action| {
                self.evaluate_tagged(&AccessRequest { action, ..*request }, &bucket, Some(tags))
                    == Decision::Deny
            };
            denies(Action::GetObject) || denies(Action::GetObjectVersion)
        }))
    }

    /// Authorizes the ACL that accompanies a put. The action must be [`Action::PutObjectAcl`].
    ///
    /// A caller that may put only through the policy needs that action too, with two exceptions: the ACL grants access
    /// only to the owners of the object and the bucket, or the allowing statement has conditions on all of the
    /// request's ACL headers.
    pub fn check_new_acl(&self, request: &AccessRequest<'_>, wanted: &AclSpec) -> Result<(), ObjectError> {
        if request.who.is_local() {
            return Ok(());
        }
        let bucket = self.existing(request.bucket)?;
        let put = AccessRequest { action: Action::PutObject, ..*request };
        let allowed = match self.policy_decision(request, &bucket) {
            Decision::Deny => false,
            Decision::Allow if !restricts(request, &bucket) => true,
            _ => {
                !wanted.opens(&request.who.canonical_id, &bucket.owner)
                    || (self.allows_acl_headers(&put, &bucket) && !restricts(&put, &bucket))
                    || self.without_policy(&put, &bucket)?
                    || self.by_role(request, &bucket)
            }
        };
        if allowed { Ok(()) } else { Err(denied(request)) }
    }

    /// Authorizes an action on an object that does not exist yet, by policy, role, scope or bucket ownership.
    pub fn check_new(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        if request.who.is_local() {
            return Ok(());
        }
        in_scope(request)?;
        let bucket = self.existing(request.bucket)?;
        let allowed = match self.policy_decision(request, &bucket) {
            Decision::Deny => false,
            Decision::Allow if !restricts(request, &bucket) => true,
            _ => {
                Permission::AccessAllBuckets.allows(request.who)
                    || bucket.is_owned_by(request.who)
                    || self.by_scope(request)?
                    || self.by_role(request, &bucket)
            }
        };
        if allowed { Ok(()) } else { Err(denied(request)) }
    }

    /// Requires that the caller owns the bucket, or has a key that is scoped to it.
    pub fn check_owner(&self, who: &Identity, bucket: &str) -> Result<(), ObjectError> {
        if Permission::AccessAllBuckets.allows(who) {
            return Ok(());
        }
        who.check_read(bucket)?;
        let known = self.existing(bucket)?;
        if known.is_owned_by(who) || self.is_scoped(who)? {
            return Ok(());
        }
        Err(ObjectError::Denied {
            who: who.principal.0.clone(),
            what: "read the history of".into(),
            on: bucket.to_owned(),
        })
    }

    /// Like [`Self::check_owner`], but also accepts a role that may list all versions in the bucket.
    pub fn check_history(&self, who: &Identity, bucket: &str) -> Result<(), ObjectError> {
        let list = AccessRequest::bucket(who, Action::ListBucketVersions, bucket);
        match self.check_owner(who, bucket) {
            Err(ObjectError::Denied { .. })
                if who.may_read(bucket) && self.by_role(&list, &*self.existing(bucket)?) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// The statement of the caller's roles that decides a request, if any does. `owner` is the bucket's.
    pub(super) fn role_decision<'a>(
        &self,
        request: &AccessRequest<'a>,
        owner: &str,
        tags: Option<&TextMap>,
    ) -> Option<RoleDecision<'a>> {
        // An error grants nothing. `evaluate_tagged` turns it into a denial.
        self.try_role_decision(request, owner, tags).ok().flatten()
    }

    fn try_role_decision<'a>(
        &self,
        request: &AccessRequest<'a>,
        owner: &str,
        tags: Option<&TextMap>,
    ) -> Result<Option<RoleDecision<'a>>, ObjectError> {
        let Some(rights) = request.who.rights() else {
            return Ok(None);
        };
        self.with_policy_inputs(request, owner, tags, |_, resource, values| {
            rights.decide_s3(request.action, resource, values)
        })
    }

    /// A scoped key cannot use a role to change permissions.
    fn by_role(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
        let in_scope = !request.who.is_restricted()
            || matches!(request.action.access_level(), AccessLevel::Read | AccessLevel::Write);
        in_scope && self.role_decision(request, &bucket.owner, None).is_some_and(|ruling| ruling.allows)
    }

    /// Whether the scope of the caller's key grants access, instead of only limiting it.
    pub fn is_scoped(&self, who: &Identity) -> Result<bool, ObjectError> {
        Ok(who.is_restricted() && self.is_scoped_in(who, &*self.users()?))
    }

    /// Whether the decision is independent of the object: there is no policy, and the caller may access all buckets.
    fn needs_no_object(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
        bucket.policy.is_none()
            && Permission::AccessAllBuckets.allows(request.who)
            && !bucket.is_owned_by(request.who)
    }

    /// The state that an action is about.
    pub(super) fn object(&self, request: &AccessRequest<'_>) -> Result<Option<ObjectRecord>, ObjectError> {
        let Some(key) = request.key else { return Ok(None) };
        let names = self.views.names()?;
        let found = match request.version {
            Some(version) => names.version(request.bucket, key, version)?,
            None => names.object(request.bucket, key)?,
        };
        Ok(found.filter(|record| !record.marker))
    }

    /// The verdict of the bucket policy, unless a role denies the request.
    pub(super) fn policy_decision(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> Decision {
        self.evaluate_tagged(request, bucket, None)
    }

    /// Evaluates the policy, with `tags` in place of the object's if given.
    fn evaluate_tagged(
        &self,
        request: &AccessRequest<'_>,
        bucket: &BucketAccess,
        tags: Option<&TextMap>,
    ) -> Decision {
        self.try_evaluate(request, bucket, tags).unwrap_or_else(|error| {
            tracing::warn!(bucket = request.bucket, %error, "cannot read an object's tags; denying the request");
            Decision::Deny
        })
    }

    fn try_evaluate(
        &self,
        request: &AccessRequest<'_>,
        bucket: &BucketAccess,
        tags: Option<&TextMap>,
    ) -> Result<Decision, ObjectError> {
        if request.who.rights().is_some_and(|rights| rights.has_denials())
            && self.try_role_decision(request, &bucket.owner, tags)?.is_some_and(|ruling| !ruling.allows)
        {
            return Ok(Decision::Deny);
        }
        match &bucket.policy {
            None => Ok(Decision::NotApplicable),
            Some(Ok(policy)) => {
                self.with_policy_inputs(request, &bucket.owner, tags, |who, resource, values| {
                    policy.evaluate(who, request.action, resource, values)
                })
            }
            Some(Err(error)) => {
                tracing::error!(bucket = request.bucket, %error, "cannot parse a stored policy; denying all requests");
                Ok(Decision::Deny)
            }
        }
    }

    /// Whether the policy allows the request with conditions on its ACL headers.
    fn allows_acl_headers(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
        let Some(Ok(policy)) = &bucket.policy else {
            return false;
        };
        let permits = self.with_policy_inputs(request, &bucket.owner, None, |who, resource, values| {
            policy.allows_acl_headers(who, request.action, resource, values)
        });
        permits.unwrap_or(false)
    }

    /// Evaluates `policy` for a request. Fails if it needs tags that are unreadable, because a denial may depend on them.
    pub(super) fn with_policy_inputs<T>(
        &self,
        request: &AccessRequest<'_>,
        owner: &str,
        tags: Option<&TextMap>,
        policy: impl FnOnce(Subject<'_>, &str, &dyn Values) -> T,
    ) -> Result<T, ObjectError> {
        let resource = match request.key.filter(|_| request.action.resource_type() == ResourceType::Object) {
            Some(key) => format!("{}/{key}", request.bucket),
            None => request.bucket.to_owned(),
        };
        let read_error: Cell<Option<ObjectError>> = Cell::new(None);
        let tag = |name: &str| match request.object {
            _ if tags.is_some() => tags?.get(name).cloned(),
            ObjectState::Present(record) => record.tags.get(name).cloned(),
            ObjectState::Missing => None,
            ObjectState::Unknown => match self.object(request) {
                Ok(record) => record?.tags.get(name).cloned(),
                Err(error) => {
                    read_error.set(Some(error));
                    None
                }
            },
        };
        let values = RequestValues {
            request,
            owner,
            now: stead_event::Timestamp::from_micros(self.clock.now_micros()),
            tag,
        };
        let id = (!request.who.is_anonymous()).then_some(request.who.canonical_id.as_str());
        let outcome = policy(Subject { id }, &resource, &values);
        read_error.take().map_or(Ok(outcome), Err)
    }

    fn decide(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let owns = bucket.is_owned_by(request.who);
        let verdict = self.policy_decision(request, bucket);
        // A policy cannot lock the owner out of the policy itself.
        let keeps =
            (owns || Permission::AdministerTenant.allows(request.who)) && about_policy(request.action);
        if verdict == Decision::Deny && !keeps {
            return Ok(false);
        }
        let by_policy =
            verdict == Decision::Allow && !restricts(request, bucket) && !is_foreign_object(request, bucket);
        let allowed = by_policy || self.by_role(request, bucket) || self.without_policy(request, bucket)?;
        match (request.action.reveals_existence(), request.object) {
            // Only a caller that may list the bucket learns that an object is missing.
            (true, ObjectState::Missing) => self.may_list(request, bucket),
            _ => Ok(allowed),
        }
    }

    /// Whether the request is allowed without the policy: to an administrator, or by scope, ownership or ACL.
    fn without_policy(
        &self,
        request: &AccessRequest<'_>,
        bucket: &BucketAccess,
    ) -> Result<bool, ObjectError> {
        Ok((Permission::AccessAllBuckets.allows(request.who) && !is_bound_by_own_acl(request, bucket))
            || self.by_scope(request)?
            || self.by_ownership(request, bucket)?)
    }

    fn may_list(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let (key, mut folders) = (request.key.unwrap_or_default(), request.who.folders().iter());
        if folders.any(|folder| folder.contains(request.bucket, key)) {
            return Ok(true);
        }
        let said = ActionValues { action: request.action, values: request.values };
        let list =
            AccessRequest { action: Action::ListBucket, key: None, version: None, values: &said, ..*request };
        self.decide(&list, bucket)
    }

    /// Whether the scope of the caller's key grants the request.
    fn by_scope(&self, request: &AccessRequest<'_>) -> Result<bool, ObjectError> {
        let who = request.who;
        let data = matches!(request.action.access_level(), AccessLevel::Read | AccessLevel::Write);
        if !who.is_restricted() || !data {
            return Ok(false);
        }
        Ok(self.is_scoped_in(who, &*self.users()?))
    }

    fn by_ownership(&self, request: &AccessRequest<'_>, bucket: &BucketAccess) -> Result<bool, ObjectError> {
        let owns = bucket.is_owned_by(request.who);
        let need = request.action.acl_requirement();
        let object = match request.object {
            ObjectState::Present(record) => Some(record),
            _ => None,
        };
        let owns_object = object.is_some_and(|record| bucket.object_is_owned_by(record, request.who));
        // An upload to a folder must not outlast its share, or let its writer publish it through an ACL.
        if owns_object && !owns && request.who.rights().is_some_and(Rights::has_only_folders) {
            return Ok(false);
        }
        Ok(match need {
            AclRequirement::Signed => !request.who.is_anonymous(),
            AclRequirement::BucketOwner => owns,
            AclRequirement::EitherOwner => owns || owns_object,
            AclRequirement::BucketRead
            | AclRequirement::BucketWrite
            | AclRequirement::BucketReadAcp
            | AclRequirement::BucketWriteAcp => by_acl(request, bucket, &bucket.acl, &bucket.owner),
            AclRequirement::Upload => {
                by_acl(request, bucket, &bucket.acl, &bucket.owner) || owns || self.is_initiator(request)?
            }
            AclRequirement::ObjectRead | AclRequirement::ObjectReadAcp | AclRequirement::ObjectWriteAcp => {
                object.is_some_and(|record| {
                    let owner = bucket.owner_of(record.owner.as_deref());
                    let orphan = owner == super::ANONYMOUS_ID && owns_object;
                    orphan || by_acl(request, bucket, &record.acl, owner)
                })
            }
        })
    }

    /// Whether the caller initiated the upload.
    fn is_initiator(&self, request: &AccessRequest<'_>) -> Result<bool, ObjectError> {
        let (Some(key), Some(upload), false) = (request.key, request.upload, request.who.is_anonymous())
        else {
            return Ok(false);
        };
        let found = self.views.names()?.upload(request.bucket, key, upload)?;
        Ok(found.is_some_and(|upload| upload.actor == request.who.principal))
    }
}

/// Whether a stored ACL allows the request. If ACLs are disabled, only the bucket's owner has access.
fn by_acl(
    request: &AccessRequest<'_>,
    bucket: &BucketAccess,
    kept: &[stead_event::body::Grant],
    owner: &str,
) -> bool {
    let Some(wanted) = grants::permission(request.action.acl_requirement()) else {
        return false;
    };
    if !bucket.effective_ownership().has_acls() {
        return bucket.is_owned_by(request.who);
    }
    let private = bucket.public_access_block().ignore_public_acls;
    grants::permits(kept, owner, request.who, wanted, private)
}

/// Whether the caller owns the resource, so that its own ACL binds it. An administrator that removed its own grant does
/// not regain access through its role.
fn is_bound_by_own_acl(request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
    match (request.action.acl_requirement(), request.object) {
        (AclRequirement::BucketRead | AclRequirement::BucketWrite, _) => bucket.is_owned_by(request.who),
        (AclRequirement::ObjectRead, ObjectState::Present(record)) => {
            bucket.object_is_owned_by(record, request.who)
        }
        _ => false,
    }
}

/// Whether Block Public Access voids the policy's grants to this caller, because the policy is public.
fn restricts(request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
    bucket.public_access_block().restrict_public_buckets
        && !bucket.is_owned_by(request.who)
        && matches!(&bucket.policy, Some(Ok(policy)) if policy.is_public())
}

/// Whether only the object's owner can grant the action, and the bucket's owner is not that owner. The bucket policy
/// can then deny the action, but not allow it.
fn is_foreign_object(request: &AccessRequest<'_>, bucket: &BucketAccess) -> bool {
    match (request.action.acl_requirement(), request.object) {
        (
            AclRequirement::ObjectRead | AclRequirement::ObjectReadAcp | AclRequirement::ObjectWriteAcp,
            ObjectState::Present(record),
        ) => !bucket.opens_object(record),
        _ => false,
    }
}

fn about_policy(action: Action) -> bool {
    matches!(action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy)
}

/// Fails if the request is outside the scope of the caller's key.
fn in_scope(request: &AccessRequest<'_>) -> Result<(), ObjectError> {
    if request.action.resource_type() == ResourceType::Service {
        return Ok(());
    }
    match request.action.access_level() {
        AccessLevel::Read => request.who.check_read(request.bucket),
        AccessLevel::Write | AccessLevel::ManagePermissions => request.who.check_write(request.bucket),
        AccessLevel::Administer => request.who.check_administer(),
    }
}

fn denied(request: &AccessRequest<'_>) -> ObjectError {
    let on = match request.key {
        Some(key) => format!("{}/{key}", request.bucket),
        None => request.bucket.to_owned(),
    };
    ObjectError::Denied { who: request.who.principal.0.clone(), what: request.action.name().to_owned(), on }
}
