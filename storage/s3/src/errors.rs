//! Maps [`ObjectError`] to S3 errors, and writes their XML.
//!
//! Codes, statuses and messages follow "Error responses" in the S3 API reference. `s3s` omits some messages and every
//! resource, so [`render`] rewrites each error document.

use crate::target::Target;
use crate::{dates, details, xml};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use http::{HeaderMap, Method, Response, StatusCode};
use s3s::{Body, S3Error, S3ErrorCode, s3_error};
use stead_objects::{BodyError, ObjectError, SizeLimit};

/// The stable code of the error, beside S3's own.
pub const X_STEAD_CODE: HeaderName = HeaderName::from_static("x-stead-code");
/// Whether the version is a delete marker.
pub const X_AMZ_DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
/// The version.
pub const X_AMZ_VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");
/// The region of a bucket.
pub const X_AMZ_BUCKET_REGION: HeaderName = HeaderName::from_static("x-amz-bucket-region");

/// An error with a code that `s3s` does not define.
pub fn custom(code: &'static str, status: StatusCode, message: String) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

/// Converts an error of the object service.
pub fn from_object(error: ObjectError) -> S3Error {
    let text = error.to_string();
    let stable = error.code().to_string();
    let mut headers = HeaderMap::new();
    details::attach(&mut headers, &error);
    let mut answer = match error {
        ObjectError::DeleteMarker { version, named, made, .. } => {
            insert(&mut headers, X_AMZ_DELETE_MARKER, "true");
            insert(&mut headers, X_AMZ_VERSION_ID, &version);
            if named {
                insert(&mut headers, http::header::ALLOW, "DELETE");
                insert(&mut headers, http::header::LAST_MODIFIED, &dates::http(made));
            }
            s3(if named { S3ErrorCode::MethodNotAllowed } else { S3ErrorCode::NoSuchKey })
        }
        ObjectError::Range { size } => {
            insert(&mut headers, http::header::CONTENT_RANGE, &format!("bytes */{size}"));
            s3(S3ErrorCode::InvalidRange)
        }
        other => plain(other, text),
    };
    insert(&mut headers, X_STEAD_CODE, &stable);
    answer.set_headers(headers);
    answer
}

fn plain(error: ObjectError, text: String) -> S3Error {
    use S3ErrorCode as C;
    match error {
        ObjectError::QuotaExceeded { .. } => custom("QuotaExceeded", StatusCode::FORBIDDEN, text),
        ObjectError::NoSuchBucket(_) => s3(C::NoSuchBucket),
        ObjectError::NoSuchKey { .. } => s3(C::NoSuchKey),
        ObjectError::NoSuchVersion { .. } => s3(C::NoSuchVersion),
        ObjectError::HistoryExpired { .. } => with_message(C::NoSuchKey, text),
        ObjectError::NoSuchUpload { .. } => s3(C::NoSuchUpload),
        ObjectError::NoSuchAccessKey(_) => s3(C::InvalidAccessKeyId),
        ObjectError::BucketExists(_) => s3(C::BucketAlreadyOwnedByYou),
        ObjectError::BucketOwnedByOther(_) => s3(C::BucketAlreadyExists),
        ObjectError::AclsDisabled(_) => with_message(
            C::AccessControlListNotSupported,
            "The bucket does not allow ACLs".into(),
        ),
        ObjectError::AclsInUse(_) => with_message(
            C::InvalidBucketAclWithObjectOwnership,
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting".into(),
        ),
        ObjectError::Policy(text) => with_message(C::MalformedPolicy, text),
        ObjectError::BucketNotEmpty(_) => s3(C::BucketNotEmpty),
        ObjectError::BucketHasSnapshots(_) => with_message(C::BucketNotEmpty, text),
        ObjectError::BucketName { .. } => with_message(C::InvalidBucketName, text),
        ObjectError::KeyTooLong { .. } => s3(C::KeyTooLongError),
        ObjectError::KeyName { .. } => with_message(C::InvalidURI, text),
        ObjectError::VersionId(_) => with_message(C::InvalidArgument, "Invalid version id specified".into()),
        ObjectError::TooLarge { what: SizeLimit::Metadata, .. } => s3(C::MetadataTooLarge),
        ObjectError::TooLarge { what: SizeLimit::Tags, .. } => with_message(C::InvalidTag, text),
        ObjectError::TooLarge { .. } => with_message(C::EntityTooLarge, text),
        ObjectError::Invalid(_) | ObjectError::Plaintext => with_message(C::InvalidRequest, text),
        ObjectError::Length { .. } => with_message(C::IncompleteBody, text),
        ObjectError::Md5 { .. } => s3(C::BadDigest),
        ObjectError::Sha256 { .. } => sha256_mismatch(),
        ObjectError::Checksum { algorithm, .. } => with_message(
            C::BadDigest,
            format!("The {algorithm} you specified did not match the calculated checksum."),
        ),
        ObjectError::NoTrailer(_) => custom("MalformedTrailerError", StatusCode::BAD_REQUEST, text),
        ObjectError::ChecksumText { algorithm, .. } => with_message(
            C::InvalidRequest,
            format!("Value for {} header is invalid.", algorithm.header()),
        ),
        ObjectError::Body(error) => body(&error),
        ObjectError::PartNumber(_) => part_number(),
        ObjectError::NoSuchPart { .. } => s3(C::InvalidPart),
        ObjectError::PartOrder => s3(C::InvalidPartOrder),
        ObjectError::PartTooSmall { .. } => s3(C::EntityTooSmall),
        ObjectError::NoParts => s3(C::MalformedXML),
        ObjectError::LockLost { .. } => with_message(C::PreconditionFailed, text),
        ObjectError::LockTaken { .. }
        | ObjectError::NoSuchLock(_)
        | ObjectError::TooManyLocks(_)
        | ObjectError::ConfigChanged(_) => with_message(C::InvalidRequest, text),
        ObjectError::InUse { .. } => with_message(C::OperationAborted, text),
        ObjectError::NameConflict { .. } => custom("FileFolderConflict", StatusCode::CONFLICT, text),
        ObjectError::Precondition(_) => s3(C::PreconditionFailed),
        ObjectError::Locked { key, .. } if key.is_empty() => custom_status(
            C::InvalidBucketState,
            StatusCode::CONFLICT,
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
        ),
        ObjectError::Locked { .. } => with_message(
            C::AccessDenied,
            "Access Denied because object protected by object lock.".into(),
        ),
        ObjectError::ObjectLockDisabled(_) => with_message(
            C::InvalidRequest,
            "Bucket is missing Object Lock Configuration".into(),
        ),
        ObjectError::BucketState(_) => custom_status(
            C::InvalidBucketState,
            StatusCode::CONFLICT,
            "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
        ),
        ObjectError::CustomerKeyRequired => with_message(
            C::InvalidRequest,
            "The object was stored using a form of Server Side Encryption. The correct parameters must be provided \
             to retrieve the object."
                .into(),
        ),
        ObjectError::NotEncrypted => with_message(
            C::InvalidRequest,
            "The encryption parameters are not applicable to this object.".into(),
        ),
        ObjectError::WrongKey => with_message(C::AccessDenied, text),
        ObjectError::Denied { .. } => with_message(C::AccessDenied, text),
        ObjectError::Full => custom("InsufficientStorage", StatusCode::INSUFFICIENT_STORAGE, text),
        ObjectError::Busy => s3(C::SlowDown),
        ObjectError::Unavailable(_) | ObjectError::Behind(_) | ObjectError::Rebuilding => {
            with_message(C::ServiceUnavailable, text)
        }
        _ => {
            tracing::error!(error = %text, "request failed with an internal error");
            with_message(
                C::InternalError,
                format!("We encountered an internal error: {text}"),
            )
        }
    }
}

/// Converts the error of an incomplete or invalid body.
pub fn body(error: &BodyError) -> S3Error {
    match error {
        BodyError::TooSlow(text) => with_message(S3ErrorCode::RequestTimeout, text.clone()),
        BodyError::Interrupted(text) => with_message(S3ErrorCode::IncompleteBody, text.clone()),
        BodyError::Signature(_) => s3(S3ErrorCode::SignatureDoesNotMatch),
        BodyError::Sha256Mismatch => sha256_mismatch(),
        BodyError::Malformed(text) => with_message(S3ErrorCode::IncompleteBody, text.clone()),
    }
}

/// The signed hash is not that of the body.
pub fn sha256_mismatch() -> S3Error {
    custom(
        "XAmzContentSHA256Mismatch",
        StatusCode::BAD_REQUEST,
        "The provided 'x-amz-content-sha256' header does not match what was computed.".into(),
    )
}

/// A part number out of range.
pub fn part_number() -> S3Error {
    s3_error!(InvalidArgument, "Part number must be an integer between 1 and 10000, inclusive")
}

fn custom_status(code: S3ErrorCode, status: StatusCode, text: &str) -> S3Error {
    let mut error = with_message(code, text.into());
    error.set_status_code(status);
    error
}

fn s3(code: S3ErrorCode) -> S3Error {
    S3Error::new(code)
}

fn with_message(code: S3ErrorCode, text: String) -> S3Error {
    S3Error::with_message(code, text)
}

/// Sets a header, unless the value is invalid.
pub fn insert(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// The sentence that the API reference has for a code.
pub fn message(code: &str) -> &'static str {
    match code {
        "AccessDenied" => "Access Denied",
        "AuthorizationHeaderMalformed" => "The authorization header that you provided is not valid.",
        "BadDigest" => {
            "The Content-MD5 or checksum value that you specified did not match what the server received."
        }
        "BucketAlreadyExists" => {
            "The requested bucket name is not available. Select a different name and try again."
        }
        "BucketAlreadyOwnedByYou" => {
            "Your previous request to create the named bucket succeeded and you already own it."
        }
        "BucketNotEmpty" => "The bucket you tried to delete is not empty.",
        "EntityTooLarge" => "Your proposed upload exceeds the maximum allowed object size.",
        "EntityTooSmall" => "Your proposed upload is smaller than the minimum allowed object size.",
        "IncompleteBody" => {
            "You did not provide the number of bytes specified by the Content-Length HTTP header."
        }
        "InternalError" => "We encountered an internal error. Please try again.",
        "InvalidAccessKeyId" => "The AWS access key ID that you provided does not exist in our records.",
        "InvalidArgument" => "Invalid Argument",
        "InvalidBucketName" => "The specified bucket is not valid.",
        "InvalidDigest" => "The Content-MD5 or checksum value that you specified is not valid.",
        "InvalidPart" => {
            "One or more of the specified parts could not be found. The part might not have been uploaded, or the specified entity tag might not have matched the part's entity tag."
        }
        "InvalidPartOrder" => {
            "The list of parts was not in ascending order. The parts list must be specified in order by part number."
        }
        "InvalidRange" => "The requested range is not satisfiable.",
        "InvalidRequest" => "The request is not valid.",
        "InvalidStorageClass" => "The storage class that you specified is not valid.",
        "InvalidToken" => "The provided token is malformed or otherwise not valid.",
        "InvalidURI" => "The specified URI couldn't be parsed.",
        "KeyTooLongError" => "Your key is too long.",
        "MalformedXML" => {
            "The XML that you provided was not well formed or did not validate against our published schema."
        }
        "MaxMessageLengthExceeded" => "Your request was too large.",
        "MetadataTooLarge" => "Your metadata headers exceed the maximum allowed metadata size.",
        "MethodNotAllowed" => "The specified method is not allowed against this resource.",
        "MissingContentLength" => "You must provide the Content-Length HTTP header.",
        "MissingRequestBodyError" => "Request body is empty.",
        "NoSuchBucket" => "The specified bucket does not exist.",
        "NoSuchBucketPolicy" => "The specified bucket does not have a bucket policy.",
        "NoSuchCORSConfiguration" => "The specified bucket does not have a CORS configuration.",
        "NoSuchKey" => "The specified key does not exist.",
        "NoSuchLifecycleConfiguration" => "The specified lifecycle configuration does not exist.",
        "NoSuchTagSet" => "The specified tag does not exist.",
        "NoSuchUpload" => {
            "The specified multipart upload does not exist. The upload ID might not be valid, or the multipart upload might have been aborted or completed."
        }
        "NoSuchVersion" => "The version ID specified in the request does not match an existing version.",
        "NoSuchWebsiteConfiguration" => "The specified bucket does not have a website configuration.",
        "NotImplemented" => "A header that you provided implies functionality that is not implemented.",
        "ObjectLockConfigurationNotFoundError" => {
            "The Object Lock configuration does not exist for this bucket."
        }
        "OwnershipControlsNotFoundError" => "The bucket ownership controls were not found.",
        "PreconditionFailed" => "At least one of the preconditions that you specified did not hold.",
        "RequestTimeTooSkewed" => {
            "The difference between the request time and the server's time is too large."
        }
        "RequestTimeout" => {
            "Your socket connection to the server was not read from or written to within the timeout period."
        }
        "ServerSideEncryptionConfigurationNotFoundError" => {
            "The server-side encryption configuration was not found."
        }
        "ServiceUnavailable" => "Service is unable to handle request.",
        "SignatureDoesNotMatch" => {
            "The request signature that the server calculated does not match the signature that you provided. Check your AWS secret access key and signing method."
        }
        "SlowDown" => "Please reduce your request rate.",
        _ => "The request could not be completed.",
    }
}

/// The details of a request that its error document includes.
#[derive(Clone, Copy, Debug)]
pub struct RequestInfo<'a> {
    /// The request's method.
    pub method: &'a Method,
    /// The raw path. In an error document it starts with the bucket, even for a virtual-hosted request.
    pub path: &'a str,
    /// The request's id.
    pub request: &'a str,
    /// The request's target, if it was parsed.
    pub target: Option<&'a Target>,
}

