//! Validates a request before authentication.
//!
//! `s3s` accepts more than AWS does: unsigned `x-amz-*` headers in signed requests, and unknown subresources, which it
//! treats as the resource itself. This module rejects those, and Signature Version 2 in a header. Version 2 in a query
//! goes to [`crate::presigned`], for the reasons in [`stead_auth::sigv2`].

use crate::target::{Target, check_version, is_extension, query_pairs};
use crate::{claims, details};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, header};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use stead_auth::sigv2;
use stead_auth::sigv4;

/// The longest time a presigned URL may be valid: a week, in seconds.
const PRESIGN_MAX: i64 = 604_800;

/// The signature parameters of a presigned URL.
const PRESIGNED: [&str; 6] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Signature",
    "X-Amz-Date",
    "X-Amz-SignedHeaders",
    "X-Amz-Expires",
];

/// Validates a request's head, and returns its target. `host` is the virtual-hosted bucket, if any, and `region` is the
/// node's.
pub fn enter(head: &Parts, host: Option<&str>, region: &str) -> S3Result<Target> {
    method(head)?;
    let target = Target::parse(host, head.uri.path())?;
    if target == Target::Root && !matches!(head.method, Method::GET | Method::HEAD) {
        return Err(s3_error!(MethodNotAllowed));
    }
    let query: Vec<_> = head.uri.query().map(|query| query_pairs(query).collect()).unwrap_or_default();
    signature(head, &query, region)?;
    if head.headers.get("x-amz-copy-source").is_some_and(HeaderValue::is_empty) {
        return Err(s3_error!(
            InvalidArgument,
            "Copy Source must mention the source bucket and key: sourcebucket/sourcekey"
        ));
    }
    if let (Target::Object { .. }, Some((_, version))) =
        (&target, query.iter().find(|(name, _)| name == "versionId"))
    {
        check_version(version)?;
    }
    sub_resource(&head.method, &target, &query)?;
    Ok(target)
}

fn method(head: &Parts) -> S3Result<()> {
    match head.method {
        Method::GET | Method::HEAD | Method::PUT | Method::POST | Method::DELETE => Ok(()),
        _ => Err(s3_error!(MethodNotAllowed)),
    }
}

type Query = [(String, String)];

fn has(query: &Query, name: &str) -> bool {
    query.iter().any(|(found, _)| found == name)
}

fn signature(head: &Parts, query: &Query, region: &str) -> S3Result<()> {
    let mut tokens = head.headers.get_all("x-amz-security-token").iter();
    let is_token = |(name, value): &(String, String)| name == "X-Amz-Security-Token" && !value.is_empty();
    let has_token = tokens.any(|token| !token.is_empty()) || query.iter().any(is_token);
    if has_token
        && !crate::auth::claimed_key(head)
            .is_some_and(|key| key.starts_with(stead_auth::identity::TEMPORARY_PREFIX))
    {
        return Err(s3_error!(InvalidToken));
    }
    let presigned = has(query, "X-Amz-Signature") || has(query, "X-Amz-Algorithm");
    let presigned_v2 = sigv2::is_presigned(head.uri.query().unwrap_or_default());
    let header = head.headers.get(header::AUTHORIZATION);
    if header.is_some_and(|value| value.as_bytes().starts_with(b"AWS ")) {
        return Err(s3_error!(
            InvalidRequest,
            "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256."
        ));
    }
    match (header, presigned, presigned_v2) {
        (Some(value), false, false) => {
            in_header(&head.headers, value.to_str().unwrap_or_default(), region)?;
            claims::payload(&head.headers)
        }
        (None, true, false) => {
            in_query(&head.headers, query, region)?;
            claims::payload(&head.headers)
        }
        // Unsigned, which is refused later; or Version 2, which is verified next.
        (None, false, _) => Ok(()),
        _ => Err(s3_error!(
            InvalidArgument,
            "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string \
             parameter or the Authorization header should be specified"
        )),
    }
}

