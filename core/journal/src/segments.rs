//! Reads the files of a replica, and tells a torn tail from damage. All of it blocks.
//!
//! Each segment is named after the sequence number of its first frame. The *watermark* is the replica's end after its last
//! sync. It is not synced itself, so it may be too low after a power cut, but it is never too high.

use crate::frame;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::{fs, io};
use stead_runtime::{Mirror, durable};

/// The extension carries the format version.
const EXTENSION: &str = ".v1";
/// Holds one frame, whose payload is the watermark. Older releases neither write nor read it.
pub(crate) const WATERMARK_FILE: &str = "synced";
/// A disk writes at least this much atomically.
const SECTOR_BYTES: usize = 512;

pub(crate) struct Segments {
    pub dir: PathBuf,
    /// The first sequence number of each segment, ascending.
    pub starts: Vec<u64>,
}

/// The part of a segment that was completely written.
#[derive(Default)]
pub(crate) struct Extent {
    pub end: u64,
    pub bytes: usize,
    /// Whether it contains an invalid frame.
    pub damaged: bool,
}

impl Extent {
    /// An interrupted write can leave valid frames after an invalid one, but only if that has an unwritten sector.
    pub fn of(segment: Bytes, first: u64) -> Self {
        let mut extent = Self { end: first, ..Self::default() };
        let (mut offset, mut damaged) = (0, false);
        for ((frame, valid), sequence) in frame::walk(segment, first).zip(first..) {
            let (head, rest) = frame.split_at(frame.len().min(SECTOR_BYTES - offset % SECTOR_BYTES));
            offset += frame.len();
            if valid {
                extent = Self { end: sequence + 1, bytes: offset, damaged };
            } else if rest
                .chunks(SECTOR_BYTES)
                .chain([head])
                .any(|sector| sector.iter().all(|byte| *byte == 0))
            {
                break;
            } else {
                damaged = true;
            }
        }
        extent
    }
}

pub(crate) fn encode_watermark(end: u64) -> Bytes {
    frame::encode(0, &[&end.to_le_bytes()])
}

/// The number of bytes before the first damaged or incomplete frame of the segment that starts at `first`.
pub fn intact_journal_bytes(first: u64, segment: Bytes) -> usize {
    frame::split(segment, first).map(|frame| frame.len()).sum()
}

/// Makes the replica in `dir` refuse to replay without the segment that starts at `first`, which had `length` bytes and
/// is damaged or missing. A copy of a replica has no watermark, so it would otherwise just look shorter.
pub fn record_lost_segment(dir: &Path, first: u64, length: u64) -> io::Result<()> {
    let segments = Segments::list(dir)?;
    if segments.watermark()?.is_some_and(|end| end > first) || segments.starts.last() > Some(&first) {
        return Ok(());
    }

    // The number of records is unknown. A watermark that is too low could hide their loss behind a checkpoint.
    let end = first + length / (frame::HEADER_BYTES as u64 + 1);
    durable::replace(&Mirror::NONE, &dir.join(WATERMARK_FILE), durable::DEFAULT, &encode_watermark(end))
}

impl Segments {
    pub fn list(dir: &Path) -> io::Result<Self> {
        let mut starts = Vec::new();
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            let first = name.to_str().and_then(|name| name.strip_suffix(EXTENSION));
            starts.extend(first.and_then(|first| first.parse::<u64>().ok()));
        }
        starts.sort_unstable();
        Ok(Self { dir: dir.to_owned(), starts })
    }

    pub fn path(&self, first: u64) -> PathBuf {
        self.dir.join(format!("{first:020}{EXTENSION}"))
    }

    /// The extent of the last segment. If that stops short of the watermark, it is damaged and ends at the watermark.
    pub fn tail(&self) -> io::Result<Extent> {
        let mut extent = match self.starts.last() {
            Some(&first) => Extent::of(fs::read(self.path(first))?.into(), first),
            None => Extent::default(),
        };
        if let Some(watermark) = self.watermark()?.filter(|watermark| *watermark > extent.end) {
            (extent.end, extent.damaged) = (watermark, true);
        }
        Ok(extent)
    }

    fn watermark(&self) -> io::Result<Option<u64>> {
        let content = match fs::read(self.dir.join(WATERMARK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            content => content?,
        };
        let frame = frame::split(content.into(), 0).next();
        Ok(frame.and_then(|frame| frame.last_chunk().copied().map(u64::from_le_bytes)))
    }

    /// The frames from `from` to the next invalid one, or to the end of the segment.
    pub fn read(&self, from: u64) -> io::Result<Vec<Bytes>> {
        let Some(&first) = self.starts.iter().rfind(|first| **first <= from) else {
            return Ok(Vec::new());
        };
        let frames = frame::walk(fs::read(self.path(first))?.into(), first).skip((from - first) as usize);
        Ok(frames.map_while(|(frame, valid)| valid.then_some(frame)).collect())
    }

    /// Fails unless all of these records are readable.
    pub fn verify(&self, mut records: std::ops::Range<u64>) -> io::Result<()> {
        while !records.is_empty() {
            match self.read(records.start)?.len() {
                0 => {
                    return Err(io::Error::other(format!("record {} is damaged or missing", records.start)));
                }
                count => records.start += count as u64,
            }
        }
        Ok(())
    }
}
