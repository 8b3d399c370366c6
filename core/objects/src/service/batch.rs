//! Atomic changes to several keys of one bucket, from content that is already stored.

mod content;
mod rename;

pub use content::{Content, Version};

use super::{Expect, Lock, ObjectError, Objects, rules};
use bytes::Bytes;
use std::collections::HashSet;
use stead_auth::access::{AclSpec, Action};
use stead_auth::{Caller, Identity};
use stead_event::body::{ObjectDeleted, ObjectPut};
use stead_event::{Body, Cid, Position};
use stead_log::{Draft, Precondition};

/// Puts and deletes that commit together or not at all. Each is authorized when it is added.
#[must_use = "nothing is written until the batch commits"]
pub struct Batch {
    objects: Objects,
    bucket: String,
    caller: Caller,
    require: Vec<Precondition>,
    events: Vec<Draft>,
    /// The deletions of homes' markers. They take place only if a rename replaces the home.
    home_deletions: Vec<Draft>,
    blocks: Vec<(Cid, Bytes)>,
    /// The CIDs of `blocks`.
    inline: HashSet<Cid>,
    sizes: Vec<(String, Option<u64>)>,
    is_reserved: bool,
}

impl Objects {
    /// Starts an atomic change.
    pub fn batch(&self, bucket: &str, caller: &Caller) -> Batch {
        Batch {
            objects: self.clone(),
            bucket: bucket.to_owned(),
            caller: caller.clone(),
            require: vec![Precondition::BucketExists(bucket.to_owned())],
            events: Vec::new(),
            home_deletions: Vec::new(),
            blocks: Vec::new(),
            inline: HashSet::new(),
            sizes: Vec::new(),
            is_reserved: false,
        }
    }
}

impl Batch {
    /// Requires the state of a key before the batch.
    pub fn expect(&mut self, key: &str, expect: Expect) {
        self.require.push(Precondition::Object { bucket: self.bucket.clone(), key: key.to_owned(), expect });
    }

    /// Adds a version, with the bucket's default retention. An ACL that the caller may not set is dropped.
    pub fn put(&mut self, key: &str, version: Version) -> Result<(), ObjectError> {
        self.put_as(&self.caller.identity.clone(), key, version)
    }

    /// Like [`Self::put`], for another name of a file that the batch has put. The folders above that name do not matter.
    pub fn put_link(&mut self, key: &str, version: Version) -> Result<(), ObjectError> {
        self.put_as(&self.caller.identity.without_file_permissions(), key, version)
    }

    fn put_as(&mut self, who: &Identity, key: &str, version: Version) -> Result<(), ObjectError> {
        let objects = &self.objects;
        let bucket = &self.bucket;
        let Version { content, headers, metadata, source, tags, acl } = version;
        rules::path(key)?;
        let authorize = |acl: &AclSpec| {
            objects.authorize_put(who, bucket, key, &tags, Lock::default(), acl)?;
            objects.context().access().new_object_acl(who, bucket, acl)
        };
        let with_acl = (!acl.is_empty()).then(|| authorize(&AclSpec::Grants(acl)).ok());
        let object_acl = with_acl.flatten().map_or_else(|| authorize(&AclSpec::Unspecified), Ok)?;
        let (at, inline) = (objects.context().now(), content.inline_blocks());
        let put = ObjectPut {
            acl: object_acl.acl,
            bucket: bucket.clone(),
            checksum: content.checksum,
            cid: content.cid,
            encryption: content.encryption,
            etag: content.etag,
            headers,
            hold: false,
            key: key.to_owned(),
            metadata,
            owner: object_acl.owner,
            parts: content.parts,
            retention: objects.effective_lock(bucket, Lock::default(), at)?.retention,
            size: content.size,
            stripes: content.stripes,
            source,
            tags,
            upload: None,
            via: self.caller.via.clone(),
        };
        self.events.push(Draft { at, ..objects.draft(who, put) });
        let new = inline.into_iter().filter(|(cid, _)| self.inline.insert(*cid));
        self.blocks.extend(new);
        self.sizes.push((key.to_owned(), Some(content.size)));
        Ok(())
    }

    /// Deletes a key's current version, or adds a delete marker in a versioned bucket. A home keeps its marker.
    pub fn delete(&mut self, key: &str) -> Result<(), ObjectError> {
        let who = &self.caller.identity;
        self.objects.context().authorize_object(who, Action::DeleteObject, &self.bucket, key, None)?;
        let deleted = ObjectDeleted {
            bucket: self.bucket.clone(),
            bypass: false,
            key: key.to_owned(),
            version: None,
            via: self.caller.via.clone(),
        };
        let draft = self.objects.draft(who, deleted);
        if self.objects.removes_home(who, &self.bucket, key, None)? {
            self.home_deletions.push(draft);
            return Ok(());
        }

        self.events.push(draft);
        self.sizes.push((key.to_owned(), None));
        Ok(())
    }

    /// Declares that the caller holds a [`Reservation`](crate::Reservation) for the new content, so that it counts once.
    pub fn mark_reserved(&mut self) {
        self.is_reserved = true;
    }

    /// Adds events that the calling service has authorized itself.
    pub fn attach(&mut self, events: impl IntoIterator<Item = Draft>) {
        self.events.extend(events);
    }

    /// Returns the position of the first event once all are durable.
    pub async fn commit(mut self) -> Result<Position, ObjectError> {
        if self.events.is_empty() && !self.home_deletions.is_empty() {
            let context = self.objects.context();
            return Ok(context.views.position(&context.tenant));
        }

        if let Some(binding) = self.objects.binding(&self.bucket)? {
            let (mut puts, mut added) = (Vec::new(), Vec::new());
            {
                let names = self.objects.context().views.names()?;
                for draft in &mut self.events {
                    // File protocols create an empty file before they write to it, but must not empty a valid one.
                    if let Body::ObjectPut(put) = &mut draft.body
                        && (put.size > 0
                            || names.object(&self.bucket, &put.key)?.is_some_and(|old| old.size > 0))
                    {
                        puts.push(put);
                    }
                }
            }
            for put in puts {
                added.extend(Box::pin(self.objects.check_type(&binding, put, &self.blocks)).await?);
            }
            self.events.extend(added);
        }
        let sizes = self.sizes.iter().map(|(key, size)| (key.as_str(), *size));
        match self.is_reserved {
            true => self.objects.check_reserved(&self.bucket, sizes)?,
            false => self.objects.check_quota(&self.bucket, sizes)?,
        }
        let who = &self.caller.identity;
        Ok(self.objects.append_changes(who, self.require, self.events, self.blocks).await?.first)
    }
}
