//! The content and metadata of a version that a batch writes.

use crate::service::ObjectError;
use bytes::Bytes;
use stead_event::body::{Checksum, Encryption, Grant, Part};
use stead_event::{Cid, TextMap};
use stead_view::ObjectRecord;

/// The stored bytes of an object.
#[derive(Clone, Debug)]
pub struct Content {
    /// The ETag, without quotes.
    pub etag: String,
    pub(in crate::service) cid: Cid,
    pub(in crate::service) size: u64,
    pub(in crate::service) checksum: Option<Checksum>,
    pub(in crate::service) parts: Vec<Part>,
    pub(in crate::service) encryption: Option<Encryption>,
    pub(in crate::service) stripes: Option<Cid>,
    /// Small new blocks, which are sent with the event.
    pub(in crate::service) inline: Vec<(Cid, Bytes)>,
}

impl Content {
    /// The blocks that are sent with the event.
    pub(super) fn inline_blocks(&self) -> Vec<(Cid, Bytes)> {
        self.inline.clone()
    }
}

/// A version to write.
#[derive(Clone, Debug)]
pub struct Version {
    /// The bytes.
    pub content: Content,
    /// `content-type` and similar headers.
    pub headers: TextMap,
    /// User metadata. The caller limits its size.
    pub metadata: TextMap,
    /// The `bucket/key` that it was copied or renamed from.
    pub source: Option<String>,
    pub(super) tags: TextMap,
    pub(super) acl: Vec<Grant>,
}

impl Version {
    /// A private version without metadata.
    pub fn new(content: Content) -> Self {
        Self {
            content,
            headers: TextMap::new(),
            metadata: TextMap::new(),
            source: None,
            tags: TextMap::new(),
            acl: Vec::new(),
        }
    }

    /// A copy of an existing version, without its locks.
    ///
    /// The caller must be authorized to read it. A precondition must also keep it referenced until the batch commits.
    pub fn of(record: &ObjectRecord) -> Result<Self, ObjectError> {
        let content = Content {
            cid: record.cid.ok_or_else(|| ObjectError::Damaged("an object without a CID".into()))?,
            size: record.size,
            etag: record.etag.clone(),
            checksum: record.checksum.clone(),
            parts: record.parts.clone(),
            encryption: record.encryption.clone(),
            stripes: record.stripes,
            inline: Vec::new(),
        };
        Ok(Self {
            headers: record.headers.clone(),
            metadata: record.metadata.clone(),
            tags: record.tags.clone(),
            acl: record.acl.clone(),
            ..Self::new(content)
        })
    }
}