/// A response extension with the error code, because the body may be empty.
#[derive(Clone, Debug)]
pub struct ErrorCode(pub String);

/// Rewrites the document of an error response, and leaves other responses unchanged. Responses to HEAD, and 304, have
/// no body.
pub fn render(answer: Response<Body>, about: &RequestInfo<'_>) -> Response<Body> {
    let status = answer.status();
    let redirects = status.is_redirection() && status != StatusCode::NOT_MODIFIED;
    if status.as_u16() < 300 || redirects {
        return answer;
    }
    let (mut parts, body) = answer.into_parts();
    parts.headers.remove(CONTENT_LENGTH);
    let text = body.bytes().unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let code = element(&text, "Code");
    if let Some(code) = &code {
        parts.extensions.insert(ErrorCode(code.clone()));
    }
    let details = details::take(&mut parts.headers, code.as_deref().unwrap_or_default(), about);
    if about.method == Method::HEAD || status == StatusCode::NOT_MODIFIED {
        parts.headers.remove(CONTENT_TYPE);
        return Response::from_parts(parts, Body::empty());
    }
    let code = code.unwrap_or_else(|| "InternalError".into());
    let message = element(&text, "Message").unwrap_or_else(|| message(&code).to_owned());
    parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    Response::from_parts(parts, Body::from(document(&code, &message, &details, about)))
}

