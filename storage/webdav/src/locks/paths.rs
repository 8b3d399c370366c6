//! Locks hold real paths, so that a share's owner and its recipients, who use a short path, exclude each other.

use crate::session::{Session, segments};
use dav_server::davpath::DavPath;
use std::borrow::Cow;
use stead_files::decode_name;

/// A key's URL, as locks store it. Every byte is escaped first, so that the library chooses the spelling.
fn url_of(bucket: &str, key: &str) -> Option<DavPath> {
    let mut escaped = format!("/{bucket}");
    for segment in key.split('/') {
        escaped.push('/');
        escaped.extend(decode_name(segment).iter().map(|byte| format!("%{byte:02X}")));
    }
    DavPath::new(&escaped).ok()
}

/// Returns `None` if the path's key stays as it is, or is not a URL.
fn with_key(path: &DavPath, translate: impl for<'k> Fn(&str, &'k str) -> Cow<'k, str>) -> Option<DavPath> {
    let names = segments(path).ok()?;
    let (bucket, key) = names.split_first()?;
    let key = key.join("/") + if path.is_collection() { "/" } else { "" };

    match translate(bucket, &key) {
        Cow::Owned(key) => url_of(bucket, &key),
        Cow::Borrowed(_) => None,
    }
}

impl Session {
    fn expanded(&self, path: &DavPath) -> Option<DavPath> {
        let who = &self.0.caller.identity;
        if who.short_paths().is_empty() {
            return None;
        }
        with_key(path, |bucket, key| who.real_key(bucket, key))
    }

    /// The path under which the locks of a requested path are stored.
    pub(super) fn real_path(&self, path: &DavPath) -> DavPath {
        self.expanded(path).unwrap_or_else(|| path.clone())
    }

    /// The root of a lock for a response. A request for a short path gets no root above the share.
    pub(super) fn shown_root(&self, root: DavPath, requested: &DavPath) -> DavPath {
        if self.expanded(requested).is_none() {
            return root;
        }
        let who = &self.0.caller.identity;
        with_key(&root, |bucket, key| who.shown_key(bucket, key)).unwrap_or_else(|| requested.clone())
    }
}
