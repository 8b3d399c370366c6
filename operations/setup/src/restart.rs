//! Passes restart requests to the program that owns the node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_module::api::{Access, ApiContext, ApiError, Endpoint, Json, Service, StatusCode, get, post};
use stead_module::resources::conflict;
use tokio::sync::watch;

pub(crate) const PATH: &str = "/api/v1/node/restart";

/// A service for the program that owns the node. Unless the program subscribes, the node refuses to restart.
#[derive(Default)]
pub struct Restart(watch::Sender<bool>);

impl Restart {
    /// Accepts restart requests for as long as the future exists. It completes when one arrives.
    pub fn subscribe(&self) -> impl Future<Output = ()> + use<> {
        let mut receiver = self.0.subscribe();
        async move {
            if receiver.wait_for(|requested| *requested).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Asks the program to restart the node.
    pub fn request(&self) {
        self.0.send_replace(true);
    }

    /// Whether the program accepts restart requests. It does once the node has started.
    pub fn is_supported(&self) -> bool {
        self.0.receiver_count() > 0 || *self.0.borrow()
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct RestartStatus {
    /// False for a node that is embedded in another program.
    pub supported: bool,
    /// The node's start time. It changes when a restart has finished.
    #[schemars(with = "String")]
    pub started: Timestamp,
}

pub(crate) fn routes() -> [Endpoint; 2] {
    [
        get(PATH, "node", "Whether this node can restart, and when it started", status)
            .access(Access::Monitor)
            .allow_stale()
            .json::<RestartStatus>(),
        post(PATH, "node", "Restarts this node after its running requests finish", restart)
            .allow_stale()
            .status(202),
    ]
}

async fn status(api: ApiContext, Service(restart): Service<Restart>) -> Json<RestartStatus> {
    Json(RestartStatus { supported: restart.is_supported(), started: api.node().facts().started })
}

async fn restart(Service(restart): Service<Restart>) -> Result<StatusCode, ApiError> {
    if !restart.is_supported() {
        return Err(conflict(
            "this node cannot restart itself, because it is embedded in another program",
            "restart that program",
        ));
    }
    restart.request();
    Ok(StatusCode::ACCEPTED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_restart_requires_a_subscriber() {
        let service = Arc::new(Restart::default());
        let refused = restart(Service(service.clone())).await.unwrap_err();
        assert_eq!(refused.status, StatusCode::CONFLICT);
        let requested = service.subscribe();
        restart(Service(service)).await.unwrap();
        requested.await;
    }
}
