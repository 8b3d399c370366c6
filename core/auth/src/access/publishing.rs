//! How Block Public Access, the bucket policy and file permissions restrict IPFS publishing.
//!
//! Publishing is a grant to everyone, so only denials count. Any peer can fetch a block and pass it on: a Deny that
//! depends on the request (address, transport, time) is treated as always applying.

use super::files::{FileAccess, folder_of};
use super::policy::{Key, Policy};
use super::values::RequestValues;
use super::{Access, AccessRequest, Action, BucketAccess, PublicAccessBlock};
use crate::{Identity, ObjectError};
use std::cell::RefCell;
use std::sync::Arc;
use stead_event::{TextMap, Timestamp};
use stead_view::{Names, ObjectRecord};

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

/// Decides which objects of one folder may be published. The result is the same on every node.
pub struct PublishRules<'a> {
    bucket: &'a str,
    /// `None` if the bucket's configuration restricts nothing.
    access: Option<BucketAccess>,
    /// `None` if the bucket does not exist.
    files: Option<FileAccess<'a>>,
    /// The last folder that was checked, and the result. Keys arrive in order.
    last_folder: RefCell<Option<(String, bool)>>,
    anonymous: Arc<Identity>,
}

impl Access {
    /// The rules of a published folder in the snapshot `names`.
    pub fn publish_rules<'a>(
        &'a self,
        names: &Names,
        bucket: &'a str,
        folder: &str,
    ) -> Result<PublishRules<'a>, ObjectError> {
        let access = BucketAccess::read(names, bucket, &*self.users()?)?;
        Ok(PublishRules {
            bucket,
            access: access.filter(BucketAccess::restricts_publishing),
            files: self.file_rules_in(names, bucket)?.map(|rules| rules.for_visitors(folder)),
            last_folder: RefCell::default(),
            anonymous: Identity::anonymous(),
        })
    }
}

impl PublishRules<'_> {
    /// Whether an object may be published. An IPFS directory is a listing, so listing must not be denied either.
    pub fn allows_object(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        Ok(self.allows(key, Some(&record.tags)) && self.is_open_file(key, record)?)
    }

    /// Whether a pinned DAG may be published. It cannot be filtered, so no Deny may reach any key in it, and the caller
    /// must check each of its files with [`Self::is_open_file`].
    pub fn allows_pin(&self, key: &str) -> Result<bool, ObjectError> {
        Ok(self.allows(key, None) && self.is_open_folder(folder_of(key))?)
    }

    /// Whether file permissions let everyone find and read an object.
    pub fn is_open_file(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        match &self.files {
            Some(files) => Ok(self.is_open_folder(folder_of(key))? && files.may_read_entry(key, record)?),
            None => Ok(false),
        }
    }

    /// Whether file permissions let everyone list a folder, and those between it and the published one.
    pub fn is_open_folder(&self, folder: &str) -> Result<bool, ObjectError> {
        if let Some((_, is_open)) = self.last_folder.borrow().as_ref().filter(|(last, _)| last == folder) {
            return Ok(*is_open);
        }

        let is_open = self.files.as_ref().map_or(Ok(false), |files| files.may_browse(folder))?;
        self.last_folder.replace(Some((folder.to_owned(), is_open)));
        Ok(is_open)
    }

    /// Without `tags`, `key` stands for every object that starts with it.
    fn allows(&self, key: &str, tags: Option<&TextMap>) -> bool {
        let Some(access) = &self.access else { return true };
        let (Some(Ok(policy)), false) = (&access.policy, access.blocks_publishing()) else {
            return false;
        };
        let listing = Listing(folder_of(key));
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
