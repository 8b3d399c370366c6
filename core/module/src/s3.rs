//! Access to the S3 gateway's formats from other modules.

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use stead_auth::Caller;
use stead_event::TextMap;

/// The S3 module provides this service as a `Box<dyn InProcessS3>`.
#[async_trait]
pub trait InProcessS3: Send + Sync {
    /// Handles an unsigned request for a bucket's configuration, such as `PUT /photos?lifecycle`. Authorization applies.
    async fn bucket_configuration(&self, caller: &Caller, request: Request<Bytes>) -> Response<Bytes>;

    /// The content headers and the user metadata that a `PUT` with these headers would store.
    fn object_metadata(&self, headers: &HeaderMap) -> Result<(TextMap, TextMap), String>;
}
