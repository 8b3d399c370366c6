//! Open files: whether their writes are safe, and keeping them readable after they are unlinked.

use crate::content::Reader;
use crate::mount::{Mount, Result, TTL};
use crate::shared::{self, NO_CLIENT, as_client};
use bytes::Bytes;
use fuser::{Errno, FileHandle, INodeNo};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;
use stead_files::UNLINKED_PREFIX;
use stead_files::wire::{MAX_WRITE_BYTES, Request};
use stead_files::{Change, ErrorKind, Node, Stat, Time};
use stead_runtime::{Rng, blocking};

#[derive(Default)]
pub struct OpenFile {
    handles: HashMap<u64, Handle>,
    last_handle: u32,
    /// The verifier of the uncommitted writes, and a count of all writes.
    verifier: Option<u64>,
    writes: u64,
    /// The attributes that the last of them returned, and when.
    stat: Option<(Stat, Instant)>,
    /// Attribute changes that wait for the flush. Archivers make several to each file.
    change: Change,
    /// The temporary name that keeps an unlinked file, and the client that unlinked it.
    hidden: Option<(INodeNo, String, u32)>,
    pub reader: Reader,
}

/// A name for a file that was unlinked while it is open.
pub fn hidden_name() -> String {
    format!("{UNLINKED_PREFIX}{}", hex::encode(Rng::system().bytes::<8>()))
}

/// One `open` call. Child processes and duplicated descriptors share it.
struct Handle {
    for_writing: bool,
    /// Set when writes to the file are lost. Only `fsync` clears it, because any process may close a descriptor.
    error: Option<Errno>,
}

impl OpenFile {
    /// Records lost changes in every handle, whichever request noticed the loss.
    fn fail(&mut self, error: Errno) {
        for handle in self.handles.values_mut() {
            handle.error.get_or_insert(error);
        }
    }

    fn has_writer(&self) -> bool {
        self.handles.values().any(|handle| handle.for_writing)
    }

    fn recent(&self, now: Instant) -> Option<Stat> {
        self.stat.as_ref().filter(|(_, at)| now < *at + TTL).map(|(stat, _)| stat.clone())
    }
}

impl Mount {
    /// Handles `open`. `flags` are those of the system call.
    pub async fn open_file(&self, number: INodeNo, flags: i32) -> Result<FileHandle> {
        self.revalidate(number).await?;
        let (reads, writes) =
            (flags & libc::O_ACCMODE != libc::O_WRONLY, flags & libc::O_ACCMODE != libc::O_RDONLY);
        let ((readable, writable), node) = (self.permits(number).await?, self.node(number));
        if writes && node.at != 0 {
            return Err(Errno::EROFS);
        }
        if writes && !writable || reads && !readable {
            return Err(Errno::EACCES);
        }
        Ok(self.opened(node, writes))
    }

    pub fn is_open(&self, number: INodeNo) -> bool {
        self.open.lock().get(&number).is_some_and(|file| !file.handles.is_empty())
    }

    /// Records the temporary name of an open file.
    pub fn hide(&self, number: INodeNo, directory: INodeNo, name: String) {
        self.open
            .lock()
            .entry(number)
            .and_modify(|file| file.hidden = Some((directory, name, shared::client())));
    }

    /// Makes the next `fsync` of each of a file's handles fail.
    pub fn fail_handles(&self, number: INodeNo, error: Errno) {
        self.open.lock().entry(number).and_modify(|file| file.fail(error));
    }

    pub fn opened(&self, node: Node, for_writing: bool) -> FileHandle {
        let version = self.cache.lock().stats.get(node, self.clock.instant()).map(Into::into);
        let mut open = self.open.lock();
        let file = open.entry(self.number(node)).or_default();
        match version {
            Some(version) => file.reader.observe(version),
            None => file.reader = Reader::default(),
        }
        file.last_handle = file.last_handle.wrapping_add(1);
        let handle = shared::new_handle(file.last_handle);
        file.handles.insert(handle.0, Handle { for_writing, error: None });
        self.mark_open(node, true);
        handle
    }

