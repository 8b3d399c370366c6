//! Blocking API requests on behalf of the database's caller.

use http::header::{REFERER, USER_AGENT};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Limited};
use serde_json::Value as Json;
use std::sync::Arc;
use stead_database::rusqlite::{self, ffi};
use stead_module::api::{ApiError, Body, InProcessApi, StatusCode, wire};
use stead_module::auth::access::policy::{Key, Values};
use stead_module::auth::{Caller, Identity};
use stead_module::net::listen::{Peer, SECURE_TRANSPORT};
use stead_module::{Host, codes};
use tokio::runtime::Handle;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

type Interrupted = Box<dyn Fn() -> bool + Send + Sync>;

pub struct Client {
    api: Arc<Box<dyn InProcessApi>>,
    runtime: Handle,
    pub identity: Arc<Identity>,
    peer: Peer,
    headers: HeaderMap,
    /// Whether the statement was cancelled or has timed out. SQLite checks that only between rows.
    interrupted: Interrupted,
}

impl Client {
    pub fn new(host: &Host, caller: &Caller, interrupted: Interrupted) -> rusqlite::Result<Self> {
        let api = host.require().map_err(|failure| sql_error("system", &failure.into()))?;
        // Bucket policies must see the address and transport of the database's client.
        let condition = |name| caller.identity.get(&Key { name, tag: None })?.pop();
        let headers = [
            (SECURE_TRANSPORT, condition("aws:SecureTransport").filter(|secure| secure == "true")),
            (USER_AGENT, condition("aws:UserAgent")),
            (REFERER, condition("aws:Referer")),
        ];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?.try_into().ok()?)));
        let remote = caller.via.remote.as_ref().and_then(|remote| remote.parse().ok());
        Ok(Self {
            api,
            runtime: Handle::current(),
            identity: caller.identity.clone(),
            peer: Peer { remote },
            headers: headers.collect(),
            interrupted,
        })
    }

    pub fn get(&self, route: &str) -> Result<Json, ApiError> {
        if (self.interrupted)() {
            return Err(internal("interrupted").status(StatusCode::REQUEST_TIMEOUT));
        }
        let request = Request::get(format!("/api/v1/{route}")).body(Body::empty());
        let mut request = request.map_err(internal)?;
        *request.headers_mut() = self.headers.clone();
        let (status, body) = self.runtime.block_on(async {
            let response = self.api.call(self.identity.clone(), self.peer, request).await;
            (response.status(), Limited::new(response, MAX_RESPONSE_BYTES).collect().await)
        });
        let body = body.map_err(internal)?.to_bytes();
        if status.is_success() {
            return serde_json::from_slice(&body).map_err(internal);
        }
        let body = Box::new(serde_json::from_slice::<wire::Problem>(&body).map_err(internal)?);
        Err(ApiError { status, body })
    }
}

fn internal(error: impl ToString) -> ApiError {
    ApiError::internal(error.to_string())
}

/// Whether a listing does not exist, or the caller's valid credentials do not allow reading it.
pub fn is_invisible(error: &ApiError) -> bool {
    error.status == StatusCode::NOT_FOUND || error.body.code == codes::ACCESS_DENIED.to_string()
}

/// The result code determines the SQLSTATE that the client receives.
pub fn sql_error(table: &str, error: &ApiError) -> rusqlite::Error {
    let code = match error.status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => ffi::SQLITE_AUTH,
        StatusCode::SERVICE_UNAVAILABLE => ffi::SQLITE_CANTOPEN,
        StatusCode::REQUEST_TIMEOUT => ffi::SQLITE_INTERRUPT,
        _ => ffi::SQLITE_ERROR,
    };
    let message = format!("cannot read {table}: {}", error.body.detail);
    rusqlite::Error::SqliteFailure(ffi::Error::new(code), Some(message))
}
