//! Lock lease renewals, which a driver forwards to the leader.
//!
//! The log records who holds a lock, but not the renewals, which would flood it. The leader times each lease with a
//! monotonic clock, and a new leader restarts the timers. A lease can therefore last longer than agreed, but never
//! shorter.

use crate::LogError;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use stead_event::Position;

/// A request to renew a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The lock's name.
    pub name: String,
    /// The position of the `lock.acquired` event.
    pub token: Position,
    /// The canonical id of the user who must hold the lock, or `None` for any user.
    pub of: Option<String>,
}

/// The lease timers on the leader.
#[async_trait]
pub trait Leases: Send + Sync + 'static {
    /// Renews a lease. Returns whether the lock was still held.
    ///
    /// # Errors
    /// [`LogError::Unavailable`] if this node cannot confirm that it was the leader throughout the call.
    async fn renew(&self, renewal: &Renewal) -> Result<bool, LogError>;
}