    /// A client that has a file open, for writing if possible. Background work on the file acts as that client.
    pub fn any_opener(&self, node: Node) -> u32 {
        let open = self.open.lock();
        let handles = open.get(&self.number(node)).into_iter().flat_map(|file| &file.handles);
        let chosen = handles.max_by_key(|(_, handle)| handle.for_writing);
        chosen.map_or(NO_CLIENT, |(id, _)| shared::opener(FileHandle(*id)))
    }

    /// Counts a close at once, so that a following unlink does not take the file for open.
    pub fn closed(&self, node: Node, handle: FileHandle) {
        if let Some(file) = self.open.lock().get_mut(&self.number(node)) {
            let was_open = file.handles.remove(&handle.0).is_some();
            if was_open && file.handles.is_empty() {
                self.mark_open(node, false);
            }
        }
    }

    fn with_handle<T>(
        &self,
        node: Node,
        handle: FileHandle,
        action: impl FnOnce(&mut Handle) -> T,
    ) -> Result<T> {
        let mut open = self.open.lock();
        let handle = open.get_mut(&self.number(node)).and_then(|file| file.handles.get_mut(&handle.0));
        handle.map(action).ok_or(Errno::EBADF)
    }

    fn lost_writes(&self, file: &mut OpenFile) -> Errno {
        self.warn("the node lost writes before they were flushed; the program gets an I/O error".into());
        file.fail(Errno::EIO);
        Errno::EIO
    }

    /// Handles `fsync`. It fails if writes were lost since the handle's last one.
    pub async fn sync(&self, number: INodeNo, handle: FileHandle) -> Result<()> {
        self.barrier().await?;
        let node = self.node(number);
        let flushed = self.flush(node).await;
        self.with_handle(node, handle, |handle| handle.error.take())?
            .map_or(flushed, Err)
            .and(self.check_locks(node))
    }

    /// Handles the `close` of one descriptor.
    pub async fn close(&self, node: Node, handle: FileHandle) -> Result<()> {
        if !self.with_handle(node, handle, |handle| handle.for_writing)? {
            return Ok(());
        }
        let flushed = self.flush(node).await;
        self.with_handle(node, handle, |handle| handle.error)?.map_or(flushed, Err)
    }

    /// Commits what memory maps wrote after the last close, and removes a temporary name.
    pub async fn release(&self, node: Node) -> Result<()> {
        let _releasing = self.releasing.read().await;
        let flushed = self.flush(node).await;
        let hidden = match self.open.lock().entry(self.number(node)) {
            Entry::Occupied(file) if file.get().handles.is_empty() => file.remove().hidden,
            _ => None,
        };
        if let Some((directory, name, client)) = hidden {
            as_client(client, self.remove_hidden(directory, name)).await?;
        }
        flushed
    }

    async fn remove_hidden(&self, directory: INodeNo, name: String) -> Result<()> {
        let buffered = self.buffer.lock().child(directory, &name).map(|entry| INodeNo(entry.stat.node.inode));
        if let Some(result) = buffered.and_then(|number| self.buffer.lock().remove(number, self.now())) {
            return result;
        }
        self.barrier().await?;
        self.call(Request::Remove(self.node(directory), name, false)).await
    }

    /// Adds what only this mount knows about an open file.
    pub fn overlay(&self, number: INodeNo, stat: &mut Stat) {
        if let Some(file) = self.open.lock().get_mut(&number) {
            file.reader.observe((&*stat).into());
            file.change.apply(stat, stat.ctime);
            stat.links -= u32::from(file.hidden.is_some());
        }
    }

    /// The attributes that a recent write returned.
    pub fn written_stat(&self, node: Node) -> Option<Stat> {
        self.open.lock().get(&self.number(node))?.recent(self.clock.instant())
    }

    /// Stops answering from the attributes of the last write.
    pub fn forget_written_stat(&self, node: Node) {
        self.open.lock().entry(self.number(node)).and_modify(|file| file.stat = None);
    }

    pub fn forget_written_stats(&self) {
        self.open.lock().values_mut().for_each(|file| file.stat = None);
    }

    /// Drops the data that was read ahead, and the cached attributes.
    fn forget_content(&self, node: Node) {
        self.cache.lock().forget_content(node, self.clock.instant());
        self.open.lock().entry(self.number(node)).and_modify(|file| file.reader = Reader::default());
    }

