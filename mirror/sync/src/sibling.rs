//! The facts that a node needs about a sibling's tree in order to copy it.

use crate::attempt::Attempt;
use crate::download::Downloader;
use crate::error::{Result, bail};
use crate::manifest::{Key, Listing, Lookup, Record, hash_path, is_same};
use crate::store::{Store, Tree, remove};
use crate::trees::Trees;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::Sibling;
use tempfile::NamedTempFile;

/// A node describes a project at this path, followed by the project's name.
pub const DESCRIPTION_PATH: &str = "/_stead/tree/";
/// Follows the project's name in a request for the [`fingerprints`].
pub const FINGERPRINTS_SUFFIX: &str = "/hashes";
const MAX_BYTES: u64 = 256 << 20;

fn download(
    attempt: &Attempt,
    store: &Store,
    sibling: &Sibling,
    suffix: &str,
) -> Result<Option<NamedTempFile>> {
    let base = sibling.http.rsplit_once('/').map_or("", |(base, _)| base);
    let path = format!(
        "{}{}{suffix}",
        DESCRIPTION_PATH.trim_start_matches('/'),
        attempt.name
    );
    attempt.wait(Downloader::new(attempt, &store.scratch).get(base, &path, MAX_BYTES))
}

/// Eight bytes that identify a file's path, size and time, and the first eight of its hash.
fn fingerprint(path: &Path, record: &Record) -> Option<[[u8; 8]; 2]> {
    let key = hash_path(path, record.size_and_time());
    Some([key.to_be_bytes(), *record.sha256?.first_chunk()?])
}

/// The sorted fingerprints of all files. They reveal damage, not tampering.
pub fn fingerprints(listing: &Listing) -> Vec<u8> {
    let rows = listing.iter().map_while(std::io::Result::ok);
    let mut all: Vec<_> = rows
        .filter_map(|(path, record)| fingerprint(&path, &record))
        .collect();
    all.sort_unstable();
    all.into_flattened().into_flattened()
}

/// Deletes the new files that differ from the sibling's manifest, and fails if there are any.
pub fn remove_damaged(attempt: &Attempt, store: &Store, sibling: &Sibling, trees: &mut Trees) -> Result {
    let Some(file) = download(attempt, store, sibling, FINGERPRINTS_SUFFIX)? else {
        return Ok(());
    };
    let (bytes, mut damaged) = (std::fs::read(file.path())?, Vec::new());
    let known: &[[[u8; 8]; 2]] = bytes.as_chunks::<8>().0.as_chunks().0;
    for (path, record) in &trees.source.changes {
        if let Some([key, hash]) = record.as_ref().and_then(|record| fingerprint(path, record))
            && let Ok(row) = known.binary_search_by_key(&key, |[key, _]| *key)
            && known[row][1] != hash
            && !is_same(record.as_deref(), trees.live.get(path)?.as_deref())
        {
            remove(&store.source.join(path))?;
            damaged.push(path.clone());
        }
    }
    trees.refresh_source(store, &damaged)?;
    match damaged.first() {
        Some(path) => bail!(INCONSISTENT, "{} is damaged on {}", path.display(), sibling.name),
        None => Ok(()),
    }
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    pub revision: String,
    /// Files that the upstream no longer has. A copy of them would return to the sibling later, and never expire.
    superseded: Vec<String>,
    /// The indexes of the repositories that are held back.
    pub held: BTreeSet<PathBuf>,
}

impl Description {
    pub fn of(tree: &Tree) -> Self {
        Self {
            revision: tree.revision.clone(),
            superseded: tree.superseded.keys().cloned().collect(),
            held: tree.held.iter().map(PathBuf::from).collect(),
        }
    }

    /// Returns the default for a sibling of an earlier release.
    pub fn fetch(attempt: &Attempt, store: &Store, sibling: &Sibling) -> Result<Self> {
        match download(attempt, store, sibling, "")? {
            Some(file) => match serde_json::from_reader(BufReader::new(file.reopen()?)) {
                Ok(description) => Ok(description),
                Err(error) => bail!(
                    UPSTREAM,
                    "the sibling's description of its tree is invalid: {error}"
                ),
            },
            None => Ok(Self::default()),
        }
    }

    pub fn remove_superseded(&self, store: &Store, trees: &mut Trees) -> Result {
        let mut removed = Vec::new();
        for path in self.superseded.iter().map(Path::new) {
            // The listing has no path that leaves the tree.
            if trees.source.contains(path)? && !trees.source.is_dir(path)? {
                remove(&store.source.join(path))?;
                removed.push(Key::from(path));
            }
        }
        Ok(trees.refresh_source(store, &removed)?)
    }
}
