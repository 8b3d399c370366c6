//! Measures the staged tree and compares it with the published one.

use crate::error::{Result, bail};
use crate::store::{Store, Tree, link};
use crate::verify::{IndexKind, sha256};
use std::collections::{BTreeMap, HashSet};
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use stead_mirror_fleet::{AssignedProject, PendingDeletion, Sample};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const SAMPLES: usize = 4;
const MAX_SAMPLE_BYTES: u64 = 4 << 20;

/// Visits everything below `root` by relative path, children first, without following links.
pub fn walk(root: &Path, mut visit: impl FnMut(&Path, Metadata) -> Result) -> Result {
    for entry in walkdir::WalkDir::new(root).min_depth(1).contents_first(true) {
        let entry = entry.map_err(io::Error::from)?;
        let path = entry.path().strip_prefix(root).map_err(io::Error::other)?;
        visit(path, entry.metadata().map_err(io::Error::from)?)?;
    }
    Ok(())
}

pub fn hash_path(path: &Path, seed: u64) -> u64 {
    xxh3_64_with_seed(path.as_os_str().as_encoded_bytes(), seed)
}

/// Whether a link climbs no higher than the root and then only descends. If all links do, no chain of them escapes.
fn is_safe_link(path: &Path, target: &Path) -> bool {
    let parts = || target.components().filter(|part| *part != Component::CurDir);
    let up = parts().take_while(|part| *part == Component::ParentDir).count();
    up < path.components().count() && parts().skip(up).all(|part| matches!(part, Component::Normal(_)))
}

/// Whether a client could request this file because of an index that it downloaded earlier.
fn is_package(path: &str) -> bool {
    let by_directory = path
        .split('/')
        .any(|part| matches!(part, "pool" | "by-hash" | "repodata"));
    let by_name = [".deb", ".rpm", ".drpm"]
        .iter()
        .any(|suffix| path.ends_with(suffix));
    by_directory || by_name || path.contains(".pkg.tar") || path.contains(".diff/")
}

#[derive(Default)]
pub struct Inventory {
    pub tree: Tree,
    pub indexes: BTreeMap<PathBuf, IndexKind>,
    /// Whether any regular file is not a hard link to the published one.
    pub has_new_data: bool,
    added_packages: u64,
}

impl Inventory {
    /// Scans the stage, and removes unsafe links from it.
    pub fn scan(store: &Store, job: &AssignedProject) -> Result<Self> {
        let mut this = Self::default();
        let (mut inodes, mut samples, mut revision) = (HashSet::new(), BTreeMap::new(), 0u64);
        let mut has_content = false;
        walk(&store.stage, |path, metadata| {
            let name = path.to_string_lossy();
            if name.starts_with("Archive-Update-in-Progress") {
                bail!(
                    INCONSISTENT,
                    "the upstream is in the middle of an update ({name})"
                );
            }
            let version = if metadata.is_dir() {
                0
            } else if metadata.is_symlink() {
                let target = fs::read_link(store.stage.join(path))?;
                if !is_safe_link(path, &target) {
                    tracing::warn!(
                        ?path,
                        link_target = ?target,
                        "skipping a symbolic link that could leave the tree"
                    );
                    return Ok(fs::remove_file(store.stage.join(path))?);
                }
                hash_path(&target, 0)
            } else if job.project.apt.is_some() {
                // HTTP sources differ in their modification times, but the by-hash names and the marker do not.
                metadata.len()
            } else {
                metadata.len() ^ metadata.mtime().cast_unsigned().rotate_left(32)
            };
            let hash = hash_path(path, version);
            revision = revision.wrapping_add(hash);
            if metadata.is_dir() {
                return Ok(());
            }
            let published = store.live.join(path).symlink_metadata().ok();
            this.tree.files += 1;
            let is_added = published.is_none() || superseded_since(store, &name).is_some();
            this.added_packages += u64::from(is_added && is_package(&name));
            this.indexes.extend(IndexKind::detect(path));
            if metadata.is_file() {
                has_content |= job.project.freshness.file.as_deref() != Some(&name);
                this.has_new_data |= published.is_none_or(|published| published.ino() != metadata.ino());
                if metadata.nlink() == 1 || inodes.insert(metadata.ino()) {
                    this.count_bytes(job.project.subtree_of(&name), metadata.len());
                }
                let is_visible =
                    path.to_str().is_some() && !name.split('/').any(|part| part.starts_with('.'));
                if is_visible && (1..=MAX_SAMPLE_BYTES).contains(&metadata.len()) {
                    // The lowest hashes select the same files on every node.
                    samples.insert(hash, (name.into_owned(), metadata.len()));
                    if samples.len() > SAMPLES {
                        samples.pop_last();
                    }
                }
            }
            Ok(())
        })?;
        if !has_content {
            bail!(
                EMPTY,
                "the upstream is empty, or the filters exclude all its files"
            );
        }
        for (path, size) in samples.into_values() {
            let sha256 = hex::encode(sha256(&store.stage.join(&path))?);
            this.tree.samples.push(Sample { path, size, sha256 });
        }
        this.tree.revision = format!("{revision:016x}");
        this.tree.selection = job.selection.clone();
        this.tree.has_indexes = !this.indexes.is_empty();
        this.tree.generation = store.generation() + 1;
        Ok(this)
    }

