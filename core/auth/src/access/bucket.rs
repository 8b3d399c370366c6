//! The parsed access configuration of a bucket.

use super::files::{FileDefaults, FolderCache};
use super::policy::{Policy, PolicyError};
use super::{Ownership, PublicAccessBlock, Users, grants};
use crate::{Identity, ObjectError};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use stead_event::body::Grant;
use stead_view::{BucketRecord, Names, ObjectRecord};

/// The names of the documents, as `bucket.configured` events have them.
pub mod document {
    /// The list: JSON, an array of grants.
    pub const ACL: &str = "acl";
    /// The policy, as it was put.
    pub const POLICY: &str = "policy";
    /// The public access block: JSON.
    pub const PUBLIC_ACCESS_BLOCK: &str = "public-access-block";
    /// The object ownership: JSON, its name.
    pub const OWNERSHIP: &str = "ownership";
    /// Present if Requester Pays is enabled.
    pub const REQUEST_PAYMENT: &str = "request-payment";
}

/// A bucket's owner, ACL, policy and related settings.
#[derive(Debug)]
pub struct BucketAccess {
    /// The bucket.
    pub record: BucketRecord,
    /// The owner's canonical id. Empty if no administrator key was ever created.
    pub owner: String,
    /// The ACL in its stored form.
    pub acl: Vec<Grant>,
    /// The bucket policy. A stored policy that does not parse denies every request.
    pub policy: Option<Result<Policy, PolicyError>>,
    /// The Block Public Access settings, if configured.
    pub block: Option<PublicAccessBlock>,
    /// The Object Ownership setting, if configured.
    pub ownership: Option<Ownership>,
    /// Whether Requester Pays is enabled.
    pub requester_pays: bool,
    pub(super) file_defaults: FileDefaults,
    pub(super) folders: RwLock<Arc<FolderCache>>,
}

impl BucketAccess {
    /// Reads a bucket's documents. Returns `None` if the bucket does not exist.
    pub(super) fn read(names: &Names, bucket: &str, users: &Users) -> Result<Option<Self>, ObjectError> {
        let Some(record) = names.bucket(bucket)? else {
            return Ok(None);
        };
        let owner = match &record.owner_id {
            Some(id) => id.clone(),
            None => users.administrator().to_owned(),
        };
        let policy = names.config(bucket, document::POLICY)?;
        Ok(Some(Self {
            owner,
            acl: json(names, bucket, document::ACL)?.unwrap_or_default(),
            policy: policy.map(|text| Policy::parse(&text, bucket, users)),
            block: json(names, bucket, document::PUBLIC_ACCESS_BLOCK)?,
            ownership: json(names, bucket, document::OWNERSHIP)?,
            requester_pays: names.config(bucket, document::REQUEST_PAYMENT)?.is_some(),
            file_defaults: FileDefaults::read(names, bucket)?,
            folders: RwLock::default(),
            record,
        }))
    }

    /// The public access block that holds.
    pub fn public_access_block(&self) -> PublicAccessBlock {
        self.block.unwrap_or_default()
    }

    /// The object ownership that holds.
    pub fn effective_ownership(&self) -> Ownership {
        self.ownership.unwrap_or_default()
    }

    /// Whether `who` owns the bucket.
    pub fn is_owned_by(&self, who: &Identity) -> bool {
        !who.is_anonymous() && !self.owner.is_empty() && who.canonical_id == self.owner
    }

    /// Whether the ACL or the policy is public. A public policy counts even if Block Public Access restricts it.
    pub fn is_public(&self) -> bool {
        self.has_public_acl() || self.has_public_policy()
    }

    /// Whether a public ACL or policy is in effect, after Block Public Access.
    pub fn is_effectively_public(&self) -> bool {
        self.has_public_acl()
            || (self.has_public_policy() && !self.public_access_block().restrict_public_buckets)
    }

    fn has_public_acl(&self) -> bool {
        self.effective_ownership().has_acls()
            && !self.public_access_block().ignore_public_acls
            && grants::is_public(&self.acl)
    }

    fn has_public_policy(&self) -> bool {
        matches!(&self.policy, Some(Ok(policy)) if policy.is_public())
    }

    /// The canonical id of an object's owner.
    pub fn owner_of<'a>(&'a self, owner: Option<&'a str>) -> &'a str {
        match owner {
            Some(owner) if self.effective_ownership().has_acls() => owner,
            _ => &self.owner,
        }
    }

    /// Whether the bucket policy can grant access to an object. It can for the bucket owner's objects, and for all
    /// objects if Object Ownership is not configured, as in a new AWS bucket.
    pub(super) fn opens_object(&self, object: &ObjectRecord) -> bool {
        let owner = self.owner_of(object.owner.as_deref());
        self.ownership.is_none() || owner == self.owner || owner == super::ANONYMOUS_ID
    }

    /// Whether `who` owns the object. Anonymous uploads belong to the bucket's owner.
    pub(super) fn object_is_owned_by(&self, object: &ObjectRecord, who: &Identity) -> bool {
        match self.owner_of(object.owner.as_deref()) {
            super::ANONYMOUS_ID => self.is_owned_by(who),
            owner => !who.is_anonymous() && !owner.is_empty() && who.canonical_id == owner,
        }
    }
}

/// Reads a JSON configuration document.
fn json<T: DeserializeOwned>(names: &Names, bucket: &str, name: &str) -> Result<Option<T>, ObjectError> {
    let Some(text) = names.config(bucket, name)? else {
        return Ok(None);
    };
    let read = serde_json::from_str(&text);
    read.map(Some)
        .map_err(|error| ObjectError::State(format!("configuration {name} of bucket {bucket}: {error}")))
}
