//! Writes that are not committed yet. All clients of this node see them; other nodes and S3 see them after the commit.

mod attributes;
mod holes;
mod verifiers;
mod windows_acl;

pub use attributes::merged_xattrs;

use crate::edit::{Edit, MAX_ATTEMPTS, writable};
use crate::{Change, Error, ErrorKind, Kind, MAX_FILE_BYTES, MAX_IO_BYTES, Node, Result, Share, Stat, Time};
use parking_lot::Mutex;
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};
use stead_event::Cid;
use stead_module::Host;
use stead_module::files::write_private;
use stead_objects::{Editor, Reservation};
use stead_runtime::TaskKind;
use stead_view::ObjectRecord;
use tokio::sync::OwnedMutexGuard;
use verifiers::{VERIFIER_FILE, Verifiers};

/// The longest time that a write stays uncommitted.
const WRITE_BACK_INTERVAL: Duration = Duration::from_secs(30);
const LEAF_BYTES: u64 = MAX_IO_BYTES as u64;
/// Changed leaves that one file keeps in memory.
pub const MAX_DIRTY_LEAVES: usize = 8;
/// Above this total, writers first store their leaves, and then commit every write.
const SPILL_BYTES: usize = 64 << 20;
const COMMIT_BYTES: usize = 96 << 20;
/// The estimated memory of a file, and of each range written in it.
const FILE_BYTES: usize = 8 << 10;
const RANGE_BYTES: usize = 48;

pub struct Writes {
    slots: Mutex<HashMap<(u64, u64), Arc<Slot>>>,
    memory: AtomicUsize,
    verifiers: Verifiers,
    is_used: AtomicBool,
    is_closed: AtomicBool,
}

/// Outlives its commit by at least [`WRITE_BACK_INTERVAL`], so a reader that found none has not missed one.
pub struct Slot {
    pending: Arc<tokio::sync::Mutex<Option<Pending>>>,
    used: Mutex<Instant>,
    /// The error of a spill that continued after its write had returned. The next write or sync reports it.
    failure: Mutex<Option<Error>>,
}

/// An operation takes this out of its slot, so an error or a cancellation drops it and changes the verifier.
pub struct Pending {
    editor: Editor,
    /// Room in the quotas, once the file grows.
    reservation: Reservation,
    /// The writer, in whose name it is committed.
    share: Share,
    inode: u64,
    /// The content that the editor started from.
    base: Option<Cid>,
    /// The written ranges, as start and end, and the least size that was set.
    written: BTreeMap<u64, u64>,
    truncated: Option<u64>,
    /// The offsets and lengths of the holes that were punched.
    punched: Vec<(u64, u64)>,
    change: Change,
    /// The committed permissions that a held ACL replaces.
    held_over: Option<attributes::Permissions>,
    ctime: i64,
    memory: usize,
    committed: bool,
}

impl Slot {
    /// Stores a leaf while the client sends its next write, which waits for the lock.
    async fn make_room(self: Arc<Self>, mut guard: OwnedMutexGuard<Option<Pending>>) {
        if let Some(pending) = guard.take() {
            let result = pending.put_back(&mut guard, MAX_DIRTY_LEAVES - 1).await;
            *self.failure.lock() = result.err();
        }
    }

    fn check(&self) -> Result<()> {
        self.failure.lock().take().map_or(Ok(()), Err)
    }
}

