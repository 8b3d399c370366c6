//! A container's log: JSON lines in at most two files, each named by the offset of its first byte.

use crate::try_list;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;
use stead_runtime::Clock;

const FILE_BYTES: u64 = 4 << 20;
/// Lines beyond this rate and burst are dropped, which bounds the disk writes of a flood.
const BYTES_PER_SECOND: f64 = (256 << 10) as f64;
const BURST_BYTES: f64 = FILE_BYTES as f64;
/// Longer lines are split.
pub const MAX_LINE_BYTES: u64 = 16 << 10;
/// The most that one read returns.
pub const READ_BYTES: u64 = 256 << 10;

fn offsets(directory: &Path) -> io::Result<Vec<u64>> {
    let mut offsets: Vec<_> = try_list(directory)?.iter().filter_map(|name| name.parse().ok()).collect();
    offsets.sort_unstable();
    Ok(offsets)
}

/// Appends to a log.
pub struct Writer {
    directory: PathBuf,
    file: File,
    start: u64,
    length: u64,
    clock: Clock,
    /// The bytes that may still be written, and when that was computed.
    budget: (f64, Instant),
    dropped: u64,
}

fn open(directory: &Path, start: u64) -> io::Result<File> {
    File::options().append(true).create(true).open(directory.join(start.to_string()))
}

impl Writer {
    /// Creates or continues the log in a directory.
    pub fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let (start, clock) = (offsets(directory)?.pop().unwrap_or(0), Clock::system());
        let file = open(directory, start)?;
        let (length, budget) = (file.metadata()?.len(), (BURST_BYTES, clock.instant()));
        Ok(Self { directory: directory.to_owned(), file, start, length, clock, budget, dropped: 0 })
    }

    /// Adds a line. On a full disk or beyond the rate limit, it is counted as dropped.
    pub fn line(&mut self, text: &str) {
        let now = self.clock.instant();
        self.budget =
            (BURST_BYTES.min(self.budget.0 + (now - self.budget.1).as_secs_f64() * BYTES_PER_SECOND), now);
        let needed = if self.dropped > 0 { BYTES_PER_SECOND } else { 0.0 };
        if self.budget.0 < needed || self.flush().and_then(|()| self.append(text)).is_err() {
            self.dropped += 1;
        }
    }

    /// Reports the lines that were dropped.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.dropped > 0 {
            self.append(&format!(
                "stead: dropped {} lines, because the log is too fast or the disk is full",
                self.dropped
            ))?;
            self.dropped = 0;
        }
        Ok(())
    }

    fn append(&mut self, text: &str) -> io::Result<()> {
        if self.length >= FILE_BYTES {
            for old in offsets(&self.directory)?.into_iter().filter(|old| *old < self.start) {
                fs::remove_file(self.directory.join(old.to_string()))?;
            }
            self.file = open(&self.directory, self.start + self.length)?;
            (self.start, self.length) = (self.start + self.length, 0);
        }
        let line = serde_json::to_string(&(self.clock.system_micros(), text))? + "\n";
        self.budget.0 -= line.len() as f64;
        self.file
            .write_all(line.as_bytes())
            .or_else(|error| self.file.set_len(self.length).and(Err(error)))?;
        self.length += line.len() as u64;
        Ok(())
    }
}

/// Reads about 256 KiB of lines, each with its time in microseconds, and returns the offset after them. Without an
/// offset, it reads the last ones.
pub fn read(directory: &Path, offset: Option<u64>) -> io::Result<(Vec<(i64, String)>, u64)> {
    let starts = offsets(directory)?;
    let (Some(&first), Some(&last)) = (starts.first(), starts.last()) else {
        return Ok((Vec::new(), offset.unwrap_or(0)));
    };
    let end = last + directory.join(last.to_string()).metadata()?.len();
    let (mut offset, mut lines) =
        (offset.unwrap_or(end.saturating_sub(READ_BYTES)).clamp(first, end), Vec::new());
    let limit = end.min(offset + READ_BYTES);
    for (index, &start) in starts.iter().enumerate() {
        if offset < start || starts.get(index + 1).is_some_and(|next| offset >= *next) {
            continue;
        }
        let mut bytes = vec![0; (limit - offset) as usize];
        let length = File::open(directory.join(start.to_string()))?.read_at(&mut bytes, offset - start)?;
        for line in
            bytes[..length].split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"))
        {
            lines.extend(serde_json::from_slice(line).ok());
            offset += line.len() as u64;
        }
    }
    Ok((lines, offset))
}
