//! One line for one request, in the fields and the order of "Amazon S3 server access log format".

use super::Logged;
use crate::errors::ErrorCode;
use crate::presigned;
use crate::service::Arrival;
use crate::target::{KEY, Target, query_pairs, query_value};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, HOST, HeaderName, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, Method, Response, Uri, Version};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use s3s::Body;
use std::sync::Arc;
use std::time::Instant;
use stead_event::Timestamp;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

const TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[[[day]/[month repr:short]/[year]:[hour]:[minute]:[second] +0000]");
/// What cannot stand between quotes.
const QUOTED: &AsciiSet = &CONTROLS.add(b'"');
/// What would end a field that is written as it is.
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
/// The same of objects.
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

/// What is noted of a request before it is answered.
pub struct Seen {
    /// The bucket that it is about.
    pub logged: Arc<Logged>,
    /// When it came.
    pub at: Timestamp,
    began: Instant,
    arrival: Arrival,
    method: Method,
    uri: Uri,
    version: Version,
    key: Option<String>,
    is_site: bool,
    headers: HeaderMap,
}

/// Headers that a line has something of.
const HEADERS: [HeaderName; 5] = [AUTHORIZATION, CONTENT_LENGTH, HOST, REFERER, USER_AGENT];
const COPY: HeaderName = HeaderName::from_static("x-amz-copy-source");
const DECODED: HeaderName = HeaderName::from_static("x-amz-decoded-content-length");

impl Seen {
    /// Notes what is known of a request to a bucket that is logged.
    pub fn new(
        logged: Arc<Logged>,
        arrival: &Arrival,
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

    /// `REST.GET.OBJECT` and its like.
    fn operation(&self) -> String {
        let method = &self.method;
        if self.is_site {
            return format!("WEBSITE.{method}.OBJECT");
        }
        if *method == Method::OPTIONS {
            return "REST.OPTIONS.PREFLIGHT".into();
        }
        let query = self.uri.query();
        let names: Vec<_> = query_pairs(query.unwrap_or_default())
            .map(|(name, _)| name)
            .collect();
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

    /// The version of the signature, and where it stood.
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

    /// The request line. Secrets in it are left out: whoever reads it could use them.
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
        let line = format!(
            "{} {path}{} {:?}",
            self.method,
            query.unwrap_or_default(),
            self.version
        );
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
            self.at.to_datetime().format(TIME).unwrap_or_default(),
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

/// A field without quotes: written as keys are in URLs, nothing in it is taken for its end.
fn or_none(text: Option<&str>) -> String {
    match text {
        Some(text) if !text.is_empty() => utf8_percent_encode(text, KEY).to_string(),
        _ => "-".into(),
    }
}
