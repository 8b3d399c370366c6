//! API calls from other gateways in the same process.

use super::{Body, Response};
use async_trait::async_trait;
use http::Request;
use std::sync::Arc;
use stead_auth::Identity;
use stead_net::listen::Peer;

/// The API module provides this service as a `Box<dyn InProcessApi>`.
#[async_trait]
pub trait InProcessApi: Send + Sync {
    /// Handles a request for an identity that the calling gateway has authenticated. Authorization still applies.
    ///
    /// Events record the protocol `web`, or that of a `Via` in the request's extensions.
    async fn call(&self, identity: Arc<Identity>, peer: Peer, request: Request<Body>) -> Response;
}
