//! API routes for bucket policies and lifecycle rules. The S3 gateway authorizes and validates every request.

use http::header::{CONTENT_LENGTH, REFERER, USER_AGENT};
use http::{Method, Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use stead_auth::Caller;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, IntoResponse, Path, Response, Service, body, delete, get, put,
};
use stead_module::codes;
use stead_module::s3::InProcessS3;
use stead_net::listen::SECURE_TRANSPORT;

const POLICY: &str = "/api/v1/buckets/{bucket}/policy";
const LIFECYCLE: &str = "/api/v1/buckets/{bucket}/lifecycle";

pub(crate) fn routes() -> [Endpoint; 6] {
    [
        get(POLICY, "buckets", "Returns the bucket policy, if any", forward).text(),
        put(POLICY, "buckets", "Sets the bucket policy (S3 JSON)", forward).takes_text().status(204),
        delete(POLICY, "buckets", "Removes the bucket policy", forward).status(204),
        get(LIFECYCLE, "buckets", "Returns the lifecycle rules, if any", forward).text(),
        put(LIFECYCLE, "buckets", "Sets the lifecycle rules (S3 XML)", forward).takes_text().status(204),
        delete(LIFECYCLE, "buckets", "Removes the lifecycle rules", forward).status(204),
    ]
    .map(|route| route.access(Access::Authenticated).for_tenants())
}

/// Translates `/api/v1/buckets/photos/policy` to S3's `/photos?policy`. A document that is not set reads as empty.
async fn forward(
    Service(s3): Service<Box<dyn InProcessS3>>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request<Body>,
) -> Result<Response, ApiError> {
    let (head, document) = request.into_parts();
    let document = body::whole(&head.headers, document).await?;
    let is_read = head.method.is_safe();
    let subresource = head.uri.path().rsplit('/').next().unwrap_or_default();
    // S3 would read the rest of such a name as an object key.
    if bucket.contains('/') {
        return Err(ApiError::invalid("a bucket name cannot contain a slash"));
    }
    let bucket = utf8_percent_encode(&bucket, NON_ALPHANUMERIC);
    let mut request = Request::builder()
        .method(if is_read { Method::GET } else { head.method })
        .uri(format!("/{bucket}?{subresource}"))
        .header(CONTENT_LENGTH, document.len());
    // Policy conditions can test these headers.
    for name in [REFERER, USER_AGENT, SECURE_TRANSPORT] {
        if let Some(value) = head.headers.get(&name) {
            request = request.header(name, value);
        }
    }
    let request = request.body(document).map_err(|error| ApiError::invalid(error.to_string()))?;
    let response = s3.bucket_configuration(&caller, request).await;
    let text = String::from_utf8_lossy(response.body()).into_owned();
    match response.status() {
        status if !status.is_success() => translate_error(status, &text),
        _ if is_read => Ok(text.into_response()),
        _ => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

fn translate_error(status: StatusCode, document: &str) -> Result<Response, ApiError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct S3Error {
        code: String,
        message: Option<String>,
    }
    let S3Error { code, message } = quick_xml::de::from_str(document)
        .map_err(|_| ApiError::internal(format!("the S3 gateway returned {status}")))?;
    if matches!(code.as_str(), "NoSuchBucketPolicy" | "NoSuchLifecycleConfiguration") {
        return Ok("".into_response());
    }
    let detail = match message {
        Some(message) => format!("{code}: {message}"),
        None => code,
    };
    Err(match status.as_u16() {
        403 | 405 => ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, detail),
        404 => ApiError::new(status, codes::NO_SUCH_BUCKET, detail),
        500 => ApiError::internal(detail),
        502.. => ApiError::new(status, codes::UNAVAILABLE, detail),
        _ => ApiError::invalid(detail).next("correct it and try again"),
    })
}
