//! Removes archived segments from a node, and reads them from their archive.

use super::{files, position_of};
use crate::segment::{self, MAX_LINE, SegmentError, tenant_dir};
use crate::tail::links_to;
use crate::{Line, LogPoint, Tail};
use bytes::{Buf, Bytes};
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use stead_event::body::LogSealed;
use stead_event::{ChainHead, Position, Tenant};
use stead_runtime::Mirror;

/// The place before the first line of a log's first file.
pub fn first_point(dir: &Path, tenant: &Tenant) -> Result<LogPoint, SegmentError> {
    let files = segment::list(&tenant_dir(dir, tenant))?;
    let Some(file) = files.first().filter(|file| file.first > 1) else {
        return Ok(LogPoint::default());
    };
    let (seq, cid) = crate::seal::before(file)?;
    Ok(LogPoint { head: ChainHead { seq, cid: Some(cid) }, segment: file.first, offset: 0 })
}

/// Deletes the segments and checkpoints that the one in use replaces. Returns the number of files.
pub fn remove_archived(tail: &Tail, mirror: &Mirror) -> Result<usize, SegmentError> {
    let Some(checkpoint) = tail.checkpoint() else {
        return Ok(0);
    };
    let mut paths = files(tail.dir())?;
    paths.retain(|path| path.as_path() < checkpoint.path());
    for (tenant, span) in &checkpoint.manifest().logs {
        let dir = tenant_dir(tail.dir(), tenant);
        // A node whose segment size differed has other boundaries, and keeps the file with the first local line.
        let segments = segment::list(&dir)?.into_iter();
        let starts = segments.map(|file| file.first).filter(|first| *first <= span.archived.seq + 1);
        let Some(start) = starts.max().filter(|start| *start > 1) else {
            continue;
        };
        // This includes the leftovers of crashes, which may have names that must be erased.
        for entry in std::fs::read_dir(&dir).map_err(SegmentError::io("list", &dir))? {
            let entry = entry.map_err(SegmentError::io("list", &dir))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let first = name.split_once(".jsonl").and_then(|(digits, _)| digits.parse::<Position>().ok());
            if first.is_some_and(|first| first < start) {
                paths.push(entry.path());
            }
        }
    }
    // In this order, a crash leaves no gap in a log.
    paths.sort();
    for path in &paths {
        segment::remove(path, mirror)?;
        segment::sync_dir(path.parent().unwrap_or(tail.dir()))?;
    }
    Ok(paths.len())
}

struct Blocks<I> {
    current: Bytes,
    rest: I,
}

impl<I: Iterator<Item = io::Result<Bytes>>> Read for Blocks<I> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self.rest.next().transpose()?.unwrap_or_default();
        }
        (&mut self.current).reader().read(out)
    }
}

/// Passes on the lines of a sealed segment, from its blocks. They must follow `previous`, if that is known, and end
/// with the head that was signed.
pub fn read_sealed<E: From<io::Error>>(
    sealed: &LogSealed,
    blocks: impl Iterator<Item = io::Result<Bytes>>,
    previous: Option<ChainHead>,
    mut each: impl FnMut(Line) -> Result<(), E>,
) -> Result<(), E> {
    let broken = |position| {
        let reason = format!("the hash chain is broken at position {position}");
        io::Error::new(io::ErrorKind::InvalidData, reason)
    };
    let blocks = Blocks { current: Bytes::new(), rest: blocks };
    let mut reader = BufReader::new(zstd::Decoder::new(blocks)?);
    let mut head = previous.unwrap_or_default();
    for seq in sealed.first..=sealed.last {
        let mut bytes = Vec::new();
        (&mut reader).take(MAX_LINE as u64 + 1).read_until(b'\n', &mut bytes)?;
        if bytes.pop() != Some(b'\n') || position_of(&bytes) != Some(seq) || !links_to(&bytes, head) {
            return Err(broken(seq).into());
        }
        let line = Line { seq, bytes: bytes.into() };
        head = ChainHead { seq, cid: Some(line.cid()) };
        each(line)?;
    }
    if head.cid != Some(sealed.head) {
        return Err(broken(sealed.last).into());
    }
    Ok(())
}
