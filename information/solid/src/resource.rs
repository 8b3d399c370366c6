//! Maps resources to objects and URLs.

use crate::{Solid, rdf, refuse};
use bytes::Bytes;
use http::StatusCode;
use oxrdf::Graph;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};
use stead_module::api::ApiError;
use stead_module::auth::{Caller, Identity, ObjectError, identity::via};
use stead_module::net::Peer;
use stead_objects::{GetRequest, Objects};
use stead_runtime::blocking;
use stead_view::{ListQuery, ObjectRecord};

pub const ACL: &str = ".acl";
const MAX_SEGMENTS: usize = 32;
/// The characters that a URL's path may not contain.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');

pub fn is_container(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

/// The containers of a key, nearest first. The root is the empty key.
pub fn ancestors(key: &str) -> impl Iterator<Item = &str> {
    let parent = |key: &str| {
        (!key.is_empty()).then(|| key.trim_end_matches('/').rfind('/').map_or(0, |slash| slash + 1))
    };
    std::iter::successors(Some(key), move |key| parent(key).map(|length| &key[..length])).skip(1)
}

/// The bucket and key of a URL's path.
pub fn locate(path: &str) -> Result<(String, String), ApiError> {
    let invalid = || {
        refuse(
            StatusCode::BAD_REQUEST,
            "a path must be UTF-8 with up to 32 segments, without encoded slashes, dot segments or empty segments",
        )
    };
    let decoded = percent_decode_str(path)
        .decode_utf8()
        .ok()
        .filter(|_| !path.to_ascii_lowercase().contains("%2f"))
        .ok_or_else(invalid)?;
    let (bucket, key) = decoded
        .trim_start_matches('/')
        .split_once('/')
        .ok_or_else(|| refuse(StatusCode::NOT_FOUND, "a pod's address is /BUCKET/"))?;
    let is_bad = |segment| matches!(segment, "" | "." | "..");
    if key.split_terminator('/').any(is_bad)
        || key.matches('/').count() > MAX_SEGMENTS
        || key.contains(".acl/")
        || key.ends_with(".acl.acl")
    {
        return Err(invalid());
    }
    Ok((bucket.into(), key.into()))
}

/// The keys of a page of a container's members, and the cursor of the next page.
pub type Page = (Vec<String>, Option<String>);

/// A container's state.
pub struct Listing {
    /// A hash of the container's URL and all of its members.
    pub version: String,
    /// The page that the hash covers. Later pages are read again, so memory stays bounded.
    pub first: Page,
}

/// A pod, opened for one request.
#[derive(Clone)]
pub struct Store {
    pub objects: Objects,
    pub caller: Caller,
    pub bucket: String,
    pub origin: String,
    pub owner: String,
}

impl Store {
    pub fn open(solid: &Solid, peer: Peer, bucket: String) -> Result<Self, ApiError> {
        let pod = solid.pod(&bucket)?;
        let identity = solid
            .identity(&pod.access_key)
            .ok_or_else(|| refuse(StatusCode::FORBIDDEN, "the pod's access key was revoked"))?;
        Ok(Self {
            objects: Objects::new(solid.host.context().clone()),
            // A WebID is not a user of the cluster, so it gets only the files that everyone may use.
            caller: Caller::new(identity.visiting("").into(), via(crate::NAME, peer)),
            bucket,
            origin: solid.origin()?,
            owner: pod.owner,
        })
    }

    pub fn url(&self, key: &str) -> String {
        format!("{}/{}/{}", self.origin, self.bucket, utf8_percent_encode(key, ESCAPED))
    }

    /// The key that a URL of this pod names.
    pub fn key_of(&self, url: &str) -> Option<String> {
        let path = url.strip_prefix(&self.origin).filter(|path| path.starts_with('/'))?;
        locate(path).ok().filter(|(bucket, _)| *bucket == self.bucket).map(|(_, key)| key)
    }

    pub fn head(&self, key: &str) -> Result<Option<ObjectRecord>, ApiError> {
        self.head_as(&self.caller.identity, key)
    }

    /// Like [`Self::head`], for an ACL or a group. It applies even if its own permissions hide it.
    pub fn head_rules(&self, key: &str) -> Result<Option<ObjectRecord>, ApiError> {
        self.head_as(&self.caller.identity.without_file_permissions(), key)
    }

    fn head_as(&self, who: &Identity, key: &str) -> Result<Option<ObjectRecord>, ApiError> {
        match self.objects.head(&GetRequest {
            who,
            bucket: &self.bucket,
            key,
            version: None,
            at: None,
            range: None,
        }) {
            Err(ObjectError::NoSuchKey { .. } | ObjectError::DeleteMarker { .. }) => Ok(None),
            record => Ok(Some(record?)),
        }
    }

    pub fn members(&self, container: &str, after: Option<String>) -> Result<Page, ApiError> {
        let query = ListQuery { prefix: container.into(), after, delimiter: Some("/".into()), max: 1000 };
        let (page, _) = self.objects.list(&self.caller.identity, &self.bucket, &query)?;
        let documents = page
            .objects
            .into_iter()
            .map(|(key, _)| key)
            .filter(|key| key != container && !key.ends_with(ACL));
        Ok((documents.chain(page.prefixes).collect(), page.next))
    }

    pub async fn listing(&self, container: &str) -> Result<Listing, ApiError> {
        let (store, container) = (self.clone(), container.to_owned());
        blocking(move || {
            let (mut hash, first) = (Sha256::new(), store.members(&container, None)?);
            let mut add =
                |keys: &[String]| keys.iter().for_each(|key| hash.update(format!("{}:{key}", key.len())));
            add(&[store.url(&container)]);
            add(&first.0);
            let mut next = first.1.clone();
            while next.is_some() {
                let (members, after) = store.members(&container, next)?;
                add(&members);
                next = after;
            }
            Ok(Listing { version: hex::encode(&hash.finalize()[..16]), first })
        })
        .await
    }

    pub fn exists(&self, key: &str) -> Result<bool, ApiError> {
        if !is_container(key) {
            return Ok(self.head(key)?.is_some());
        }
        let query = ListQuery { prefix: key.into(), max: 1, ..ListQuery::default() };
        Ok(key.is_empty()
            || !self.objects.list(&self.caller.identity, &self.bucket, &query)?.0.objects.is_empty())
    }

    /// The bytes of an RDF document.
    pub async fn document(&self, record: &ObjectRecord) -> Result<Bytes, ApiError> {
        if record.size > rdf::MAX_BYTES as u64 {
            return Err(rdf::too_large());
        }
        Ok(self.objects.body(record, None, None).await?.body.into_bytes().await?)
    }

    pub async fn graph(&self, key: &str, record: &ObjectRecord) -> Result<Graph, ApiError> {
        let (bytes, media_type, base) =
            (self.document(record).await?, media_type(key, record), self.url(key));
        blocking(move || rdf::parse(&bytes, &media_type, &base)).await
    }
}

/// Other protocols may store Turtle without its media type.
pub fn media_type(key: &str, record: &ObjectRecord) -> String {
    match record.headers.get("content-type") {
        Some(own) if rdf::is_rdf(own) => own.clone(),
        _ if key.ends_with(ACL) || key.ends_with(".ttl") => rdf::TURTLE.into(),
        other => other.map_or("application/octet-stream", String::as_str).into(),
    }
}
