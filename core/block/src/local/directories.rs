//! The status, failure and draining of block directories.

use super::dirs::{self, Dir, Directory, DirectoryState};
use super::register::{MARKER, REGISTER, Register};
use super::{Inner, PackStore};
use crate::BlockError;
use crate::pack::Pack;
use crate::pack::file::{remove_retired, sync_dir};
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl PackStore {
    /// All block directories: the primary one first, and offline ones last.
    pub fn directories(&self) -> Vec<Directory> {
        let inner = &self.0;
        let mut packs: HashMap<_, (u64, u64)> = HashMap::new();
        for pack in inner.open_packs() {
            let (count, bytes) = packs.entry(pack.dir().to_owned()).or_default();
            *count += 1;
            *bytes += inner.reported_len(&pack);
        }
        let there = inner.dirs.all.iter().map(|dir| {
            let (packs, bytes) = packs.get(&dir.path).copied().unwrap_or_default();
            // Measure before reading the state, because this call may detect a stall.
            let free = dir.free();
            let total = dir.total();
            Directory { path: dir.path.clone(), state: dir.reported_state(), packs, bytes, free, total }
        });
        let away = inner.dirs.away.iter().map(|away| Directory::away(&away.path));
        there.chain(away).collect()
    }

    /// The total size of the mounted file systems of `packs` and `more`, each counted once. The store need not be
    /// open.
    pub fn capacity(packs: &Path, more: &[PathBuf]) -> u64 {
        dirs::capacity(packs, more)
    }

    /// Whether an upload of this size fits on all disks together, outside their reserves.
    pub(super) fn fits_on_disks(&self, bytes: u64) -> bool {
        let (dirs, space) = (&self.0.dirs.all, &self.0.space);
        let usable = dirs.iter().filter(|dir| dir.state() == DirectoryState::InUse);
        let disks = dirs::one_per_device(usable.map(|dir| (dir.device, dir)));
        let free = disks.iter().map(|dir| dir.free().saturating_sub(space.reserve()));
        // The data directory's disk must still take the event.
        space.admits(bytes) || space.admits(0) && disks.len() > 1 && free.sum::<u64>() >= bytes
    }

    /// Free and total bytes of the file systems that packs are in, each counted once.
    pub(super) fn disk_space(&self) -> (u64, u64) {
        let usable = |dir: &&Dir| dir.state() == DirectoryState::InUse;
        let dirs = self.0.dirs.all.iter().filter(usable);
        let once = dirs::one_per_device(dirs.map(|dir| (dir.device, dir)));
        let free = once.iter().map(|dir| dir.free()).sum();
        let total = once.iter().map(|dir| dir.total()).sum();
        (free, total)
    }
}

/// The result of draining a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainReport {
    /// The number of packs whose blocks were moved.
    pub moved: u64,
    /// Bytes that were copied.
    pub bytes: u64,
    /// The number of packs that stay because they have unreadable blocks. A scrub lists those.
    pub stuck: u64,
}

impl PackStore {
    /// Moves all blocks out of an extra directory, and stops writing to it, so that its disk can be removed.
    /// `progress` receives the finished and total numbers of packs. If the other directories fill up, it stops early
    /// and keeps its progress. Blocking; it never runs concurrently with GC.
    pub fn empty_directory(
        &self,
        path: &Path,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<DrainReport, BlockError> {
        let inner = &self.0;
        let _one = inner.maintenance.lock();
        let refused = |why: &str| BlockError::Directory { path: path.to_owned(), why: why.to_owned() };
        let at = inner.dirs.all.iter().position(|dir| dir.path == path);
        let is_offline = match at {
            Some(at) => inner.dirs.all[at].reported_state() == DirectoryState::Failed,
            None => inner.dirs.away.iter().any(|dir| dir.path == path),
        };
        if is_offline {
            return Err(refused("its disk is offline, so its blocks cannot be moved"));
        }
        let at = at.ok_or_else(|| refused("it is not a block directory of this node"))?;
        if at == 0 {
            return Err(refused("it is the primary block directory, which cannot be emptied"));
        }
        let dir = &inner.dirs.all[at];
        dir.set_draining(true);
        let emptied = inner.empty(at, &mut progress);
        match &emptied {
            Ok(DrainReport { stuck: 0, .. }) => inner.leave(dir)?,
            _ => dir.set_draining(false),
        }
        emptied
    }
}

impl Inner {
    fn empty(&self, at: usize, progress: &mut dyn FnMut(u64, u64)) -> Result<DrainReport, BlockError> {
        let all: Vec<Arc<Pack>> = self.packs.read().values().cloned().collect();
        let mut packs: Vec<_> =
            all.into_iter().filter(|pack| self.extra_directory(pack) == Some(at)).collect();
        packs.sort_unstable_by_key(|pack| pack.number());
        let mut emptied = DrainReport::default();
        for (done, pack) in packs.iter().enumerate() {
            progress(done as u64, packs.len() as u64);
            if !self.dirs.admits(pack.len()?, &self.space) {
                return Err(BlockError::Full);
            }
            match self.move_pack(pack.number())? {
                Some(moved) => {
                    emptied.moved += 1;
                    emptied.bytes += moved.copied;
                    // Only when the index on disk does not name it any more.
                    self.flush()?;
                    remove_retired(&moved.dir, pack.number())?;
                }
                None => emptied.stuck += 1,
            }
        }
        progress(packs.len() as u64, packs.len() as u64);
        Ok(emptied)
    }

