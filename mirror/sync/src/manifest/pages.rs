//! The canonical form of a manifest, which is equal on all nodes with the same content.
//!
//! Files and links are sorted into pages. The root lists the SHA-256 hash of each page, and its own hash
//! identifies the manifest. Page boundaries depend only on paths, so a change affects at most two pages.
//! The encoding is part of the edge protocol.

use super::{Key, Listing, Lookup, Record, StoredPath, hash_path};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, Result};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::path::{Path, PathBuf};

const MEAN_PAGE_ENTRIES: u64 = if cfg!(test) { 4 } else { 512 };

/// A file or link, without the properties that differ between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A regular file.
    File {
        /// In bytes.
        size: u64,
        /// In Unix seconds. Zero for projects that sync over HTTP, whose sources differ in their times.
        modified: i64,
        /// The hash of the content.
        sha256: [u8; 32],
    },
    /// The target of a symbolic link.
    Link(Vec<u8>),
}

/// Consecutive entries of a manifest.
pub type Page = BTreeMap<Key, Entry>;

/// Selects the entries of a listing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Scope {
    pub has_times: bool,
    /// Files that only this node has, such as superseded packages and its own trace file.
    pub omitted: BTreeSet<PathBuf>,
}

impl Scope {
    pub fn entry(&self, path: &Path, record: &Record) -> Option<Entry> {
        match record.target() {
            _ if self.omitted.contains(path) => None,
            Some(_) => Some(Entry::Link(record.target.clone())),
            None => Some(Entry::File {
                size: record.size,
                modified: if self.has_times { record.modified.0 } else { 0 },
                sha256: record.sha256?,
            }),
        }
    }
}

/// The hash of each page by its first path. The first page starts at the empty path.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Root(pub(crate) BTreeMap<PathBuf, String>);

impl Root {
    /// Fails unless the document has this hash.
    pub fn parse(bytes: &[u8], hash: &str) -> Result<Self> {
        decode(bytes, hash)
    }

    /// The hash of the page that would contain a path.
    pub fn page_of(&self, path: &Path) -> Option<&str> {
        self.0.get(self.last_start(Included(path))).map(String::as_str)
    }

    /// The first path of each page, in order.
    pub fn starts(&self) -> impl Iterator<Item = &Path> {
        self.0.keys().map(PathBuf::as_path)
    }

    pub(crate) fn last_start(&self, end: Bound<&Path>) -> &Path {
        let page = self.0.range::<Path, _>((Unbounded, end)).next_back();
        page.map_or(Path::new(""), |(start, _)| start)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        postcard::to_stdvec(self).map_err(Error::other)
    }

    /// Encodes the entries that a listing has in the range of one page.
    pub(crate) fn encode_page(&self, start: &Path, listing: &Listing, scope: &Scope) -> Result<Vec<u8>> {
        let next = self.0.range::<Path, _>((Excluded(start), Unbounded)).next();
        let mut entries = Vec::new();
        for row in listing.iter_from(start) {
            let (path, record) = row?;
            if next.is_some_and(|(end, _)| *path >= **end) {
                break;
            }
            entries.extend(scope.entry(&path, &record).map(|entry| (StoredPath(path), entry)));
        }
        postcard::to_stdvec(&entries).map_err(Error::other)
    }

    /// Hashes the pages that the changed paths affect.
    pub(crate) fn update(&mut self, listing: &Listing, scope: &Scope, changed: &BTreeSet<Key>) -> Result<()> {
        for path in changed.iter().filter(|path| starts_page(path)) {
            match listing.get(path)?.and_then(|record| scope.entry(path, &record)) {
                Some(_) => self.0.insert(path.to_path_buf(), String::new()),
                None => self.0.remove(&**path),
            };
        }
        // A new page also shortens the page before it.
        let paths = changed.iter().map(|path| &**path);
        let ends = paths.flat_map(|path| [Included(path), Excluded(path)]);
        let starts: BTreeSet<_> = ends.map(|end| self.last_start(end).to_owned()).collect();
        for start in starts {
            let hash = hash_of(&self.encode_page(&start, listing, scope)?);
            self.0.insert(start, hash);
        }
        Ok(())
    }
}

/// Only UTF-8 paths start a page, because the root is stored in JSON.
pub fn starts_page(path: &Path) -> bool {
    hash_path(path, 0).is_multiple_of(MEAN_PAGE_ENTRIES) && path.to_str().is_some()
}

/// The SHA-256 hash of a root or page, in hexadecimal.
pub fn hash_of(document: &[u8]) -> String {
    hex::encode(Sha256::digest(document))
}

/// Fails unless the document has this hash.
pub fn parse_page(bytes: &[u8], hash: &str) -> Result<Page> {
    let entries: Vec<(StoredPath, Entry)> = decode(bytes, hash)?;
    Ok(entries.into_iter().map(|(path, entry)| (path.0, entry)).collect())
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8], hash: &str) -> Result<T> {
    if hash_of(bytes) != hash {
        return Err(Error::other("the manifest does not match its hash"));
    }
    postcard::from_bytes(bytes).map_err(Error::other)
}
