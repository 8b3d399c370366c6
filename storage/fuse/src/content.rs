//! Reading and writing file contents: read-ahead for large files, bulk reads of small ones, and holes.
//!
//! Data that was fetched early is used only if it has the version that the kernel last received. Opening a file and
//! locking it refresh that version, and this mount's own writes discard it.

use crate::cache::Version;
use crate::mount::{Mount, Result};
use bytes::Bytes;
use fuser::{Errno, INodeNo};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_files::wire::{Description, MAX_BULK_FILE_BYTES, Request, decode_read};
use stead_files::{Change, MAX_IO_BYTES, Node};
use tokio::sync::OnceCell;

const CHUNK_BYTES: u64 = MAX_IO_BYTES as u64;
/// Read-ahead starts after this many sequential bytes.
const MIN_STREAK_BYTES: u64 = 256 << 10;
const MAX_CHUNKS_AHEAD: u64 = 4;
/// The most files that read ahead at once.
const MAX_READERS: usize = 16;
const MAX_BULK_FILES: usize = 128;
/// The files that a bulk read may fetch for each file that a program has used.
const CREDIT_PER_HIT: usize = 3;

/// Empty if the request failed.
type Chunk = Arc<OnceCell<Option<(Bytes, Version)>>>;

/// The read-ahead state of an open file.
#[derive(Default)]
pub struct Reader {
    version: Option<Version>,
    next: u64,
    streak: u64,
    chunks: BTreeMap<u64, Chunk>,
    was_used: bool,
}

impl Reader {
    /// Starts over if the file has changed.
    pub fn observe(&mut self, version: Version) {
        if self.version != Some(version) {
            *self = Self { version: Some(version), ..Self::default() };
        }
    }

    /// Frees the chunks if nothing was read since the last call.
    pub fn expire(&mut self) {
        if !std::mem::take(&mut self.was_used) {
            self.chunks.clear();
        }
    }

    /// Records a read. Returns the indexes of the chunks to keep, which are none for random access.
    fn advance(&mut self, offset: u64, end: u64, size: u64) -> std::ops::Range<u64> {
        // The kernel's own read-ahead reorders requests a little.
        let is_sequential = offset.abs_diff(self.next) <= CHUNK_BYTES / 2;
        self.streak = if is_sequential { self.streak + (end - offset) } else { 0 };
        (self.next, self.was_used) = (end, true);
        let ahead = (1 + self.streak / CHUNK_BYTES).min(MAX_CHUNKS_AHEAD);
        let wanted = match self.streak > MIN_STREAK_BYTES {
            true => offset / CHUNK_BYTES..(end.div_ceil(CHUNK_BYTES) + ahead).min(size.div_ceil(CHUNK_BYTES)),
            false => 0..0,
        };
        self.chunks.retain(|index, _| wanted.contains(index) || index + 1 == wanted.start);
        wanted
    }
}

fn slice(data: &[u8], offset: u64, len: u64) -> std::ops::Range<usize> {
    let clamp = |position: u64| position.min(data.len() as u64) as usize;
    clamp(offset)..clamp(offset.saturating_add(len))
}

impl Mount {
    pub async fn read(self: &Arc<Self>, number: INodeNo, offset: u64, len: u32) -> Result<Bytes> {
        if let Some(entry) = self.buffer.lock().get(number) {
            return Ok(Bytes::copy_from_slice(&entry.data[slice(&entry.data, offset, len.into())]));
        }
        let node = self.node(number);
        let version = self.open.lock().get(&number).and_then(|file| file.reader.version);
        let early = match version.filter(|version| !self.is_direct && offset < version.size) {
            Some(version) if version.size <= MAX_BULK_FILE_BYTES => {
                let content = self.read_in_bulk(node, version).await;
                content.map(|content| content.slice(slice(&content, offset, len.into())))
            }
            Some(version) => self.read_ahead(number, version, offset, len).await,
            None => None,
        };
        if let Some(data) = early {
            return Ok(data);
        }
        let response = self.retrying_with(&Request::Read(node, offset, len), decode_read).await;
        Ok(response.map_err(|error| self.report(error))?.0)
    }

