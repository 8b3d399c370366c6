//! API routes. They never return a private key.

use crate::acme::Renewer;
use crate::health::{self, CERTIFICATE, DISABLED, ENABLE};
use crate::manager::Manager;
use crate::replacement;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::Timestamp;
use stead_module::api::{ApiContext, ApiError, Endpoint, Json, Path, StatusCode, delete, get, post};
use stead_module::health::Check;

/// The TLS state of one node.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TlsStatus {
    /// Whether its listeners require TLS.
    pub enabled: bool,
    /// The PEM certificate of the cluster CA, followed by `next_ca` during a replacement.
    pub ca: Option<String>,
    /// The PEM certificate of the CA that is prepared to replace it.
    pub next_ca: Option<String>,
    /// The names that this node has certificates for, and that `next_ca` does not permit.
    #[serde(default)]
    pub names_outside_next_ca: Vec<String>,
    /// The certificates that it serves, in order of preference.
    pub certificates: Vec<TlsCertificate>,
    /// The results of the certificate health check.
    pub checks: Vec<Check>,
}

/// A server certificate.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct TlsCertificate {
    /// Its source: `node` or `node-NUMBER` (the cluster CA), `acme` or `files-NODE`.
    pub id: String,
    /// Its host names and IP addresses.
    pub names: Vec<String>,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The end of its validity period.
    #[schemars(with = "String")]
    pub expires: Timestamp,
}

pub(crate) fn routes() -> [Endpoint; 6] {
    [
        get("/api/v1/tls", "tls", "Shows this node's certificates and the cluster CA", status)
            .allow_stale()
            .json::<TlsStatus>(),
        post("/api/v1/tls/renew", "tls", "Renews this node's certificate and the ACME certificate", renew)
            .json::<TlsStatus>(),
        delete("/api/v1/tls/certificates/{id}", "tls", "Stops serving a shared certificate", remove)
            .status(204),
        post("/api/v1/tls/next-ca", "tls", "Prepares a new cluster CA", prepare_ca).json::<TlsStatus>(),
        post(
            "/api/v1/tls/next-ca/activate",
            "tls",
            "Replaces the cluster CA with the prepared one",
            activate_ca,
        )
        .json::<TlsStatus>(),
        delete("/api/v1/tls/next-ca", "tls", "Discards the prepared cluster CA", discard_ca).status(204),
    ]
}

pub(crate) fn disabled() -> ApiError {
    ApiError::new(StatusCode::CONFLICT, DISABLED, "TLS is off on this node").next(ENABLE)
}

fn manager(api: &ApiContext) -> Result<Arc<Manager>, ApiError> {
    api.registry().service().ok_or_else(disabled)
}

async fn status(api: ApiContext) -> Json<TlsStatus> {
    let Ok(manager) = manager(&api) else {
        return Json(TlsStatus::default());
    };
    let certificates = manager.served().into_iter().map(|(id, certificate)| TlsCertificate {
        id,
        names: certificate.names().to_vec(),
        issuer: certificate.issuer().to_owned(),
        serial: certificate.serial().to_owned(),
        expires: health::timestamp(certificate.not_after()),
    });
    Json(TlsStatus {
        enabled: true,
        ca: manager.ca(),
        next_ca: manager.next_ca(),
        names_outside_next_ca: manager.names_outside_next_ca(),
        certificates: certificates.collect(),
        checks: health::checks(&manager).into_iter().map(|(_, check)| check).collect(),
    })
}

async fn renew(api: ApiContext) -> Result<Json<TlsStatus>, ApiError> {
    let manager = manager(&api)?;
    let renewed = api.service::<Renewer>()?.renew_now().await;
    renewed.map_err(|failure| ApiError::from(failure).status(StatusCode::BAD_GATEWAY))?;
    manager.issue(true)?;
    reloaded_status(api).await
}

async fn remove(api: ApiContext, caller: Caller, Path(id): Path<String>) -> Result<StatusCode, ApiError> {
    let manager = manager(&api)?;
    if !manager.store.read().await?.certificates().any(|(stored, _)| *stored == id) {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            CERTIFICATE,
            format!("no shared certificate has the id {id:?}"),
        )
        .next("choose `acme` or a `files-` id from `stead tls status`"));
    }
    manager.store.remove(&caller, &id).await?;
    manager.reload().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn prepare_ca(api: ApiContext, caller: Caller) -> Result<Json<TlsStatus>, ApiError> {
    replacement::prepare(&*manager(&api)?, &caller).await?;
    reloaded_status(api).await
}

async fn activate_ca(api: ApiContext, caller: Caller) -> Result<Json<TlsStatus>, ApiError> {
    replacement::finish(&*manager(&api)?, &caller).await?;
    reloaded_status(api).await
}

async fn discard_ca(api: ApiContext, caller: Caller) -> Result<StatusCode, ApiError> {
    let manager = manager(&api)?;
    replacement::cancel(&manager, &caller).await?;
    manager.reload().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn reloaded_status(api: ApiContext) -> Result<Json<TlsStatus>, ApiError> {
    manager(&api)?.reload().await;
    Ok(status(api).await)
}
