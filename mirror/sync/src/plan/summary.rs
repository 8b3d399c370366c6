//! Measures a tree for its report.

use crate::dates::is_future;
use crate::error::Result;
use crate::index::Release;
use crate::manifest::{Listing, Record, hash_path};
use crate::store::Tree;
use crate::trace::is_trace;
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use stead_mirror_fleet::{Project, Sample};
use xxhash_rust::xxh3::xxh3_64;

const SAMPLES: usize = 4;
const MAX_SAMPLE_BYTES: u64 = 4 << 20;

/// Sets the revision, totals, samples and content time. Superseded files do not count.
pub fn summarize(tree: &mut Tree, listing: &Listing, project: &Project, now: i64) -> Result {
    let (mut inodes, mut samples, mut revision) = (HashSet::new(), BTreeMap::new(), 0u64);
    for row in listing.iter() {
        let (path, record) = row?;
        let name = path.to_string_lossy();
        // Trace files differ between nodes that have the same content.
        let is_stamp = || project.freshness.file.as_deref() == Some(&name);
        if record.is_dir() || tree.retains(&path) || (is_trace(&path) && !is_stamp()) {
            continue;
        }
        let hash = hash_path(&path, version(&path, &record, project));
        revision = revision.wrapping_add(hash);
        tree.files += 1;
        let Some(digest) = record.sha256 else { continue };
        if !is_future(record.modified.0, now) {
            tree.content_time = tree.content_time.max(Some(record.modified.0));
        }
        if record.size > 0 && inodes.insert(record.inode) {
            tree.bytes += record.size;
            let subtree = if project.subtrees.is_empty() { "" } else { project.subtree_of(&name) };
            if !subtree.is_empty() {
                *tree.subtree_bytes.entry(subtree.into()).or_default() += record.size;
            }
        }
        // The lowest hashes select the same files on every node.
        let is_low =
            samples.len() < SAMPLES || samples.last_key_value().is_some_and(|(last, _)| hash < *last);
        let is_visible = || path.to_str().is_some() && !name.split('/').any(|part| part.starts_with('.'));
        if is_low && (1..=MAX_SAMPLE_BYTES).contains(&record.size) && is_visible() {
            samples
                .insert(hash, Sample { path: name.into(), size: record.size, sha256: hex::encode(digest) });
            if samples.len() > SAMPLES {
                samples.pop_last();
            }
        }
    }
    tree.samples = samples.into_values().collect();
    tree.revision = format!("{revision:016x}");
    Ok(())
}

/// Omits the hashes of most files, so that nodes with a damaged copy still compare their samples.
fn version(path: &Path, record: &Record, project: &Project) -> u64 {
    match record.target() {
        Some(target) => hash_path(target, 0),
        None if project.apt.is_none() => record.size_and_time(),
        // HTTP sources differ in their modification times, but the Release files cover everything else.
        None if Release::FILES.iter().any(|name| path.ends_with(name)) => {
            xxh3_64(&record.sha256.unwrap_or_default())
        }
        None => record.size,
    }
}
