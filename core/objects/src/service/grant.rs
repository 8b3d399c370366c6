//! Access control lists and access documents, replaced.

use super::{AclRequest, GetRequest, ObjectError, Objects, buckets};
use stead_auth::access::{AclSpec, Action, BucketAccess, Ownership, PublicAccessBlock, document, grants};
use stead_auth::{Caller, Identity};
use stead_event::body::ObjectGranted;
use stead_log::{Expect, Precondition};

impl Objects {
    /// Replaces the ACL of the current object or one version. Returns the version id.
    pub async fn set_object_acl(&self, request: AclRequest) -> Result<Option<String>, ObjectError> {
        let AclRequest { bucket, key, version, acl: list, caller } = request;
        let Caller { identity, via } = caller;
        self.context.authorize_object(&identity, Action::PutObjectAcl, &bucket, &key, version.as_deref())?;
        let record = self.lookup(&GetRequest {
            who: &identity,
            bucket: &bucket,
            key: &key,
            version: version.as_deref(),
            at: None,
            range: None,
        })?;
        let access = self.context().access();
        let known = access.existing(&bucket)?;
        let acl = access.object_acl(&identity, &bucket, &known, record.owner.as_deref(), &list)?;
        let exists = match &version {
            Some(version) => Precondition::VersionExists {
                bucket: bucket.clone(),
                key: key.clone(),
                version: version.clone(),
            },
            None => Precondition::Object {
                bucket: bucket.clone(),
                key: key.clone(),
                expect: Expect::Event(record.event),
            },
        };
        let require = vec![Precondition::BucketExists(bucket.clone()), exists];
        let answer = version.clone().or(record.version);
        let granted = ObjectGranted { acl, bucket, key, version, via };
        self.append_one(&identity, require, granted).await?;
        Ok(answer)
    }

    /// Replaces the list of a bucket.
    ///
    /// # Errors
    /// As [`stead_auth::access::Access::object_acl`].
    pub async fn set_bucket_acl(
        &self,
        bucket: &str,
        list: &AclSpec,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        self.context.authorize_bucket(&caller.identity, Action::PutBucketAcl, bucket)?;
        let access = self.context().access();
        let known = access.existing(bucket)?;
        let kept = access.bucket_acl(&caller.identity, bucket, &known, list)?;
        let text = (!kept.is_empty()).then(|| buckets::json(&kept)).transpose()?;
        self.configure_bucket(bucket, document::ACL, text, caller).await
    }

    /// Stores a bucket policy verbatim.
    ///
    /// # Errors
    /// [`ObjectError::Policy`] if it is invalid, or [`ObjectError::Denied`] if Block Public Access forbids it.
    pub async fn put_policy(&self, bucket: &str, text: String, caller: Caller) -> Result<(), ObjectError> {
        self.context.authorize_bucket(&caller.identity, Action::PutBucketPolicy, bucket)?;
        let access = self.context().access();
        let known = access.existing(bucket)?;
        let policy = stead_auth::access::policy::Policy::parse(&text, bucket, &*access.users()?)
            .and_then(|policy| policy.check_keys().map(|()| policy))
            .map_err(|error| ObjectError::Policy(error.0))?;
        if policy.is_public() && known.public_access_block().block_public_policy {
            return Err(refused(&caller.identity, "make public", bucket));
        }
        self.configure_bucket(bucket, document::POLICY, Some(text), caller).await
    }

    /// Sets (or with `None` removes) a bucket's public access block.
    ///
    /// # Errors
    /// As [`Self::configure_bucket`].
    pub async fn set_public_access_block(
        &self,
        bucket: &str,
        block: Option<PublicAccessBlock>,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        let text = block.map(|block| buckets::json(&block)).transpose()?;
        self.configure_bucket(bucket, document::PUBLIC_ACCESS_BLOCK, text, caller).await
    }

    /// Sets or removes a bucket's Object Ownership.
    ///
    /// # Errors
    /// [`ObjectError::AclsInUse`] if it would disable ACLs while the bucket's ACL grants access to other users.
    pub async fn set_ownership(
        &self,
        bucket: &str,
        ownership: Option<Ownership>,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        self.context.authorize_bucket(&caller.identity, Action::PutBucketOwnershipControls, bucket)?;
        let known = self.context().access().existing(bucket)?;
        if ownership.is_some_and(|ownership| !ownership.has_acls()) && opens(&known) {
            return Err(ObjectError::AclsInUse(bucket.to_owned()));
        }
        let text = ownership.map(|ownership| buckets::json(&ownership)).transpose()?;
        self.configure_bucket(bucket, document::OWNERSHIP, text, caller).await
    }
}

/// Whether a bucket's ACL has grants besides the owner's full control.
fn opens(bucket: &BucketAccess) -> bool {
    let shown = grants::from_stored(&bucket.acl, &bucket.owner);
    bucket.effective_ownership().has_acls() && !grants::to_stored(shown, &bucket.owner).is_empty()
}

fn refused(who: &Identity, what: &str, bucket: &str) -> ObjectError {
    ObjectError::Denied { who: who.principal.0.clone(), what: what.to_owned(), on: bucket.to_owned() }
}