fn in_header(headers: &HeaderMap, value: &str, region: &str) -> S3Result<()> {
    let Some(rest) = value.strip_prefix("AWS4-HMAC-SHA256") else {
        return Err(s3_error!(InvalidArgument, "Unsupported Authorization Type"));
    };
    let fields: Vec<(&str, &str)> =
        rest.split(',').map(|field| field.trim().split_once('=').unwrap_or_default()).collect();
    let [("Credential", credential), ("SignedHeaders", signed), ("Signature", _)] = fields[..] else {
        return Err(malformed(
            "The authorization header is malformed; expecting Credential, SignedHeaders and Signature, in this order.",
        ));
    };
    let (_, named) = scope(credential).ok_or_else(|| {
        malformed("The authorization header is malformed; the Credential is mal-formed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".")
    })?;
    check_region(named, region, |text| {
        S3Error::with_message(
            S3ErrorCode::AuthorizationHeaderMalformed,
            format!("The authorization header is malformed; {text}"),
        )
    })?;
    if !headers.contains_key("x-amz-date") && !headers.contains_key(header::DATE) {
        return Err(s3_error!(AccessDenied, "AWS authentication requires a valid Date or x-amz-date header"));
    }
    all_signed(headers, signed, false)
}

fn malformed(text: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::AuthorizationHeaderMalformed, text)
}

/// The day and the region in the scope of a credential that is whole (access key, date, region) and for the service `s3`.
pub fn scope(credential: &str) -> Option<(&str, &str)> {
    let mut parts = credential.rsplitn(5, '/');
    let [end, service, region, date, key] = std::array::from_fn(|_| parts.next());
    let (date, region) = (date?, region?);
    let right = end? == "aws4_request" && service? == "s3" && !key?.is_empty();
    (right && date.len() == 8 && date.bytes().all(|b| b.is_ascii_digit())).then_some((date, region))
}

/// Accepts any region that `s3s` can parse. Clients with an invalid default (s3cmd's is `US`) retry with the region
/// that the error names, as they do with AWS.
fn check_region(named: &str, region: &str, refusal: impl Fn(String) -> S3Error) -> S3Result<()> {
    let legal = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !named.is_empty() && named.bytes().all(legal) {
        return Ok(());
    }
    let mut error = refusal(format!("the region '{named}' is wrong; expecting '{region}'"));
    error.set_headers(details::of_region(region));
    Err(error)
}

fn in_query(headers: &HeaderMap, query: &Query, region: &str) -> S3Result<()> {
    let value = |name: &str| query.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str());
    let bad =
        |text: &'static str| S3Error::with_message(S3ErrorCode::AuthorizationQueryParametersError, text);
    let times = |name: &str| query.iter().filter(|(found, _)| found == name).count();
    if PRESIGNED.iter().any(|name| times(name) > 1) {
        return Err(bad("A signature parameter appears in the query more than once."));
    }
    if PRESIGNED.iter().any(|name| times(name) == 0) {
        return Err(bad(
            "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, \
             X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.",
        ));
    }
    if value("X-Amz-Algorithm") != Some("AWS4-HMAC-SHA256") {
        return Err(bad("X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\""));
    }
    let Some((day, named)) = scope(value("X-Amz-Credential").unwrap_or_default()) else {
        return Err(bad(
            "Error parsing the X-Amz-Credential parameter; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".",
        ));
    };
    check_region(named, region, |text| {
        S3Error::with_message(
            S3ErrorCode::AuthorizationQueryParametersError,
            format!("Error parsing the X-Amz-Credential parameter; {text}"),
        )
    })?;
    let date = value("X-Amz-Date").unwrap_or_default();
    if sigv4::parse_date(date).is_none() {
        return Err(bad("X-Amz-Date must have the form YYYYMMDD'T'HHMMSS'Z'."));
    }
    if !date.starts_with(day) {
        return Err(bad("The date in X-Amz-Credential does not match X-Amz-Date."));
    }
    match value("X-Amz-Expires").and_then(|text| text.parse::<i64>().ok()) {
        None => return Err(bad("X-Amz-Expires should be a number")),
        Some(secs) if secs < 0 => return Err(bad("X-Amz-Expires must be non-negative")),
        Some(secs) if secs > PRESIGN_MAX => {
            return Err(bad(
                "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than 604800 seconds",
            ));
        }
        Some(_) => {}
    }
    if !claims::is_digest(value("X-Amz-Signature").unwrap_or_default().as_bytes()) {
        return Err(s3_error!(SignatureDoesNotMatch));
    }
    all_signed(headers, value("X-Amz-SignedHeaders").unwrap_or_default(), true)
}

