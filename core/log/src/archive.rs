//! State checkpoints, and logs whose first segments were archived or dropped.
//!
//! A checkpoint is one [file](StateFile), which is also stored as blocks. A signed [`Record`] in the system log names
//! it. Besides the views, it holds the lines that are still needed, so a [`Tail`] can read those without their segments.
//! The system log is never archived. `docs/internals/checkpoints.md` describes the design.

mod file;
mod record;
mod segments;

pub use file::{Manifest, StateFile, StateWriter};
pub use record::{CHECKPOINTED, Destination, Moved, ROTATED, Record, SUBJECT, Span, Spans, rotation_body};
pub use segments::{first_point, read_sealed, remove_archived};

pub(crate) use record::is_rotation;

use crate::segment::SegmentError;
use crate::{Line, Tail};
use bytes::Bytes;
use memchr::memmem;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_runtime::{Mirror, durable};

const PREFIX: &str = "checkpoint-";
const BATCH_LINES: usize = 1024;

/// A top-level field of a canonical line. It follows the body, so the last match cannot be user data.
fn field<'a>(line: &'a [u8], name: &[u8], end: &[u8]) -> Option<&'a str> {
    let rest = &line[memmem::rfind(line, name)? + name.len()..];
    str::from_utf8(&rest[..memmem::find(rest, end)?]).ok()
}

/// The position of a line, without parsing it.
pub fn position_of(line: &[u8]) -> Option<Position> {
    field(line, b",\"seq\":", b",")?.parse().ok()
}

/// The kind and the stream of a line, without parsing it. The stream is still escaped.
pub fn kind_and_stream(line: &[u8]) -> Option<(&str, &str)> {
    let kind = field(line, b",\"kind\":\"", b"\"")?;
    Some((kind, field(line, b",\"stream\":\"", b"\",\"v\":")?))
}

