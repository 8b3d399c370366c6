//! One project's directories, and crash-safe publication.
//!
//! ```text
//! trees/NAME            the published tree
//! work/NAME/stage       the next tree; kept after a failure, so that the next sync resumes
//! work/NAME/retired/N   the tree that generation N replaced, until its grace period ends
//! work/NAME/state.json
//! ```

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Result, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_mirror_fleet::{PendingDeletion, Sample, Selection, SyncError};

/// The description of a verified tree. Its totals exclude superseded files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tree {
    pub generation: u64,
    pub revision: String,
    pub selection: Selection,
    /// The hash of the settings that determine the contents.
    pub settings: u64,
    /// The hash of the freshness file or Release files, from before the transfer.
    pub marker: Option<u64>,
    pub bytes: u64,
    pub files: u64,
    pub subtree_bytes: BTreeMap<String, u64>,
    pub samples: Vec<Sample>,
    pub has_indexes: bool,
    /// Files that remain for clients with an older index, and the generation that superseded each.
    pub superseded: BTreeMap<String, u64>,
}

/// The contents of `state.json`. Times are Unix seconds.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub tree: Option<Tree>,
    /// A publication in progress, and the inode of its directory.
    intent: Option<(u64, Tree)>,
    pub succeeded_at: Option<i64>,
    pub full_sync_at: i64,
    pub completed_request: u64,
    pub error: Option<SyncError>,
    pub pending_deletion: Option<PendingDeletion>,
}

pub struct Store {
    pub live: PathBuf,
    pub work: PathBuf,
    pub stage: PathBuf,
    /// Temporary files, which each attempt clears.
    pub scratch: PathBuf,
    pub state: State,
}

impl Store {
    /// Loads the state. If it is missing or damaged, the next sync rebuilds it from the files.
    pub fn open(root: &Path, name: &str) -> Self {
        let work = root.join("work").join(name);
        let json = fs::read(work.join("state.json")).unwrap_or_default();
        Self {
            live: root.join("trees").join(name),
            stage: work.join("stage"),
            scratch: work.join("scratch"),
            state: serde_json::from_slice(&json).unwrap_or_default(),
            work,
        }
    }

    pub fn save(&self) -> Result<()> {
        self.write("state.json", &serde_json::to_vec(&self.state)?)
    }

    /// Atomically replaces a file in the work directory.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let temporary = self.work.join("new");
        let mut file = File::create(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(temporary, self.work.join(name))?;
        File::open(&self.work)?.sync_all()
    }

    /// Replaces the published tree with the stage.
    pub fn publish(&mut self, tree: Tree) -> Result<()> {
        self.record_intent(tree)?;
        self.recover()
    }

    fn record_intent(&mut self, tree: Tree) -> Result<()> {
        self.flush()?;
        self.state.intent = Some((self.stage.metadata()?.ino(), tree));
        self.save()
    }

    /// Makes the stage durable. One flush of the file system costs far less than one fsync per file.
    pub fn flush(&self) -> Result<()> {
        #[cfg(target_os = "linux")]
        rustix::fs::syncfs(File::open(&self.work)?)?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::sync();
        Ok(())
    }

    /// Completes the recorded publication, if any. Safe to repeat after an interruption at any step.
    pub fn recover(&mut self) -> Result<()> {
        let retired = self.work.join("retired");
        fs::create_dir_all(&retired)?;
        if !self.live.exists() {
            self.state.tree = None;
        }
        let Some((inode, tree)) = &self.state.intent else {
            return Ok(());
        };
        let is_new = |path: &Path| path.metadata().is_ok_and(|metadata| metadata.ino() == *inode);
        if is_new(&self.stage) {
            let flags = if self.live.exists() {
                RenameFlags::EXCHANGE
            } else {
                RenameFlags::empty()
            };
            renameat_with(CWD, &self.stage, CWD, &self.live, flags)?;
        }
        if is_new(&self.live) {
            File::open(self.live.join(".."))?.sync_all()?;
            if self.stage.exists() {
                let target = retired.join(tree.generation.to_string());
                remove(&target)?;
                fs::rename(&self.stage, target)?;
            }
            self.state.tree = Some(tree.clone());
        }
        self.state.intent = None;
        self.save()
    }

    pub fn generation(&self) -> u64 {
        self.state.tree.as_ref().map_or(0, |tree| tree.generation)
    }

