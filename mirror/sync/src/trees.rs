//! The listings of a project's three trees, and the checkpoint that carries them from one sync to the next.

use crate::manifest::{Hashes, Index, Key, Listing, Manifest, Record, StoredPath, is_absent};
use crate::materialize::materialize;
use crate::published::Published;
use crate::store::{Store, Tree, is_in_use, remove, remove_with_empty_parents};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Error, Result};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tempfile::NamedTempFile;
use xxhash_rust::xxh3::xxh3_64;

const CHECKPOINT: &str = "checkpoint";
const MANIFEST_PREFIX: &str = "manifest-";
/// A checkpoint with more changes than this gets a new manifest.
const MAX_CHANGES: usize = 4096;

/// Stored after its hash. A different layout needs another file name.
#[derive(Serialize, Deserialize)]
struct Checkpoint {
    index: Index,
    /// The source tree, the published tree and the stage.
    changes: [Vec<(StoredPath, Option<Record>)>; 3],
}

#[derive(Default)]
pub struct Trees {
    pub source: Listing,
    pub live: Listing,
    stage: Listing,
    pub hashes: Hashes,
    /// The hash of the loaded checkpoint.
    pub id: Option<u64>,
    /// Whether the last sync succeeded and saved that checkpoint.
    pub is_current: bool,
}

/// Resets a file's modification time, so that no sync takes it as up to date.
pub fn invalidate(path: &Path) {
    let result = File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH));
    if let Err(error) = result
        && !is_absent(&error)
    {
        tracing::warn!(?path, %error, "cannot mark a file for replacement");
    }
}

impl Trees {
    /// Loads the listings as they were last saved, or empty ones.
    pub fn load(work: &Path) -> Self {
        Self::read(work).unwrap_or_else(|| {
            if work.join(CHECKPOINT).exists() {
                tracing::warn!(?work, "cannot load the checkpoint; hashing all files again");
            }
            let empty = Listing::default();
            Self { source: empty.clone(), live: empty.clone(), stage: empty, ..Self::default() }
        })
    }

    fn read(work: &Path) -> Option<Self> {
        let bytes = fs::read(work.join(CHECKPOINT)).ok()?;
        let (id, bytes) = bytes.split_first_chunk()?;
        let id = Some(u64::from_le_bytes(*id)).filter(|id| *id == xxh3_64(bytes))?;
        let Checkpoint { index, changes } = postcard::from_bytes(bytes).ok()?;
        let base = Arc::new(Manifest::open(&work.join(manifest_name(&index)), index).ok()?);
        let mut hashes = Hashes::default();
        let [source, live, stage] = changes.map(|changes| {
            let mut listing = Listing::new(base.clone());
            for (path, record) in changes {
                record.iter().for_each(|record| hashes.remember(record));
                listing.changes.insert(path.0, record.map(Arc::new));
            }
            listing
        });
        Some(Self { source, live, stage, hashes, id: Some(id), is_current: false })
    }

    /// Saves the listings, and returns the hash of the checkpoint.
    pub fn save(&mut self, store: &Store) -> Result<u64> {
        // After a power cut, a hash must not vouch for data that never reached the disk.
        store.flush()?;
        let is_hashed = |record: &Arc<Record>| !record.is_file() || record.sha256.is_some();
        if self.live.changes.len() > MAX_CHANGES && self.live.changes.values().flatten().all(is_hashed) {
            let (file, path) = NamedTempFile::new_in(&store.scratch)?.into_parts();
            let base = Arc::new(Manifest::write(file, self.live.iter())?);
            path.persist(store.work.join(manifest_name(&base.index)))?;
            self.source.rebase(&self.live, &base)?;
            self.stage.rebase(&self.live, &base)?;
            self.live = Listing::new(base);
        }
        let changes = [&self.source, &self.live, &self.stage].map(|listing| {
            let changes = listing.changes.iter();
            changes.map(|(path, record)| (StoredPath(path.clone()), record.as_deref().cloned())).collect()
        });
        let index = self.live.base.index.clone();
        let current = manifest_name(&index);
        let bytes = postcard::to_stdvec(&Checkpoint { index, changes }).map_err(Error::other)?;
        let id = xxh3_64(&bytes);
        store.write(CHECKPOINT, &[&id.to_le_bytes(), &bytes[..]].concat())?;
        for entry in fs::read_dir(&store.work)? {
            let name = entry?.file_name();
            if name.to_string_lossy().starts_with(MANIFEST_PREFIX) && name != *current {
                remove(&store.work.join(name))?;
            }
        }
        Ok(id)
    }