/// The checkpoint files in `<data>/log`, oldest first.
pub(crate) fn files(dir: &Path) -> Result<Vec<PathBuf>, SegmentError> {
    let mut files = Vec::new();
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries.map_err(SegmentError::io("list", dir))?,
    };
    for entry in entries {
        let entry = entry.map_err(SegmentError::io("list", dir))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(PREFIX) && name.ends_with(".zst") {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// The file of a checkpoint in `<data>/log`.
pub fn path(dir: &Path, record: &Record) -> PathBuf {
    dir.join(format!("{PREFIX}{:020}.zst", record.position()))
}

/// Writes a checkpoint's file from its blocks, durably. [`reload`] then puts it in use.
pub fn write(
    dir: &Path,
    record: &Record,
    mut blocks: impl Iterator<Item = io::Result<Bytes>>,
    mirror: &Mirror,
) -> Result<StateFile, SegmentError> {
    let path = path(dir, record);
    let written = record.verify().and_then(|()| {
        std::fs::create_dir_all(dir)?;
        durable::replace_with(mirror, &path, durable::DEFAULT, |file| {
            blocks.try_for_each(|block| file.write_all(&block?))
        })
    });
    written.map_err(SegmentError::io("write", &path))?;
    StateFile::open(&path)
}

/// Puts the newest checkpoint in use that belongs to these logs.
pub fn reload(tail: &Tail) -> Result<(), SegmentError> {
    for path in files(tail.dir())?.iter().rev() {
        match StateFile::open(path).and_then(|file| check_heads(tail, file)) {
            Ok(file) => {
                tail.set_checkpoint(Some(Arc::new(file)));
                return Ok(());
            }
            Err(error) => tracing::warn!(%error, "ignoring a state checkpoint"),
        }
    }
    tail.set_checkpoint(None);
    Ok(())
}

/// Each head's CID covers all lines before it, so this rejects the checkpoints of other clusters.
fn check_heads(tail: &Tail, file: StateFile) -> Result<StateFile, SegmentError> {
    for (tenant, span) in &file.manifest().logs {
        let may_be_purged = !["main", "system"].contains(&tenant.as_str());
        if may_be_purged && tail.head(tenant).seq == 0 {
            continue;
        }
        let lines = tail.read_segments(tenant, span.head.seq, 1, false)?;
        if lines.first().map(Line::cid) != span.head.cid {
            let position = span.head.seq;
            return Err(file.invalid(format!("it does not match position {position} of the log of {tenant}")));
        }
    }
    Ok(file)
}

/// The last position before the local log, or 0 if the log is whole.
pub fn archived(tail: &Tail, tenant: &Tenant) -> Position {
    tail.checkpoint().map_or(0, |file| file.span(tenant).archived.seq)
}

/// Searches the system log for its last checkpoint. Blocking.
pub fn last_record(tail: &Tail) -> Result<Option<Record>, SegmentError> {
    let (mut last, mut next) = (None, 1);
    loop {
        let lines = tail.read_unparsed(&Tenant::system(), next, BATCH_LINES)?;
        let Some(end) = lines.last() else {
            return Ok(last);
        };
        next = end.seq + 1;
        last = lines.iter().rev().find_map(|line| Record::of_line(&line.bytes)).or(last);
    }
}

/// Like [`Tail::read`], but skips the archived lines that the checkpoint does not hold. The lines may therefore start
/// after `from`, and have gaps.
pub fn read_kept(
    tail: &Tail,
    tenant: &Tenant,
    from: Position,
    max: usize,
) -> Result<Vec<Line>, SegmentError> {
    read_sparse(tail, tenant, from, max, |span| span.archived.seq)
}

/// Like [`read_kept`], and may also skip the routine lines before the checkpoint, such as those of objects.
pub fn read_indexed(
    tail: &Tail,
    tenant: &Tenant,
    from: Position,
    max: usize,
) -> Result<Vec<Line>, SegmentError> {
    // The head is read from its segment, so that a scan always reaches the end of the log.
    read_sparse(tail, tenant, from, max, |span| span.head.seq.saturating_sub(1))
}

fn read_sparse(
    tail: &Tail,
    tenant: &Tenant,
    from: Position,
    max: usize,
    last: fn(Span) -> Position,
) -> Result<Vec<Line>, SegmentError> {
    let before = archived(tail, tenant);
    let mut next = from.max(1);
    if let Some(file) = tail.checkpoint().filter(|_| tail.head(tenant).seq > 0) {
        let last = last(file.span(tenant));
        let lines = file.lines(tenant, next..=last, max)?;
        if !lines.is_empty() {
            return Ok(lines);
        }
        next = next.max(last + 1);
    }
    match tail.read_segments(tenant, next, max, false) {
        // The segment was archived during the read.
        Err(_) if archived(tail, tenant) > before => read_sparse(tail, tenant, from, max, last),
        lines => lines,
    }
}

/// The line at a position. `None` if it is beyond the head, or archived and not kept.
pub fn line(tail: &Tail, tenant: &Tenant, position: Position) -> Result<Option<Line>, SegmentError> {
    let lines = read_kept(tail, tenant, position, 1)?;
    Ok(lines.into_iter().find(|line| line.seq == position))
}

/// The consecutive kept lines from an archived position on. A follower must never skip events unawares.
pub(crate) fn read_consecutive(
    tail: &Tail,
    tenant: &Tenant,
    from: Position,
    max: usize,
) -> Result<Vec<Line>, SegmentError> {
    let mut lines = read_kept(tail, tenant, from, max)?;
    let count = lines.iter().zip(from..).take_while(|(line, position)| line.seq == *position).count();
    if count == 0 && !lines.is_empty() {
        let start = archived(tail, tenant) + 1;
        let reason = format!("position {from} was archived or dropped; the local log starts at {start}");
        let source = io::Error::new(io::ErrorKind::NotFound, reason);
        return Err(SegmentError::io("read", &tail.dir().join(tenant.as_str()))(source));
    }
    lines.truncate(count);
    Ok(lines)
}