    /// Deletes the trees and files that generations up to `generation` replaced.
    pub fn expire(&mut self, generation: u64) -> Result<()> {
        let retained = generation + 1..=self.generation();
        for entry in fs::read_dir(self.work.join("retired"))? {
            let entry = entry?;
            if !entry
                .file_name()
                .to_string_lossy()
                .parse()
                .is_ok_and(|number: u64| retained.contains(&number))
            {
                remove(&entry.path())?;
            }
        }
        self.recover()?;
        if let Some(tree) = &mut self.state.tree {
            for (path, _) in tree.superseded.iter().filter(|(_, since)| **since <= generation) {
                remove(&self.live.join(path))?;
                for parent in Path::new(path).ancestors().skip(1) {
                    // Fails unless the directory is empty.
                    let _ = fs::remove_dir(self.live.join(parent));
                }
            }
            tree.superseded.retain(|_, since| *since > generation);
        }
        self.save()
    }

    /// Holds the downloads that must not be published yet.
    pub fn embargoed(&self) -> PathBuf {
        self.work.join("embargoed")
    }

    /// Frees the space of unpublished downloads.
    pub fn discard_stage(&self) -> Result<()> {
        // With a recorded intent, recovery relies on the stage being complete.
        if self.state.intent.is_none() {
            remove(&self.stage)?;
        }
        remove(&self.scratch)?;
        remove(&self.embargoed())?;
        remove(&self.work.join("partial"))
    }

    /// Deletes the project. The tree disappears atomically.
    pub fn delete(&mut self) -> Result<()> {
        self.state = State::default();
        remove(&self.work)?;
        if self.live.exists() {
            fs::rename(&self.live, &self.work)?;
        }
        remove(&self.work)
    }
}

/// Removes a file, link or directory tree, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match path.symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates a directory that an unprivileged rsync daemon can read, whatever the umask.
pub fn create_public_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

/// Creates a hard link at `root/path`, and its parent directories. Never follows a symbolic link below `root`.
pub fn link(source: &Path, root: &Path, path: &str) -> Result<()> {
    for (end, _) in path.match_indices('/') {
        let parent = root.join(&path[..end]);
        match parent.symlink_metadata() {
            Ok(metadata) if metadata.is_dir() => {}
            Ok(_) => return Err(ErrorKind::NotADirectory.into()),
            Err(_) => create_public_dir(&parent)?,
        }
    }
    fs::hard_link(source, root.join(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stage(store: &Store, generation: u64) -> Tree {
        fs::create_dir_all(&store.stage).unwrap();
        fs::write(store.stage.join("index"), generation.to_string()).unwrap();
        Tree {
            generation,
            ..Tree::default()
        }
    }

    fn published() -> (tempfile::TempDir, Store) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("trees")).unwrap();
        let mut store = Store::open(root.path(), "demo");
        store.publish(stage(&store, 1)).unwrap();
        (root, store)
    }

    #[test]
    fn state_matches_the_tree_after_a_crash_at_every_step() {
        let steps: [fn(&mut Store); 4] = [
            |store| drop(stage(store, 2)),
            |store| store.record_intent(stage(store, 2)).unwrap(),
            |store| renameat_with(CWD, &store.stage, CWD, &store.live, RenameFlags::EXCHANGE).unwrap(),
            |store| fs::rename(&store.stage, store.work.join("retired/2")).unwrap(),
        ];
        for (completed, expected) in [(1, 1), (2, 2), (3, 2), (4, 2)] {
            let (root, mut store) = published();
            steps[..completed].iter().for_each(|step| step(&mut store));
            let mut store = Store::open(root.path(), "demo");
            store.recover().unwrap();
            assert_eq!(store.generation(), expected);
            assert_eq!(
                fs::read_to_string(store.live.join("index")).unwrap(),
                expected.to_string()
            );
            assert_eq!(store.work.join("retired/2/index").exists(), expected == 2);
        }
    }

    #[test]
    fn superseded_files_expire_with_their_generation() {
        let (_root, mut store) = published();
        let mut tree = stage(&store, 2);
        link(&store.live.join("index"), &store.stage, "pool/a/old.deb").unwrap();
        tree.superseded.insert("pool/a/old.deb".into(), 2);
        store.publish(tree).unwrap();
        for (generation, retained) in [(1, true), (2, false)] {
            store.expire(generation).unwrap();
            assert_eq!(store.live.join("pool").exists(), retained);
            assert_eq!(store.work.join("retired/2").exists(), retained);
            assert!(store.live.join("index").exists());
        }
    }
}
