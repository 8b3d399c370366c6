//! One replica on this node's disk. All methods block.
//!
//! A replica is a directory of [segments](crate::segments). Its records are consecutive, and start at or before the
//! writer's last checkpoint. A damaged replica keeps its files and its end, so that recovery notices the missing
//! records. It refuses appends, which makes a running writer move to a new journal.

use crate::segments::{Segments, WATERMARK_FILE, encode_watermark};
use crate::writer::MIN_RECORD_COST;
use crate::{JournalError, frame};
use bytes::Bytes;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use stead_runtime::durable::{create_dir_all, remove_if_present, sync_dir};
use stead_runtime::{Mirror, Space, SpaceHold};

const SEGMENT_BYTES: u64 = 8 << 20;
/// Small appends extend the file with zeros, so that most syncs write no file system metadata. The padding
/// grows with the segment, because a quiet journal would leave most of it unused.
const MIN_PADDING_BYTES: u64 = 16 << 10;
const MAX_PADDING_BYTES: u64 = 512 << 10;
const SEALED_FILE: &str = "sealed";

pub(crate) struct Replica {
    segments: Segments,
    mirror: Mirror,
    watermark: Option<File>,
    /// The writer's last checkpoint, if it has sent one since loading.
    checkpoint: u64,
    damaged: bool,
    tail: Option<Tail>,
    /// The sequence number after the last synced record.
    pub end: u64,
    sealed: bool,
    /// The space for storing the records before each sequence number as blocks.
    holds: VecDeque<(u64, SpaceHold)>,
    /// The writer's last request, or the time of loading.
    pub renewed: Instant,
}

/// The segment that is being appended to.
struct Tail {
    path: PathBuf,
    file: File,
    used: u64,
    length: u64,
}

/// Asks only for the size. Since Linux 6.13, reading a file's timestamps makes its next write update the inode, which
/// can add a disk write to the sync.
fn file_size(path: &Path) -> io::Result<u64> {
    match statx(CWD, path, AtFlags::empty(), StatxFlags::SIZE) {
        Ok(status) => Ok(status.stx_size),
        // Old kernels and some sandboxes lack `statx`. Any other error occurs again here.
        Err(_) => Ok(fs::metadata(path)?.len()),
    }
}

impl Replica {
    pub fn create(dir: &Path, mirror: &Mirror) -> io::Result<()> {
        // The module's directory and `journal` may be new as well.
        create_dir_all(dir, 0o700, 3)?;
        mirror.created(dir)
    }

    /// Opens an existing replica, and drops a torn tail.
    pub fn load(dir: PathBuf, space: &Space, mirror: &Mirror, now: Instant) -> io::Result<Self> {
        let segments = Segments::list(&dir)?;
        let (extent, mut tail) = (segments.tail()?, None);
        if extent.damaged {
            tracing::error!(?dir, "a journal replica is damaged");
        } else if let Some(&first) = segments.starts.last() {
            let (file, used) = (File::options().write(true).open(segments.path(first))?, extent.bytes as u64);
            // The previous process may have been killed before its sync.
            mirror.truncate(&segments.path(first), used, || {
                file.set_len(used).and_then(|()| file.sync_all())
            })?;
            tail = Some(Tail { path: segments.path(first), file, used, length: used });
        }
        sync_dir(&dir)?;
        let files = segments.starts.iter().filter_map(|first| fs::metadata(segments.path(*first)).ok());
        let hold = space.hold(files.map(|file| file.len()).sum());
        Ok(Self {
            holds: [(extent.end, hold)].into(),
            sealed: dir.join(SEALED_FILE).try_exists()?,
            segments,
            mirror: mirror.clone(),
            watermark: None,
            checkpoint: 0,
            damaged: extent.damaged,
            tail,
            end: extent.end,
            renewed: now,
        })
    }

    /// Reads all records that no checkpoint covers.
    pub fn verify(&mut self, checkpoint: u64) -> io::Result<()> {
        let result =
            self.check_files().and_then(|()| self.segments.verify(checkpoint.max(self.checkpoint)..self.end));
        self.damaged |= result.is_err();
        result
    }

