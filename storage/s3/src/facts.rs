//! The condition keys of an S3 request, from its headers, query and source.

use crate::presigned;
use crate::tags;
use crate::target::query_value;
use http::HeaderMap;
use http::header::{self, HeaderName};
use percent_encoding::percent_decode_str;
use std::net::SocketAddr;
use stead_auth::access::policy::{Key, Values};
use stead_auth::sigv4;
use stead_auth::{Caller, sigv2};
use stead_event::{TextMap, Timestamp};
use stead_net::listen;

/// The values of a request's condition keys. Each is computed on demand.
#[derive(Clone, Copy, Debug)]
pub struct ConditionValues<'a> {
    /// The caller.
    pub caller: &'a Caller,
    /// The request's headers.
    pub headers: &'a HeaderMap,
    /// The request's query, as sent.
    pub query: Option<&'a str>,
    /// Now.
    pub now: Timestamp,
    /// The request's tags, unless they are in a header.
    pub tags: Option<&'a TextMap>,
    /// Object Lock values from the request's document, under the names of the equivalent headers.
    pub document_values: &'a [(HeaderName, String)],
    /// The signing time of a Version 4 POST form.
    pub form_signed: Option<Timestamp>,
    /// Whether the request continues an upload that its caller started.
    pub continues_upload: bool,
    /// The gateway's region.
    pub region: &'a str,
}

/// The condition keys that describe a new object. A multipart upload provides them only when it starts.
const NEW_OBJECT_KEYS: &[&str] = &[
    "s3:RequestObjectTag/",
    "s3:RequestObjectTagKeys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-remaining-retention-days",
    "s3:object-lock-retain-until-date",
    "s3:x-amz-acl",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

/// The values of `s3:authType`.
const IN_HEADER: &str = "REST-HEADER";
const IN_QUERY: &str = "REST-QUERY-STRING";
const IN_FORM: &str = "POST";
/// A signature's version, as `s3:signatureversion` calls it.
const VERSION_2: &str = "AWS";
const VERSION_4: &str = "AWS4-HMAC-SHA256";

impl ConditionValues<'_> {
    /// A header. Those that a presigned URL has in its query are among them: see [`presigned`].
    pub fn header(&self, name: &str) -> Option<String> {
        if let Some((_, value)) = self.document_values.iter().find(|(known, _)| known == name) {
            return Some(value.clone());
        }
        let value = self.headers.get(name)?;
        Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    fn request_tags(&self) -> Option<TextMap> {
        match self.tags {
            Some(tags) => Some(tags.clone()),
            None => tags::from_header(&self.header("x-amz-tagging")?).ok(),
        }
    }

    /// Whether the request creates an object. Starting an upload and uploading a part do not.
    fn creates_object(&self) -> bool {
        ["uploads", "partNumber"].iter().all(|name| query_value(self.query, name).is_none())
    }

    /// The location and the version of the signature.
    fn signature(&self) -> Option<(&'static str, &'static str)> {
        if self.caller.identity.is_anonymous() {
            return None;
        }
        Some(if self.headers.contains_key(header::AUTHORIZATION) {
            (IN_HEADER, VERSION_4)
        } else if presigned::is_version_4(self.query) {
            (IN_QUERY, VERSION_4)
        } else if sigv2::is_presigned(self.query.unwrap_or_default()) {
            (IN_QUERY, VERSION_2)
        } else if self.form_signed.is_some() {
            (IN_FORM, VERSION_4)
        } else {
            (IN_FORM, VERSION_2)
        })
    }

    /// Milliseconds since a presigned URL or a form was signed; always 0 in Version 2, as with Amazon.
    fn signature_age(&self) -> Option<String> {
        let at = match self.signature()? {
            (IN_HEADER, _) => return None,
            (_, VERSION_2) => return Some("0".into()),
            (IN_QUERY, _) => sigv4::parse_date(&query_value(self.query, "X-Amz-Date")?)?,
            _ => self.form_signed?,
        };
        // A time in the future is as old as one that is equally far in the past.
        let apart = self.now.as_micros().abs_diff(at.as_micros());
        Some((apart / 1000).to_string())
    }

    fn retention_days(&self) -> Option<String> {
        let until: Timestamp = self.header("x-amz-object-lock-retain-until-date")?.parse().ok()?;
        Some(((until.as_micros() - self.now.as_micros()) / 86_400_000_000).to_string())
    }

    fn source_ip(&self) -> Option<String> {
        let remote: SocketAddr = self.caller.via.remote.as_ref()?.parse().ok()?;
        Some(remote.ip().to_canonical().to_string())
    }
}

/// The decoded `bucket/key` of a copy's source, without a leading slash.
fn copy_source(text: &str) -> String {
    let text = percent_decode_str(text).decode_utf8_lossy();
    text.strip_prefix('/').unwrap_or(&text).to_owned()
}

impl Values for ConditionValues<'_> {
    fn is_already_evaluated(&self, key: &Key) -> bool {
        self.continues_upload && NEW_OBJECT_KEYS.contains(&key.name)
    }

    fn get(&self, key: &Key) -> Option<Vec<String>> {
        let one = |value: Option<String>| value.map(|value| vec![value]);
        match key.name {
            "aws:SourceIp" => one(self.source_ip()),
            "aws:SecureTransport" => one(Some(listen::is_secure(self.headers).to_string())),
            "aws:UserAgent" => one(self.header("user-agent")),
            "aws:Referer" => one(self.header("referer")),
            "aws:RequestedRegion" => one(Some(self.region.to_owned())),
            "s3:ObjectCreationOperation" => one(Some(self.creates_object().to_string())),
            "s3:prefix" => one(query_value(self.query, "prefix")),
            "s3:delimiter" => one(query_value(self.query, "delimiter")),
            "s3:max-keys" => one(query_value(self.query, "max-keys")),
            "s3:if-match" => one(self.header("if-match")),
            "s3:if-none-match" => one(self.header("if-none-match")),
            "s3:signatureversion" => one(self.signature().map(|(_, version)| version.to_owned())),
            "s3:authType" => one(self.signature().map(|(place, _)| place.to_owned())),
            "s3:signatureAge" => one(self.signature_age()),
            "s3:object-lock-mode" => one(self.header("x-amz-object-lock-mode")),
            "s3:object-lock-legal-hold" => one(self.header("x-amz-object-lock-legal-hold")),
            "s3:object-lock-retain-until-date" => one(self.header("x-amz-object-lock-retain-until-date")),
            "s3:object-lock-remaining-retention-days" => one(self.retention_days()),
            "s3:x-amz-copy-source" => one(self.header("x-amz-copy-source").as_deref().map(copy_source)),
            "s3:RequestObjectTag/" => {
                let tags = self.request_tags()?;
                one(tags.get(key.tag.as_deref()?).cloned())
            }
            "s3:RequestObjectTagKeys" => {
                let tags = self.request_tags()?;
                Some(tags.keys().cloned().collect::<Vec<_>>()).filter(|keys| !keys.is_empty())
            }
            name => {
                one(name.strip_prefix("s3:x-amz-").and_then(|rest| self.header(&format!("x-amz-{rest}"))))
            }
        }
    }
}