    /// Unregisters an empty directory, so that a later start does not report it missing.
    fn leave(&self, dir: &Dir) -> Result<(), BlockError> {
        let path = self.dirs.all[0].path.join(REGISTER);
        if let Some(mut register) = Register::read(&path)? {
            register.leave(dir.slot);
            register.write(&path, &self.options.mirror)?;
        }
        let marker = dir.path.join(MARKER);
        std::fs::remove_file(&marker)
            .map_err(|e| BlockError::io(format!("removing {}", marker.display()), e))?;
        sync_dir(&dir.path)
    }

    /// The index of a pack's directory, unless that is the primary one.
    pub(super) fn extra_directory(&self, pack: &Pack) -> Option<usize> {
        let all = self.dirs.all.iter();
        all.skip(1).position(|dir| dir.path == pack.dir()).map(|at| at + 1)
    }

    /// Runs a call on a pack through [`Dir::query`]. Fails only if the pack's directory is stalled.
    pub(super) fn query_pack<T: Send + 'static>(
        &self,
        pack: &Arc<Pack>,
        call: impl FnOnce(&Pack) -> T + Send + 'static,
    ) -> Result<T, BlockError> {
        let Some(at) = self.extra_directory(pack) else {
            return Ok(call(pack));
        };
        let pack = pack.clone();
        self.dirs.all[at].query(move || call(&pack))
    }

    /// A pack's length for statistics. It never waits for an extra directory.
    pub(super) fn reported_len(&self, pack: &Pack) -> u64 {
        match self.extra_directory(pack) {
            Some(_) => pack.expected_len(),
            None => pack.len().unwrap_or(0),
        }
    }

    /// Disables a directory whose disk failed. Its blocks count as missing, and [`Self::check_no_loss_since`] fails the
    /// writes that were in progress.
    pub(super) fn lose_directory(&self, at: usize, error: &BlockError) {
        let dir = &self.dirs.all[at];
        if !dir.fail() {
            return;
        }
        tracing::error!(path = %dir.path.display(), %error, "a block directory failed and is disabled until the next start");
        let packs: Vec<Arc<Pack>> = self.packs.read().values().cloned().collect();
        for pack in packs.iter().filter(|pack| self.extra_directory(pack) == Some(at)) {
            self.close_pack(pack.number());
            self.packs.write().remove(&pack.number());
        }
        // Count the loss last, so that a writer that reads the new count no longer finds the directory's blocks.
        self.losses.fetch_add(1, Ordering::AcqRel);
    }

