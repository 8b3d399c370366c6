//! The error type of services. Every variant has a stable code.

mod body;
mod ipfs;
mod log;

pub use body::BodyError;
pub use ipfs::IpfsError;

use stead_block::BlockError;
use stead_checksum::Algorithm;
use stead_codes as codes;
use stead_codes::Code;
use stead_event::{Position, Timestamp};
use stead_log::SegmentError;
use stead_view::ViewError;

/// Why a request failed. Nothing was stored, except possibly after [`ObjectError::Unavailable`].
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)] // the message says what each is
pub enum ObjectError {
    #[error("bucket {0} does not exist")]
    NoSuchBucket(String),
    #[error("bucket {bucket} has no object {key}")]
    NoSuchKey { bucket: String, key: String },
    #[error("{bucket}/{key} has no version {version}")]
    NoSuchVersion { bucket: String, key: String, version: String },
    /// GC has removed the history at the requested position.
    #[error("{what} at position {at} has expired: GC removed history before {before}")]
    HistoryExpired { what: String, at: Position, before: Timestamp },
    /// The current state (`named == false`) or the named version is a delete marker.
    #[error("{bucket}/{key} is deleted: version {version} is a delete marker")]
    DeleteMarker {
        bucket: String,
        key: String,
        version: String,
        named: bool,
        /// When the marker was created.
        made: Timestamp,
    },
    #[error("{bucket}/{key} has no open upload {upload}")]
    NoSuchUpload { bucket: String, key: String, upload: String },
    #[error("the access key {0} does not exist or was revoked; use the key's id, not its name")]
    NoSuchAccessKey(String),
    #[error("bucket {0} already exists")]
    BucketExists(String),
    #[error("bucket {0} is not empty")]
    BucketNotEmpty(String),
    #[error("bucket {0} has snapshots; delete them first with `stead snapshot delete`")]
    BucketHasSnapshots(String),
    #[error("the access key {0} already exists")]
    AccessKeyExists(String),
    #[error("invalid bucket name {name:?}: {why}")]
    BucketName { name: String, why: &'static str },
    #[error("the key is {bytes} bytes long; at most 1,024 are allowed")]
    KeyTooLong { bytes: usize },
    #[error("invalid object key: {why}")]
    KeyName { why: &'static str },
    #[error("the version id {0:?} is malformed")]
    VersionId(String),
    #[error("{what} is too large: {size} (limit {max})")]
    TooLarge { what: SizeLimit, size: u64, max: u64 },
    #[error("quota exceeded: {what} is too large: {size} (limit {max})")]
    QuotaExceeded { what: &'static str, size: u64, max: u64 },
    #[error("{0}")]
    Invalid(String),
    #[error("the body has {got} bytes, expected {expected}")]
    Length { expected: u64, got: u64 },
    #[error("the body's MD5 is {got}, but Content-MD5 is {expected}")]
    Md5 { expected: String, got: String },
    #[error("the body's SHA-256 is {got}, but x-amz-content-sha256 is {expected}")]
    Sha256 { expected: String, got: String },
    #[error("the {algorithm} checksum is {got}, but the client sent {expected}")]
    Checksum { algorithm: Algorithm, expected: String, got: String },
    #[error("the declared {0} checksum trailer is missing")]
    NoTrailer(Algorithm),
    #[error("{value:?} is not a {algorithm} checksum in base64")]
    ChecksumText { algorithm: Algorithm, value: String },
    #[error("incomplete request body: {0}")]
    Body(#[from] BodyError),
    #[error("the range starts past the end of the object ({size} bytes)")]
    Range { size: u64 },
    #[error("part number {0} is not between 1 and 10,000")]
    PartNumber(u32),
    #[error("part {number} does not exist, or its ETag or checksum does not match")]
    NoSuchPart { number: u32 },
    #[error("the part numbers are not in ascending order")]
    PartOrder,
    #[error("part {number} has {size} bytes; every part but the last needs at least {min}")]
    PartTooSmall { number: u32, size: u64, min: u64 },
    #[error("no parts are listed")]
    NoParts,
    #[error("precondition failed: {0}")]
    Precondition(String),
    #[error("{who} may not {what} {on}")]
    Denied { who: String, what: String, on: String },
    #[error("ACLs are disabled on bucket {0}: the bucket owner owns all objects")]
    AclsDisabled(String),
    /// Most protocols show only the message, so it includes the next step.
    #[error(
        "this node refuses passwords and secrets from other machines without TLS; run `stead config set tls.mode auto` on it and restart it, or start it with `--tls off` to allow plain text"
    )]
    Plaintext,
    #[error("cannot disable ACLs on bucket {0}: its ACL grants access to other users")]
    AclsInUse(String),
    #[error("{0}")]
    Policy(String),
    #[error("bucket {0} belongs to another user")]
    BucketOwnedByOther(String),
    /// An empty key means that the bucket's configuration forbids the change.
    #[error(
        "{bucket}/{key} is locked by a retention period, a legal hold or the bucket's Object Lock configuration"
    )]
    Locked { bucket: String, key: String },
    #[error("{bucket}/{key} is in use: {reason}")]
    InUse { bucket: String, key: String, reason: String },
    #[error("{bucket}/{name} cannot be both a file and a folder")]
    NameConflict { bucket: String, name: String },
    #[error("Object Lock is not enabled on bucket {0}")]
    ObjectLockDisabled(String),
    #[error("{0}")]
    BucketState(String),
    #[error("the object is encrypted with a customer-provided key (SSE-C), which the request must include")]
    CustomerKeyRequired,
    #[error("the object is not encrypted with a customer-provided key (SSE-C)")]
    NotEncrypted,
    #[error("the object is encrypted with a different key")]
    WrongKey,
    #[error("the shared settings have changed since revision {0}")]
    ConfigChanged(u64),
    #[error("lock {name:?} is held by {owner}")]
    LockTaken { name: String, owner: String },
    #[error("lock {name:?} is not held with token {token}: it was released, expired or was broken")]
    LockLost { name: String, token: Position },
    #[error("lock {0:?} is not held")]
    NoSuchLock(String),
    #[error("the limit of {0} held locks is reached")]
    TooManyLocks(usize),
    #[error(
        "the disk is full: nothing was stored; `stead doctor` names the bucket with the most history, which `stead gc --bucket` can free"
    )]
    Full,
    #[error("the write queue is full; try again")]
    Busy,
    #[error("the node cannot accept writes: {0}; the outcome of this write is unknown")]
    Unavailable(String),
    /// A read or write was refused: this node may lack acknowledged writes, or a replica or external store is offline.
    #[error("{0}; nothing was read or changed")]
    Behind(String),
    #[error("state is being rebuilt; try again in a moment")]
    Rebuilding,
    #[error("{0}")]
    State(String),
    #[error("{0}")]
    LogDamaged(String),
    #[error("{0}")]
    Diverged(String),
    /// A file of the node's could not be read or written.
    #[error("{0}")]
    File(String),
    #[error("stored data is damaged: {0}")]
    Damaged(String),
    #[error(transparent)]
    Ipfs(#[from] IpfsError),
    #[error("{0}")]
    Internal(String),
}

