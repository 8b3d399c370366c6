//! One project's directories, and crash-safe publication.
//!
//! ```text
//! trees/NAME            the published tree
//! work/NAME/source      a copy of the source, with unpublished downloads; an interrupted sync resumes in it
//! work/NAME/stage       the previously published tree, which the next publication reuses
//! work/NAME/retired/N   a replaced tree that an rsync client is still reading
//! work/NAME/checkpoint  the listings of the first three, as differences from `manifest-HASH`
//! work/NAME/state.json
//! adopted/NAME          a tree from `stead mirror adopt`, until it is published
//! ```
//!
//! The trees share their files through hard links.

use crate::error::NO_SPACE;
use crate::manifest::{is_absent, parents};
use crate::published::Published;
use crate::quiet::Quiet;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Result};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_mirror_fleet::{PendingDeletion, Sample, Selection, SyncError};
use stead_runtime::durable;

/// The description of a verified tree. Its totals exclude superseded files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tree {
    pub generation: u64,
    pub revision: String,
    pub selection: Selection,
    /// The hash of the settings that determine the contents.
    pub settings: u64,
    /// The hash of the filters and the selection.
    pub filters: u64,
    /// The hash of the freshness file or Release files, from before the transfer.
    pub marker: Option<u64>,
    pub bytes: u64,
    pub files: u64,
    pub subtree_bytes: BTreeMap<String, u64>,
    pub samples: Vec<Sample>,
    pub has_indexes: bool,
    /// Files that remain for clients with an older index, and the generation that superseded each.
    pub superseded: BTreeMap<String, u64>,
    /// Files whose mass deletion awaits confirmation. Like superseded ones, they are not part of the revision.
    pub held_deletion: BTreeSet<String>,
    /// The number of files before that deletion.
    pub files_before_deletion: Option<u64>,
    /// The date of the freshness file, or else of the newest file.
    pub content_time: Option<i64>,
    /// The index of each intact repository, and the directory in which a change requires verifying it again.
    pub verified: BTreeMap<String, String>,
    /// The indexes of the repositories that are held back.
    pub held: Vec<String>,
    /// Those of them that had a good copy, and whether that copy is still intact.
    pub held_copies: BTreeMap<String, bool>,
    /// Some of the directories that are not world-readable yet.
    pub embargoed: Vec<String>,
    pub reach: Reach,
    /// Absent if an earlier release saved the state.
    pub manifest: Option<Published>,
}

impl Tree {
    /// Whether a file stays although the upstream has deleted it.
    pub fn retains(&self, path: &Path) -> bool {
        let name = path.to_string_lossy();
        self.superseded.contains_key(&*name) || self.held_deletion.contains(&*name)
    }

    /// Whether damage has destroyed the good copy of a held repository. The upstream cannot replace that copy.
    pub fn has_lost_repository(&self) -> bool {
        self.held_copies.values().any(|is_intact| !is_intact)
    }
}

/// The extent of a copy of subtrees.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// The paths that are copied with their contents.
    pub roots: Vec<String>,
    /// The paths below which the copy has files.
    pub paths: BTreeSet<String>,
    /// Whether no link or index leads out of the roots.
    pub is_self_contained: bool,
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
    pub warnings: Vec<String>,
    /// The listed sizes of the files that the upstream's file list named before the upstream had them.
    pub late_files: BTreeMap<String, u64>,
    /// The files that a file list named as changed, but that the upstream has not changed yet, and since when.
    pub awaited_files: BTreeMap<String, i64>,
    /// The evidence that the upstream has finished its update. Without it, the next sync scans.
    pub quiet: Option<Quiet>,
    /// The hash of the checkpoint, if it describes the files. An earlier release drops it when it saves the state.
    pub checkpoint: Option<u64>,
    /// Whether the stage has the same files as the published tree, and so needs no space of its own.
    pub stage_is_current: bool,
    /// Whether adopted files or a source lacked fractions of seconds. Comparing those replaces every file.
    pub has_whole_seconds: bool,
    /// Whether the published tree differs from its manifest.
    pub is_damaged: bool,
    /// Whether the source tree may have a sibling's wrong files, which rsync would take as up to date.
    pub has_unverified_files: bool,
    /// Whether some hashes come from files that were already on disk. Such a manifest is no vote.
    pub has_adopted_files: bool,
    /// Whether the last sync found that the upstream differs from the published tree.
    #[serde(skip)]
    pub has_found_update: bool,
}

impl State {
    /// Whether the last sync failed for lack of space.
    pub fn lacks_space(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.code == NO_SPACE.code.0)
    }
}

pub struct Store {
    pub live: PathBuf,
    pub work: PathBuf,
    pub source: PathBuf,
    pub stage: PathBuf,
    /// Temporary files, which each attempt clears.
    pub scratch: PathBuf,
    pub state: State,
}

