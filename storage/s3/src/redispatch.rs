//! Hands a normalized request back to `s3s`.
//!
//! `s3s` has no hook for changing a request between verifying and parsing it. The request therefore passes through a
//! second time, without its signature. The verified identity travels in an extension, which no client can set.

use crate::service::S3Gateway;
use crate::{body, normalize};
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::{HeaderMap, Method, Request, Response, Uri};
use s3s::{Body, S3Request, S3Result, s3_error};
use std::sync::Arc;
use stead_auth::Identity;

/// The result of the first pass. Headers and URI still include the signature, because policies can test its kind and age.
pub struct Verified {
    pub identity: Arc<Identity>,
    pub headers: HeaderMap,
    pub uri: Uri,
}

/// Authorizes and runs an authenticated request.
pub async fn call(gateway: &Arc<S3Gateway>, request: S3Request<Body>) -> S3Result<Response<Body>> {
    let identity = gateway.keys.signed_by(request.credentials.as_ref())?;
    let S3Request { input, method, uri, headers, extensions, .. } = request;
    // `body::Checked` limits the size of these bodies. Other methods have no document.
    let mut document = match method {
        Method::PUT | Method::POST => body::whole(input).await?,
        _ => Vec::new(),
    };
    if normalize::is_completion(&method, &uri) {
        document = normalize::completion(document);
    }
    let (mut head, ()) = Request::new(()).into_parts();
    head.method = method;
    head.uri =
        normalize::without_parameters(&uri, |name, _| matches!(name, "Signature" | "X-Amz-Signature"))?;
    head.headers = headers.clone();
    head.headers.remove(AUTHORIZATION);
    head.headers.insert(CONTENT_LENGTH, document.len().into());
    head.extensions = extensions;
    head.extensions.insert(Arc::new(Verified { identity, headers, uri }));
    let service = gateway.dispatcher().build();
    let response = service.call(Request::from_parts(head, document.into())).await;
    response.map_err(|error| s3_error!(InternalError, "cannot build the response: {error:?}"))
}

/// Gives an operation the headers and URI of the first pass.
pub fn restore<T>(request: &mut S3Request<T>) {
    if let Some(verified) = request.extensions.remove::<Arc<Verified>>() {
        request.headers = verified.headers.clone();
        request.uri = verified.uri.clone();
    }
}