    /// Fails if a directory was lost since the count was `losses`, because it may have held the caller's writes.
    pub(super) fn check_no_loss_since(&self, losses: u64) -> Result<(), BlockError> {
        if self.losses.load(Ordering::Acquire) == losses {
            return Ok(());
        }
        let why = "a disk failed during the write; nothing was stored, try again";
        Err(BlockError::io("storing blocks", io::Error::other(why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::Backend;
    use crate::key::Key;
    use crate::local::append::Size;
    use crate::{Block, BlockStore, LocalOptions};
    use bytes::Bytes;
    use std::time::Duration;
    use stead_runtime::owner::Owner;
    use stead_runtime::{Rng, Space};

    fn block(seed: u64) -> Block {
        let mut bytes = vec![0; 2_000];
        Rng::seeded(seed).fill(&mut bytes);
        Block::raw(Bytes::from(bytes))
    }

    fn readable(store: &BlockStore, blocks: &[Block]) -> usize {
        let whole = |block: &&Block| store.read(&block.cid).is_ok_and(|bytes| bytes == block.bytes);
        blocks.iter().filter(whole).count()
    }

    #[test]
    fn a_stalled_directory_gets_no_blocks_and_loses_none() {
        let root = tempfile::tempdir().unwrap();
        let options = LocalOptions { more: vec![root.path().join("extra")], ..LocalOptions::default() };
        let packs = root.path().join("blocks");
        let state = root.path().join("state");
        let mut store = PackStore::open(&packs, &state, options, Space::new(root.path(), 0)).unwrap();
        let owner = Owner::new(Duration::from_secs(2));
        Arc::get_mut(&mut store.0).unwrap().dirs.all[1].owner = Some(owner.clone());
        let put = |size: Size, seed: u64| {
            let block = block(seed);
            let key = Key::of(&block.cid).unwrap();
            store.0.append(size, &[(key, block.bytes)], 0).unwrap();
            store.0.sync().unwrap();
            key
        };
        let key = put(Size::Into(1), 0);
        let bytes = store.directories()[1].bytes;

        let (release, released) = std::sync::mpsc::channel::<()>();
        assert!(owner.submit(move || released.recv()).wait().is_err());
        assert_eq!(store.directories()[1].state, DirectoryState::Failed);
        assert!(matches!(store.0.flush(), Err(BlockError::Directory { .. })));
        put(Size::Small, 1);
        for seed in 2..20 {
            put(Size::Large, seed);
        }
        assert_eq!(store.directories()[1].bytes, bytes);
        assert!(store.head(&key).unwrap().is_some());
        assert!(store.check_packs().is_empty());
        assert!(store.unlinked_packs().is_empty());
        assert_eq!(store.fault_count(), 0);

        drop(release);
        while owner.is_stalled() {
            std::thread::yield_now();
        }
        assert_eq!(store.directories()[1].state, DirectoryState::InUse);
        store.0.flush().unwrap();
        assert_eq!(store.0.read(&key).unwrap(), block(0).bytes);
    }

    #[test]
    fn who_wrote_before_a_disk_failed_is_told_and_all_others_go_on() {
        let root = tempfile::tempdir().unwrap();
        let options = LocalOptions {
            more: vec![root.path().join("one"), root.path().join("two")],
            ..LocalOptions::default()
        };
        let (packs, state) = (root.path().join("blocks"), root.path().join("state"));
        let open = || BlockStore::open(&packs, &state, options.clone(), Space::new(root.path(), 0)).unwrap();
        let store = open();
        let (first, second): (Vec<_>, Vec<_>) =
            ((0..100).map(block).collect(), (100..200).map(block).collect());
        let put = |store: &BlockStore, blocks: &[Block]| {
            let mut writer = store.writer();
            blocks.iter().for_each(|block| writer.write_blocking(block).unwrap());
            writer
        };
        drop(put(&store, &first).finish_blocking().unwrap());
        let unfinished = put(&store, &second);
        let broken = BlockError::io("writing", io::ErrorKind::Other.into());
        store.packs().unwrap().0.lose_directory(1, &broken);
        assert!(unfinished.finish_blocking().is_err());
        assert_eq!(store.directories()[1].state, DirectoryState::Failed);
        let left = readable(&store, &first);
        assert!(left > 0 && left < first.len());
        // A second put stores the lost blocks again, and avoids the failed disk.
        drop(put(&store, &first).finish_blocking().unwrap());
        drop(put(&store, &second).finish_blocking().unwrap());
        assert_eq!(readable(&store, &first) + readable(&store, &second), 200);
        assert_eq!(store.directories()[1].packs, 0);
        store.close().unwrap();
        drop(store);
        // At the next start the disk is tried again.
        let store = open();
        assert_eq!(store.directories()[1].state, DirectoryState::InUse);
        assert_eq!(readable(&store, &first) + readable(&store, &second), 200);
    }
}