impl Store {
    /// Loads the state. If it is missing or damaged, the next sync rebuilds it from the files.
    pub fn open(root: &Path, name: &str) -> Self {
        let work = root.join("work").join(name);
        let state = read_state(&work).unwrap_or_else(|error| {
            tracing::warn!(project = name, %error, "cannot read the sync state; rebuilding it");
            State::default()
        });
        Self {
            live: root.join("trees").join(name),
            source: work.join("source"),
            stage: work.join("stage"),
            scratch: work.join("scratch"),
            state,
            work,
        }
    }

    pub fn save(&self) -> Result<()> {
        self.write("state.json", &serde_json::to_vec(&self.state)?)
    }

    /// Atomically replaces a file in the work directory.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        durable::replace(&stead_runtime::Mirror::NONE, &self.work.join(name), durable::DEFAULT, bytes)
    }

    /// Replaces the published tree with the stage.
    pub fn publish(&mut self, tree: Tree) -> Result<()> {
        self.record_intent(tree)?;
        self.recover()
    }

    fn record_intent(&mut self, tree: Tree) -> Result<()> {
        self.flush()?;
        self.state.stage_is_current = false;
        self.state.intent = Some((self.stage.metadata()?.ino(), tree));
        self.save()
    }

    pub fn flush(&self) -> Result<()> {
        flush(&self.work)
    }

    /// Completes the recorded publication, if any. Safe to repeat after an interruption at any step.
    pub fn recover(&mut self) -> Result<()> {
        fs::create_dir_all(self.retired())?;
        if !self.live.try_exists()? {
            self.state.tree = None;
        }
        let Some((inode, tree)) = &self.state.intent else {
            return Ok(());
        };
        // An error must keep the intent, or the state could describe the wrong tree.
        let is_new = |path: &Path| match path.metadata() {
            Ok(metadata) => Ok(metadata.ino() == *inode),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        };
        if is_new(&self.stage)? {
            let flags = if self.live.try_exists()? { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
            renameat_with(CWD, &self.stage, CWD, &self.live, flags)?;
        }
        if is_new(&self.live)? {
            durable::sync_parent(&self.live)?;
            self.state.tree = Some(tree.clone());
        }
        self.state.intent = None;
        self.save()
    }

    pub fn generation(&self) -> u64 {
        self.state.tree.as_ref().map_or(0, |tree| tree.generation)
    }

    pub fn manifest(&self) -> Option<&Published> {
        self.state.tree.as_ref()?.manifest.as_ref()
    }

    /// The manifest's date of a `repomd.xml` or of an apt suite's directory.
    pub fn published_date(&self, index: &Path) -> Option<i64> {
        let files = [index.into(), index.join("InRelease"), index.join("Release")];
        let indexes = &self.manifest()?.indexes;
        files.iter().find_map(|file| Some(indexes.get(file)?.0))
    }

    fn retired(&self) -> PathBuf {
        self.work.join("retired")
    }

    /// Sets the stage aside if a client is still reading it, and deletes the trees whose clients have finished.
    pub fn retire_stage(&self) -> Result<()> {
        self.remove_retired(|tree| !is_in_use(tree))?;
        if is_in_use(&self.stage) {
            let target = self.retired().join(self.generation().to_string());
            remove(&target)?;
            fs::rename(&self.stage, target)?;
        }
        Ok(())
    }

    fn remove_retired(&self, is_expired: impl Fn(&Path) -> bool) -> Result<()> {
        for entry in fs::read_dir(self.retired())? {
            let tree = entry?.path();
            if is_expired(&tree) {
                remove(&tree)?;
            }
        }
        Ok(())
    }

    /// Deletes the trees and files that generations up to `generation` replaced. Works on a full disk.
    pub fn expire(&mut self, generation: u64) -> Result<()> {
        let number = |tree: &Path| tree.file_name()?.to_str()?.parse::<u64>().ok();
        self.remove_retired(|tree| !is_in_use(tree) || number(tree) <= Some(generation))?;
        self.recover()?;
        if !self.state.stage_is_current && generation >= self.generation() {
            remove(&self.stage)?;
        }
        if let Some(tree) = &mut self.state.tree {
            for (path, _) in tree.superseded.iter().filter(|(_, since)| **since <= generation) {
                for root in [&self.live, &self.stage] {
                    remove_with_empty_parents(root, path.as_ref(), &self.source)?;
                }
            }
            tree.superseded.retain(|_, since| *since > generation);
        }
        self.save()
    }

    /// Holds the downloads that an earlier release did not publish, until a sync has linked them.
    pub fn embargoed(&self) -> PathBuf {
        self.work.join("embargoed")
    }

    /// Holds an interrupted download. Resuming it needs space for a second copy.
    pub fn partial(&self) -> PathBuf {
        self.work.join("partial")
    }

    /// Holds the files that this node adds to the tree.
    pub fn generated(&self) -> PathBuf {
        self.scratch.join("generated")
    }

    /// The upstream's file list as of the last update.
    pub fn file_list(&self) -> PathBuf {
        self.work.join("file-list")
    }

    /// Frees the space of interrupted downloads.
    pub fn discard_unfinished(&mut self) -> Result<()> {
        self.state.checkpoint = None;
        // A killed rsync leaves `.NAME.XXXXXX`. Its `--temp-dir` would collect those, but makes downloads much slower.
        for entry in walkdir::WalkDir::new(&self.source).into_iter().flatten() {
            if let [b'.', .., b'.', _, _, _, _, _, _] = entry.file_name().as_encoded_bytes()
                && entry.metadata().is_ok_and(|file| file.is_file() && file.nlink() == 1)
            {
                remove(entry.path())?;
            }
        }
        remove(&self.scratch).and_then(|()| remove(&self.partial()))
    }

    /// Frees the space of unpublished downloads.
    pub fn discard_downloads(&mut self) -> Result<()> {
        self.state.checkpoint = None;
        // With a recorded intent, recovery relies on the stage being complete.
        if self.state.intent.is_none() {
            remove(&self.stage)?;
        }
        let paths = [&self.source, &self.scratch, &self.embargoed(), &self.partial()];
        paths.into_iter().try_for_each(|path| remove(path))
    }

    /// Deletes the project. The tree disappears atomically.
    pub fn delete(&mut self) -> Result<()> {
        self.state = State::default();
        remove(&self.work)?;
        if self.live.try_exists()? {
            fs::rename(&self.live, &self.work)?;
        }
        remove(&self.work)
    }
}

