//! Presigned URLs. The headers in their query become real headers before the request is interpreted.
//!
//! URLs of Signature Version 2, which is boto3's default, are also verified here before `s3s` verifies them again.
//! [`stead_auth::sigv2`] explains why they are accepted.

use crate::auth::Keys;
use crate::claims;
use crate::errors::custom;
use crate::target::{Target, query_pairs, query_value};
use http::header::{CONTENT_ENCODING, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use s3s::{S3Error, S3Result, s3_error};
use std::borrow::Cow;
use stead_auth::sigv2::{self, PresignError};
use stead_auth::sigv4::{Signable, UNSIGNED_PAYLOAD};
use stead_event::Timestamp;
use stead_objects::Algorithm;

/// Whether a query has a signature of Version 4.
pub fn is_version_4(query: Option<&str>) -> bool {
    query_value(query, "X-Amz-Signature").is_some()
}

/// Adds the `x-amz-*` parameters of a Version 4 URL, as the JavaScript SDK creates them, to the headers. Both are
/// signed: the gate has checked the headers, and `s3s` verifies the query.
///
/// The URL is signed before the body exists. So an algorithm in it requests a checksum, whereas a checksum or hash in
/// it is that of an empty body. As in AWS, those are ignored.
pub fn hoist(headers: &mut HeaderMap, query: Option<&str>) {
    if !is_version_4(query) {
        return;
    }
    for (name, value) in query_pairs(query.unwrap_or_default()) {
        let of_body = name == "x-amz-content-sha256" || Algorithm::from_header(&name).is_some();
        if !name.starts_with("x-amz-") || of_body || headers.contains_key(&name) {
            continue;
        }
        let name = match name.as_str() {
            claims::BY_SDK => claims::WANTED,
            name => name,
        };
        let Ok(name) = HeaderName::try_from(name) else {
            continue;
        };
        // An invalid option must stay invalid; an empty one would count as absent.
        let invalid = if name.as_str().starts_with("x-amz-meta-") { "" } else { "?" };
        let value = HeaderValue::from_bytes(value.as_bytes());
        headers.insert(name, value.unwrap_or(HeaderValue::from_static(invalid)));
    }
}

/// Moves the headers in a Version 2 URL's query to the request. As in AWS, they replace the client's headers, because
/// the URL's are signed. An invalid value is `InvalidArgument`.
pub fn unfold(head: &mut Parts) -> S3Result<()> {
    let Some(query) = head.uri.query().filter(|query| sigv2::is_presigned(query)) else {
        return Ok(());
    };
    for (name, value) in sigv2::query_pairs(query) {
        let Some(header) = sigv2::header_name(&name) else {
            continue;
        };
        let name = HeaderName::try_from(header);
        let value = HeaderValue::from_bytes(value.trim().as_bytes());
        let (Ok(name), Ok(value)) = (name, value) else {
            return Err(s3_error!(InvalidArgument, "The presigned URL's query contains an invalid header."));
        };
        head.headers.insert(name, value);
    }
    Ok(())
}

/// Verifies a Version 2 presigned request at the time `now`, and accepts all other requests.
///
/// boto3 signs `/bucket` as `/bucket/`, and AWS accepts both. The path is then rewritten, so that `s3s` agrees. For a
/// virtual-hosted request, the signed path also starts with the bucket.
///
/// # Errors
/// `AccessDenied` (also after expiry), `InvalidAccessKeyId`, `SignatureDoesNotMatch`, or
/// `AuthorizationQueryParametersError` for a lifetime of more than a week.
pub fn verify(
    head: &mut Parts,
    host: Option<&str>,
    target: &Target,
    keys: &Keys,
    now: Timestamp,
) -> S3Result<()> {
    let Some(query) = head.uri.query().filter(|query| sigv2::is_presigned(query)) else {
        return Ok(());
    };
    plain_body(&head.headers)?;
    let signed = match host {
        Some(bucket) => Cow::from(format!("/{bucket}{}", head.uri.path())),
        None => Cow::from(head.uri.path()),
    };
    let as_sent = check_signature(head, &signed, query, keys, now)?;
    let Err(refused) = as_sent else { return Ok(()) };
    if !matches!(target, Target::Bucket(_)) || head.uri.path().ends_with('/') {
        return Err(refusal(refused));
    }
    let path = format!("{}/", head.uri.path());
    check_signature(head, &path, query, keys, now)?.map_err(refusal)?;
    let uri = format!("{path}?{query}");
    head.uri = uri.parse().map_err(|_| s3_error!(InvalidURI))?;
    Ok(())
}

/// The signature's verdict, once everything else about the claim holds.
fn check_signature(
    head: &Parts,
    path: &str,
    query: &str,
    keys: &Keys,
    now: Timestamp,
) -> S3Result<Result<(), PresignError>> {
    let request = Signable { method: &head.method, path, query, headers: &head.headers };
    let claim = sigv2::parse(&request, now).map_err(refusal)?;
    let identity = keys.find(&claim.access_key)?;
    Ok(sigv2::verify(&claim, identity.secret()))
}

/// Rejects chunked bodies and payload hashes, which only Version 4 decodes and verifies.
fn plain_body(headers: &HeaderMap) -> S3Result<()> {
    let hashed = headers
        .get("x-amz-content-sha256")
        .is_some_and(|hash| hash.as_bytes() != UNSIGNED_PAYLOAD.as_bytes());
    let chunked =
        ["x-amz-decoded-content-length", "x-amz-trailer"].iter().any(|name| headers.contains_key(*name))
            || headers.get_all(CONTENT_ENCODING).iter().any(|coding| {
                coding
                    .as_bytes()
                    .to_ascii_lowercase()
                    .split(|byte| *byte == b',')
                    .any(|coding| coding.trim_ascii() == b"aws-chunked")
            });
    if hashed || chunked {
        return Err(s3_error!(
            InvalidRequest,
            "Signed payloads and aws-chunked bodies need a presigned URL of Signature Version 4."
        ));
    }
    Ok(())
}

fn refusal(error: PresignError) -> S3Error {
    let text = error.to_string();
    match error {
        PresignError::Mismatch => s3_error!(SignatureDoesNotMatch),
        PresignError::TooFarAhead => {
            S3Error::with_message(s3s::S3ErrorCode::AuthorizationQueryParametersError, text)
        }
        PresignError::Repeated(_) => custom("InvalidArgument", StatusCode::BAD_REQUEST, text),
        PresignError::Incomplete
        | PresignError::NotATime(_)
        | PresignError::Expired
        | PresignError::Unsigned(_) => S3Error::with_message(s3s::S3ErrorCode::AccessDenied, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = http::Request::builder().uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn headers_in_the_query_stand_in_for_the_clients() {
        let sent = [("content-type", "application/x-www-form-urlencoded"), ("x-amz-meta-b", "1")];
        let mut seen = head("/b/k?Signature=x&Content-Type=a%2Fb&x-amz-meta-a=c+d&prefix=p", &sent);
        unfold(&mut seen).unwrap();
        assert_eq!(seen.headers["content-type"], "a/b");
        assert_eq!(seen.headers["x-amz-meta-a"], "c d");
        assert_eq!(seen.headers.len(), 3);
        let mut other = head("/b/k?content-type=a%2Fb&x-amz-meta-a=1", &sent);
        unfold(&mut other).unwrap();
        assert_eq!(other.headers.len(), 2, "only where such a signature is");
        let mut broken = head("/b/k?Signature=x&x-amz-meta-a=b%0Ac", &[]);
        assert!(unfold(&mut broken).is_err());
        let mut broken = head("/b/k?Signature=x&x-amz-meta%20a=1", &[]);
        assert!(unfold(&mut broken).is_err());
    }

    #[test]
    fn headers_in_a_query_of_version_4_stand_beside_the_clients() {
        let hoisted = |query: &str| {
            let mut headers = head("/", &[("x-amz-meta-b", "1")]).headers;
            hoist(&mut headers, Some(query));
            headers
        };
        let headers = hoisted("X-Amz-Signatur%65=0&x-amz-meta-a=b&x-amz-meta-b=2&prefix=p");
        assert_eq!(headers["x-amz-meta-a"], "b");
        assert_eq!(headers["x-amz-meta-b"], "1");
        assert_eq!(headers.len(), 2);
        let headers = hoisted(
            "X-Amz-Signature=0&x-amz-sdk-checksum-algorithm=SHA256&x-amz-checksum-sha256=0&x-amz-content-sha256=0",
        );
        assert_eq!(headers[claims::WANTED], "SHA256");
        assert_eq!(headers.len(), 2);
        for other in ["x-amz-meta-a=b", "X-Amz-X-Amz-Signature=1&x-amz-meta-a=b"] {
            assert_eq!(hoisted(other).len(), 1, "{other}");
        }
    }

    #[test]
    fn bodies_are_plain() {
        let plain = |headers: &[(&str, &str)]| plain_body(&head("/", headers).headers).is_ok();
        assert!(plain(&[("content-encoding", "gzip"), ("x-amz-content-sha256", UNSIGNED_PAYLOAD)]));
        assert!(!plain(&[("content-encoding", "gzip, AWS-chunked")]));
        assert!(!plain(&[("x-amz-trailer", "x-amz-checksum-crc32")]));
        assert!(!plain(&[("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")]));
    }

    #[test]
    fn refusals_have_the_documented_names() {
        let named = |error| {
            let error = refusal(error);
            (error.code().as_str().to_owned(), error.message().unwrap_or_default().to_owned())
        };
        assert_eq!(named(PresignError::Expired), ("AccessDenied".into(), "Request has expired".into()));
        assert_eq!(named(PresignError::Mismatch).0, "SignatureDoesNotMatch");
        assert_eq!(named(PresignError::TooFarAhead).0, "AuthorizationQueryParametersError");
        assert_eq!(named(PresignError::Repeated("a".into())).0, "InvalidArgument");
    }
}