/// The document of an error. `code`, `message` and `details` are XML already.
fn document(code: &str, message: &str, details: &str, about: &RequestInfo<'_>) -> String {
    let resource = escape(about.path);
    let request = about.request;
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>{code}</Code><Message>{message}</Message>{details}\
         <Resource>{resource}</Resource><RequestId>{request}</RequestId><HostId>stead</HostId></Error>"
    )
}

/// The text of the first element of that name, still escaped.
fn element(document: &str, name: &str) -> Option<String> {
    let open = format!("<{name}>");
    let from = document.find(&open)? + open.len();
    let length = document[from..].find(&format!("</{name}>"))?;
    Some(document[from..from + length].to_owned())
}

/// Escapes XML character data. Characters that XML forbids become U+FFFD.
pub fn escape(text: &str) -> String {
    // A parser would read a raw carriage return as a line feed.
    quick_xml::escape::escape(xml::printable(text)).replace('\r', "&#13;")
}

/// Converts an error to a response, which still needs [`render`].
pub fn answer(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut failed = Response::new(Body::empty());
        *failed.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        failed
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::s3_error;

    fn rendered(error: S3Error, method: &Method) -> (StatusCode, HeaderMap, String) {
        let about = RequestInfo { method, path: "/b/a&b", request: "0123456789ABCDEF", target: None };
        let answer = render(answer(error), &about);
        let text = answer.body().bytes().unwrap_or_default();
        (answer.status(), answer.headers().clone(), String::from_utf8(text.to_vec()).unwrap())
    }

    #[test]
    fn every_error_has_message_resource_and_request() {
        let (status, _, text) = rendered(s3_error!(NoSuchKey), &Method::GET);
        assert_eq!(status, StatusCode::NOT_FOUND);
        assert!(text.contains("<Code>NoSuchKey</Code><Message>The specified key does not exist.</Message>"));
        assert!(text.contains("<Resource>/b/a&amp;b</Resource><RequestId>0123456789ABCDEF</RequestId>"));
        let (_, _, text) = rendered(s3_error!(InvalidArgument, "a <b>"), &Method::GET);
        assert!(text.contains("<Message>a &lt;b&gt;</Message>"), "{text}");
    }

    #[test]
    fn head_and_not_modified_have_no_body() {
        assert_eq!(rendered(s3_error!(NoSuchKey), &Method::HEAD).2, "");
        assert_eq!(rendered(s3_error!(NotModified), &Method::GET).2, "");
    }

    #[test]
    fn object_errors_have_s3_names() {
        let named = |error: ObjectError| {
            let error = plain(error, "text".into());
            (error.code().as_str().to_owned(), error.status_code().unwrap().as_u16())
        };
        assert_eq!(named(ObjectError::Full), ("InsufficientStorage".into(), 507));
        assert_eq!(named(ObjectError::Busy), ("SlowDown".into(), 503));
        for error in [ObjectError::Unavailable("x".into()), ObjectError::Behind("x".into())] {
            assert_eq!(named(error), ("ServiceUnavailable".into(), 503));
        }
        assert_eq!(named(ObjectError::NoParts), ("MalformedXML".into(), 400));
        assert_eq!(named(ObjectError::Precondition("x".into())), ("PreconditionFailed".into(), 412));
        assert_eq!(named(ObjectError::BucketExists("x".into())), ("BucketAlreadyOwnedByYou".into(), 409));
        assert_eq!(named(ObjectError::Length { expected: 1, got: 0 }), ("IncompleteBody".into(), 400));
    }
}
