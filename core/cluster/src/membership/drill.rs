//! Failure drills: disconnects members temporarily.
//!
//! The caller checks that the drill is safe. Each disconnected node runs its own timer.

use super::Membership;
use crate::error::ClusterError;
use crate::mesh::{Reply, Request};
use futures::future::BoxFuture;
use std::time::Duration;
use stead_event::NodeId;

/// Request timeout.
const BEGIN: Duration = Duration::from_secs(3);
/// Maximum duration in seconds.
pub(crate) const LONGEST: u32 = 600;

impl Membership {
    pub(crate) fn drill<'a>(
        &'a self,
        nodes: &'a [NodeId],
        seconds: u32,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let mesh = self.consensus.mesh()?;
            for node in nodes {
                let asked = mesh.request(node, &Request::Drill(seconds.clamp(1, LONGEST)), BEGIN).await;
                let failed = match asked {
                    Ok(Reply::Done) => continue,
                    Ok(other) => other.unexpected().to_string(),
                    Err(error) => error.to_string(),
                };
                self.end_drill().await;
                return Err(ClusterError::Mesh(failed));
            }
            Ok(())
        })
    }

    pub(crate) fn end_drill(&self) -> BoxFuture<'_, Vec<NodeId>> {
        Box::pin(async move {
            if let Some(mesh) = self.consensus.link.get() {
                mesh.end_isolation();
            }
            let told = self.consensus.request_all(&Request::Drill(0), BEGIN).await;
            let unreachable = told.into_iter().filter(|(_, reply)| reply.is_err());
            unreachable.map(|(node, _)| node).collect()
        })
    }

    /// Starts a drill on this node. Zero seconds ends it.
    pub(crate) fn handle_drill(&self, seconds: u32) -> Result<(), ClusterError> {
        let mesh = self.consensus.mesh()?;
        match seconds {
            0 => mesh.end_isolation(),
            seconds => mesh.cut_off(Duration::from_secs(seconds.min(LONGEST).into())),
        }
        Ok(())
    }
}
