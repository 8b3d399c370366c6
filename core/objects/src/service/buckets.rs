//! Creates, deletes and configures buckets.

use super::{BucketOptions, LockConfig, ObjectError, Objects, Usage, rules};
use crate::SizeLimit;
use stead_auth::Permission;
use stead_auth::access::{Action, document, grants};
use stead_auth::{Caller, Identity};
use stead_event::body::{BucketConfigured, BucketCreated, BucketDeleted, BucketVersioned, Versioning};
use stead_log::Precondition;

/// The largest configuration document of a bucket, in bytes (512 KiB): a thousand lifecycle rules fit.
const DOCUMENT_MAX: usize = 512 << 10;

impl Objects {
    /// Creates a bucket. If it exists, the error is [`ObjectError::BucketExists`] for its owner, and
    /// [`ObjectError::BucketOwnedByOther`] for other callers.
    pub async fn create_bucket(
        &self,
        bucket: &str,
        options: BucketOptions,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        let Caller { identity, via } = caller;
        self.context.authorize_bucket(&identity, Action::CreateBucket, bucket)?;
        rules::bucket(bucket)?;
        self.context.check_tenant_quota(Usage { buckets: 1, ..Usage::default() })?;
        let require = vec![Precondition::BucketAbsent(bucket.to_owned())];
        // A bucket without an owner belongs to the administrator.
        let owner = (!Permission::CreateForTenant.allows(&identity)).then(|| identity.canonical_id.clone());
        let created = BucketCreated { owner, bucket: bucket.to_owned(), via: via.clone() };
        let mut events = vec![self.draft(&identity, created)];
        if options.locks {
            let (versioned, configured) = Self::locking(bucket, LockConfig::default(), &via);
            events.push(self.draft(&identity, versioned));
            events.push(self.draft(&identity, configured));
        }
        for (name, document) in self.initial_documents(&identity, &options)? {
            let configured = BucketConfigured {
                bucket: bucket.to_owned(),
                name: name.to_owned(),
                document: Some(document),
                via: via.clone(),
            };
            events.push(self.draft(&identity, configured));
        }
        match self.append(require, events, Vec::new()).await {
            Err(ObjectError::BucketExists(_)) if !self.is_own(&identity, bucket)? => {
                Err(ObjectError::BucketOwnedByOther(bucket.to_owned()))
            }
            done => done.map(drop),
        }
    }

    fn is_own(&self, who: &Identity, bucket: &str) -> Result<bool, ObjectError> {
        let known = self.context().access().bucket(bucket)?;
        Ok(who.is_local() || known.is_none_or(|known| known.is_owned_by(who)))
    }

    /// The documents that a new bucket has from its beginning on.
    fn initial_documents(
        &self,
        who: &Identity,
        options: &BucketOptions,
    ) -> Result<Vec<(&'static str, String)>, ObjectError> {
        let mut documents = options.documents.clone();
        let users = self.context().access().users()?;
        let owner = match Permission::CreateForTenant.allows(who) {
            true => users.administrator(),
            false => &who.canonical_id,
        };
        let list = grants::to_stored(options.acl.grants(owner, owner, true), owner);
        if !list.is_empty() {
            documents.push((document::ACL, json(&list)?));
        }
        if let Some(ownership) = options.ownership {
            documents.push((document::OWNERSHIP, json(&ownership)?));
        }
        Ok(documents)
    }

    /// Removes an empty bucket. Uploads that are open in it are given up.
    pub async fn delete_bucket(&self, bucket: &str, caller: Caller) -> Result<(), ObjectError> {
        let Caller { identity, via } = caller;
        self.context.authorize_bucket(&identity, Action::DeleteBucket, bucket)?;
        if !self.context().views.names()?.snapshots(bucket)?.is_empty() {
            return Err(ObjectError::BucketHasSnapshots(bucket.to_owned()));
        }
        let bucket = bucket.to_owned();
        let require =
            vec![Precondition::BucketExists(bucket.clone()), Precondition::BucketEmpty(bucket.clone())];
        self.append_one(&identity, require, BucketDeleted { bucket, via }).await?;
        Ok(())
    }

    /// Sets a bucket's versioning.
    pub async fn set_versioning(
        &self,
        bucket: &str,
        state: Versioning,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        let Caller { identity, via } = caller;
        self.context.authorize_bucket(&identity, Action::PutBucketVersioning, bucket)?;
        let bucket = bucket.to_owned();
        if state == Versioning::Off {
            let why = "versioning can be suspended but not disabled";
            return Err(ObjectError::Invalid(why.into()));
        }
        let require = vec![Precondition::BucketExists(bucket.clone())];
        self.append_one(&identity, require, BucketVersioned { bucket, state, via }).await?;
        Ok(())
    }

    /// Stores (or with `None` removes) a named configuration document of a bucket: `tagging`, `cors`, …
    pub async fn configure_bucket(
        &self,
        bucket: &str,
        name: &str,
        document: Option<String>,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        let Caller { identity, via } = caller;
        self.authorize_document(&identity, bucket, name, document.is_none())?;
        if let Some(size) = document.as_ref().map(String::len).filter(|size| *size > DOCUMENT_MAX) {
            let (size, max) = (size as u64, DOCUMENT_MAX as u64);
            return Err(ObjectError::TooLarge { what: SizeLimit::Document, size, max });
        }
        let bucket = bucket.to_owned();
        let require = vec![Precondition::BucketExists(bucket.clone())];
        let configured = BucketConfigured { bucket, name: name.to_owned(), document, via };
        self.append_one(&identity, require, configured).await?;
        Ok(())
    }
}

/// A document as JSON.
pub(super) fn json<T: serde::Serialize>(value: &T) -> Result<String, ObjectError> {
    serde_json::to_string(value).map_err(|error| ObjectError::Internal(error.to_string()))
}