    async fn read_ahead(
        self: &Arc<Self>,
        number: INodeNo,
        version: Version,
        offset: u64,
        len: u32,
    ) -> Option<Bytes> {
        let (node, end) = (self.node(number), (offset + u64::from(len)).min(version.size));
        let mut needed = Vec::new();
        {
            let mut open = self.open.lock();
            let is_starting = open.get(&number)?.reader.chunks.is_empty();
            let readers = open.values().filter(|file| !file.reader.chunks.is_empty());
            if is_starting && readers.count() >= MAX_READERS {
                return None;
            }
            let reader = &mut open.get_mut(&number)?.reader;
            for index in reader.advance(offset, end, version.size) {
                let chunk = reader.chunks.entry(index).or_insert_with(|| {
                    let (mount, chunk) = (self.clone(), Chunk::default());
                    let filled = chunk.clone();
                    self.spawn(async move { drop(mount.chunk(node, index, &filled).await) });
                    chunk
                });
                needed.extend((index * CHUNK_BYTES < end).then(|| (index, chunk.clone())));
            }
        }
        let mut parts = Vec::new();
        for (index, chunk) in needed {
            let (data, _) = self.chunk(node, index, &chunk).await.filter(|(_, read)| *read == version)?;
            let start = offset.max(index * CHUNK_BYTES);
            parts.push(data.slice(slice(&data, start % CHUNK_BYTES, end - start)));
        }
        let data = if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() };
        // The kernel would take a short read for the end of the file.
        (data.len() as u64 == end - offset).then_some(data)
    }

    async fn chunk(&self, node: Node, index: u64, chunk: &Chunk) -> Option<(Bytes, Version)> {
        let fetch = || async move {
            let request = Request::Read(node, index * CHUNK_BYTES, CHUNK_BYTES as u32);
            let (data, stat) = self.try_with(&request, decode_read).await.ok()?;
            Some((data, Version::from(&stat)))
        };
        chunk.get_or_init(fetch).await.clone()
    }

    /// The content of a small file, which is fetched together with the files that follow it in its directory.
    async fn read_in_bulk(&self, node: Node, version: Version) -> Option<Bytes> {
        let (origin, credit) = {
            let mut cache = self.cache.lock();
            let content = cache.content(node, version);
            let earned = if content.is_some() { CREDIT_PER_HIT } else { 1 };
            cache.bulk_credit = (cache.bulk_credit + earned).min(2 * MAX_BULK_FILES);
            if content.is_some() {
                return content;
            }
            (cache.origins.get(&node)?.clone(), cache.bulk_credit.min(MAX_BULK_FILES))
        };
        if credit <= CREDIT_PER_HIT {
            return None;
        }
        let unread = || self.cache.lock().unread_after(origin.directory, &origin.name, credit);
        if self.is_write_back && unread().is_empty() {
            self.list_if_small(origin.directory).await;
        }
        let mut names = Some(unread()).filter(|names| !names.is_empty())?;
        names.insert(0, origin.name);
        let (request, sent) = (Request::ReadFiles(origin.directory, names), self.clock.instant());
        let files: Vec<(String, Description, Bytes)> = self.try_call(&request).await.ok()?;
        let mut cache = self.cache.lock();
        cache.bulk_credit = cache.bulk_credit.saturating_sub(files.len());
        for (name, description, content) in files {
            cache.learn(&description, sent);
            cache.learn_name(origin.directory, &name, Some(description.stat.node), sent);
            cache.learn_content(&description.stat, content, sent);
        }
        cache.content(node, version)
    }

    /// Writes at an offset, or without one at the end of the file.
    pub async fn write(&self, number: INodeNo, offset: Option<u64>, data: Bytes) -> Result<()> {
        if self.is_buffered(number) {
            self.reserve().await?;
            if self.buffer.lock().write(number, offset, &data, self.now()).is_some() {
                return Ok(());
            }
        }
        let node = self.settle(number).await?;
        let offset = match offset {
            Some(offset) => offset,
            // The kernel's size misses the appends of other mounts. The request still names an offset, so it is safe to repeat.
            None => self.current_size(node).await?,
        };
        self.send_write(node, offset, data).await
    }

    async fn current_size(&self, node: Node) -> Result<u64> {
        match self.written_stat(node) {
            Some(stat) => Ok(stat.size),
            None => Ok(self.describe(node).await?.stat.size),
        }
    }

    /// Handles `fallocate`. It reserves no space.
    pub async fn allocate(&self, number: INodeNo, offset: u64, len: u64, mode: i32) -> Result<()> {
        let zeroes = match mode & !libc::FALLOC_FL_KEEP_SIZE {
            0 => false,
            libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => true,
            _ => return Err(Errno::ENOTSUP),
        };
        let size = match self.is_buffered(number) {
            true => self.stat(number).await?.size,
            false => self.current_size(self.node(number)).await?,
        };
        let end = offset.saturating_add(len);
        if zeroes && offset < size {
            let node = self.settle(number).await?;
            self.punch(node, offset, end.min(size) - offset).await?;
        }
        if mode & libc::FALLOC_FL_KEEP_SIZE == 0 && size < end {
            let change = Change { size: Some(end), ..Change::default() };
            self.change(number, change).await?;
        }
        Ok(())
    }

    /// Handles `lseek` with `SEEK_DATA` or `SEEK_HOLE`.
    pub async fn seek(&self, number: INodeNo, offset: i64, whence: i32) -> Result<i64> {
        let (offset, for_data) =
            (u64::try_from(offset).map_err(|_| Errno::ENXIO)?, whence == libc::SEEK_DATA);
        let found = match self.is_buffered(number) {
            // A buffered file has no holes.
            true => {
                let size = self.stat(number).await?.size;
                (offset < size).then_some(if for_data { offset } else { size })
            }
            false => self.call(Request::Seek(self.node(number), offset, for_data)).await?,
        };
        found.map(|offset| offset as i64).ok_or(Errno::ENXIO)
    }
}