    fn count_bytes(&mut self, subtree: &str, bytes: u64) {
        self.tree.bytes += bytes;
        if !subtree.is_empty() {
            *self.tree.subtree_bytes.entry(subtree.into()).or_default() += bytes;
        }
    }

    /// Finds the published files that the stage lacks. Returns the deletion if it needs confirmation.
    pub fn compare(&mut self, store: &Store, job: &AssignedProject) -> Result<Option<PendingDeletion>> {
        if !store.live.exists() {
            return Ok(None);
        }
        let had_indexes = store.state.tree.as_ref().is_none_or(|tree| tree.has_indexes);
        let subtrees = &job.selection.subtrees;
        let (mut total_files, mut files, mut packages, mut id) = (0, 0, 0, store.generation());
        walk(&store.live, |path, metadata| {
            let selected = subtrees.is_empty() || subtrees.iter().any(|subtree| path.starts_with(subtree));
            if metadata.is_dir() || !selected {
                return Ok(());
            }
            let name = path.to_str().unwrap_or_default();
            let since = superseded_since(store, name);
            total_files += u64::from(since.is_none());
            if store.stage.join(path).symlink_metadata().is_ok() {
                return Ok(());
            }
            if let Some(since) = since {
                self.tree.superseded.insert(name.into(), since);
                return Ok(());
            }
            files += 1;
            id = id.wrapping_add(hash_path(path, 0));
            if had_indexes && is_package(name) && IndexKind::detect(path).is_none() {
                packages += 1;
                self.tree.superseded.insert(name.into(), self.tree.generation);
            }
            Ok(())
        })?;
        // A package that a new version replaces is not lost.
        let lost = files - self.added_packages.min(packages);
        let percent = u64::from(job.project.max_delete_percent);
        let is_mass_deletion = lost * 100 > total_files * percent && (lost > 1 || percent == 0);
        let id = format!("{id:016x}");
        let is_confirmed = job.confirmed_deletion.as_ref() == Some(&id);
        Ok((is_mass_deletion && !is_confirmed).then_some(PendingDeletion {
            id,
            files,
            total_files,
        }))
    }

    /// Links the superseded files into the stage.
    pub fn retain_superseded(&mut self, store: &Store) -> Result {
        for (path, since) in std::mem::take(&mut self.tree.superseded) {
            match link(&store.live.join(&path), &store.stage, &path) {
                // The upstream replaced a parent directory with a file or link.
                Err(error) if error.kind() == ErrorKind::NotADirectory => continue,
                result => result?,
            }
            self.tree.superseded.insert(path, since);
        }
        Ok(())
    }
}

fn superseded_since(store: &Store, path: &str) -> Option<u64> {
    store.state.tree.as_ref()?.superseded.get(path).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_may_climb_to_the_root_and_then_descend() {
        for (path, target, safe) in [
            ("ubuntu", ".", true),
            ("core/os/a", "../../pool/a", true),
            ("core/a", "./../a", true),
            ("a", "/a", false),
            ("a", "../stage/b", false),
            ("core/a", "../..", false),
            ("a", "ubuntu/..", false),
        ] {
            assert_eq!(
                is_safe_link(path.as_ref(), target.as_ref()),
                safe,
                "{path} -> {target}"
            );
        }
    }
}
