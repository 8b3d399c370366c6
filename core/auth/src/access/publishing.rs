//! How Block Public Access and the bucket policy restrict IPFS publishing.
//!
//! Publishing is a grant to everyone, so only denials count. Any peer can fetch a block and pass it on: a Deny that
//! depends on the request (address, transport, time) is treated as always applying.

use super::policy::{Key, Policy};
use super::values::RequestValues;
use super::{Access, AccessRequest, Action, BucketAccess, PublicAccessBlock};
use crate::{Identity, ObjectError};
use std::sync::Arc;
use stead_event::{TextMap, Timestamp};
use stead_view::Names;

/// Condition keys whose values differ between anonymous requests.
const PER_REQUEST: &[&str] = &[
    "aws:CurrentTime",
    "aws:EpochTime",
    "aws:Referer",
    "aws:RequestedRegion",
    "aws:SecureTransport",
    "aws:SourceIp",
    "aws:UserAgent",
];

impl BucketAccess {
    /// Whether any Block Public Access setting is on, which suspends IPFS publishing.
    pub fn blocks_publishing(&self) -> bool {
        self.public_access_block() != PublicAccessBlock::default()
    }

    /// Whether the policy can deny someone reading or listing objects. An unreadable policy denies everything.
    pub fn denies_reads(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.as_ref().map_or(true, Policy::denies_reads))
    }

    /// Whether IPFS publishing may have to omit objects.
    pub fn restricts_publishing(&self) -> bool {
        self.blocks_publishing() || self.denies_reads()
    }
}

/// Decides which objects of one bucket may be published. The result is the same on every node.
pub struct PublishRules<'a> {
    bucket: &'a str,
    /// `None` if nothing is restricted.
    access: Option<BucketAccess>,
    anonymous: Arc<Identity>,
}

impl Access {
    /// The rules of a bucket in the snapshot `names`.
    pub fn publish_rules<'a>(&self, names: &Names, bucket: &'a str) -> Result<PublishRules<'a>, ObjectError> {
        let access = BucketAccess::read(names, bucket, &*self.users()?)?;
        Ok(PublishRules {
            bucket,
            access: access.filter(BucketAccess::restricts_publishing),
            anonymous: Identity::anonymous(),
        })
    }
}

impl PublishRules<'_> {
    /// Whether any object may be withheld.
    pub fn is_restricted(&self) -> bool {
        self.access.is_some()
    }

    /// Whether an object may be published. An IPFS directory is a listing, so listing must not be denied either.
    pub fn allows_object(&self, key: &str, tags: &TextMap) -> bool {
        self.allows(key, Some(tags))
    }

    /// Whether a pinned DAG may be published. It cannot be filtered, so no Deny may reach any key in it.
    pub fn allows_pin(&self, key: &str) -> bool {
        self.allows(key, None)
    }

    /// Without `tags`, `key` stands for every object that starts with it.
    fn allows(&self, key: &str, tags: Option<&TextMap>) -> bool {
        let Some(access) = &self.access else { return true };
        let (Some(Ok(policy)), false) = (&access.policy, access.blocks_publishing()) else {
            return false;
        };
        let listing = Listing(key.rfind('/').map_or("", |slash| &key[..=slash]));
        let unknown = |key: &Key| {
            PER_REQUEST.contains(&key.name)
                || (tags.is_none() && matches!(key.name, "s3:ExistingObjectTag/" | "s3:prefix"))
        };
        let denies = |action, resource: &str, subtree| {
            let values = RequestValues {
                request: &AccessRequest::bucket(&self.anonymous, action, self.bucket).values(&listing),
                owner: &access.owner,
                now: Timestamp::from_micros(0),
                tag: |name: &str| tags?.get(name).cloned(),
            };
            policy.may_deny_anonymous(action, resource, subtree, &values, &unknown)
        };
        !denies(Action::GetObject, &format!("{}/{key}", self.bucket), tags.is_none())
            && !denies(Action::ListBucket, self.bucket, false)
    }
}

/// The condition values of a request that lists one directory.
struct Listing<'a>(&'a str);

impl super::policy::Values for Listing<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        match key.name {
            "s3:prefix" => Some(vec![self.0.to_owned()]),
            "s3:delimiter" => Some(vec!["/".to_owned()]),
            _ => None,
        }
    }
}
