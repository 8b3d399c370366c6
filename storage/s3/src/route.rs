//! The data plane behind `s3s`: object GET, HEAD and PUT leave it after authentication, with the body
//! unwrapped, because it is stricter about headers than S3 is (a `Range` that does not parse is to be
//! ignored, not refused), and because reading headers into its types and writing them out again costs.
//! Documents that `s3s` would refuse come here too: those of new buckets, and lists of keys to delete.
//! (Authenticating these without `s3s` as well was measured: 24 instead of 27 µs of CPU for a GET of 4 KiB,
//! nothing for a PUT. It was not kept.)

use crate::actions;
use crate::auth;
use crate::claims;
use crate::data;
use crate::facts::Facts;
use crate::service::S3Gateway;
use crate::target::{Target, is_extension, query_pairs, query_value};
use crate::{framing, normalize, redispatch};
use http::{Extensions, HeaderMap, Method, Response, Uri};
use s3s::route::S3Route;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};
use std::sync::Arc;
use stead_auth::access::{Action, Ask};
use stead_auth::sigv2;

/// Object GET, HEAD and PUT, PUT of parts, PUT of buckets and deletes of many keys, as a route of `s3s`.
pub struct DataPlane(pub Arc<S3Gateway>);

/// Sub-resources of an object, which are documents and not its bytes. (`attributes` is one too, but is
/// answered here: see [`crate::ops`].)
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

/// Whether a request makes a bucket: a `PUT` of one without a sub-resource.
fn makes_bucket(method: &Method, query: Option<&str>, target: &Target) -> bool {
    let says_nothing = |name: &str| is_extension(name) || sigv2::is_own(name);
    *method == Method::PUT
        && matches!(target, Target::Bucket(_))
        && query_pairs(query.unwrap_or_default()).all(|(name, _)| says_nothing(&name))
}

/// Whether a request deletes what its document lists.
fn deletes_many(method: &Method, query: Option<&str>, target: &Target) -> bool {
    *method == Method::POST && matches!(target, Target::Bucket(_)) && query_value(query, "delete").is_some()
}

/// Whether this route serves the request itself, without an operation of `s3s`.
fn is_direct(method: &Method, uri: &Uri, headers: &HeaderMap, known: &Extensions) -> bool {
    target(known).is_ok_and(|target| {
        let query = uri.query();
        is_data(method, query, headers, target)
            || makes_bucket(method, query, target)
            || deletes_many(method, query, target)
    })
}

/// What the gate found the request to be about.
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
        if !is_direct(
            &request.method,
            &request.uri,
            &request.headers,
            &request.extensions,
        ) {
            // `call` redispatches it, and `Keys::check` authorizes it once the operation is known.
            return Ok(());
        }
        let identity = self.0.keys.signed_by(request.credentials.as_ref())?;
        ask_for_checksum(&mut request.headers, request.uri.query());
        if query_value(request.uri.query(), "uploadId").is_some() {
            claims::prefer_checksum(&mut request.headers);
        }
        let caller = auth::enter(&mut request.extensions, identity);
        if let Target::Bucket(bucket) = target(&request.extensions)? {
            let facts = self.0.keys.facts(&caller, &request.headers, request.uri.query());
            let operation = match request.method {
                Method::POST => "DeleteObjects",
                _ => "CreateBucket",
            };
            return self.0.keys.check_operation(operation, &facts, bucket, None);
        }
        // What is read is checked where it is known what there is.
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
                let goes_on = keys.goes_on(&caller, &bucket, &key, &upload)?;
                let facts = Facts { goes_on, ..facts };
                keys.permit(&Ask::object(&caller.identity, Action::PutObject, &bucket, &key).values(&facts))
            }
            None => actions::check_put(self.0.context().access(), &facts, &bucket, &key),
        }
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        if !is_direct(
            &request.method,
            &request.uri,
            &request.headers,
            &request.extensions,
        ) {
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
        let ask = data::Ask {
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

/// A presigned URL of Version 2 is signed, headers and all, before there is a body: what names an algorithm there asks
/// for a checksum by it. (For Version 4, [`crate::presigned::hoist`] has seen to it.)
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
        assert!(data(
            Method::GET,
            "/bucket/key?versionId=null&partNumber=2",
            false
        ));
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
