//! The custom `s3s` route of the data plane, which receives object GET, HEAD and PUT after authentication.
//!
//! The typed operations of `s3s` are slower, and stricter than S3: they reject a malformed `Range` instead of ignoring
//! it. CreateBucket and DeleteObjects also use this route, because `s3s` rejects some of their valid documents.

use crate::actions;
use crate::auth;
use crate::claims;
use crate::data;
use crate::facts::ConditionValues;
use crate::service::S3Gateway;
use crate::target::{Target, is_extension, query_pairs, query_value};
use crate::{framing, normalize, redispatch};
use http::{Extensions, HeaderMap, Method, Response, Uri};
use s3s::route::S3Route;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};
use std::borrow::Cow;
use std::sync::Arc;
use stead_auth::access::{AccessRequest, Action};
use stead_auth::sigv2;

/// Object GET, HEAD and PUT, PUT of parts, PUT of buckets and deletes of many keys, as a route of `s3s`.
pub struct DataPlane(pub Arc<S3Gateway>);

/// The object subresources that `s3s` handles. `attributes` uses this route: see [`crate::ops`].
const SUB_RESOURCES: [&str; 6] = ["acl", "legal-hold", "retention", "tagging", "torrent", "uploads"];

/// Whether a request is about an object's or a part's bytes.
pub fn is_data(method: &Method, query: Option<&str>, headers: &HeaderMap, target: &Target) -> bool {
    if !matches!(target, Target::Object { .. }) {
        return false;
    }
    let document = |upload: &str| {
        query_pairs(query.unwrap_or_default())
            .any(|(name, _)| name == upload || SUB_RESOURCES.contains(&&*name))
    };
    match *method {
        Method::GET => !document("uploadId"),
        Method::HEAD => true,
        Method::PUT => !headers.contains_key("x-amz-copy-source") && !document(""),
        _ => false,
    }
}

/// Whether a request is CreateBucket: a `PUT` of a bucket without a subresource.
fn is_create_bucket(method: &Method, query: Option<&str>, target: &Target) -> bool {
    let says_nothing = |name: &str| is_extension(name) || sigv2::is_own(name);
    *method == Method::PUT
        && matches!(target, Target::Bucket(_))
        && query_pairs(query.unwrap_or_default()).all(|(name, _)| says_nothing(&name))
}

/// Whether a request is DeleteObjects.
fn is_delete_objects(method: &Method, query: Option<&str>, target: &Target) -> bool {
    *method == Method::POST && matches!(target, Target::Bucket(_)) && query_value(query, "delete").is_some()
}

/// Whether this route serves the request itself, without an operation of `s3s`.
fn is_direct(method: &Method, uri: &Uri, headers: &HeaderMap, known: &Extensions) -> bool {
    target(known).is_ok_and(|target| {
        let query = uri.query();
        is_data(method, query, headers, target)
            || is_create_bucket(method, query, target)
            || is_delete_objects(method, query, target)
    })
}

/// The target that the gate has parsed.
fn target(known: &Extensions) -> S3Result<&Target> {
    known.get::<Target>().ok_or_else(|| s3_error!(InvalidURI))
}

