//! Lets the code that destroys history wait for the detection of mass changes, which follows the log with a delay.

use crate::{Failure, Host};
use std::sync::Arc;
use stead_event::Position;

/// The module that pins damaged folders provides this service for each tenant, as an `Arc<dyn DamageDetector>`.
#[crate::async_trait]
pub trait DamageDetector: Send + Sync {
    /// See [`pin_damage`].
    async fn catch_up(&self, bucket: &str) -> Result<Option<Position>, Failure>;
}

/// Examines the log of the host's tenant up to this node's position, and creates the pins that are due.
///
/// If changes in `bucket` are under way that may still become a mass change, returns the position of the first.
pub async fn pin_damage(host: &Host, bucket: &str) -> Result<Option<Position>, Failure> {
    match host.registry().service::<Arc<dyn DamageDetector>>() {
        Some(detector) => detector.catch_up(bucket).await,
        None => Ok(None),
    }
}