    /// Writes to a file that was deleted or truncated still succeed, but a restart would lose them.
    fn check_files(&self) -> io::Result<()> {
        let (path, used) = match &self.tail {
            Some(tail) => (&tail.path, tail.used),
            None => (&self.segments.dir, 0),
        };
        match file_size(path)? < used {
            true => Err(io::Error::other("a segment was truncated")),
            false => Ok(()),
        }
    }

    fn write_watermark(&mut self) -> io::Result<()> {
        let file = match self.watermark.take() {
            Some(file) => file,
            None => File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(self.segments.dir.join(WATERMARK_FILE))?,
        };
        self.watermark.insert(file).write_all_at(&encode_watermark(self.end), 0)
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
        if !self.damaged
            && let Err(error) = self.check_files()
        {
            tracing::error!(dir = ?self.segments.dir, %error, "a journal replica is damaged");
            self.damaged = true;
        }
        if self.damaged {
            return Err(JournalError::unavailable("the journal replica is damaged"));
        }
        (self.renewed, self.checkpoint) = (now, checkpoint.max(self.checkpoint));
        while self.holds.pop_front_if(|(end, _)| *end <= checkpoint).is_some() {}
        if checkpoint > self.end
            || (checkpoint == self.end && self.tail.as_ref().is_some_and(|tail| tail.used > 0))
        {
            self.start_segment(checkpoint)?;
        }
        while self.segments.starts.get(1).is_some_and(|next| *next <= checkpoint) {
            remove_if_present(&self.mirror, &self.segments.path(self.segments.starts[0]))?;
            self.segments.starts.remove(0);
        }
        let Some(duplicates) = self.end.checked_sub(first) else {
            return Ok(self.end);
        };
        let sizes: Vec<_> = frame::split(frames.clone(), first).map(|frame| frame.len()).collect();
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
            let cost: usize = new.iter().map(|size| MIN_RECORD_COST.max(*size)).sum();
            self.holds.push_back((self.end, space.hold(cost as u64)));
            self.write_watermark()?;
        }
        Ok(self.end)
    }

    fn start_segment(&mut self, first: u64) -> io::Result<()> {
        // If this fails, the file may exist. The previous segment must then not grow past its start.
        self.tail = None;
        let file = File::create(self.segments.path(first))?;
        self.end = first;
        sync_dir(&self.segments.dir)?;
        self.mirror.created(&self.segments.path(first))?;
        self.segments.starts.push(first);
        self.segments.starts.dedup();
        self.tail = Some(Tail { path: self.segments.path(first), file, used: 0, length: 0 });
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
        let mut padding = Vec::new();
        if used > tail.length && (frames.len() as u64) < MAX_PADDING_BYTES / 8 {
            padding = vec![0; used.clamp(MIN_PADDING_BYTES, MAX_PADDING_BYTES) as usize];
            tail.file.write_all_at(&padding, used)?;
            tail.length = used + padding.len() as u64;
        }
        self.mirror.appended(&tail.path, tail.used, (frames, &padding), || tail.file.sync_data())?;
        tail.used = used;
        Ok(())
    }

    /// Permanently refuses appends, and returns the end.
    pub fn seal(&mut self, lease: Option<Duration>, now: Instant) -> Result<u64, JournalError> {
        if !self.sealed {
            if lease.is_some_and(|lease| now < self.renewed + lease) {
                return Err(JournalError::Leased);
            }
            File::create(self.segments.dir.join(SEALED_FILE))?.sync_all()?;
            sync_dir(&self.segments.dir)?;
            self.mirror.created(&self.segments.dir.join(SEALED_FILE))?;
            self.sealed = true;
        }
        Ok(self.end)
    }

    /// See [`Segments::read`].
    pub fn read(&self, from: u64) -> Result<Bytes, JournalError> {
        Ok(self.segments.read(from)?.concat().into())
    }

    pub fn remove(&mut self) -> io::Result<()> {
        self.sealed = true;
        self.mirror.remove(&self.segments.dir, || fs::remove_dir_all(&self.segments.dir))
    }
}