impl Writes {
    pub fn open(host: &Host) -> io::Result<Self> {
        let saved = verifiers::take_saved(&host.data().join(VERIFIER_FILE))?;
        let seed = u64::from_le_bytes(host.context().rng.bytes());
        Ok(Self {
            slots: Mutex::default(),
            memory: AtomicUsize::new(0),
            verifiers: Verifiers::decode(&saved, seed),
            is_used: AtomicBool::new(!saved.is_empty()),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Commits the writes to one bucket, or to all.
    pub async fn flush(&self, bucket: Option<&str>) {
        let slots: Vec<_> = self.slots.lock().values().cloned().collect();
        for slot in slots {
            let mut slot = slot.pending.lock().await;
            if slot.as_ref().is_some_and(|pending| bucket.is_none_or(|bucket| bucket == pending.share.bucket))
            {
                commit_in_background(&mut slot).await;
            }
        }
    }

    /// Commits all writes and refuses new ones.
    pub async fn close(&self, host: &Host) {
        self.is_closed.store(true, SeqCst);
        let slots = std::mem::take(&mut *self.slots.lock());
        for slot in slots.values() {
            let mut pending = slot.pending.lock().await;
            if let Err(error) = commit(&mut pending).await {
                tracing::warn!(%error, "cannot commit a file's writes at shutdown");
                *pending = None;
            }
        }
        if self.is_used.load(Relaxed)
            && let Err(error) =
                write_private(host.mirror(), &host.data().join(VERIFIER_FILE), &self.verifiers.encode())
        {
            tracing::warn!(%error, "cannot save the write verifiers; clients may report lost writes");
        }
    }
}

impl Share {
    pub(crate) fn slot(&self, node: Node) -> Result<Option<Arc<Slot>>> {
        let slots = &self.files.writes.slots;
        if node.at != 0 || slots.lock().is_empty() {
            return Ok(None);
        }
        let bucket = self.files.host.context().views.names()?.bucket(&self.bucket)?;
        Ok(bucket.and_then(|bucket| slots.lock().get(&(bucket.id, node.inode)).cloned()))
    }

    /// Locks a file's pending writes, if it has any. Read the tree afterwards.
    pub(crate) async fn pending(&self, node: Node) -> Result<Option<OwnedMutexGuard<Option<Pending>>>> {
        let Some(slot) = self.slot(node)? else {
            return Ok(None);
        };
        Ok(Some(slot.pending.clone().lock_owned().await).filter(|pending| pending.is_some()))
    }

    /// The slot of a file that the caller may write. Other clients can forbid a change of content, but not of attributes.
    async fn write_slot(&self, node: Node, changes_content: bool) -> Result<Arc<Slot>> {
        writable(node)?;
        let (host, tree) = (
            &self.files.host,
            if self.slot(node)?.is_some() { self.local_tree(0)? } else { self.tree(0).await? },
        );
        let links = tree.links(node.inode)?;
        tree.authorize_write(&links[0].key)?;
        links[0].check_changeable()?;
        if changes_content {
            self.check_write(&links).await?;
        }

        let (id, now) = ((tree.bucket.id, node.inode), host.context().clock.instant());
        let mut slots = self.files.writes.slots.lock();
        let slot = slots.entry(id).or_insert_with(|| {
            let slot = Arc::new(Slot {
                pending: Default::default(),
                used: Mutex::new(now),
                failure: Mutex::default(),
            });
            host.spawn("file-writeback", write_back(self.files.writes.clone(), id, slot.clone()));
            slot
        });
        *slot.used.lock() = now;
        Ok(slot.clone())
    }

    /// Commits another user's pending writes, so that the caller's changes do not join them under one identity.
    async fn commit_other_writer(&self, slot: &mut Option<Pending>) -> Result<()> {
        let Some(pending) = slot.as_ref() else {
            return Ok(());
        };
        let own = &self.caller.identity;
        let other = &pending.share.caller.identity;
        if own.canonical_id == other.canonical_id && own.access_key == other.access_key {
            return Ok(());
        }
        Box::pin(commit_in_background(slot)).await;
        match slot {
            Some(_) => Err(ErrorKind::Unavailable.with("cannot commit another user's writes to the file")),
            None => Ok(()),
        }
    }

    /// Checks that the file may grow to `size`, and takes its pending writes.
    async fn begin(
        &self,
        node: Node,
        slot: &mut Option<Pending>,
        size: impl Fn(u64) -> u64,
    ) -> Result<(Pending, Stat)> {
        self.commit_other_writer(slot).await?;
        let tree = self.local_tree(0)?;
        let entry = tree.inode(node.inode)?;
        let (record, stat) = (entry.file()?, tree.stat(&entry)?);
        let old = slot.as_ref().map_or(record.size, |pending| pending.editor.size());
        self.files.writes.is_used.store(true, Relaxed);
        let new = size(old);
        match new {
            _ if self.files.writes.is_closed.load(SeqCst) => {
                return Err(ErrorKind::Unavailable.with("the node is stopping"));
            }
            _ if stat.kind != Kind::File => return Err(ErrorKind::Invalid.with("not a regular file")),
            new if new > MAX_FILE_BYTES => return Err(ErrorKind::TooLarge.into()),
            _ => {}
        }

        // A refusal must leave the earlier writes in their slot.
        let mut reservation = self.files.objects.reservation(&self.bucket, &entry.key);
        let held = slot.as_mut().map_or(&mut reservation, |pending| &mut pending.reservation);
        held.follow(&entry.key, record.size);
        match new.cmp(&old) {
            Ordering::Greater => held.resize(new)?,
            Ordering::Less => held.shrink(new),
            Ordering::Equal => {}
        }

        let mut pending = match slot.take() {
            Some(pending) => pending,
            None => Pending {
                editor: self.files.objects.extent_editor(&self.bucket, Some(record)).await?,
                reservation,
                share: self.clone(),
                inode: node.inode,
                base: record.cid,
                written: BTreeMap::new(),
                truncated: None,
                punched: Vec::new(),
                change: Change::default(),
                held_over: None,
                ctime: 0,
                memory: 0,
                committed: false,
            },
        };
        pending.share = self.clone();
        pending.ctime = self.files.now().max(pending.ctime + 1);
        pending.change.mtime = Some(Time::At(pending.ctime));
        Ok((pending, stat))
    }

    /// Writes bytes, which become durable with [`Self::sync`]. Returns the attributes and the verifier.
    pub async fn write(&self, node: Node, offset: u64, bytes: &[u8]) -> Result<(Stat, u64)> {
        if bytes.is_empty() || bytes.len() > MAX_IO_BYTES {
            return Err(ErrorKind::Invalid.with("a write must have 1 byte to 1 MiB"));
        }
        stead_objects::wait_for_budget(self.files.host.context(), &self.bucket, bytes.len() as u64).await?;
        let (slot, end) = (self.write_slot(node, true).await?, offset.saturating_add(bytes.len() as u64));
        let mut guard = slot.pending.clone().lock_owned().await;
        slot.check()?;
        if !self.files.host.context().store.has_space_for(bytes.len() as u64) {
            return Err(stead_objects::ObjectError::Full.into());
        }
        let (mut pending, mut stat) = self.begin(node, &mut guard, |size| size.max(end)).await?;
        let verifier = self.files.writes.verifiers.get(node.inode);
        pending.editor.write(offset, bytes).await?;
        pending.add_range(offset, end);
        pending.overlay(&mut stat);
        let completes_leaf = offset / LEAF_BYTES < end / LEAF_BYTES;
        if completes_leaf && pending.editor.memory() >= MAX_DIRTY_LEAVES * MAX_IO_BYTES {
            *guard = Some(pending);
            let tasks = self.files.host.tasks();
            tasks.spawn(TaskKind::Connection, "file-spill", slot.make_room(guard));
        } else {
            pending.put_back(&mut guard, MAX_DIRTY_LEAVES).await?;
        }
        Ok((stat, verifier))
    }

    /// Commits a file's writes as one version. Returns the verifier.
    pub async fn sync(&self, node: Node) -> Result<u64> {
        self.local_tree(node.at)?;
        if let Some(slot) = self.slot(node)? {
            let mut pending = slot.pending.lock().await;
            slot.check()?;
            commit(&mut pending).await?;
        }
        let verifiers = &self.files.writes.verifiers;
        if verifiers.has_losses(node.inode) {
            // If the writes were dropped with their file, report the deletion as a commit would.
            self.local_tree(node.at)?.links(node.inode)?;
        }
        Ok(verifiers.get(node.inode))
    }

    /// Changes attributes. If that joins pending writes, it returns their verifier, and commits them unless `defer` is set.
    pub async fn set(&self, node: Node, change: &Change, defer: bool) -> Result<(Stat, Option<u64>)> {
        writable(node)?;
        if self.caller.identity.obeys_file_permissions() {
            let tree = self.tree(0).await?;
            tree.authorize_change(&tree.inode(node.inode)?, change)?;
        }

        if !change.xattrs.is_empty() {
            if defer
                && self.samba.is_some()
                && let Some((stat, verifier)) = Box::pin(self.hold_xattr(node, change)).await?
            {
                return Ok((stat, Some(verifier)));
            }
            // Their size limit must not fail the commit of earlier writes.
            self.sync(node).await?;
        } else if change.size.is_some() || self.slot(node)?.is_some() {
            let slot = self.write_slot(node, change.size.is_some()).await?;
            let mut slot = slot.pending.lock().await;
            self.commit_other_writer(&mut slot).await?;
            let verifier = self.files.writes.verifiers.get(node.inode);
            if let Some(size) = change.size {
                let (mut pending, _) = self.begin(node, &mut slot, |_| size).await?;
                pending.editor.resize(size).await?;
                pending.truncated = Some(pending.truncated.map_or(size, |least| least.min(size)));
                *slot = Some(pending);
            }
            if let Some(mut pending) = slot.take() {
                pending.ctime = self.files.now().max(pending.ctime + 1);
                pending.change.merge(change, pending.ctime);
                pending.put_back(&mut slot, MAX_DIRTY_LEAVES).await?;
                if !defer {
                    commit(&mut slot).await?;
                }
                drop(slot);
                return Ok((self.stat(node).await?, Some(verifier)));
            }
        }
        if *change != Change::default() {
            self.edit(|edit| edit.update(&edit.tree.links(node.inode)?, change, None)).await?;
        }
        Ok((self.stat(node).await?, None))
    }
}

impl Pending {
    fn overlay(&self, stat: &mut Stat) {
        self.change.apply(stat, self.ctime);
        stat.size = self.editor.size();
        stat.ctime = stat.ctime.max(self.ctime);
    }

    fn changes_content(&self) -> bool {
        !self.written.is_empty() || !self.punched.is_empty() || self.truncated.is_some()
    }

    fn add_range(&mut self, mut start: u64, mut end: u64) {
        while let Some((&other, &other_end)) =
            self.written.range(..=end).next_back().filter(|(_, other_end)| **other_end >= start)
        {
            self.written.remove(&other);
            (start, end) = (start.min(other), end.max(other_end));
        }
        self.written.insert(start, end);
    }

    /// Returns to the slot, within the memory budget and with at most `keep` leaves in memory.
    async fn put_back(mut self, slot: &mut Option<Self>, keep: usize) -> Result<()> {
        let writes = self.share.files.writes.clone();
        let is_short = writes.memory.load(Relaxed) > SPILL_BYTES;
        self.editor.spill(if is_short { 0 } else { keep }).await?;
        let memory =
            self.editor.memory() + FILE_BYTES + (self.written.len() + self.punched.len()) * RANGE_BYTES;
        writes.memory.fetch_add(memory, Relaxed);
        writes.memory.fetch_sub(std::mem::replace(&mut self.memory, memory), Relaxed);
        *slot = Some(self);
        match writes.memory.load(Relaxed) > COMMIT_BYTES {
            true => commit(slot).await,
            false => Ok(()),
        }
    }

    /// Applies the writes to the current content, if another node has changed that. An error or a cancellation changes nothing.
    async fn rebase(&mut self, record: &ObjectRecord) -> Result<()> {
        if record.cid == self.base {
            return Ok(());
        }
        let objects = &self.share.files.objects;
        let mut editor = objects.extent_editor(&self.share.bucket, Some(record)).await?;
        if let Some(least) = self.truncated {
            editor.resize(least).await?;
            editor.resize(self.editor.size()).await?;
        }
        for &(offset, len) in &self.punched {
            editor.punch(offset, len).await?;
            editor.spill(MAX_DIRTY_LEAVES).await?;
        }
        for (&start, &end) in &self.written {
            for offset in (start..end).step_by(MAX_IO_BYTES) {
                let bytes = self.editor.read(offset, MAX_IO_BYTES.min((end - offset) as usize)).await?;
                editor.write(offset, &bytes).await?;
                editor.spill(MAX_DIRTY_LEAVES).await?;
            }
        }
        (self.editor, self.base) = (editor, record.cid);
        Ok(())
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let writes = &self.share.files.writes;
        writes.memory.fetch_sub(self.memory, Relaxed);
        if !self.committed {
            writes.verifiers.record_loss(self.inode);
        }
    }
}

/// Adds pending writes to the attributes of the current version, and returns the resulting content.
pub async fn overlay<'a>(
    slot: &'a mut Option<Pending>,
    current: &ObjectRecord,
    stat: &mut Stat,
) -> Result<&'a Editor> {
    let pending = slot.as_mut().ok_or(ErrorKind::Io)?;
    pending.rebase(current).await?;
    pending.overlay(stat);
    Ok(&pending.editor)
}

/// Commits the slot's writes. They stay in it only if the cluster is unavailable.
async fn commit(slot: &mut Option<Pending>) -> Result<()> {
    let Some(share) = slot.as_ref().map(|pending| pending.share.clone()) else {
        return Ok(());
    };
    for attempt in 1..=MAX_ATTEMPTS {
        let tree = share.tree(0).await;
        let pending =
            slot.take_if(|_| !tree.as_ref().is_err_and(|error| error.kind == ErrorKind::Unavailable));
        let (tree, mut pending) = (tree?, pending.ok_or(ErrorKind::Io)?);
        let links = tree.links(pending.inode)?;
        let current = links[0].file()?;
        pending.rebase(current).await?;
        pending.editor.keep_parity_of(current);
        pending.keep_later_permissions(&links[0]);
        let (content, mut edit) = (pending.editor.finish().await?, Edit::new(&tree).await?);
        edit.update(&links, &pending.change, pending.changes_content().then_some(&content))?;
        edit.mark_reserved();
        let result = edit.commit().await;
        pending.committed = result.is_ok();
        match result {
            Err(error) if matches!(error.kind, ErrorKind::Conflict | ErrorKind::Unavailable) => {
                *slot = Some(pending);
                if error.kind == ErrorKind::Unavailable {
                    return Err(error);
                }
                share.back_off(attempt).await;
            }
            result => return result,
        }
    }
    Err(ErrorKind::Unavailable.with("too many concurrent changes"))
}

/// The writer learns of a failure from the verifier.
async fn commit_in_background(slot: &mut Option<Pending>) {
    if let Err(error) = commit(slot).await
        && error.kind != ErrorKind::Stale
    {
        tracing::warn!(%error, "cannot commit a file's writes");
    }
}

/// Commits a file periodically, and removes its slot once it is idle.
async fn write_back(writes: Arc<Writes>, id: (u64, u64), slot: Arc<Slot>) {
    let mut was_clean = false;
    loop {
        let used = *slot.used.lock();
        tokio::time::sleep(stead_runtime::scaled(WRITE_BACK_INTERVAL)).await;
        let mut pending = slot.pending.lock().await;
        {
            let mut slots = writes.slots.lock();
            was_clean &= *slot.used.lock() == used;
            // The map and this task hold the only references.
            if was_clean && pending.is_none() && Arc::strong_count(&slot) <= 2 {
                slots.remove(&id);
                return;
            }
        }
        commit_in_background(&mut pending).await;
        was_clean = pending.is_none();
    }
}
