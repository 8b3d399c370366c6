//! Adds, replaces and removes disks while the node runs. Every step can be repeated after an interruption.

use super::Disks;
use super::copies::delete_copies;
use super::member::Member;
use super::register::{BLOCKS, COPIES, Entry, Label, ROOT};
use super::request::{Addition, Change, random_id};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_block::{Pass, Pool, Repair};
use stead_client::wire::ChangeDisks;
use stead_module::text::count;
use stead_module::{Failure, codes};
use stead_runtime::durable::sync_parent;

impl Disks {
    /// Returns after the rebuild. See [`Pool::repair`] for `proceed`.
    pub fn change(
        self: &Arc<Self>,
        request: &ChangeDisks,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<(), Failure> {
        let pool = self.pool().ok_or_else(|| Failure::usage("a node with a custom backend has no disks"))?;
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let _repairing = self.repairing.lock();
        self.waiting.fetch_sub(1, Ordering::SeqCst);
        let stopping = || {
            Failure::new(codes::UNAVAILABLE, "the node is stopping").next("start it and repeat the command")
        };
        if !proceed(0, 0) {
            return Err(stopping());
        }
        self.refresh();
        let change = self.validate(&pool, request)?;
        let failed = |error| Failure::io("cannot change the disks", &error);
        let result = self.begin(&pool, &change).map_err(failed).and_then(|()| {
            let pass = self.rebuild(&pool, Repair::Rebalance, proceed)?.ok_or_else(stopping)?;
            if let Some(old) = change.remove.as_ref().filter(|old| self.has_member(old)) {
                check_drained(&pool, old, pass)?;
                self.finish_removal(&pool, old, pass).map_err(failed)?;
                self.rebuild(&pool, Repair::Rebuild, proceed)?;
            }
            Ok(())
        });
        if let Some(disk) = change.remove.and_then(|old| old.disk()) {
            let _upkeep = self.upkeep.lock();
            disk.set_draining(false);
            self.configure(&pool);
        }
        // The response shows the new sizes.
        self.refresh();
        result
    }

    fn has_member(&self, member: &Member) -> bool {
        self.members().iter().any(|other| other.id == member.id)
    }

    fn begin(self: &Arc<Self>, pool: &Pool, change: &Change) -> io::Result<()> {
        let mut is_copying = self.upkeep.lock();
        for new in change.add.iter().filter(|new| new.is_new) {
            self.prepare(new)?;
        }
        // A disk that cannot be read is forgotten at once. Its files stay, so it can be added again.
        let lost = change.remove.as_ref().filter(|old| old.disk().is_none() || old.owner.is_stalled());
        let inode = self.data.metadata()?.ino();
        self.commit(|register| {
            if register.pool.is_empty() {
                register.pool = random_id();
            }
            register.inode = inode;
            register.running = true;
            if let Some(old) = lost {
                register.forgotten = Some(old.path.clone());
            }
            register.parity = change.parity;
            register.disks.retain(|entry| lost.is_none_or(|old| old.id != entry.id));
            for Addition { id, path, .. } in &change.add {
                match register.disks.iter_mut().find(|entry| entry.id == *id) {
                    Some(entry) => entry.path = path.clone(),
                    None => register.disks.push(Entry {
                        id: id.clone(),
                        path: path.clone(),
                        copy: 0,
                        is_current: false,
                    }),
                }
            }
        })?;
        crate::directory::require_pool_support(&self.data, &self.mirror)?;
        if let Some(old) = lost {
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
        let mut added =
            self.members().into_iter().filter(|member| change.add.iter().any(|new| new.id == member.id));
        let problem =
            added.find_map(|member| Some(format!("{}: {}", member.path.display(), member.state().1?)));
        if let Some(disk) = change.remove.as_ref().and_then(|old| old.disk()) {
            disk.set_draining(true);
        }
        self.configure(pool);
        for member in self.members() {
            member.live.lock().last_copy_attempt = None;
        }
        *is_copying = true;
        self.keep_copies();
        self.active.send_replace(true);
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

    fn finish_removal(&self, pool: &Pool, old: &Member, pass: Pass) -> io::Result<()> {
        let upkeep = self.upkeep.lock();
        self.commit(|register| register.disks.retain(|entry| entry.id != old.id))?;
        self.forget(pool, old);
        self.configure(pool);
        drop(upkeep);
        delete_copies(old, 0);
        let path = old.path.display();
        if pass.unreadable > 0 {
            tracing::warn!(%path, blocks = pass.unreadable, "some blocks are incomplete, so the removed disk keeps its packs");
        } else if let Ok(Some(_)) = old.inspect()
            && let Err(error) = old.run(|disk| fs::remove_dir_all(disk.join(ROOT)))
        {
            tracing::warn!(%path, %error, "cannot delete the files of the removed disk");
        }
        Ok(())
    }

    fn forget(&self, pool: &Pool, old: &Member) {
        self.members.lock().retain(|member| member.id != old.id);
        old.retire_copy("its disk was removed");
        old.live.lock().disk = None;
        tracing::info!(path = %old.path.display(), "removed a disk");
        if let Err(error) = fs::remove_dir_all(pool.index_directory(&old.id)) {
            tracing::debug!(%error, "cannot delete the index of the removed disk");
        }
    }
}

/// Fails unless the other disks have everything that `old` has.
fn check_drained(pool: &Pool, old: &Member, pass: Pass) -> Result<(), Failure> {
    // A disk that was opened again during the pass is no longer draining, and the pass counted its pieces.
    let was_draining = old.disk().is_some_and(|disk| disk.is_draining());
    let reason = if pool.protection().is_none() || !was_draining {
        "a disk failed or returned during the move".to_owned()
    } else if pass.stranded > 0 {
        format!("the other disks cannot protect {}", count(pass.stranded, "block"))
    } else if pass.unreadable > 0 && pool.layout().is_some_and(|layout| layout.is_degraded()) {
        format!("{} cannot be moved until the missing disks return", count(pass.unreadable, "block"))
    } else if old.has_copy() {
        "no other disk can take its copy of the log".to_owned()
    } else {
        return Ok(());
    };
    Err(Failure::new(codes::CONFLICT, format!("{} stays in use: {reason}", old.path.display()))
        .next("replace any failed disk, add a disk or free space, then repeat the command"))
}