/// `host` and all `x-amz-*` headers must be signed. Otherwise, the holder of a presigned URL could turn a put into a
/// copy, or add tags.
fn all_signed(headers: &HeaderMap, signed: &str, presigned: bool) -> S3Result<()> {
    let is_signed = |name: &str| signed.split(';').any(|found| found == name);
    // These can only restrict what a presigned request does.
    let free =
        |name: &str| presigned && matches!(name, "x-amz-content-sha256" | "x-amz-date" | "x-amz-user-agent");
    let loose = headers
        .keys()
        .map(header::HeaderName::as_str)
        .any(|name| name.starts_with("x-amz-") && !is_signed(name) && !free(name));
    if !is_signed("host") || loose {
        return Err(s3_error!(
            AccessDenied,
            "There were headers present in the request which were not signed"
        ));
    }
    Ok(())
}

/// The supported parameters that select the operation of a PUT, POST or DELETE.
const KNOWN: [&str; 28] = [
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "encryption",
    "intelligent-tiering",
    "inventory",
    "legal-hold",
    "lifecycle",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "partNumber",
    "policy",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "restore",
    "retention",
    "select",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
];
/// Parameters that have no effect.
const SILENT: [&str; 3] = ["id", "select-type", "website"];
/// Bucket subresources of AWS that Stead lacks. Clients add arbitrary parameters to reads, so only these are rejected
/// there.
const UNSUPPORTED_BUCKET_SUBRESOURCES: [&str; 8] = [
    "abac",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "object-lambda",
    "session",
];
/// Object subresources of AWS that Stead lacks.
const UNSUPPORTED_OBJECT_SUBRESOURCES: [&str; 1] = ["annotation"];
/// Sub-resources of an object that can be of one version.
const VERSIONED: [&str; 6] = ["acl", "legal-hold", "restore", "retention", "select", "tagging"];

fn not_here(name: &str) -> S3Error {
    s3_error!(NotImplemented, "The sub-resource {name:?} is not implemented.")
}

