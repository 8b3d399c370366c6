//! The object service, which S3 and the API share: uploads, ranged reads, copies, deletes, buckets and access keys.
//!
//! The declared length and digests of a body are verified before the append, and an acknowledged write is durable. An
//! aborted upload leaves only unreferenced blocks, which GC frees. The service knows no protocol, and does not evaluate
//! the conditional headers of reads.

mod actions;
mod append;
mod batch;
mod browse;
mod buckets;
pub mod checksum;
mod cipher;
mod closed_folders;
mod complete;
mod config;
mod conflicts;
mod copies;
mod copy;
mod delete;
mod digest;
mod editor;
mod expire;
mod grant;
mod head;
mod homes;
mod ingest;
mod keys;
mod lanes;
mod leaf_hasher;
mod leaves;
mod list;
mod lock;
mod multipart;
mod part_sources;
mod put;
mod quota;
mod read;
mod request;
mod restores;
mod restripe;
pub mod rules;
mod typed;
mod visible;

pub use batch::{Batch, Content, Version};
pub use checksum::{Algorithm, ChecksumSpec, TrailerValue, Verify};
pub use cipher::{CustomerKey, EncryptionMode, Rekey};
pub use copies::{bucket_redundancy, bucket_write_quorum};
pub use editor::Editor;
pub use head::Snapshot;
pub use keys::{check_key_name, new_key_pair};
pub use lock::{DefaultRetention, LockConfig, Period};
pub use put::ENCRYPTION;
pub(crate) use quota::Ledger;
pub use quota::{Quota, Reservation, Usage, check_log_quota, folder_quota};
pub use read::{LeafCache, ObjectBody, check_kept};
pub use request::*;
pub use restripe::Restriping;
pub use stead_auth::{BodyError, ObjectError, SizeLimit};
pub use stead_block::{Quorum, Redundancy};
pub use typed::{ContentTypes, MAX_TYPED_BYTES, TYPE_DOCUMENT};

use crate::{Fence, ReadContext, WriteContext};
use ingest::UploadHashers;
use std::ops::{Deref, Range};
use stead_view::ObjectRecord;

/// Reads objects. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    context: ReadContext,
}

/// Reads and changes objects. Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    reader: Reader,
    context: WriteContext,
    hashers: UploadHashers,
    /// A precondition that is added to every write.
    fence: Option<Fence>,
    skips_name_rule: bool,
}

/// An object's bytes, opened.
pub struct Opened {
    /// The byte range that the body covers.
    pub range: Range<u64>,
    /// The whole object's size, in bytes.
    pub size: u64,
    /// The bytes. Both a stream and an [`http_body::Body`] of exactly known length; `Send + Sync`.
    pub body: ObjectBody,
}

impl Deref for Objects {
    type Target = Reader;

    fn deref(&self) -> &Reader {
        &self.reader
    }
}

impl Reader {
    /// Creates the service.
    pub fn new(context: ReadContext) -> Self {
        Self { context }
    }

    /// The read context.
    pub fn context(&self) -> &ReadContext {
        &self.context
    }

    /// [`Self::head`] and [`Self::body`].
    pub async fn get(&self, request: &GetRequest<'_>) -> Result<(ObjectRecord, Opened), ObjectError> {
        let record = self.head(request)?;
        let opened = self.body(&record, request.range, None).await?;
        Ok((record, opened))
    }
}

impl Objects {
    /// Creates the service.
    pub fn new(context: WriteContext) -> Self {
        Self {
            reader: Reader::new(context.read_only().clone()),
            context,
            hashers: UploadHashers::default(),
            fence: None,
            skips_name_rule: false,
        }
    }

    /// A copy whose writes are rejected unless the fence's lock is held with its token when they are applied.
    pub fn fenced(&self, fence: Option<Fence>) -> Self {
        Self { fence, ..self.clone() }
    }

    /// The write context.
    pub fn context(&self) -> &WriteContext {
        &self.context
    }

    /// The read-only service.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }
}
