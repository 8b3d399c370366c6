//! Object Ownership, which decides who owns an object that another user uploads.

use serde::{Deserialize, Serialize};

/// A bucket's Object Ownership setting.
///
/// The default is [`Self::ObjectWriter`], so ACLs work, as in Ceph RGW and in AWS buckets from before April 2023. AWS
/// now defaults to `BucketOwnerEnforced`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ownership {
    /// The writer's.
    #[default]
    ObjectWriter,
    /// The bucket's owner owns objects that are uploaded with `bucket-owner-full-control`.
    BucketOwnerPreferred,
    /// The bucket owner's, always; lists do not count.
    BucketOwnerEnforced,
}

impl Ownership {
    /// Parses the name that S3 uses.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "ObjectWriter" => Self::ObjectWriter,
            "BucketOwnerPreferred" => Self::BucketOwnerPreferred,
            "BucketOwnerEnforced" => Self::BucketOwnerEnforced,
            _ => return None,
        })
    }

    /// The name that S3 uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::ObjectWriter => "ObjectWriter",
            Self::BucketOwnerPreferred => "BucketOwnerPreferred",
            Self::BucketOwnerEnforced => "BucketOwnerEnforced",
        }
    }

    /// Whether lists count.
    pub fn has_acls(self) -> bool {
        self != Self::BucketOwnerEnforced
    }
}