fn read_state(work: &Path) -> Result<State> {
    match fs::read(work.join("state.json")) {
        Ok(json) => Ok(serde_json::from_slice(&json)?),
        Err(error) if is_absent(&error) => Ok(State::default()),
        Err(error) => Err(error),
    }
}

/// The place where an adopted tree waits.
pub fn adopted(root: &Path, name: &str) -> PathBuf {
    root.join("adopted").join(name)
}

/// Whether an rsync session is reading a tree. Each holds a shared lock on it.
pub fn is_in_use(tree: &Path) -> bool {
    match File::open(tree) {
        Ok(directory) => directory.try_lock().is_err(),
        Err(error) if is_absent(&error) => false,
        Err(error) => {
            tracing::warn!(?tree, %error, "cannot check a tree for readers; assuming that it is in use");
            true
        }
    }
}

/// Makes new files durable. One flush of the file system costs far less than one fsync per file.
pub fn flush(directory: &Path) -> Result<()> {
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(File::open(directory)?)?;
    #[cfg(not(target_os = "linux"))]
    File::open(directory).map(|_| rustix::fs::sync())?;
    Ok(())
}

/// Removes a file, link or directory tree, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match path.symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if is_absent(&error) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Removes a file, and the empty directories above it that `source` lacks too.
pub fn remove_with_empty_parents(root: &Path, path: &Path, source: &Path) -> Result<()> {
    // In an earlier tree, the path may lead through a link to another file.
    if parents(path).any(|parent| !root.join(parent).symlink_metadata().is_ok_and(|found| found.is_dir())) {
        return Ok(());
    }
    remove(&root.join(path))?;
    for parent in parents(path).take_while(|parent| !source.join(parent).exists()) {
        // Fails unless the directory is empty.
        let _ = fs::remove_dir(root.join(parent));
    }
    Ok(())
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
        Tree { generation, ..Tree::default() }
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
        let steps: [fn(&mut Store); 3] = [
            |store| drop(stage(store, 2)),
            |store| store.record_intent(stage(store, 2)).unwrap(),
            |store| renameat_with(CWD, &store.stage, CWD, &store.live, RenameFlags::EXCHANGE).unwrap(),
        ];
        for (completed, expected) in [(1, 1), (2, 2), (3, 2)] {
            let (root, mut store) = published();
            steps[..completed].iter().for_each(|step| step(&mut store));
            let mut store = Store::open(root.path(), "demo");
            store.recover().unwrap();
            assert_eq!(store.generation(), expected);
            assert_eq!(fs::read_to_string(store.live.join("index")).unwrap(), expected.to_string());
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
            assert_eq!(store.stage.exists(), retained);
            assert!(store.live.join("index").exists());
        }
    }

    #[test]
    fn a_publication_survives_an_unreadable_stage() {
        let (root, mut store) = published();
        store.record_intent(stage(&store, 2)).unwrap();
        let moved = root.path().join("moved");
        fs::rename(&store.stage, &moved).unwrap();
        // A link to itself causes an error even for root.
        std::os::unix::fs::symlink(&store.stage, &store.stage).unwrap();
        assert!(store.recover().is_err());

        fs::remove_file(&store.stage).unwrap();
        fs::rename(&moved, &store.stage).unwrap();
        store.recover().unwrap();
        assert_eq!(store.generation(), 2);
    }
}
