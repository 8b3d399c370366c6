//! Tracks uploads on peers, whose blocks are not yet referenced and must survive garbage collection.

use super::Replication;
use crate::mesh::{Reply, Request};
use futures::future::BoxFuture;
use std::time::Duration;
use stead_log::LogError;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The upload age assumed for a peer that does not report one.
const UNKNOWN: Duration = Duration::from_secs(3600);

impl Replication {
    pub(crate) fn uploading(&self) -> BoxFuture<'_, Result<Duration, LogError>> {
        Box::pin(async move {
            if self.consensus.alone() {
                return Ok(Duration::ZERO);
            }
            let asked = self.consensus.request_all(&Request::Uploading, PROBE_TIMEOUT).await.into_iter();
            let ages = asked.map(|(_, reply)| match reply {
                Ok(Reply::Uploading(age)) => age.map_or(Duration::ZERO, Duration::from_secs),
                // The peer is offline.
                _ => UNKNOWN,
            });
            let oldest = ages.max().unwrap_or_default();
            self.consensus.read_barrier().await?;
            Ok(oldest)
        })
    }

    /// The age of the oldest local upload, in seconds.
    pub(crate) fn own_uploads(&self) -> Option<u64> {
        let uploading = self.consensus.peer_options.as_ref()?.store.uploading()?;
        Some(uploading.as_secs() + 1)
    }
}
