//! One line for one request, in the fields and the order of "Amazon S3 server access log format".

use super::LoggedBucket;
use crate::errors::ErrorCode;
use crate::presigned;
use crate::service::RequestContext;
use crate::target::{KEY, Target, query_pairs, query_value};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, HOST, HeaderName, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, Method, Response, Uri, Version};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use s3s::Body;
use std::sync::Arc;
use std::time::Instant;
use stead_event::Timestamp;

const TIME: &str = "[%d/%b/%Y:%T +0000]";
/// The characters to encode in a quoted field.
const QUOTED: &AsciiSet = &CONTROLS.add(b'"');
/// The characters to encode in an unquoted field.
const PLAIN: &AsciiSet = &QUOTED.add(b' ');

/// Sub-resources of buckets by their names in logs.
const OF_BUCKETS: &[(&str, &str)] = &[
    ("accelerate", "ACCELERATE"),
    ("acl", "ACL"),
    ("analytics", "ANALYTICS"),
    ("cors", "CORS"),
    ("delete", "MULTI_OBJECT_DELETE"),
    ("encryption", "ENCRYPTION"),
    ("intelligent-tiering", "INTELLIGENT_TIERING"),
    ("inventory", "INVENTORY"),
    ("lifecycle", "LIFECYCLE"),
    ("location", "LOCATION"),
    ("logging", "LOGGING_STATUS"),
    ("metrics", "METRICS"),
    ("notification", "NOTIFICATION"),
    ("object-lock", "OBJECT_LOCK_CONFIGURATION"),
    ("ownershipControls", "OWNERSHIP_CONTROLS"),
    ("policy", "BUCKETPOLICY"),
    ("policyStatus", "POLICY_STATUS"),
    ("publicAccessBlock", "PUBLIC_ACCESS_BLOCK"),
    ("replication", "REPLICATION"),
    ("requestPayment", "REQUEST_PAYMENT"),
    ("tagging", "TAGGING"),
    ("uploads", "UPLOADS"),
    ("versioning", "VERSIONING"),
    ("versions", "BUCKETVERSIONS"),
    ("website", "WEBSITE"),
];
/// The operation names of object subresources.
const OF_OBJECTS: &[(&str, &str)] = &[
    ("acl", "ACL"),
    ("attributes", "OBJECT_ATTRIBUTES"),
    ("legal-hold", "OBJECT_LOCK_LEGALHOLD"),
    ("restore", "RESTORE"),
    ("retention", "OBJECT_LOCK_RETENTION"),
    ("select", "SELECT"),
    ("tagging", "OBJECT_TAGGING"),
    ("torrent", "TORRENT"),
    ("uploads", "UPLOADS"),
];

/// The details of a request that its log line needs, captured before it runs.
pub struct CapturedRequest {
    /// The bucket that it is about.
    pub logged: Arc<LoggedBucket>,
    /// The arrival time.
    pub at: Timestamp,
    began: Instant,
    arrival: RequestContext,
    method: Method,
    uri: Uri,
    version: Version,
    key: Option<String>,
    is_site: bool,
    headers: HeaderMap,
}

/// The request headers that a line uses.
const HEADERS: [HeaderName; 5] = [AUTHORIZATION, CONTENT_LENGTH, HOST, REFERER, USER_AGENT];
const COPY: HeaderName = HeaderName::from_static("x-amz-copy-source");
const DECODED: HeaderName = HeaderName::from_static("x-amz-decoded-content-length");

impl CapturedRequest {
    /// Captures a request to a logged bucket.
    pub fn new(
        logged: Arc<LoggedBucket>,
        arrival: &RequestContext,
        (head, target, is_site): (&Parts, &Target, bool),
        (at, began): (Timestamp, Instant),
    ) -> Self {
        let kept = HEADERS.into_iter().chain([COPY, DECODED]);
        let kept = kept.filter_map(|name| Some((name.clone(), head.headers.get(&name)?.clone())));
        Self {
            logged,
            at,
            began,
            arrival: arrival.clone(),
            method: head.method.clone(),
            uri: head.uri.clone(),
            version: head.version,
            key: match target {
                Target::Object { key, .. } => Some(key.clone()),
                _ => None,
            },
            is_site,
            headers: kept.collect(),
        }
    }

