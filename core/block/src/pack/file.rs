//! A pack's files: opening, positioned reads and writes, the list of dead records.

use super::condition::Tracking;
use super::record::{DEAD_BYTES, PACK_HEADER_BYTES, PackHeader, RECORD_HEADER_BYTES, Record, RecordError};
use super::wipe::WipeProgress;
use crate::BlockError;
use bytes::Bytes;
use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use rustix::fs::FallocateFlags;
use rustix::io::{Errno, pread, pwritev};
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// One pack, open. Reads need no lock; who appends must hold the lane that the pack is active in.
#[derive(Debug)]
pub(crate) struct Pack {
    pub header: PackHeader,
    file: File,
    /// Device and inode numbers of `file`.
    inode: (u64, u64),
    path: PathBuf,
    /// Whether bytes were written since the last flush began.
    dirty: AtomicBool,
    /// Everything before this is known to be durable.
    synced: AtomicU64,
    /// See [`Self::shrunk_to`].
    shrunk_to: AtomicU64,
    dead: Mutex<Option<Dead>>,
    pub(super) tracking: Tracking,
}

#[derive(Debug)]
struct Dead {
    file: File,
    len: u64,
    dirty: bool,
}

pub(crate) fn pack_path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:06}.pack"))
}

/// The numbers of the files in `dir` that end in `.extension`, ascending.
pub(crate) fn numbers(dir: &Path, extension: &str) -> Result<Vec<u32>, BlockError> {
    let listing = |e| BlockError::io(format!("listing {}", dir.display()), e);
    let mut found = Vec::new();
    let entries = match std::fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(found),
        entries => entries.map_err(listing)?,
    };
    for entry in entries {
        let path = entry.map_err(listing)?.path();
        if path.extension().is_some_and(|e| e == extension) {
            found.extend(path.file_stem().and_then(|s| s.to_str()).and_then(|s| s.parse::<u32>().ok()));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Makes names made or removed in `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), BlockError> {
    let synced = stead_runtime::durable::sync_dir(dir);
    synced.map_err(|e| BlockError::io(format!("syncing {}", dir.display()), e))
}

impl Pack {
    /// Makes a new pack, durably.
    pub fn create(dir: &Path, number: u32, salt: u64) -> Result<Self, BlockError> {
        let path = pack_path(dir, number);
        let failed = |e| BlockError::io(format!("creating {}", path.display()), e);
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path).map_err(failed)?;
        let header = PackHeader { number, salt };
        let written = file.write_all_at(&header.encode(), 0).and_then(|()| file.sync_all());
        if let Err(e) = written {
            let _ = std::fs::remove_file(&path); // best effort: an empty pack is removed at the next start
            return Err(failed(e));
        }
        sync_dir(dir)?;
        let metadata = file.metadata().map_err(failed)?;
        Ok(Self {
            header,
            file,
            path,
            inode: (metadata.dev(), metadata.ino()),
            dirty: AtomicBool::new(false),
            synced: AtomicU64::new(0),
            shrunk_to: AtomicU64::new(u64::MAX),
            tracking: Tracking::new(PACK_HEADER_BYTES),
            dead: Mutex::new(None),
        })
    }

    /// Opens a pack, and returns the number of damaged header copies with it. Returns `None` if no copy is intact, or
    /// if its creation was interrupted. Such an empty pack is removed, unless `read_only` is set.
    pub fn open(dir: &Path, number: u32, read_only: bool) -> Result<Option<(Self, usize)>, BlockError> {
        Self::open_at(pack_path(dir, number), number, read_only)
    }

    /// Like [`Self::open`], for a retired pack, which is read-only.
    pub fn open_retired(dir: &Path, number: u32) -> Result<Option<Self>, BlockError> {
        let opened = Self::open_at(pack_path(dir, number).with_extension("gone"), number, true)?;
        Ok(opened.map(|(pack, _)| pack))
    }

    fn open_at(path: PathBuf, number: u32, read_only: bool) -> Result<Option<(Self, usize)>, BlockError> {
        let failed = |e| BlockError::io(format!("opening {}", path.display()), e);
        let file = OpenOptions::new().read(true).write(!read_only).open(&path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        let len = metadata.len();
        let mut head = vec![0; len.min(PACK_HEADER_BYTES) as usize];
        file.read_exact_at(&mut head, 0).map_err(failed)?;
        match PackHeader::parse(&head) {
            Ok((header, bad)) if header.number == number => {
                let pack = Self {
                    header,
                    file,
                    path,
                    inode: (metadata.dev(), metadata.ino()),
                    dirty: AtomicBool::new(false),
                    synced: AtomicU64::new(0),
                    shrunk_to: AtomicU64::new(u64::MAX),
                    tracking: Tracking::new(len),
                    dead: Mutex::new(None),
                };
                Ok(Some((pack, bad)))
            }
            Err(RecordError::TooNew) => {
                Err(failed(io::Error::new(io::ErrorKind::Unsupported, "it was written by a newer release")))
            }
            _ if len <= PACK_HEADER_BYTES => {
                if !read_only {
                    std::fs::remove_file(&path).map_err(failed)?;
                }
                Ok(None)
            }
            _ => {
                tracing::error!(pack = %path.display(), "all copies of the pack's header are damaged; the file was not modified");
                Ok(None)
            }
        }
    }

    pub fn number(&self) -> u32 {
        self.header.number
    }

    fn failed(&self, doing: &str, e: impl Into<io::Error>) -> BlockError {
        BlockError::io(format!("{doing} {}", self.path.display()), e.into())
    }

    /// Bytes in the file.
    pub fn len(&self) -> Result<u64, BlockError> {
        Ok(self.file.metadata().map_err(|e| self.failed("measuring", e))?.len())
    }

    /// Cuts what was left behind by a write that never completed.
    pub fn truncate(&self, len: u64) -> Result<(), BlockError> {
        self.tracking.expected_len.store(len, Ordering::Release);
        let cut = self.file.set_len(len);
        self.set_dirty();
        cut.map_err(|e| self.failed("truncating", e))
    }

    /// Appends into `buffer` up to `len` bytes from `offset`, fewer only at the end of the file.
    pub fn read_into(&self, buffer: &mut Vec<u8>, offset: u64, len: usize) -> Result<(), BlockError> {
        #[cfg(test)]
        super::bad_sectors::check(self.number(), offset, len).map_err(|e| self.failed("reading", e))?;
        let from = buffer.len();
        buffer.reserve_exact(len);
        // A read into spare capacity needs no zeroing, but fills all of it, and a reused buffer can be far too large.
        let is_oversized = buffer.capacity() - from > len + len / 16;
        while buffer.len() - from < len {
            let filled = buffer.len();
            let at = offset + (filled - from) as u64;
            let read = if is_oversized {
                buffer.resize(from + len, 0);
                let read = pread(&self.file, &mut buffer[filled..], at);
                buffer.truncate(filled + read.unwrap_or(0));
                read
            } else {
                pread(&self.file, spare_capacity(buffer), at)
            };
            match read {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(e) => return Err(self.failed("reading", e)),
            }
        }
        buffer.truncate(from + len);
        Ok(())
    }

    /// The record at `offset` that carries `len` bytes of data, read into `buffer` (which must be empty).
    pub fn read_record(
        &self,
        buffer: &mut Vec<u8>,
        offset: u64,
        len: u32,
    ) -> Result<Result<Record, RecordError>, BlockError> {
        self.read_into(buffer, offset, RECORD_HEADER_BYTES + len as usize)?;
        Ok(match Record::parse_whole(&self.header, offset, buffer) {
            Ok((record, data)) if data.len() == len as usize => Ok(record),
            Ok(_) => Err(RecordError::Header),
            Err(e) => Err(e),
        })
    }

    /// Writes at `offset`. After an error, it tries to truncate the pack to `offset`.
    pub fn write(&self, offset: u64, parts: &[&[u8]]) -> Result<(), BlockError> {
        let written = self.write_parts(offset, parts);
        if written.is_err() {
            let _ = self.file.set_len(offset); // best effort: the caller's offset has not moved either
        } else {
            let bytes: usize = parts.iter().map(|part| part.len()).sum();
            self.tracking.expected_len.store(offset + bytes as u64, Ordering::Release);
        }
        // Not before: a sync that began meanwhile would take the mark and leave the bytes.
        self.set_dirty();
        written.map_err(|e| self.failed("writing", e))
    }

    fn write_parts(&self, mut offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let mut rest = slices.as_mut_slice();
        while !rest.is_empty() {
            match pwritev(&self.file, rest, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    offset += n as u64;
                    IoSlice::advance_slices(&mut rest, n);
                }
                Err(Errno::INTR) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Lets the kernel begin to write these bytes to disk, so that a later flush has little left to do.
    /// `POSIX_FADV_DONTNEED` does that for dirty pages; it drops only clean ones, of which there are none.
    pub fn begin_writeback(&self, offset: u64, len: u64) {
        if let Some(len) = std::num::NonZeroU64::new(len) {
            let _ = rustix::fs::fadvise(&self.file, offset, Some(len), rustix::fs::Advice::DontNeed);
        }
    }

    /// Makes the next [`Self::sync`] flush the pack, after a write or in case an earlier process did not.
    pub fn set_dirty(&self) {
        self.dirty.store(true, Ordering::Release);
    }

    /// The offset up to which the pack is known to be durable.
    pub fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    /// Writes over bytes in the pack.
    pub fn overwrite(&self, offset: u64, bytes: &[u8]) -> Result<(), BlockError> {
        let written = self.file.write_all_at(bytes, offset);
        self.set_dirty();
        written.map_err(|e| self.failed("writing", e))
    }

    /// Zeroes a range and frees its disk space. Returns false if the file system does not support that.
    pub(super) fn punch_hole(&self, offset: u64, len: u64) -> Result<bool, BlockError> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let punched = rustix::io::retry_on_intr(|| rustix::fs::fallocate(&self.file, flags, offset, len));
        self.set_dirty();
        match punched {
            Ok(()) => Ok(true),
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
            Err(error) => Err(self.failed("wiping a record of", error)),
        }
    }

    /// Makes earlier writes durable. After an error, the content on disk is unknown.
    pub fn sync(&self) -> Result<(), BlockError> {
        if self.dirty.swap(false, Ordering::AcqRel) {
            // Concurrent writes may not be covered.
            let end = self.len()?;
            self.file.sync_data().map_err(|e| {
                self.dirty.store(true, Ordering::Release);
                self.failed("syncing", e)
            })?;
            self.synced.store(end, Ordering::Release);
        }
        let mut dead = self.dead.lock();
        match &mut *dead {
            Some(list) if list.dirty => {
                list.file.sync_data().map_err(|e| self.failed("syncing the dead list of", e))?;
                list.dirty = false;
            }
            _ => {}
        }
        Ok(())
    }

    fn open_dead<'a>(&self, dead: &'a mut Option<Dead>) -> Result<&'a mut Dead, BlockError> {
        if dead.is_none() {
            let path = self.path.with_extension("dead");
            let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
            let file = opened.map_err(|e| self.failed("opening the dead list of", e))?;
            let len = file.metadata().map_err(|e| self.failed("measuring the dead list of", e))?.len();
            if len == 0 {
                self.path.parent().map_or(Ok(()), sync_dir)?;
            }
            // An entry that was cut short is written over.
            *dead = Some(Dead { file, len: len - len % DEAD_BYTES as u64, dirty: false });
        }
        Ok(dead.as_mut().expect("it was opened just now"))
    }

    /// Marks records dead. The records must be durable, or a later record in the same place could be meant.
    pub fn mark_dead(&self, records: &[(u32, stead_event::Cid)]) -> Result<(), BlockError> {
        let mut dead = self.dead.lock();
        let list = self.open_dead(&mut dead)?;
        let entries = records
            .iter()
            // An entry for a truncated record could match a later record at the same offset.
            .filter(|(offset, _)| u64::from(*offset) < self.shrunk_to())
            .filter_map(|(offset, cid)| self.header.encode_dead(*offset, cid));
        let bytes: Vec<u8> = entries.flatten().collect();
        self.append_dead(list, &bytes)
    }

    /// Records how far the pack is wiped. The zeros must be durable.
    pub fn save_wipe_progress(&self, progress: WipeProgress) -> Result<(), BlockError> {
        let mut dead = self.dead.lock();
        self.append_dead(self.open_dead(&mut dead)?, &progress.encode())
    }

    fn append_dead(&self, list: &mut Dead, bytes: &[u8]) -> Result<(), BlockError> {
        list.file.write_all_at(bytes, list.len).map_err(|e| self.failed("writing the dead list of", e))?;
        list.len += bytes.len() as u64;
        list.dirty = true;
        Ok(())
    }

    /// The offset at which compaction truncated the pack since it was opened, or `u64::MAX`.
    pub fn shrunk_to(&self) -> u64 {
        self.shrunk_to.load(Ordering::Acquire)
    }

    /// Prepares truncation to `len`: durably erases the dead entries at or after that offset. The pack may
    /// grow again after a restart, and a stale entry would then delete a live record.
    ///
    /// Entries are zeroed in place, so a torn write can only invalidate entries, which readers skip.
    pub fn prepare_shrink(&self, len: u64) -> Result<(), BlockError> {
        let failed = |e| self.failed("trimming the dead list of", e);
        let mut dead = self.dead.lock();
        self.shrunk_to.fetch_min(len, Ordering::AcqRel);
        let mut bytes = match std::fs::read(self.path.with_extension("dead")) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read.map_err(failed)?,
        };
        for entry in bytes.chunks_exact_mut(DEAD_BYTES) {
            if self.header.parse_dead(entry).is_ok_and(|(offset, _)| u64::from(offset) >= len) {
                entry.fill(0);
            }
        }
        let file = &self.open_dead(&mut dead)?.file;
        file.write_all_at(&bytes, 0).and_then(|()| file.sync_data()).map_err(failed)
    }

    /// Reads the dead list from byte `from`. Returns offsets with digest prefixes, and the list's end. It skips
    /// damaged entries, which at worst keeps a dead block until the next GC run.
    pub fn read_dead(&self, from: u64) -> Result<(Vec<(u32, u64)>, u64), BlockError> {
        let bytes = self.read_dead_list()?;
        let whole = bytes.len() - bytes.len() % DEAD_BYTES;
        let fresh = bytes[..whole].get(from as usize..).unwrap_or_default();
        let entries = fresh.chunks_exact(DEAD_BYTES).filter_map(|e| self.header.parse_dead(e).ok()).collect();
        Ok((entries, whole as u64))
    }

    pub(super) fn read_dead_list(&self) -> Result<Vec<u8>, BlockError> {
        match std::fs::read(self.path.with_extension("dead")) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(|e| self.failed("reading the dead list of", e)),
        }
    }

    /// Bytes of the dead list.
    pub fn dead_len(&self) -> Result<u64, BlockError> {
        // Every sync takes this lock, so release it before reading from a disk that may hang.
        let open_len = self.dead.lock().as_ref().map(|list| list.len);
        match open_len {
            Some(len) => Ok(len),
            None => Ok(self.read_dead(u64::MAX)?.1),
        }
    }

    /// Takes the pack out of the directory's packs; its bytes stay until [`remove_retired`].
    pub fn retire(&self) -> Result<(), BlockError> {
        if !self.is_linked() {
            return Ok(());
        }
        std::fs::rename(&self.path, self.path.with_extension("gone"))
            .map_err(|e| self.failed("retiring", e))?;
        sync_dir(self.dir())
    }

    /// Whether the open file still has its name, or its retired name, on disk.
    pub fn is_linked(&self) -> bool {
        // Not `self.inode`: some file systems renumber an open file.
        let inode =
            |metadata: io::Result<std::fs::Metadata>| metadata.ok().map(|file| (file.dev(), file.ino()));
        let open = inode(self.file.metadata());
        let is_at = |path: &Path| open.is_some() && inode(path.metadata()) == open;
        is_at(&self.path) || is_at(&self.path.with_extension("gone"))
    }

    /// The file's length, if its path still refers to it. Costs one `stat`.
    pub(super) fn linked_len(&self) -> Option<u64> {
        let found = self.path.metadata().ok()?;
        ((found.dev(), found.ino()) == self.inode).then_some(found.len())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory that it is in.
    pub fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

/// Removes a retired pack and its dead list.
pub(crate) fn remove_retired(dir: &Path, number: u32) -> Result<(), BlockError> {
    let pack = pack_path(dir, number);
    for path in [pack.with_extension("dead"), pack.with_extension("gone")] {
        match std::fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                return Err(BlockError::io(format!("removing {}", path.display()), e));
            }
            _ => {}
        }
    }
    Ok(())
}

/// The data of a record that was read whole.
pub(crate) fn data_of(buffer: Vec<u8>) -> Bytes {
    Bytes::from(buffer).slice(RECORD_HEADER_BYTES..)
}
