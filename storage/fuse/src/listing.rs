//! Directory listings. The kernel takes less than a page at a time, so each open directory keeps its last page.

use crate::mount::{Mount, Result, TTL, blank_directory};
use crate::scan::Scans;
use fuser::{FileHandle, Generation, INodeNo, ReplyDirectoryPlus};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::ffi::OsStr;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use stead_files::wire::{Listed, Request};
use stead_files::{Kind, Node, Stat, decode_name};

/// The cookies of `.` and `..`.
pub const DOTS: [(u64, &str); 2] = [(1, "."), (2, "..")];

pub struct Page {
    pub entries: Vec<Listed>,
    pub is_last: bool,
    sent: Instant,
    /// When the first page was requested, if no entry has been skipped since.
    began: Option<Instant>,
}

#[derive(Default)]
pub struct Listings {
    last_handle: AtomicU64,
    pages: Mutex<HashMap<u64, Arc<Page>>>,
    pub scans: Mutex<Scans>,
}

impl Listings {
    pub fn open(&self) -> FileHandle {
        FileHandle(self.last_handle.fetch_add(1, Ordering::Relaxed))
    }

    /// The entry with a cookie in a handle's last page.
    pub fn entry(&self, handle: FileHandle, cookie: u64) -> Option<(String, Stat)> {
        let page = self.pages.lock().get(&handle.0)?.clone();
        let (name, _, description) = page.entries.iter().find(|(_, own, _)| *own == cookie)?;
        Some((name.clone(), description.stat.clone()))
    }

    pub fn release(&self, handle: FileHandle) {
        self.pages.lock().remove(&handle.0);
    }
}

impl Mount {
    pub async fn fetch_page(&self, directory: Node, cookie: u64, began: Option<Instant>) -> Result<Page> {
        let sent = self.clock.instant();
        let (entries, is_last): (Vec<Listed>, bool) =
            self.call(Request::DescribePage(directory, cookie)).await?;
        let began = if cookie <= DOTS.len() as u64 { Some(sent) } else { began };
        let mut cache = self.cache.lock();
        cache.learn_page(directory, &entries, sent);
        if let Some(began) = began {
            cache.listed(directory, began, is_last);
        }
        Ok(Page { entries, is_last, sent, began })
    }

    /// Caches the names of a directory, unless they are cached or known to exceed a page.
    pub async fn list_if_small(&self, directory: Node) {
        if self.cache.lock().needs_listing(directory, self.clock.instant()) {
            let _ = self.fetch_page(directory, 0, None).await;
        }
    }

    /// A page, and the part of it that follows a cookie.
    pub async fn list(
        &self,
        number: INodeNo,
        handle: FileHandle,
        cookie: u64,
    ) -> Result<(Arc<Page>, Range<usize>)> {
        let has_buffered = self.buffer.lock().has_children(number);
        if has_buffered && cookie <= DOTS.len() as u64 {
            self.barrier().await?;
        }
        let (directory, mut began) = (self.settle(number).await?, None);
        let previous = self.listings.pages.lock().get(&handle.0).cloned();
        if let Some(page) = previous
            && let Some(index) = page.entries.iter().position(|(_, own, _)| *own == cookie)
        {
            // An outdated size would overwrite the kernel's, so entries that this mount has changed are fetched again.
            let (cache, now, rest) = (self.cache.lock(), self.clock.instant(), &page.entries[index + 1..]);
            let is_current = |(_, _, description): &&Listed| {
                now < page.sent + TTL && cache.stats.accepts(description.stat.node, page.sent)
            };
            let count = rest.iter().take_while(is_current).count();
            if count > 0 || rest.is_empty() && page.is_last {
                return Ok((page, index + 1..index + 1 + count));
            }
            began = page.began;
        }
        let page = Arc::new(self.fetch_page(directory, cookie, began).await?);
        self.listings.pages.lock().insert(handle.0, page.clone());
        let all = 0..page.entries.len();
        Ok((page, all))
    }

    /// Adds entries to a reply until it is full.
    pub fn fill(
        &self,
        reply: &mut ReplyDirectoryPlus,
        number: INodeNo,
        cookie: u64,
        page: &Page,
        range: Range<usize>,
    ) {
        // The kernel ignores the attributes of the dots.
        let own = blank_directory(number);
        for (cookie, name) in DOTS.into_iter().filter(|(own, _)| *own > cookie) {
            if reply.add(number, cookie, name, &Duration::ZERO, &own, Generation(0)) {
                return;
            }
        }
        let directory = self.node(number);
        let remaining = (page.sent + TTL).saturating_duration_since(self.clock.instant());
        for (name, cookie, description) in &page.entries[range] {
            // The node lists an entry as soon as it has committed it, which can be before the mount knows its inode.
            let buffered = self.buffer.lock().child(number, name).map(|entry| entry.stat.clone());
            let stat = buffered.unwrap_or_else(|| description.stat.clone());
            let attributes = self.attributes(stat.clone());
            // By default the kernel keeps only the names that `revalidate` can confirm.
            let is_revalidated = !self.is_write_back && stat.kind == Kind::File && stat.links == 1;
            let is_kept = is_revalidated || self.is_write_back || stat.kind == Kind::Directory;
            let ttl = if is_kept { remaining } else { Duration::ZERO };
            let bytes = decode_name(name);
            if reply.add(attributes.ino, *cookie, OsStr::from_bytes(&bytes), &ttl, &attributes, Generation(0))
            {
                return;
            }
            self.remember(attributes.ino, stat.node);
            self.note_origin(directory, name, &stat, is_revalidated);
        }
    }
}