    /// Sends a write. A whole leaf is cheapest in one request, but some proxies refuse that size.
    pub async fn send_write(&self, node: Node, offset: u64, data: Bytes) -> Result<()> {
        self.check_locks(node)?;
        self.send_change(node, true).await?;
        let part_bytes = MAX_WRITE_BYTES as usize;
        if data.len() > part_bytes && !self.splits_writes.load(Relaxed) {
            match self.try_call(&Request::Write(node, offset, data.clone())).await {
                Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Io) => {
                    self.splits_writes.store(true, Relaxed);
                }
                written => return self.modified(node, written.map_err(|error| self.report(error))),
            }
        }
        for start in (0..data.len()).step_by(part_bytes) {
            let part = data.slice(start..data.len().min(start + part_bytes));
            let written = self.call(Request::Write(node, offset + start as u64, part)).await;
            self.modified(node, written)?;
        }
        Ok(())
    }

    pub async fn punch(&self, node: Node, offset: u64, len: u64) -> Result<()> {
        self.check_locks(node)?;
        self.send_change(node, true).await?;
        let punched = self.call(Request::Punch(node, offset, len)).await;
        self.modified(node, punched)
    }

    fn modified(&self, node: Node, result: Result<(Stat, u64)>) -> Result<()> {
        self.forget_content(node);
        let (mut stat, verifier) = result?;
        // Concurrent writes can return in any order.
        stat.size = stat.size.max(self.written_stat(node).map_or(0, |earlier| earlier.size));
        self.wrote(stat, verifier);
        Ok(())
    }

    /// Changes the attributes of a committed inode. With `can_wait`, an open file's change may wait for its flush.
    pub async fn set(&self, node: Node, change: Change, can_wait: bool) -> Result<Stat> {
        // On an SMB share, the next flush could send a waiting change as another user.
        let is_plain = can_wait
            && self.shared.is_none()
            && change.size.is_none()
            && change.xattrs.is_empty()
            && ![change.atime, change.mtime].contains(&Some(Time::Now));
        let mut is_open = false;
        if let Some(file) = self.open.lock().get_mut(&self.number(node)).filter(|file| file.has_writer()) {
            if let Some(stat) = file.recent(self.clock.instant()).filter(|_| is_plain) {
                file.change.merge(&change, 0);
                return Ok(stat);
            }
            (is_open, file.stat) = (true, None);
        }
        self.send_change(node, true).await?;
        let changed = self.call_and_describe(Request::Set(node, change, is_open)).await;
        self.forget_content(node);
        let (stat, verifier): (Stat, Option<u64>) = changed?;
        match verifier.filter(|_| is_open) {
            Some(verifier) => self.wrote(stat.clone(), verifier),
            None => self.forget_written_stat(node),
        }
        // Releases arrive asynchronously. If the last writer's overtook this request, nothing else would flush it.
        if is_open && !self.open.lock().get(&self.number(node)).is_some_and(OpenFile::has_writer) {
            self.release(node).await?;
        }
        Ok(stat)
    }

    /// Sends the waiting attribute changes. Returns the verifier if they joined pending writes.
    async fn send_change(&self, node: Node, defer: bool) -> Result<Option<u64>> {
        let Some(change) = self
            .open
            .lock()
            .get(&self.number(node))
            .map(|file| file.change.clone())
            .filter(|change| *change != Change::default())
        else {
            return Ok(None);
        };
        let sent = self.call::<(Stat, Option<u64>)>(Request::Set(node, change.clone(), defer)).await;
        if let Some(file) = self.open.lock().get_mut(&self.number(node)).filter(|file| file.change == change)
        {
            (file.change, file.stat) = (Change::default(), None);
            if let Err(error) = &sent {
                file.fail(*error);
            }
        }
        Ok(sent?.1)
    }

    /// Records an uncommitted write.
    fn wrote(&self, stat: Stat, verifier: u64) {
        let mut open = self.open.lock();
        let file = open.entry(self.number(stat.node)).or_default();
        if file.verifier.replace(verifier).is_some_and(|earlier| earlier != verifier) {
            self.lost_writes(file);
        }
        file.writes += 1;
        file.stat = Some((stat, self.clock.instant()));
    }

    /// Makes this mount's writes to a file durable, or fails if some were lost.
    pub async fn flush(&self, node: Node) -> Result<()> {
        // Without the attributes, no further change is left waiting.
        self.forget_written_stat(node);
        let state =
            self.open.lock().get(&self.number(node)).and_then(|file| Some((file.verifier?, file.writes)));
        let committed = self.send_change(node, false).await?;
        let Some((expected, writes)) = state else {
            return Ok(());
        };
        let verifier = match committed {
            Some(verifier) => verifier,
            None => self.call(Request::Sync(node)).await?,
        };
        let mut open = self.open.lock();
        let Some(file) = open.get_mut(&self.number(node)) else {
            return Ok(());
        };
        file.verifier = file.verifier.filter(|_| file.writes != writes);
        match verifier == expected {
            true => Ok(()),
            false => Err(self.lost_writes(file)),
        }
    }

    /// Flushes and releases all files. Returns whether that succeeded.
    pub async fn flush_all(&self) -> bool {
        let nodes: Vec<_> = self.open.lock().keys().map(|number| self.node(*number)).collect();
        let mut succeeded = true;
        for node in nodes {
            succeeded &= as_client(self.any_opener(node), self.flush(node)).await.is_ok();
            let has_error = |file: &OpenFile| {
                file.handles.values().any(|handle| handle.for_writing && handle.error.is_some())
            };
            succeeded &= !self.open.lock().get(&self.number(node)).is_some_and(has_error);
            let hidden = self.open.lock().get_mut(&self.number(node)).and_then(|file| file.hidden.take());
            if let Some((directory, name, client)) = hidden {
                let _ = as_client(client, self.remove_hidden(directory, name)).await;
            }
        }
        drop(self.releasing.write().await);
        succeeded
    }

    /// Fails during an outage, because the removal could otherwise destroy a file that is still open.
    async fn lookup_before_removal(&self, directory: Node, name: &str) -> Result<Option<Stat>> {
        match self.call::<Stat>(Request::Lookup(directory, name.to_owned())).await {
            Err(Errno::EIO) => Err(Errno::EIO),
            result => Ok(result.ok()),
        }
    }

    /// Prepares an open file for the loss of its last name. Returns its temporary name, if it gets one.
    async fn before_last_unlink(&self, node: Node, directory: Node) -> Result<Option<String>> {
        let is_hidden = self.open.lock().get(&self.number(node)).is_some_and(|file| file.hidden.is_some());
        if !is_hidden {
            let temporary = hidden_name();
            let link = Request::Link(node, directory, temporary.clone());
            match self.call::<Stat>(link).await {
                Ok(_) => return Ok(Some(temporary)),
                Err(Errno::EIO) => return Err(Errno::EIO),
                // A full quota must not prevent the removal.
                Err(_) => {}
            }
        }
        // The node would drop the pending writes with the file, and the next flush would report them as lost.
        // A failure does not prevent the removal, because the writer learns of it from the verifier.
        let _ = self.flush(node).await;
        Ok(None)
    }

    /// Gives an open file a temporary name before `remove` takes its last one.
    pub async fn keeping_open(&self, directory: Node, name: &str, remove: Request) -> Result<()> {
        self.forget_written_stats();
        let mut hidden = None;
        if self.open.lock().values().any(|file| !file.handles.is_empty())
            && let Some(stat) = self.lookup_before_removal(directory, name).await?
            && stat.links == 1
            && self.is_open(self.number(stat.node))
        {
            let temporary = self.before_last_unlink(stat.node, directory).await?;
            hidden = temporary.map(|temporary| (stat.node, temporary));
        }
        let removed = self.call(remove).await;
        if let Some((node, name)) = hidden {
            let is_kept = self
                .open
                .lock()
                .get_mut(&self.number(node))
                .filter(|file| !file.handles.is_empty() && removed.is_ok())
                .map(|file| file.hidden = Some((self.number(directory), name.clone(), shared::client())));
            if is_kept.is_none() {
                self.call::<()>(Request::Remove(directory, name, false)).await?;
            }
        }
        removed
    }

    /// Drops the attributes and data of a file, here and in the kernel.
    pub async fn invalidate(&self, node: Node) {
        self.forget_written_stat(node);
        self.forget_content(node);
        if let Some(notifier) = self.notifier.get().cloned() {
            let number = self.number(node);
            // It fails if the kernel has nothing cached.
            let _ = blocking(move || notifier.inval_inode(number, 0, 0)).await;
        }
    }
}