    fn header(&self, name: &HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The operation's name, such as `REST.GET.OBJECT`.
    fn operation(&self) -> String {
        let method = &self.method;
        if self.is_site {
            return format!("WEBSITE.{method}.OBJECT");
        }
        if *method == Method::OPTIONS {
            return "REST.OPTIONS.PREFLIGHT".into();
        }
        let query = self.uri.query();
        let names: Vec<_> = query_pairs(query.unwrap_or_default()).map(|(name, _)| name).collect();
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let copies = *method == Method::PUT && self.headers.contains_key(&COPY);
        let (known, plain) = match self.key {
            Some(_) => (OF_OBJECTS, "OBJECT"),
            None => (OF_BUCKETS, "BUCKET"),
        };
        let found = known.iter().find(|(name, _)| has(name));
        match (found, has("uploadId")) {
            (Some((_, name)), _) => format!("REST.{method}.{name}"),
            (None, true) if copies => "REST.COPY.PART".into(),
            (None, true) if *method == Method::PUT => "REST.PUT.PART".into(),
            (None, true) => format!("REST.{method}.UPLOAD"),
            (None, false) if copies => "REST.COPY.OBJECT".into(),
            (None, false) => format!("REST.{method}.{plain}"),
        }
    }

    /// The version and the location of the signature.
    fn signature(&self) -> (&'static str, &'static str) {
        let query = self.uri.query();
        if self.headers.contains_key(AUTHORIZATION) {
            ("SigV4", "AuthHeader")
        } else if presigned::is_version_4(query) {
            ("SigV4", "QueryString")
        } else if query_value(query, "Signature").is_some() {
            ("SigV2", "QueryString")
        } else {
            ("-", "-")
        }
    }

    /// The request line, without credentials that a reader of the log could reuse.
    fn request(&self) -> String {
        let path = self.uri.path();
        let shown = |pair: &str| match query_pairs(pair).next() {
            Some((name, _)) if is_secret(&name) => format!("{name}=-"),
            _ => pair.to_owned(),
        };
        let query = self.uri.query().map(|query| {
            let pairs: Vec<_> = query.split('&').map(shown).collect();
            format!("?{}", pairs.join("&"))
        });
        let line = format!("{} {path}{} {:?}", self.method, query.unwrap_or_default(), self.version);
        quoted(Some(&line))
    }

    /// The size of the object that the request is about, in bytes.
    fn object_size(&self, answer: &Response<Body>) -> Option<u64> {
        self.key.as_ref()?;
        if self.method == Method::PUT {
            let length = self.header(&DECODED).or_else(|| self.header(&CONTENT_LENGTH));
            return length?.parse().ok().filter(|_| answer.status().is_success());
        }
        let header = |name: HeaderName| answer.headers().get(name)?.to_str().ok();
        let whole = header(CONTENT_RANGE).and_then(|range| range.rsplit('/').next());
        let whole = whole.or_else(|| header(CONTENT_LENGTH).filter(|_| answer.status().is_success()));
        whole?.parse().ok()
    }

    /// The line, with its end.
    pub fn line(&self, answer: &Response<Body>) -> String {
        let number = |number: Option<u64>| match number {
            Some(number) if number > 0 => number.to_string(),
            _ => "-".to_owned(),
        };
        let who = self.arrival.who().filter(|who| !who.is_anonymous());
        let remote = self.arrival.peer.remote.map(|remote| remote.ip().to_canonical());
        let sent = http_body::Body::size_hint(answer.body()).exact();
        let took = self.began.elapsed().as_millis().max(1);
        let (signature, place) = self.signature();
        let code = answer.extensions().get::<ErrorCode>();
        let version = query_value(self.uri.query(), "versionId");
        let fields = [
            or_none(Some(&self.logged.owner)),
            self.logged.bucket.clone(),
            crate::dates::format(self.at, TIME),
            remote.map_or_else(|| "-".into(), |remote| remote.to_string()),
            or_none(who.map(|who| who.canonical_id.as_str())),
            self.arrival.id.clone(),
            self.operation(),
            or_none(self.key.as_deref()),
            self.request(),
            answer.status().as_u16().to_string(),
            or_none(code.map(|code| code.0.as_str())),
            number(sent),
            number(self.object_size(answer)),
            took.to_string(),
            "-".into(), // when the last byte of the request came is not known
            quoted(self.header(&REFERER)),
            quoted(self.header(&USER_AGENT)),
            or_none(version.as_deref()),
            "stead".into(),
            signature.into(),
            "-".into(), // there is no cipher
            place.into(),
            utf8_percent_encode(self.header(&HOST).unwrap_or("-"), PLAIN).to_string(),
            "-".into(), // nor TLS
            "-".into(), // nor are there access points
            "-".into(), // whether a list was needed is not noted
            crate::REGION.into(),
        ];
        format!("{}\n", fields.join(" "))
    }
}

/// Whether a presigned URL has a signature under this name, or a key that its client encrypts with.
fn is_secret(name: &str) -> bool {
    matches!(name, "X-Amz-Signature" | "Signature") || name.to_ascii_lowercase().ends_with("-customer-key")
}

fn quoted(text: Option<&str>) -> String {
    format!("\"{}\"", utf8_percent_encode(text.unwrap_or("-"), QUOTED))
}

/// An unquoted field, percent-encoded so that it contains no separator.
fn or_none(text: Option<&str>) -> String {
    match text {
        Some(text) if !text.is_empty() => utf8_percent_encode(text, KEY).to_string(),
        _ => "-".into(),
    }
}
