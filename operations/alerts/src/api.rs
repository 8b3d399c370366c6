//! API routes. Listing and testing work without a quorum.

use crate::destination::Destination;
use crate::ledger::Alert;
use crate::message::Message;
use crate::service::Alerts;
use crate::{NO_SUCH_RECEIVER, receivers};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};

/// The receivers and the firing alerts.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AlertList {
    pub receivers: Vec<AlertReceiver>,
    pub alerts: Vec<Alert>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AlertReceiver {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    /// The URL without its credentials, path and query.
    pub server: String,
    /// The number of alerts and recovery notices that wait for delivery.
    pub pending: usize,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AlertTest {
    /// Defaults to all receivers.
    pub receiver: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AlertDelivery {
    pub receiver: String,
    /// Null if the receiver accepted the message.
    pub error: Option<String>,
}

pub(crate) fn routes() -> [Endpoint; 4] {
    let receiver = "/api/v1/alerts/receivers/{name}";
    [
        get("/api/v1/alerts", "alerts", "Lists receivers and firing alerts", list)
            .access(Access::Monitor)
            .allow_stale()
            .json::<AlertList>(),
        put(receiver, "alerts", "Adds or replaces a receiver", set).takes::<Destination>().status(204),
        delete(receiver, "alerts", "Removes a receiver", remove).status(204),
        post("/api/v1/alerts/test", "alerts", "Sends a test message from this node", test)
            .allow_stale()
            .takes::<AlertTest>()
            .json::<Vec<AlertDelivery>>(),
    ]
}

fn not_found(name: Option<&str>) -> ApiError {
    let message = name.map_or("no alert receiver is configured".into(), |name| {
        format!("there is no alert receiver {name:?}")
    });
    ApiError::new(StatusCode::NOT_FOUND, NO_SUCH_RECEIVER.code, message).next(NO_SUCH_RECEIVER.next)
}

async fn list(Service(alerts): Service<Alerts>) -> Result<Json<AlertList>, ApiError> {
    let state = alerts.state.lock();
    let mut receivers = Vec::new();
    for receiver in &state.receivers {
        let destination = receiver.destination(&alerts.host).map_err(ApiError::internal)?;
        receivers.push(AlertReceiver {
            name: receiver.name.clone(),
            kind: destination.kind().into(),
            server: destination.redacted(),
            pending: state.ledger.pending(receiver.id).0.len(),
        });
    }
    // Without receivers, no node updates the ledger.
    let alerts = state.ledger.firing().filter(|_| !receivers.is_empty()).cloned().collect();
    Ok(Json(AlertList { receivers, alerts }))
}

async fn set(
    Service(alerts): Service<Alerts>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(destination): JsonBody<Destination>,
) -> Result<StatusCode, ApiError> {
    receivers::set(&alerts.host, &caller, &name, &destination).await?;
    alerts.reload_all().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    Service(alerts): Service<Alerts>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    if !receivers::remove(&alerts.host, &caller, &name).await? {
        return Err(not_found(Some(&name)));
    }
    alerts.reload_all().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn test(
    Service(alerts): Service<Alerts>,
    JsonBody(AlertTest { receiver: name }): JsonBody<AlertTest>,
) -> Result<Json<Vec<AlertDelivery>>, ApiError> {
    let mut receivers = alerts.state.lock().receivers.clone();
    receivers.retain(|receiver| name.as_ref().is_none_or(|name| *name == receiver.name));
    if receivers.is_empty() {
        return Err(not_found(name.as_deref()));
    }
    let alerts = &alerts;
    let deliveries = receivers.into_iter().map(|receiver| async move {
        let error = alerts.send(&receiver, &Message::test()).await.err();
        if let Some(error) = &error {
            tracing::warn!(receiver = receiver.name, %error, "cannot deliver a test alert");
        }
        AlertDelivery { error, receiver: receiver.name }
    });
    Ok(Json(futures::future::join_all(deliveries).await))
}