/// The fixed limit that an [`ObjectError::TooLarge`] exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)] // The messages describe the variants.
pub enum SizeLimit {
    #[error("the body")]
    Body,
    #[error("the object")]
    Object,
    #[error("the file")]
    File,
    #[error("an object in a typed bucket")]
    TypedObject,
    #[error("the user metadata")]
    Metadata,
    #[error("the number of tags")]
    Tags,
    #[error("the number of keys")]
    Keys,
    #[error("the configuration document")]
    Document,
}

impl ObjectError {
    /// Whether a quota caused this error.
    pub fn is_quota_exceeded(&self) -> bool {
        matches!(self, Self::QuotaExceeded { .. })
    }

    /// Its stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::NoSuchBucket(_) => codes::NO_SUCH_BUCKET,
            Self::NoSuchKey { .. } => codes::NO_SUCH_KEY,
            Self::NoSuchVersion { .. } => codes::NO_SUCH_VERSION,
            Self::HistoryExpired { .. } => codes::FORGOTTEN,
            Self::DeleteMarker { .. } => codes::DELETE_MARKER,
            Self::NoSuchUpload { .. } => codes::NO_SUCH_UPLOAD,
            Self::NoSuchAccessKey(_) => codes::UNKNOWN_KEY,
            Self::BucketExists(_) => codes::BUCKET_EXISTS,
            Self::BucketNotEmpty(_) | Self::BucketHasSnapshots(_) => codes::BUCKET_NOT_EMPTY,
            Self::AccessKeyExists(_) => codes::CONFLICT,
            Self::BucketName { .. } => codes::BUCKET_NAME,
            Self::KeyTooLong { .. } | Self::KeyName { .. } => codes::KEY_NAME,
            Self::VersionId(_) => codes::VERSION_ID,
            Self::TooLarge { .. } | Self::QuotaExceeded { .. } => codes::TOO_LARGE,
            Self::Invalid(_) => codes::INVALID,
            Self::Length { .. } => codes::LENGTH,
            Self::Md5 { .. } | Self::Sha256 { .. } | Self::Checksum { .. } => codes::BAD_DIGEST,
            Self::NoTrailer(_) | Self::ChecksumText { .. } => codes::BAD_CHECKSUM_TEXT,
            Self::Body(_) => codes::BODY,
            Self::Range { .. } => codes::RANGE,
            Self::PartNumber(_) | Self::NoSuchPart { .. } => codes::PART,
            Self::PartOrder | Self::NoParts => codes::PART_ORDER,
            Self::PartTooSmall { .. } => codes::PART_TOO_SMALL,
            Self::Precondition(_) => codes::PRECONDITION,
            Self::Denied { .. } => codes::ACCESS_DENIED,
            Self::Plaintext => codes::PLAINTEXT,
            Self::AclsDisabled(_) | Self::AclsInUse(_) | Self::Policy(_) => codes::INVALID,
            Self::BucketOwnedByOther(_) => codes::BUCKET_EXISTS,
            Self::Locked { .. } => codes::OBJECT_LOCKED,
            Self::InUse { .. } => codes::FILE_IN_USE,
            Self::NameConflict { .. } => codes::NAME_CONFLICT,
            Self::ObjectLockDisabled(_) | Self::BucketState(_) => codes::BUCKET_STATE,
            Self::CustomerKeyRequired | Self::NotEncrypted | Self::WrongKey => codes::OBJECT_KEY,
            Self::ConfigChanged(_) => codes::CONFIG_CHANGED,
            Self::LockTaken { .. } => codes::LOCK_TAKEN,
            Self::LockLost { .. } => codes::LOCK_LOST,
            Self::NoSuchLock(_) => codes::NO_SUCH_LOCK,
            Self::TooManyLocks(_) => codes::LOCK_TAKEN,
            Self::Full => codes::DISK_FULL,
            Self::Busy => codes::BUSY,
            Self::Unavailable(_) | Self::Behind(_) => codes::UNAVAILABLE,
            Self::Rebuilding => codes::REBUILDING,
            Self::Damaged(_) => codes::BLOCK_DAMAGED,
            Self::State(_) => codes::STATE_DAMAGED,
            Self::LogDamaged(_) => codes::LOG_DAMAGED,
            Self::Diverged(_) => codes::DIVERGED,
            Self::File(_) => codes::FILE,
            Self::Ipfs(error) => error.code(),
            Self::Internal(_) => codes::INTERNAL,
        }
    }
}

