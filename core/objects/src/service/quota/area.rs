//! The keys that one quota limits.

use super::Quota;
use crate::{ObjectError, ReadContext};
use stead_view::Names;
use stead_view::names::folder_counts;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Area {
    Tenant,
    Bucket(String),
    /// A bucket, and the key of a folder in it.
    Folder(String, String),
}

/// A size quota that applies to a change.
pub(crate) struct SizeQuota {
    pub area: Area,
    pub max: u64,
    /// The bytes that the change adds to the area.
    pub growth: u64,
}

impl Area {
    pub fn contains(&self, bucket: &str, key: &str) -> bool {
        match self {
            Self::Tenant => true,
            Self::Bucket(own) => own == bucket,
            Self::Folder(own, folder) => own == bucket && key.starts_with(folder),
        }
    }

    /// Its buckets, each with the prefix of its keys.
    pub fn prefixes(&self, names: &Names) -> Result<Vec<(String, &str)>, ObjectError> {
        Ok(match self {
            Self::Tenant => names.buckets()?.into_iter().map(|(bucket, _)| (bucket, "")).collect(),
            Self::Bucket(bucket) => vec![(bucket.clone(), "")],
            Self::Folder(bucket, folder) => vec![(bucket.clone(), folder.as_str())],
        })
    }

    /// Its size without pending bytes.
    pub fn stored_bytes(&self, context: &ReadContext, names: &Names) -> Result<u64, ObjectError> {
        Ok(match self {
            Self::Tenant => context.usage_in(names)?.bytes,
            Self::Bucket(bucket) => Quota::used_bytes(&names.counts(bucket)?),
            Self::Folder(bucket, folder) => Quota::used_bytes(&folder_counts(names, bucket, folder)?),
        })
    }

    /// The amount that an error names.
    pub fn size_with_uploads(&self) -> &'static str {
        match self {
            Self::Tenant => "the tenant's size in bytes, with its unfinished uploads,",
            Self::Bucket(_) => "the bucket's size in bytes, with its unfinished uploads,",
            Self::Folder(..) => "the folder's size in bytes, with its unfinished uploads,",
        }
    }
}
