//! The additional elements of an error document, as in AWS: the bucket, key, version or upload, or the values that did
//! not match.
//!
//! `s3s` keeps only an error's code, message and headers. So the elements travel in a header, which [`take`] removes.
//! They reveal nothing that the error's code does not.

use crate::errors::{self, RequestInfo, escape};
use crate::target::{Target, query_pairs};
use http::HeaderMap;
use http::header::HeaderName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use stead_objects::{ObjectError, rules};

/// Has the elements on their way to the document, written as a query. No client ever sees it.
const ELEMENTS: HeaderName = HeaderName::from_static("x-stead-elements");

/// Codes of errors that are about the bucket of the request.
const OF_BUCKETS: [&str; 11] = [
    "NoSuchBucket",
    "NoSuchBucketPolicy",
    "NoSuchCORSConfiguration",
    "NoSuchLifecycleConfiguration",
    "NoSuchPublicAccessBlockConfiguration",
    "NoSuchTagSet",
    "NoSuchWebsiteConfiguration",
    "ObjectLockConfigurationNotFoundError",
    "OwnershipControlsNotFoundError",
    "ReplicationConfigurationNotFoundError",
    "ServerSideEncryptionConfigurationNotFoundError",
];

type Element = (&'static str, String);

/// Stores an error's details in its headers.
pub fn attach(headers: &mut HeaderMap, error: &ObjectError) {
    write(headers, &of_error(error));
}

/// The headers of a wrong-region error. They put the correct region in the document, and in a header for HEAD requests.
pub fn of_region(region: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    write(&mut headers, &[("Region", region.to_owned())]);
    errors::insert(&mut headers, errors::X_AMZ_BUCKET_REGION, region);
    headers
}

fn write(headers: &mut HeaderMap, elements: &[Element]) {
    let written: Vec<_> = elements
        .iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    if !written.is_empty() {
        errors::insert(headers, ELEMENTS, &written.join("&"));
    }
}

/// Removes the details that [`attach`] stored, adds those of the request, and returns them as XML.
pub fn take(headers: &mut HeaderMap, code: &str, about: &RequestInfo<'_>) -> String {
    let left = headers.remove(ELEMENTS);
    let left = left.as_ref().and_then(|text| text.to_str().ok());
    let mut elements: Vec<(String, String)> = query_pairs(left.unwrap_or_default()).collect();
    for (name, value) in of_request(code, about) {
        if !elements.iter().any(|(known, _)| known == name) {
            elements.push((name.to_owned(), value));
        }
    }
    elements.iter().map(|(name, value)| format!("<{name}>{}</{name}>", escape(value))).collect()
}

fn of_error(error: &ObjectError) -> Vec<Element> {
    match error {
        ObjectError::NoSuchBucket(bucket)
        | ObjectError::BucketExists(bucket)
        | ObjectError::BucketOwnedByOther(bucket)
        | ObjectError::BucketNotEmpty(bucket) => vec![("BucketName", bucket.clone())],
        ObjectError::BucketName { name, .. } => vec![("BucketName", name.clone())],
        ObjectError::NoSuchKey { key, .. } => vec![("Key", key.clone())],
        ObjectError::DeleteMarker { named: true, .. } => vec![("ResourceType", "DeleteMarker".to_owned())],
        ObjectError::DeleteMarker { key, .. } => vec![("Key", key.clone())],
        ObjectError::NoSuchVersion { key, version, .. } => {
            vec![("Key", key.clone()), ("VersionId", version.clone())]
        }
        ObjectError::NoSuchUpload { upload, .. } => vec![("UploadId", upload.clone())],
        ObjectError::NoSuchAccessKey(key) => vec![("AWSAccessKeyId", key.clone())],
        ObjectError::Md5 { expected, got } => {
            vec![("ExpectedDigest", expected.clone()), ("CalculatedDigest", got.clone())]
        }
        ObjectError::Range { size } => vec![("ActualObjectSize", size.to_string())],
        ObjectError::KeyTooLong { bytes } => {
            vec![("Size", bytes.to_string()), ("MaxSizeAllowed", rules::KEY_MAX.to_string())]
        }
        ObjectError::PartTooSmall { number, size, min } => vec![
            ("PartNumber", number.to_string()),
            ("ProposedSize", size.to_string()),
            ("MinSizeAllowed", min.to_string()),
        ],
        _ => Vec::new(),
    }
}

fn of_request(code: &str, about: &RequestInfo<'_>) -> Vec<Element> {
    let bucket = about.target.and_then(Target::bucket);
    match bucket {
        _ if code == "MethodNotAllowed" => {
            let kind = match about.target {
                Some(Target::Object { .. }) => "OBJECT",
                Some(Target::Bucket(_)) => "BUCKET",
                Some(Target::Root) | None => "SERVICE",
            };
            vec![("Method", about.method.to_string()), ("ResourceType", kind.to_owned())]
        }
        Some(bucket) if OF_BUCKETS.contains(&code) => vec![("BucketName", bucket.to_owned())],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Method;

    fn written(error: Option<&ObjectError>, code: &str, target: Option<&Target>) -> String {
        let mut headers = HeaderMap::new();
        if let Some(error) = error {
            attach(&mut headers, error);
        }
        let about = RequestInfo { method: &Method::GET, path: "/b", request: "0", target };
        let xml = take(&mut headers, code, &about);
        assert!(headers.is_empty(), "{headers:?}");
        xml
    }

    #[test]
    fn what_failed_is_named() {
        let missing = ObjectError::NoSuchKey { bucket: "b".into(), key: "a&b+c=ü".into() };
        assert_eq!(written(Some(&missing), "NoSuchKey", None), "<Key>a&amp;b+c=ü</Key>");
        let digest = ObjectError::Md5 { expected: "a+/==".into(), got: "b".into() };
        assert_eq!(
            written(Some(&digest), "BadDigest", None),
            "<ExpectedDigest>a+/==</ExpectedDigest><CalculatedDigest>b</CalculatedDigest>"
        );
    }

    #[test]
    fn the_request_says_the_rest() {
        let bucket = Target::Bucket("b".into());
        assert_eq!(written(None, "NoSuchTagSet", Some(&bucket)), "<BucketName>b</BucketName>");
        assert_eq!(written(None, "AccessDenied", Some(&bucket)), "");
        // The source of a copy differs from the request's target.
        let source = ObjectError::NoSuchBucket("source".into());
        assert_eq!(written(Some(&source), "NoSuchBucket", Some(&bucket)), "<BucketName>source</BucketName>");
        assert_eq!(
            written(None, "MethodNotAllowed", Some(&bucket)),
            "<Method>GET</Method><ResourceType>BUCKET</ResourceType>"
        );
    }
}
