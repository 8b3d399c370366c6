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
            LogError::Invalid(why) => Self::Internal(format!("the append is not valid: {why}")),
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
                Expect::Absent => format!("{bucket}/{key} exists already"),
                Expect::Present => format!("{bucket}/{key} does not exist"),
                Expect::ETag(etag) => format!("{bucket}/{key} is not at ETag {etag}"),
                Expect::Event(event) => format!("{bucket}/{key} is not what event {event} made of it"),
            }),
            Precondition::VersionExists { bucket, key, version } => {
                Self::NoSuchVersion { bucket, key, version }
            }
            Precondition::UploadOpen { bucket, key, upload } => Self::NoSuchUpload { bucket, key, upload },
            Precondition::UploadParts { upload, .. } => {
                Self::Precondition(format!("the parts of upload {upload} changed meanwhile"))
            }
            Precondition::Unlocked { bucket, key, .. } => Self::Locked { bucket, key },
            Precondition::KeyAbsent(key) => Self::AccessKeyExists(key),
            Precondition::KeyActive(key) => Self::NoSuchAccessKey(key),
            Precondition::LockFree(name) => Self::LockTaken {
                name,
                owner: "somebody else".into(),
            },
            Precondition::LockHeld { name, token } => Self::LockLost { name, token },
            Precondition::ConfigAt(revision) => Self::ConfigChanged(revision),
            Precondition::Term(term) => Self::Unavailable(format!("term {term} is over")),
            Precondition::LogAt(position) => {
                Self::Precondition(format!("the log does not end at position {position}"))
            }
            Precondition::SegmentUnsealed { tenant, first } => {
                Self::Precondition(format!("the segment {first} of {tenant} is sealed already"))
            }
        }
    }
}
