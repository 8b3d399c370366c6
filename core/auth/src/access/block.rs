//! Block Public Access: four settings that keep a bucket private despite its ACLs and policy.

use serde::{Deserialize, Serialize};

/// A bucket's Block Public Access settings. All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PublicAccessBlock {
    /// Rejects new public ACLs.
    pub block_public_acls: bool,
    /// Ignores the public grants of existing ACLs.
    pub ignore_public_acls: bool,
    /// Rejects new public policies.
    pub block_public_policy: bool,
    /// Makes a public policy grant access only to the bucket's owner.
    pub restrict_public_buckets: bool,
}
