//! One replica on this node's disk. All methods block.
//!
//! A replica is a directory of segment files, each named after the sequence number of its first frame. Its records are
//! consecutive, and start at or before the writer's last checkpoint.

use crate::{JournalError, frame};
use bytes::Bytes;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use stead_runtime::Space;

const SEGMENT_BYTES: u64 = 8 << 20;
/// Small appends extend the file by this many zeros, so that most syncs write no file system metadata.
const PADDING_BYTES: usize = 512 << 10;
const SEALED_FILE: &str = "sealed";
/// The extension carries the format version.
const EXTENSION: &str = ".v1";

pub(crate) struct Replica {
    dir: PathBuf,
    /// The first sequence number of each segment, ascending.
    segments: Vec<u64>,
    tail: Option<Tail>,
    /// The sequence number after the last synced record.
    pub end: u64,
    sealed: bool,
    /// The writer's last request, or the time of loading.
    pub renewed: Instant,
}

/// The segment that is being appended to.
struct Tail {
    file: File,
    used: u64,
    length: u64,
}

fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

impl Replica {
    pub fn create(dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        // The module's directory and `journal` may be new as well.
        dir.ancestors().take(4).try_for_each(sync_directory)
    }

    /// Opens an existing replica, and drops a torn tail.
    pub fn load(dir: PathBuf, now: Instant) -> io::Result<Self> {
        let mut segments = Vec::new();
        for entry in fs::read_dir(&dir)? {
            let name = entry?.file_name();
            let first = name.to_str().and_then(|name| name.strip_suffix(EXTENSION));
            segments.extend(first.and_then(|first| first.parse::<u64>().ok()));
        }
        segments.sort_unstable();
        let mut replica = Self {
            sealed: dir.join(SEALED_FILE).try_exists()?,
            dir,
            segments,
            tail: None,
            end: 0,
            renewed: now,
        };
        if let Some(&first) = replica.segments.last() {
            let frames = replica.frames(first)?;
            let used = frames.iter().map(|frame| frame.len() as u64).sum();
            let file = File::options().write(true).open(replica.path(first))?;
            file.set_len(used)?;
            // The previous process may have been killed before its sync.
            file.sync_all()?;
            replica.end = first + frames.len() as u64;
            replica.tail = Some(Tail {
                file,
                used,
                length: used,
            });
        }
        sync_directory(&replica.dir)?;
        Ok(replica)
    }

    fn path(&self, first: u64) -> PathBuf {
        self.dir.join(format!("{first:020}{EXTENSION}"))
    }

    fn frames(&self, first: u64) -> io::Result<Vec<Bytes>> {
        Ok(frame::split(fs::read(self.path(first))?.into(), first).collect())
    }

    /// Renews the lease, syncs the new frames and drops segments before `checkpoint`. Frames that would leave a gap
    /// after the checkpoint are ignored; the writer then resends from the returned end.
    pub fn append(
        &mut self,
        first: u64,
        frames: Bytes,
        checkpoint: u64,
        space: &Space,
        now: Instant,
    ) -> Result<u64, JournalError> {
        if self.sealed {
            return Err(JournalError::Sealed);
        }
        self.renewed = now;
        if checkpoint > self.end
            || (checkpoint == self.end && self.tail.as_ref().is_some_and(|tail| tail.used > 0))
        {
            self.start_segment(checkpoint)?;
        }
        while self.segments.get(1).is_some_and(|next| *next <= checkpoint) {
            fs::remove_file(self.path(self.segments[0]))?;
            self.segments.remove(0);
        }
        let Some(duplicates) = self.end.checked_sub(first) else {
            return Ok(self.end);
        };
        let sizes: Vec<_> = frame::split(frames.clone(), first)
            .map(|frame| frame.len())
            .collect();
        if sizes.iter().sum::<usize>() != frames.len() {
            return Err(JournalError::unavailable("received a damaged journal record"));
        }
        let (known, new) = sizes.split_at(sizes.len().min(duplicates as usize));
        if !new.is_empty() {
            if !space.admits(frames.len() as u64) {
                return Err(JournalError::Full);
            }
            self.write(&frames[known.iter().sum()..])?;
            self.end += new.len() as u64;
        }
        Ok(self.end)
    }

    fn start_segment(&mut self, first: u64) -> io::Result<()> {
        // If this fails, the file may exist. The previous segment must then not grow past its start.
        self.tail = None;
        let file = File::create(self.path(first))?;
        self.end = first;
        sync_directory(&self.dir)?;
        self.segments.push(first);
        self.segments.dedup();
        self.tail = Some(Tail {
            file,
            used: 0,
            length: 0,
        });
        Ok(())
    }

    /// After a failure, the next call overwrites the same range, so a failed sync is never trusted.
    fn write(&mut self, frames: &[u8]) -> io::Result<()> {
        let Some(tail) = self.tail.as_mut().filter(|tail| tail.used < SEGMENT_BYTES) else {
            self.start_segment(self.end)?;
            return self.write(frames);
        };
        let used = tail.used + frames.len() as u64;
        tail.file.write_all_at(frames, tail.used)?;
        if used > tail.length && frames.len() < PADDING_BYTES / 8 {
            tail.file.write_all_at(&vec![0; PADDING_BYTES], used)?;
            tail.length = used + PADDING_BYTES as u64;
        }
        tail.file.sync_data()?;
        tail.used = used;
        Ok(())
    }

    /// Permanently refuses appends, and returns the end.
    pub fn seal(&mut self, lease: Option<Duration>, now: Instant) -> Result<u64, JournalError> {
        if !self.sealed {
            if lease.is_some_and(|lease| now < self.renewed + lease) {
                return Err(JournalError::Leased);
            }
            File::create(self.dir.join(SEALED_FILE))?.sync_all()?;
            sync_directory(&self.dir)?;
            self.sealed = true;
        }
        Ok(self.end)
    }

    /// The frames from `from` to the end of its segment.
    pub fn read(&self, from: u64) -> Result<Bytes, JournalError> {
        let first = self.segments.iter().rfind(|first| **first <= from);
        let first = *first.ok_or_else(|| JournalError::unavailable("the records were truncated"))?;
        let frames = self.frames(first)?;
        Ok(frames
            .get((from - first) as usize..)
            .unwrap_or_default()
            .concat()
            .into())
    }

    pub fn remove(&mut self) -> io::Result<()> {
        self.sealed = true;
        fs::remove_dir_all(&self.dir)
    }
}