    /// Reads the published tree and the stage completely, and creates the source tree if there is none.
    pub fn scan_published(&mut self, store: &mut Store) -> Result<()> {
        let before = self.live.clone();
        self.live.scan(&store.live)?;
        self.handle_damage(store, &before)?;
        if self.live.changes.len() > MAX_CHANGES {
            (self.source, self.stage) = (self.live.clone(), self.live.clone());
            self.save(store)?;
        }
        if !store.source.try_exists()? {
            // An earlier release kept an unfinished first download in the stage.
            if !store.live.try_exists()? && store.stage.try_exists()? {
                fs::rename(&store.stage, &store.source)?;
            }
            let seed = store.scratch.join("seed");
            materialize(&seed, &Listing::default(), &self.live, &[&store.live])?;
            if !store.source.try_exists()? {
                fs::rename(seed, &store.source)?;
            }
        }
        match store.stage.try_exists()? {
            true => self.stage.scan(&store.stage),
            false => Ok(()),
        }
    }

    /// Reads only the paths that can have changed since a trusted checkpoint, as superseded files expire.
    pub fn refresh_published(&mut self, store: &mut Store) -> Result<()> {
        self.refresh_shared(store, &self.live.differences(&self.source)?)
    }

    /// Notices the published files that rsync has made private through their links in the source tree.
    pub fn refresh_private(&mut self, store: &mut Store) -> Result<()> {
        let mut paths = BTreeSet::new();
        for (path, record) in &self.source.changes {
            if record.as_ref().is_some_and(|record| !record.is_public()) && self.live.contains(path)? {
                paths.insert(path.clone());
            }
        }
        self.refresh_shared(store, &paths)
    }

    fn refresh_shared(&mut self, store: &mut Store, paths: &BTreeSet<Key>) -> Result<()> {
        let before = self.live.clone();
        self.live.refresh(&store.live, paths)?;
        self.handle_damage(store, &before)?;
        match store.stage.try_exists()? {
            true => self.stage.refresh(&store.stage, paths),
            false => Ok(()),
        }
    }

    /// The published manifest, if [`Self::live`] is known to match it.
    pub fn manifest<'a>(&self, store: &'a Store) -> Option<&'a Published> {
        let is_known = self.is_current && !store.state.is_damaged;
        store.manifest().filter(|_| is_known)
    }

    /// Deletes files and links, and the new directories that this empties.
    pub fn remove_from_source(&mut self, store: &Store, paths: &BTreeSet<Key>) -> Result<()> {
        for path in paths {
            if !self.source.is_dir(path)? {
                remove_with_empty_parents(&store.source, path, &store.live)?;
            }
        }
        self.refresh_source(store, paths)
    }

    pub fn scan_source(&mut self, store: &Store) -> Result<()> {
        self.source.scan(&store.source)?;
        self.hashes.fill(&mut self.source, &store.source)
    }

    pub fn refresh_source<'a>(
        &mut self,
        store: &Store,
        paths: impl IntoIterator<Item = &'a Key>,
    ) -> Result<()> {
        self.source.refresh(&store.source, paths)?;
        self.hashes.fill(&mut self.source, &store.source)
    }

    /// Builds `listing` in the stage, and exchanges that with the published tree.
    pub fn publish(&mut self, store: &mut Store, listing: Listing, tree: Tree) -> Result<()> {
        store.retire_stage()?;
        if !store.stage.try_exists()? {
            self.stage = Listing::default();
        }
        let origins = [&*store.source, &store.live, &store.generated()];
        materialize(&store.stage, &self.stage, &listing, &origins)?;
        store.publish(tree)?;
        self.stage = std::mem::replace(&mut self.live, listing);
        Ok(())
    }

    /// Updates the replaced tree for use as the next stage, so that it keeps no deleted file on disk.
    pub fn recycle_stage(&mut self, store: &mut Store) -> Result<()> {
        if !is_in_use(&store.stage) {
            if !store.stage.try_exists()? {
                self.stage = Listing::default();
            }
            materialize(&store.stage, &self.stage, &self.live, &[&store.live])?;
            (self.stage, store.state.stage_is_current) = (self.live.clone(), true);
        }
        Ok(())
    }
}

fn manifest_name(index: &Index) -> String {
    format!("{MANIFEST_PREFIX}{:016x}", index.checksum)
}
