//! Conversion of rejected appends.

use super::ObjectError;
use stead_log::{Expect, LogError, Precondition, Rejection};

impl From<LogError> for ObjectError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Rejected(rejection) => rejection.into(),
            LogError::Full => Self::Full,
            LogError::Busy => Self::Busy,
            LogError::Unavailable(why) => Self::Unavailable(why),
            LogError::Invalid(why) => Self::Internal(format!("invalid append: {why}")),
        }
    }
}

impl From<Rejection> for ObjectError {
    fn from(Rejection(precondition): Rejection) -> Self {
        match precondition {
            Precondition::BucketExists(bucket) => Self::NoSuchBucket(bucket),
            Precondition::BucketAbsent(bucket) => Self::BucketExists(bucket),
            Precondition::BucketEmpty(bucket) => Self::BucketNotEmpty(bucket),
            Precondition::Object { bucket, key, expect } => Self::Precondition(match expect {
                Expect::Absent => format!("{bucket}/{key} already exists"),
                Expect::Present => format!("{bucket}/{key} does not exist"),
                Expect::ETag(etag) => format!("{bucket}/{key} does not match ETag {etag}"),
                Expect::Event(event) => format!("{bucket}/{key} has changed since event {event}"),
            }),
            Precondition::FolderAbsent { bucket, prefix } => {
                Self::NameConflict { bucket, name: prefix.trim_end_matches('/').to_owned() }
            }
            Precondition::VersionExists { bucket, key, version } => {
                Self::NoSuchVersion { bucket, key, version }
            }
            Precondition::UploadOpen { bucket, key, upload } => Self::NoSuchUpload { bucket, key, upload },
            Precondition::UploadParts { upload, .. } => {
                Self::Precondition(format!("the parts of upload {upload} were modified concurrently"))
            }
            Precondition::Unlocked { bucket, key, .. } => Self::Locked { bucket, key },
            Precondition::KeyAbsent(key) => Self::AccessKeyExists(key),
            Precondition::KeyActive(key) => Self::NoSuchAccessKey(key),
            Precondition::LockFree(name) => Self::LockTaken { name, owner: "another client".into() },
            Precondition::LockHeld { name, token } => Self::LockLost { name, token },
            Precondition::ConfigAt(revision) => Self::ConfigChanged(revision),
            Precondition::Term(term) => Self::Unavailable(format!("term {term} has ended")),
            Precondition::LogAt(position) => {
                Self::Precondition(format!("the log does not end at position {position}"))
            }
            Precondition::SegmentUnsealed { tenant, first } => {
                Self::Precondition(format!("segment {first} of {tenant} is already sealed"))
            }
        }
    }
}
