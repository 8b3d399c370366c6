//! Request bodies, with size limits and signature checks.

use super::ApiError;
use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use http::HeaderMap;
use stead_auth::sigv4::UNSIGNED_PAYLOAD;
use stead_event::cids;
use stead_net::listen;
use stead_objects::BodyError;

/// The limits on draining a refused body.
const DRAIN_BYTES: usize = 64 << 20;
const DRAIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// The largest JSON document that a request may carry, in bytes.
const JSON_BYTES: usize = 1 << 20;

/// Converts a request body to the stream that `stead-objects` accepts.
pub fn stream(body: Body) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    body.into_data_stream().map(|frame| frame.map_err(body_error))
}

/// Discards the rest of a refused body, up to a limit. A client whose connection closes while it is still sending
/// does not read the response.
pub async fn drain(mut body: impl Stream<Item = Result<Bytes, BodyError>> + Unpin) {
    let rest = async {
        let mut left = DRAIN_BYTES;
        while let Some(Ok(frame)) = body.next().await {
            left = left.saturating_sub(frame.len());
            if left == 0 {
                break;
            }
        }
    };
    // After the timeout, the connection is closed anyway.
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, rest).await;
}

fn body_error(error: axum::Error) -> BodyError {
    match error.into_inner().downcast::<listen::BodyError>() {
        Ok(ended) => match *ended {
            listen::BodyError::Interrupted(source) => BodyError::Interrupted(source.to_string()),
            slow => BodyError::TooSlow(slow.to_string()),
        },
        Err(other) => BodyError::Interrupted(other.to_string()),
    }
}

/// The signed SHA-256 of the body, if the request has one.
pub fn signed_hash(headers: &HeaderMap) -> Result<Option<[u8; 32]>, ApiError> {
    let Some(claimed) = headers.get("x-amz-content-sha256").and_then(|value| value.to_str().ok()) else {
        return Ok(None);
    };
    if claimed == UNSIGNED_PAYLOAD {
        return Ok(None);
    }
    let mut hash = [0; 32];
    hex::decode_to_slice(claimed, &mut hash).map_err(|_| {
        ApiError::invalid("x-amz-content-sha256 is neither a SHA-256 nor UNSIGNED-PAYLOAD")
            .next("send the SHA-256 of the body in hexadecimal, or UNSIGNED-PAYLOAD")
    })?;
    Ok(Some(hash))
}

/// Reads a body of at most 1 MiB, and verifies its signed hash.
pub async fn whole(headers: &HeaderMap, body: Body) -> Result<Bytes, ApiError> {
    limited(headers, body, JSON_BYTES).await
}

/// Reads a body of at most `max_bytes`, a multiple of 1 MiB, and verifies its signed hash.
pub async fn limited(headers: &HeaderMap, body: Body, max_bytes: usize) -> Result<Bytes, ApiError> {
    read_verified(headers, body, max_bytes).await
}

fn read_verified(
    headers: &HeaderMap,
    body: Body,
    max_bytes: usize,
) -> BoxFuture<'_, Result<Bytes, ApiError>> {
    Box::pin(async move {
        let mib = max_bytes >> 20;
        let signed = signed_hash(headers)?;
        let bytes = axum::body::to_bytes(body, max_bytes).await.map_err(|e| {
            ApiError::invalid(format!("the request body is incomplete or exceeds {mib} MiB: {e}"))
                .next(format!("send at most {mib} MiB; retry if the connection was interrupted"))
        })?;
        if let Some(signed) = signed
            && cids::digest(&cids::raw(&bytes)) != Some(signed)
        {
            return Err(ApiError::invalid("the request body does not match its signature")
                .next("sign the exact body, and check that no proxy modifies it"));
        }
        Ok(bytes)
    })
}

/// Reads, verifies and decodes a JSON body. An empty body counts as `{}`.
pub async fn json<T: serde::de::DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, ApiError> {
    let bytes = whole(headers, body).await?;
    let bytes = if bytes.is_empty() { Bytes::from_static(b"{}") } else { bytes };
    serde_json::from_slice(&bytes).map_err(|e| {
        let hint = stead_codes::characters::json_hint(&String::from_utf8_lossy(&bytes), e.line(), e.column());
        let next = hint.as_deref().filter(|_| e.is_syntax());
        ApiError::invalid(format!("invalid request body: {e}"))
            .next(next.unwrap_or("see /api/v1/openapi.json for this endpoint's JSON schema"))
    })
}
