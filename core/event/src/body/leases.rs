//! Events of named locks, which clients hold under a lease.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

use super::Via;
use crate::Position;
use serde::{Deserialize, Serialize};

/// `lock.acquired`: a client holds a lock. The fencing token is the event's position plus an offset that a restore
/// raises, so it grows with every acquisition of any lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockAcquired {
    pub name: String,
    /// A readable description of the holder, such as a host and a process.
    pub owner: String,
    /// The canonical id of the holder's user. Empty for the owner of the data directory.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// An idempotency key that the client chooses.
    pub request: String,
    /// The lease duration, in seconds.
    pub ttl_s: u64,
    pub via: Via,
}

/// The reason why a lock ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LockEnd {
    /// The holder released it.
    Released,
    /// The holder did not renew the lease in time.
    Expired,
    /// An administrator broke it.
    Broken,
}

/// `lock.released`: a lock ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockReleased {
    pub name: String,
    /// The position of its `lock.acquired` event.
    pub token: Position,
    pub why: LockEnd,
    pub via: Via,
}