impl From<BlockError> for ObjectError {
    fn from(error: BlockError) -> Self {
        match error {
            BlockError::Full => Self::Full,
            error if error.is_unavailable() => Self::Behind(error.to_string()),
            BlockError::IndexRebuilding => Self::Rebuilding,
            BlockError::TooFewReplicas(why) => Self::Unavailable(why),
            BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::NotAFile { .. } => {
                Self::Damaged(error.to_string())
            }
            error => Self::Internal(error.to_string()),
        }
    }
}

impl From<Box<BlockError>> for ObjectError {
    fn from(error: Box<BlockError>) -> Self {
        (*error).into()
    }
}

impl From<ViewError> for ObjectError {
    fn from(error: ViewError) -> Self {
        if error.is_full() {
            return Self::Full;
        }
        let text = error.to_string();
        match error {
            ViewError::Rebuilding => Self::Rebuilding,
            ViewError::Damaged(_) | ViewError::Database(_) | ViewError::Stored(_) => Self::State(text),
            ViewError::Diverged(_) => Self::Diverged(text),
            ViewError::Log { source, .. } => match *source {
                SegmentError::Io { .. } => Self::File(text),
                _ => Self::LogDamaged(text),
            },
            ViewError::Io { .. } => Self::File(text),
            ViewError::Block(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_shares_its_code_with_other_limits_but_not_its_type() {
        let quota = ObjectError::QuotaExceeded { what: "the bucket's size in bytes", size: 2, max: 1 };
        let tags = ObjectError::TooLarge { what: SizeLimit::Tags, size: 11, max: 10 };

        assert_eq!(quota.code(), tags.code());
        assert!(quota.is_quota_exceeded() && !tags.is_quota_exceeded());
        assert_eq!(quota.to_string(), "quota exceeded: the bucket's size in bytes is too large: 2 (limit 1)");
        assert_eq!(tags.to_string(), "the number of tags is too large: 11 (limit 10)");
    }

    #[test]
    fn codes_of_errors_have_pages() {
        let some = [
            ObjectError::NoSuchBucket("b".into()),
            ObjectError::Full,
            ObjectError::PartOrder,
            ObjectError::Damaged("x".into()),
            ObjectError::Internal("x".into()),
            ObjectError::Body(BodyError::TooSlow("x".into())),
        ];
        for error in some {
            assert!(codes::page(error.code()).is_some(), "{error}");
        }
    }
}