fn sub_resource(method: &Method, target: &Target, query: &Query) -> S3Result<()> {
    let amazons: &[&str] = match target {
        Target::Root => &[],
        Target::Bucket(_) => &UNSUPPORTED_BUCKET_SUBRESOURCES,
        Target::Object { .. } => &UNSUPPORTED_OBJECT_SUBRESOURCES,
    };
    if let Some(name) = amazons.iter().find(|name| has(query, name)) {
        return Err(not_here(name));
    }
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    let presigned_v2 = has(query, "Signature") || has(query, "AWSAccessKeyId");
    let own = |name: &str| presigned_v2 && sigv2::is_own(name);
    let unknown = query
        .iter()
        .map(|(name, _)| name.as_str())
        .find(|name| !KNOWN.contains(name) && !SILENT.contains(name) && !is_extension(name) && !own(name));
    if let Some(name) = unknown {
        return Err(not_here(name));
    }
    // `s3s` treats an unexpected subresource as the bucket or object itself.
    let only: &[&str] = match (method, target) {
        (&Method::DELETE, Target::Bucket(_)) => &[
            "acl",
            "versioning",
            "logging",
            "notification",
            "object-lock",
            "uploads",
            "delete",
            "requestPayment",
            "accelerate",
            "versionId",
            "uploadId",
            "partNumber",
            "retention",
            "legal-hold",
            "restore",
            "select",
        ],
        (&Method::DELETE, Target::Object { .. }) => &[
            "acl",
            "retention",
            "legal-hold",
            "uploads",
            "restore",
            "select",
            "delete",
            "cors",
            "lifecycle",
            "policy",
            "partNumber",
            "versioning",
            "encryption",
        ],
        (&Method::PUT, Target::Bucket(_)) => &[
            "uploads",
            "uploadId",
            "partNumber",
            "delete",
            "versionId",
            "restore",
            "select",
            "retention",
            "legal-hold",
        ],
        (&Method::PUT, Target::Object { .. }) => {
            &["uploads", "restore", "select", "delete", "versioning", "encryption", "cors", "policy"]
        }
        // A policy on object creation would mistake this completion for a part.
        (&Method::POST, Target::Object { .. }) => &["partNumber"],
        _ => &[],
    };
    if let Some(name) = only.iter().find(|name| has(query, name)) {
        return Err(s3_error!(MethodNotAllowed, "{method} is not allowed for the sub-resource {name:?}."));
    }
    if *method == Method::PUT && has(query, "partNumber") != has(query, "uploadId") {
        return Err(s3_error!(InvalidArgument, "partNumber and uploadId must be given together."));
    }
    let writes = matches!(*method, Method::PUT | Method::POST);
    if writes && has(query, "versionId") && !VERSIONED.iter().any(|name| has(query, name)) {
        return Err(s3_error!(InvalidArgument, "This operation does not accept a version-id."));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(method: &str, uri: &str, headers: &[(&str, &str)]) -> Result<Target, String> {
        let mut request = http::Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        enter(&head, None, "us-east-1").map_err(|error| error.code().as_str().to_owned())
    }

    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=AK/20260101/us-east-1/s3/aws4_request, \
                          SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=00";
    const DATE: (&str, &str) = ("x-amz-date", "20260101T000000Z");

    #[test]
    fn an_ordinary_request_enters() {
        let headers = [("authorization", SIGNED), DATE, ("x-amz-content-sha256", "UNSIGNED-PAYLOAD")];
        assert!(verdict("PUT", "/bucket/key", &headers).is_ok());
        assert!(verdict("GET", "/bucket?list-type=2", &headers).is_ok());
        assert!(verdict("PUT", "/bucket/key?x-id=PutObject", &headers).is_ok());
        assert!(verdict("GET", "/", &[]).is_ok(), "who is anonymous is refused later");
    }

    #[test]
    fn old_and_broken_signatures_do_not() {
        assert_eq!(
            verdict("GET", "/b1b/k", &[("authorization", "AWS AK:sig")]).unwrap_err(),
            "InvalidRequest"
        );
        let v2 = "/b1b/k?AWSAccessKeyId=AK&Expires=1&%53ignature=s";
        assert!(verdict("GET", v2, &[]).is_ok(), "it is verified behind the gate");
        assert!(verdict("PUT", &format!("{v2}&content-type=a%2Fb"), &[]).is_ok());
        assert_eq!(verdict("GET", v2, &[("authorization", "AWS AK:sig")]).unwrap_err(), "InvalidRequest");
        for other in ["&X-Amz-Signature=0", "&X-Amz-Algorithm=AWS4-HMAC-SHA256"] {
            let both = format!("{v2}{other}");
            assert_eq!(verdict("GET", &both, &[]).unwrap_err(), "InvalidArgument");
        }
        assert_eq!(verdict("GET", v2, &[("authorization", SIGNED), DATE]).unwrap_err(), "InvalidArgument");
        assert_eq!(verdict("PUT", "/b1b/k?Expires=1", &[]).unwrap_err(), "NotImplemented");
        assert_eq!(verdict("GET", "/b1b/k", &[("authorization", "Basic x")]).unwrap_err(), "InvalidArgument");
        let half = [("authorization", "AWS4-HMAC-SHA256 Credential=x"), DATE];
        assert_eq!(verdict("GET", "/b1b/k", &half).unwrap_err(), "AuthorizationHeaderMalformed");
        let more = format!("{SIGNED}, More=x");
        assert_eq!(
            verdict("GET", "/b1b/k", &[("authorization", &more), DATE]).unwrap_err(),
            "AuthorizationHeaderMalformed"
        );
        let sts = SIGNED.replace("/s3/", "/sts/");
        assert_eq!(
            verdict("GET", "/b1b/k", &[("authorization", &sts), DATE]).unwrap_err(),
            "AuthorizationHeaderMalformed"
        );
        assert_eq!(verdict("GET", "/b1b/k", &[("authorization", SIGNED)]).unwrap_err(), "AccessDenied");
        for (region, right) in [("eu-west-1", true), ("garage", true), ("US", false), ("", false)] {
            let signed = SIGNED.replace("us-east-1", region);
            let found = verdict("GET", "/b1b/k", &[("authorization", &signed), DATE]);
            assert_eq!(found.is_ok(), right, "{region}: {found:?}");
        }
    }

    #[test]
    fn headers_that_matter_must_be_signed() {
        let sneaked = [("authorization", SIGNED), DATE, ("x-amz-copy-source", "/other/secret")];
        assert_eq!(verdict("PUT", "/b1b/k", &sneaked).unwrap_err(), "AccessDenied");
        let presigned = presigned();
        assert!(verdict("PUT", &presigned, &[]).is_ok());
        assert_eq!(verdict("PUT", &presigned, &[("x-amz-copy-source", "/o/s")]).unwrap_err(), "AccessDenied");
        let long = presigned.replace("Expires=60", "Expires=604801");
        assert_eq!(verdict("PUT", &long, &[]).unwrap_err(), "AuthorizationQueryParametersError");
        let hostless = presigned.replace("SignedHeaders=host", "SignedHeaders=date");
        assert_eq!(verdict("PUT", &hostless, &[]).unwrap_err(), "AccessDenied");
        let token = format!("{presigned}&X-Amz-Security-Token=abc");
        assert_eq!(verdict("PUT", &token, &[]).unwrap_err(), "InvalidToken");
    }

    fn presigned() -> String {
        format!(
            "/b1b/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AK%2F20260101%2Fr%2Fs3%2Faws4_request\
             &X-Amz-Date=20260101T000000Z&X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature={}",
            "0a".repeat(32)
        )
    }

    #[test]
    fn presigned_queries_are_refused_by_what_is_wrong() {
        for (right, wrong, code) in [
            ("Date=20260101T000000Z", "Date=2026-01-01", "AuthorizationQueryParametersError"),
            ("%2F20260101%2F", "%2F20260102%2F", "AuthorizationQueryParametersError"),
            ("Expires=60", "Expires=60&X-Amz-Expires=60", "AuthorizationQueryParametersError"),
            ("%2Fr%2F", "%2FUS%2F", "AuthorizationQueryParametersError"),
            ("Signature=0a", "Signature=0A", "SignatureDoesNotMatch"),
        ] {
            let uri = presigned().replace(right, wrong);
            assert_eq!(verdict("GET", &uri, &[]).unwrap_err(), code, "{wrong}");
        }
    }

    #[test]
    fn unknown_sub_resources_are_not_taken_for_the_resource() {
        assert_eq!(verdict("DELETE", "/bucket?acl", &[]).unwrap_err(), "MethodNotAllowed");
        assert_eq!(verdict("DELETE", "/bucket?novelty", &[]).unwrap_err(), "NotImplemented");
        for (method, uri) in [
            ("PUT", "/bucket/key?renameObject"),
            ("GET", "/bucket/key?annotation"),
            ("GET", "/bucket?session"),
            ("HEAD", "/bucket?abac"),
            ("POST", "/bucket?metadataTable"),
        ] {
            assert_eq!(verdict(method, uri, &[]).unwrap_err(), "NotImplemented", "{uri}");
        }
        for uri in ["/bucket?foo=bar", "/bucket/key?foo=bar", "/bucket/key?session=1"] {
            assert!(verdict("GET", uri, &[]).is_ok(), "{uri}");
        }
        assert_eq!(verdict("PUT", "/bucket/key?versionId=null", &[]).unwrap_err(), "InvalidArgument");
        assert!(verdict("PUT", "/bucket/key?tagging&versionId=null", &[]).is_ok());
        assert_eq!(verdict("PUT", "/bucket/key?partNumber=1", &[]).unwrap_err(), "InvalidArgument");
        for (method, uri) in
            [("PATCH", "/bucket/key"), ("PUT", "/"), ("POST", "/bucket/key?uploadId=x&partNumber=1")]
        {
            assert_eq!(verdict(method, uri, &[]).unwrap_err(), "MethodNotAllowed", "{uri}");
        }
    }
}
