//! Handler arguments.

use super::{ApiContext, ApiError, body};
use axum::extract::{FromRequest, FromRequestParts, Request};
use http::request::Parts;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::convert::Infallible;
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::Timestamp;

/// A service from [`Host::provide`](crate::Host::provide). The request fails with 503 if its module is not running.
pub struct Service<T>(pub Arc<T>);

/// A JSON request body of at most 1 MiB, checked against the signed hash. An empty body counts as `{}`.
pub struct JsonBody<T>(pub T);

/// When the caller's token expires. Take it as `Option<Extension<TokenExpiry>>`; it is absent without a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenExpiry(pub Timestamp);

impl<T: Any + Send + Sync> FromRequestParts<ApiContext> for Service<T> {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, context: &ApiContext) -> Result<Self, ApiError> {
        context.service().map(Self)
    }
}

impl FromRequestParts<Self> for ApiContext {
    type Rejection = Infallible;

    async fn from_request_parts(_: &mut Parts, context: &Self) -> Result<Self, Infallible> {
        Ok(context.clone())
    }
}

impl FromRequestParts<ApiContext> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(request: &mut Parts, _: &ApiContext) -> Result<Self, ApiError> {
        let caller = request.extensions.get().cloned();
        caller.ok_or_else(|| ApiError::internal("a public route has no caller"))
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        body::json(&parts.headers, body).await.map(Self)
    }
}
