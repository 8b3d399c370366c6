//! The policy actions that writes require.

use super::{ENCRYPTION, Lock, ObjectError, Objects, copies};
use stead_auth::Identity;
use stead_auth::Permission;
use stead_auth::access::policy::{Key, Values};
use stead_auth::access::{AccessRequest, AclSpec, Action, Requirement, document};
use stead_event::TextMap;
use stead_view::OBJECT_LOCK;

/// Adds the tags of a request to the caller's condition keys.
struct RequestTags<'a>(&'a Identity, &'a TextMap);

impl Values for RequestTags<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let Self(who, tags) = self;
        match key.name {
            "s3:RequestObjectTag/" => Some(vec![tags.get(key.tag.as_deref()?)?.clone()]),
            "s3:RequestObjectTagKeys" if !tags.is_empty() => Some(tags.keys().cloned().collect()),
            _ => who.get(key),
        }
    }
}

impl Objects {
    /// Authorizes a new object together with its tags, lock and ACL.
    pub(super) fn authorize_put(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        tags: &TextMap,
        lock: Lock,
        acl: &AclSpec,
    ) -> Result<(), ObjectError> {
        let values = RequestTags(who, tags);
        let request = |action| AccessRequest::object(who, action, bucket, key).values(&values);
        self.context.authorize_action(&request(Action::PutObject))?;
        let require = |action, requirement| self.context.access().require(&request(action), requirement);
        if !tags.is_empty() {
            require(Action::PutObjectTagging, Requirement::NotDenied)?;
        }
        if *acl != AclSpec::Unspecified {
            require(Action::PutObjectAcl, Requirement::NewAcl(acl))?;
        }
        if lock.retention.is_some() {
            require(Action::PutObjectRetention, Requirement::OnBucket)?;
        }
        if lock.hold {
            require(Action::PutObjectLegalHold, Requirement::OnBucket)?;
        }
        Ok(())
    }

    /// An empty tag set counts as a deletion, unless the gateway was permitted to put it.
    pub(super) fn authorize_tagging(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        version: Option<&str>,
        tags: &TextMap,
    ) -> Result<(), ObjectError> {
        let request = |action| AccessRequest::object(who, action, bucket, key).version(version);
        let put = request(Action::PutObjectTagging);
        if tags.is_empty() && !put.has_permit(Requirement::Allowed) {
            return self.context.authorize_action(&request(Action::DeleteObjectTagging));
        }
        self.context.authorize_action(&put.values(&RequestTags(who, tags)))
    }

    /// Authorizes bypassing governance retention, in addition to the action itself.
    pub(super) fn authorize_bypass(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
    ) -> Result<(), ObjectError> {
        let request = AccessRequest::object(who, Action::BypassGovernanceRetention, bucket, key);
        self.context.access().require(&request, Requirement::OnBucket)
    }

    /// Authorizes storing or removing a configuration document. Unknown documents require ownership.
    pub(super) fn authorize_document(
        &self,
        who: &Identity,
        bucket: &str,
        name: &str,
        remove: bool,
    ) -> Result<(), ObjectError> {
        let require = |permission: Permission<'_>| {
            self.context.check_caller(who)?;
            permission.require(who)
        };
        let action = match name {
            document::ACL => Action::PutBucketAcl,
            document::OWNERSHIP => Action::PutBucketOwnershipControls,
            document::POLICY if remove => Action::DeleteBucketPolicy,
            document::POLICY => Action::PutBucketPolicy,
            document::PUBLIC_ACCESS_BLOCK => Action::PutBucketPublicAccessBlock,
            document::REQUEST_PAYMENT => Action::PutBucketRequestPayment,
            ENCRYPTION => Action::PutEncryptionConfiguration,
            OBJECT_LOCK => Action::PutBucketObjectLockConfiguration,
            "accelerate" => Action::PutAccelerateConfiguration,
            "cors" => Action::PutBucketCORS,
            "lifecycle" => Action::PutLifecycleConfiguration,
            "logging" => Action::PutBucketLogging,
            "tagging" => Action::PutBucketTagging,
            "website" if remove => Action::DeleteBucketWebsite,
            "website" => Action::PutBucketWebsite,
            "notification" => Action::PutBucketNotification,
            cursor if cursor.starts_with("notification-cursor/") => Action::PutBucketNotification,
            copies::DOCUMENT | copies::WRITES => return require(Permission::SetRedundancy),
            super::quota::DOCUMENT | stead_view::names::HISTORY_DOCUMENT => {
                return require(Permission::SetQuota);
            }
            quota if quota.starts_with(stead_view::names::FOLDER_QUOTA_DOCUMENT) => {
                return require(Permission::SetQuota);
            }
            super::TYPE_DOCUMENT => return require(Permission::BindSchema),
            snapshot if snapshot.starts_with(stead_view::names::SNAPSHOT_DOCUMENT) => {
                return Err(ObjectError::Invalid("snapshots cannot be changed as documents".into()));
            }
            _ => {
                self.context.check_caller(who)?;
                who.check_write(bucket)?;
                return self.context.access().check_owner(who, bucket);
            }
        };
        self.context.authorize_bucket(who, action, bucket)
    }
}