#[async_trait::async_trait]
impl S3Route for DataPlane {
    fn is_match(&self, method: &Method, uri: &Uri, headers: &HeaderMap, known: &mut Extensions) -> bool {
        is_direct(method, uri, headers, known) || normalize::is_needed(method, uri, headers)
    }

    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result<()> {
        framing::reattach(request);
        normalize::head(&self.0, request)?;
        if !is_direct(&request.method, &request.uri, &request.headers, &request.extensions) {
            // `call` redispatches it, and `Keys::check` authorizes it once the operation is known.
            return Ok(());
        }
        let identity = self.0.keys.signed_by(request.credentials.as_ref())?;
        ask_for_checksum(&mut request.headers, request.uri.query());
        if query_value(request.uri.query(), "uploadId").is_some() {
            claims::prefer_checksum(&mut request.headers);
        }
        let caller = auth::enter(&mut request.extensions, identity);
        if let Some(Target::Object { bucket, key }) = request.extensions.get_mut::<Target>()
            && let Cow::Owned(real) = caller.identity.real_key(bucket, key)
        {
            *key = real;
        }
        if let Target::Bucket(bucket) = target(&request.extensions)? {
            let facts = self.0.keys.facts(&caller, &request.headers, request.uri.query());
            let operation = match request.method {
                Method::POST => "DeleteObjects",
                _ => "CreateBucket",
            };
            return self.0.keys.check_operation(operation, &facts, bucket, None);
        }
        // Reads are authorized later, together with the lookup of the object.
        let Target::Object { bucket, key } = target(&request.extensions)?.clone() else {
            return Err(s3_error!(InvalidURI));
        };
        let keys = &self.0.keys;
        let facts = keys.facts(&caller, &request.headers, request.uri.query());
        keys.check_payer(&facts, &bucket)?;
        if request.method != Method::PUT {
            return Ok(());
        }
        match query_value(facts.query, "uploadId") {
            Some(upload) => {
                let continues_upload = keys.continues_upload(&caller, &bucket, &key, &upload)?;
                let facts = ConditionValues { continues_upload, ..facts };
                keys.permit(
                    &AccessRequest::object(&caller.identity, Action::PutObject, &bucket, &key).values(&facts),
                )
            }
            None => actions::check_put(self.0.context().access(), &facts, &bucket, &key),
        }
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        if !is_direct(&request.method, &request.uri, &request.headers, &request.extensions) {
            return Box::pin(redispatch::call(&self.0, request)).await.map(into_s3s);
        }
        let caller = auth::caller(&request.extensions)?;
        let (bucket, key) = match target(&request.extensions)?.clone() {
            Target::Object { bucket, key } => (bucket, key),
            Target::Bucket(bucket) if request.method == Method::POST => {
                return self.0.delete_objects(request, &bucket).await;
            }
            Target::Bucket(bucket) => return self.0.create_bucket(request, &bucket).await,
            Target::Root => return Err(s3_error!(InvalidURI)),
        };
        let ask = data::ObjectRequest {
            headers: &request.headers,
            query: request.uri.query(),
            bucket: &bucket,
            key: &key,
            caller: &caller,
        };
        let answer = match request.method {
            Method::PUT => {
                let verify = claims::of_put(&request.headers, request.trailing_headers)?;
                self.0.store(&ask, verify, request.input).await?
            }
            Method::HEAD => self.0.read(&ask, false).await?,
            _ if query_value(ask.query, "attributes").is_some() => self.0.attributes(&ask).await?,
            _ => self.0.read(&ask, true).await?,
        };
        Ok(into_s3s(answer))
    }
}

fn into_s3s(answer: Response<Body>) -> S3Response<Body> {
    let (head, body) = answer.into_parts();
    let mut response = S3Response::with_headers(body, head.headers);
    response.extensions = head.extensions;
    response.status = Some(head.status);
    response
}

/// A Version 2 URL and its headers are signed before the body exists, so an algorithm there requests a checksum.
/// [`crate::presigned::hoist`] does this for Version 4.
fn ask_for_checksum(headers: &mut HeaderMap, query: Option<&str>) {
    if sigv2::is_presigned(query.unwrap_or_default())
        && let Some(named) = headers.remove(claims::BY_SDK)
    {
        headers.insert(claims::WANTED, named);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn data(method: Method, uri: &str, copy: bool) -> bool {
        let uri: Uri = uri.parse().unwrap();
        let mut headers = HeaderMap::new();
        if copy {
            headers.insert("x-amz-copy-source", HeaderValue::from_static("/a/b"));
        }
        let target = Target::parse(None, uri.path()).unwrap();
        is_data(&method, uri.query(), &headers, &target)
    }

    #[test]
    fn bytes_are_told_from_documents() {
        assert!(data(Method::GET, "/bucket/key", false));
        assert!(data(Method::GET, "/bucket/key?versionId=null&partNumber=2", false));
        assert!(data(Method::PUT, "/bucket/key?partNumber=1&uploadId=x", false));
        assert!(!data(Method::PUT, "/bucket/key?partNumber=1&uploadId=x", true));
        assert!(!data(Method::PUT, "/bucket/key", true));
        assert!(!data(Method::GET, "/bucket/key?uploadId=x", false));
        assert!(data(Method::GET, "/bucket/key?attributes", false));
        assert!(!data(Method::PUT, "/bucket/key?tagging", false));
        assert!(!data(Method::GET, "/bucket?list-type=2", false));
        assert!(!data(Method::DELETE, "/bucket/key", false));
    }
}
