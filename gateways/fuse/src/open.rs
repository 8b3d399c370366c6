//! Open files: whether their writes are safe, and keeping them readable after they are unlinked.

use crate::mount::{Mount, Result};
use fuser::Errno;
use std::collections::hash_map::Entry;
use stead_files::wire::Request;
use stead_files::{Node, Stat};
use stead_runtime::{Rng, blocking};

#[derive(Default)]
pub struct OpenFile {
    handles: usize,
    writers: usize,
    /// The verifier of the uncommitted writes, and a count of all writes.
    verifier: Option<u64>,
    writes: u64,
    /// Whether the node has lost writes that no flush has reported yet.
    lost: bool,
    /// The temporary name that keeps an unlinked file.
    hidden: Option<(Node, String)>,
}

impl Mount {
    pub fn opened(&self, node: Node, for_writing: bool) {
        let mut open = self.open.lock();
        let file = open.entry(node).or_default();
        file.handles += 1;
        file.writers += usize::from(for_writing);
    }

    /// Counts a close at once, so that a following unlink does not take the file for open.
    pub fn closed(&self, node: Node, for_writing: bool) {
        if let Some(file) = self.open.lock().get_mut(&node) {
            file.handles -= 1;
            file.writers -= usize::from(for_writing);
        }
    }

    /// Commits what memory maps wrote after the last close, and removes a temporary name.
    pub async fn release(&self, node: Node) -> Result<()> {
        let flushed = self.flush(node).await;
        let hidden = match self.open.lock().entry(node) {
            Entry::Occupied(file) if file.get().handles == 0 => file.remove().hidden,
            _ => None,
        };
        if let Some((directory, name)) = hidden {
            self.call::<()>(Request::Remove(directory, name, false)).await?;
        }
        flushed
    }

    pub fn has_writer(&self, node: Node) -> bool {
        self.open.lock().get(&node).is_some_and(|file| file.writers > 0)
    }

    pub fn is_unlinked(&self, node: Node) -> bool {
        self.open
            .lock()
            .get(&node)
            .is_some_and(|file| file.hidden.is_some())
    }

    /// Records an uncommitted write.
    pub fn wrote(&self, node: Node, verifier: u64) {
        let mut open = self.open.lock();
        let file = open.entry(node).or_default();
        file.lost |= file
            .verifier
            .replace(verifier)
            .is_some_and(|earlier| earlier != verifier);
        file.writes += 1;
    }

    /// Makes this mount's writes to a file durable, or reports once that some were lost.
    pub async fn flush(&self, node: Node) -> Result<()> {
        let Some((expected, writes)) = self
            .open
            .lock()
            .get(&node)
            .and_then(|file| Some((file.verifier?, file.writes)))
        else {
            return Ok(());
        };
        let committed = self.call::<u64>(Request::Sync(node)).await;
        let mut open = self.open.lock();
        let file = open.entry(node).or_default();
        let verifier = committed?;
        if file.writes == writes {
            file.verifier = None;
        }
        if std::mem::take(&mut file.lost) || verifier != expected {
            self.warn("the node lost writes before they were flushed; the program got an I/O error".into());
            return Err(Errno::EIO);
        }
        Ok(())
    }

    /// Flushes and releases all files. Returns whether that succeeded.
    pub async fn flush_all(&self) -> bool {
        let nodes: Vec<_> = self.open.lock().keys().copied().collect();
        let mut succeeded = true;
        for node in nodes {
            succeeded &= self.flush(node).await.is_ok();
            let hidden = self
                .open
                .lock()
                .get_mut(&node)
                .and_then(|file| file.hidden.take());
            if let Some((directory, name)) = hidden {
                let _ = self.call::<()>(Request::Remove(directory, name, false)).await;
            }
        }
        succeeded
    }

    /// Gives an open file a temporary name before `remove` takes its last one.
    pub async fn keeping_open(&self, directory: Node, name: &str, remove: Request) -> Result<()> {
        let mut hidden = None;
        if self.open.lock().values().any(|file| file.handles > 0)
            && let Ok(stat) = self
                .call::<Stat>(Request::Lookup(directory, name.to_owned()))
                .await
            && stat.links == 1
            && self
                .open
                .lock()
                .get(&stat.node)
                .is_some_and(|file| file.handles > 0 && file.hidden.is_none())
        {
            let temporary = format!(".fuse_hidden{}", hex::encode(Rng::system().bytes::<8>()));
            // A full quota must not prevent the removal.
            let linked = self
                .call::<Stat>(Request::Link(stat.node, directory, temporary.clone()))
                .await;
            hidden = linked.is_ok().then_some((stat.node, temporary));
        }
        let removed = self.call(remove).await;
        if let Some((node, name)) = hidden {
            let is_kept = self
                .open
                .lock()
                .get_mut(&node)
                .filter(|file| file.handles > 0 && removed.is_ok())
                .map(|file| file.hidden = Some((directory, name.clone())));
            if is_kept.is_none() {
                self.call::<()>(Request::Remove(directory, name, false)).await?;
            }
        }
        removed
    }

    /// Drops the kernel's attributes and pages of a file.
    pub async fn invalidate(&self, node: Node) {
        if let Some(notifier) = self.notifier.get().cloned() {
            let number = self.number(node);
            // It fails if the kernel has nothing cached.
            let _ = blocking(move || notifier.inval_inode(number, 0, 0)).await;
        }
    }
}
