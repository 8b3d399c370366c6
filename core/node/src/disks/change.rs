//! Adds, replaces and removes disks. Every step can be repeated after an interruption.

use super::Disks;
use super::copies::delete_copies;
use super::guard::{CheckReferences, require_drained};
use super::member::Member;
use super::register::{BLOCKS, COPIES, Entry, Label, ROOT};
use super::request::{Addition, Change, random_id};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_block::{Pass, Pool, Repair};
use stead_client::wire::ChangeDisks;
use stead_module::{Failure, codes};
use stead_runtime::durable::sync_parent;

pub(super) fn stopping() -> Failure {
    Failure::new(codes::UNAVAILABLE, "the node is stopping").next("start it and repeat the command")
}

fn failed(error: io::Error) -> Failure {
    Failure::io("cannot change the disks", &error)
}

impl Disks {
    /// Changes the disks of a running node, and returns after the rebuild. See [`Pool::repair`] for `proceed`.
    pub fn change(
        self: &Arc<Self>,
        request: &ChangeDisks,
        check_references: CheckReferences<'_>,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<(), Failure> {
        let pool = self.require_pool()?;
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let _repairing = self.repairing.lock();
        self.waiting.fetch_sub(1, Ordering::SeqCst);
        if !proceed(0, 0) {
            return Err(stopping());
        }

        for path in &request.add {
            super::migrate::convert_returned(self, Path::new(path))?;
        }
        self.refresh();
        let change = self.validate(request)?;
        if !change.force {
            let new = change.add.iter().filter(|new| new.needs_label);
            new.map(|new| &new.path).try_for_each(|path| self.refuse_root(path))?;
        }

        let gives_up_copies = change.remove.is_some() || change.parity < change.previous_parity;
        if gives_up_copies && !change.force {
            self.verify_remaining(&pool, &change, check_references, proceed)?;
        }

        let result = self.apply(&pool, &change, proceed);
        if let Some(disk) = change.remove.and_then(|old| old.disk()) {
            let _upkeep = self.upkeep.lock();
            disk.set_draining(false);
            self.configure(&pool);
        }

        // The response shows the new sizes.
        self.refresh();
        self.require_protection(&pool, result?)
    }

    /// Adds disks to a node that does not run yet, and raises its parity to `parity`. It can be repeated.
    ///
    /// It moves no blocks, and leaves the copies of the data directory to the next [`Self::start`].
    pub(crate) fn add_offline(self: &Arc<Self>, paths: &[PathBuf], parity: u8) -> Result<(), Failure> {
        let pool = self.require_pool()?;
        let sets_parity = !self.is_active() || parity > self.register.lock().parity;
        let request = ChangeDisks {
            add: paths.iter().map(|path| path.display().to_string()).collect(),
            parity: sets_parity.then_some(parity),
            ..ChangeDisks::default()
        };
        let change = self.validate(&request)?;

        let _upkeep = self.upkeep.lock();
        self.register_change(&pool, &change, false).map_err(failed)?;
        self.require_open(&change).map_err(failed)
    }

    fn require_pool(&self) -> Result<Arc<Pool>, Failure> {
        self.pool().ok_or_else(|| Failure::usage("a node with a custom backend has no disks"))
    }

