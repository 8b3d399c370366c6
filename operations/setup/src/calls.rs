//! Calls the routes of other modules as the original caller, so that their own access rules apply.

use http::{HeaderValue, Method, Request};
use http_body_util::BodyExt;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use stead_module::Host;
use stead_module::api::{ApiError, Body, HeaderMap, InProcessApi, TokenExpiry};
use stead_module::auth::Caller;
use stead_module::net::listen::{Peer, SECURE_TRANSPORT};

pub(crate) struct Calls {
    api: Arc<Box<dyn InProcessApi>>,
    pub caller: Caller,
    peer: Peer,
    secure: Option<HeaderValue>,
    token: Option<TokenExpiry>,
}

fn internal(error: impl ToString) -> ApiError {
    ApiError::internal(error.to_string())
}

impl Calls {
    pub fn new(
        host: &Host,
        caller: Caller,
        headers: &HeaderMap,
        token: Option<TokenExpiry>,
    ) -> Result<Self, ApiError> {
        let remote = caller.via.remote.as_deref().map(str::parse).transpose();
        Ok(Self {
            api: host.require()?,
            peer: Peer { remote: remote.map_err(internal)? },
            caller,
            secure: headers.get(SECURE_TRANSPORT).cloned(),
            token,
        })
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        serde_json::from_value(self.send(Method::GET, path, Value::Null).await?).map_err(internal)
    }

    /// `path` is below `/api/v1/`. Null stands for an empty body, in both directions.
    pub async fn send(&self, method: Method, path: &str, body: Value) -> Result<Value, ApiError> {
        let request = Request::builder().method(method).uri(format!("/api/v1/{path}"));
        let body = match body {
            Value::Null => Body::empty(),
            body => Body::from(body.to_string()),
        };
        let request = request.header(http::header::CONTENT_TYPE, "application/json");
        let mut request = request.body(body).map_err(internal)?;
        if let Some(secure) = &self.secure {
            request.headers_mut().insert(SECURE_TRANSPORT, secure.clone());
        }
        if let Some(token) = self.token {
            request.extensions_mut().insert(token);
        }
        let identity = self.caller.identity.clone();
        let (head, body) = self.api.call(identity, self.peer, request).await.into_parts();
        let bytes = body.collect().await.map_err(internal)?.to_bytes();
        match head.status.is_success() {
            true if bytes.is_empty() => Ok(Value::Null),
            true => serde_json::from_slice(&bytes).map_err(internal),
            false => {
                Err(ApiError { status: head.status, body: serde_json::from_slice(&bytes).map_err(internal)? })
            }
        }
    }
}