    /// Returns the last repair pass.
    fn apply(
        self: &Arc<Self>,
        pool: &Pool,
        change: &Change,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<Pass, Failure> {
        self.begin(pool, change).map_err(failed)?;

        if let Some(old) = change.remove.as_ref().filter(|_| !change.is_offline) {
            let pass = self.rebuild(pool, Repair::Protect, proceed)?.ok_or_else(stopping)?;
            let is_drained = match require_drained(pool, old, pass) {
                Ok(()) => true,
                Err(failure) if change.force => {
                    tracing::warn!(reason = failure.message, "removing a disk by force");
                    false
                }
                Err(failure) => {
                    // Background repair restores the pieces that a lower parity has removed.
                    self.commit(|register| register.parity = change.previous_parity).map_err(failed)?;
                    return Err(failure);
                }
            };
            self.finish_removal(pool, old, is_drained && pass.unreadable == 0).map_err(failed)?;
        }

        self.rebuild(pool, Repair::Rebalance, proceed)?.ok_or_else(stopping)
    }

    fn begin(self: &Arc<Self>, pool: &Pool, change: &Change) -> io::Result<()> {
        let mut is_copying = self.upkeep.lock();
        self.register_change(pool, change, true)?;

        for member in self.members() {
            member.live.lock().last_copy_attempt = None;
        }
        *is_copying = true;
        self.keep_copies();
        self.require_open(change)
    }

    /// Labels, registers and opens the new disks, and starts to drain the old one. The caller holds `upkeep`.
    fn register_change(&self, pool: &Pool, change: &Change, is_running: bool) -> io::Result<()> {
        for new in change.add.iter().filter(|new| new.needs_label) {
            self.prepare(new)?;
        }

        // A disk that cannot be read has nothing to move. Its files stay, so it can be added again.
        let offline = change.remove.as_ref().filter(|_| change.is_offline);
        let inode = self.data.metadata()?.ino();
        self.commit(|register| {
            if register.pool.is_empty() {
                register.pool = random_id();
            }
            register.inode = inode;
            register.running |= is_running;
            register.parity = change.parity;
            if let Some(old) = offline {
                register.forgotten = Some(old.path.clone());
                register.disks.retain(|entry| entry.id != old.id);
            }
            register.system_directories.retain(|path| Some(path) != change.remove_directory.as_ref());
            for Addition { id, path, .. } in &change.add {
                // Its disk may be mounted by now.
                register.system_directories.retain(|directory| directory != path);
                match register.disks.iter_mut().find(|entry| entry.id == *id) {
                    Some(entry) => entry.path = path.clone(),
                    None => {
                        register.disks.push(Entry { id: id.clone(), path: path.clone(), ..Entry::default() })
                    }
                }
            }
        })?;
        crate::directory::require_pool_support(&self.data, &self.mirror)?;

        if let Some(old) = offline {
            self.forget(pool, old);
        }
        for new in &change.add {
            let known = self.members().into_iter().find(|member| member.id == new.id);
            if known.as_ref().is_some_and(|member| member.is_in_use()) {
                continue;
            }
            if let Some(member) = known {
                member.close("it is being opened again");
                self.members.lock().retain(|member| member.id != new.id);
                self.configure(pool);
            }
            self.members.lock().push(Member::new(&new.id, &new.path));
        }
        self.probe(pool, false);
        self.record(|_| {});

        if let Some(disk) = change.remove.as_ref().and_then(|old| old.disk()) {
            disk.set_draining(true);
        }
        self.configure(pool);
        self.active.send_replace(true);
        Ok(())
    }

    fn require_open(&self, change: &Change) -> io::Result<()> {
        let mut added =
            self.members().into_iter().filter(|member| change.add.iter().any(|new| new.id == member.id));
        let problem =
            added.find_map(|member| Some(format!("{}: {}", member.path.display(), member.state().1?)));
        problem.map_or(Ok(()), |problem| Err(io::Error::other(problem)))
    }

    fn prepare(&self, new: &Addition) -> io::Result<()> {
        let label = Label { id: new.id.clone(), register: self.register.lock().clone() };
        Member::new(&new.id, &new.path).run(move |disk| {
            let root = disk.join(ROOT);
            for name in [BLOCKS, COPIES] {
                DirBuilder::new().recursive(true).mode(0o700).create(root.join(name))?;
            }
            sync_parent(&root)?;
            label.write(disk)
        })
    }

    /// The disk keeps its files unless `is_redundant`, so that it can be added again.
    fn finish_removal(&self, pool: &Pool, old: &Member, is_redundant: bool) -> io::Result<()> {
        let upkeep = self.upkeep.lock();
        let has_last_copy = old.has_copy();
        self.commit(|register| {
            register.forgotten = Some(old.path.clone());
            register.disks.retain(|entry| entry.id != old.id);
        })?;
        self.forget(pool, old);
        self.configure(pool);
        drop(upkeep);

        if !has_last_copy {
            delete_copies(old, 0);
        }
        let path = old.path.display();
        if !is_redundant {
            tracing::warn!(%path, "the other disks may lack some of its data, so the removed disk keeps its files");
        } else if let Ok(Some(_)) = old.inspect()
            && let Err(error) = old.run(|disk| fs::remove_dir_all(disk.join(ROOT)))
        {
            tracing::warn!(%path, %error, "cannot delete the files of the removed disk");
        }
        Ok(())
    }

    pub(super) fn forget(&self, pool: &Pool, old: &Member) {
        self.members.lock().retain(|member| member.id != old.id);
        old.retire_copy("its disk was removed");
        old.live.lock().disk = None;
        tracing::info!(path = %old.path.display(), "removed a disk");
        if let Err(error) = fs::remove_dir_all(pool.index_directory(&old.id)) {
            tracing::debug!(%error, "cannot delete the index of the removed disk");
        }
    }
}
