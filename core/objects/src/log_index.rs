//! Finds two kinds of past events that the views do not keep: copies, and changes of a bucket's access documents.
//!
//! The index is in memory. It reads each part of the log once, when a request first needs that part. It starts again
//! when segments are archived, so it has at most one entry for each line that the node keeps.

use crate::{ObjectError, ReadContext};
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use stead_auth::access::document::{POLICY, PUBLIC_ACCESS_BLOCK};
use stead_event::{Body, EventId, Position};
use stead_log::Line;
use stead_log::archive::{archived, kind_and_stream, read_kept};
use stead_view::names::restored_state;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The number of positions in one part of the log.
const PART: u64 = 4096;

/// The index of one tenant's log.
#[derive(Default)]
pub(crate) struct LogIndex(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// The end of the archived part of the log when the first range was read.
    archived: Position,
    /// The start and end of each range that was read. Adjacent ranges are joined, and each starts with a part.
    read: BTreeMap<Position, Position>,
    /// The fingerprint of an event's subject, and its position.
    events: BTreeSet<(u64, Position)>,
}

/// The subject of an indexed event.
#[derive(Hash)]
pub(crate) enum Subject<'a> {
    /// A copy of a file. The folders above it may be renamed, so only its own name counts.
    Copy { name: &'a str, size: u64 },
    /// A change of a bucket's policy or Block Public Access settings.
    Document { bucket: &'a str, name: &'a str },
}

impl<'a> Subject<'a> {
    pub fn copy_of(key: &'a str, size: u64) -> Self {
        Self::Copy { name: key.trim_end_matches('/').rsplit('/').next().unwrap_or_default(), size }
    }

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// The part of an `object.put` line that the index needs. Decoding the whole event is several times slower.
#[derive(Deserialize)]
struct PutLine {
    body: Put,
}

#[derive(Deserialize)]
struct Put {
    bucket: String,
    key: String,
    size: u64,
    source: Option<String>,
}

impl Put {
    /// A restore, or a copy of a key onto itself, is never half of a move.
    fn subject(&self) -> Option<Subject<'_>> {
        let source = self.source.as_deref().filter(|source| restored_state(source).is_none())?;
        let (bucket, key) = split_source(source)?;
        (bucket != self.bucket || key != self.key).then(|| Subject::copy_of(key, self.size))
    }
}

/// The fingerprint of a line's subject, if it has one.
fn fingerprint_of(line: &Line) -> Result<Option<u64>, ObjectError> {
    let text = std::str::from_utf8(&line.bytes).map_err(log_error)?;

    if text.contains("\"source\":") && matches!(kind_and_stream(&line.bytes), Some(("object.put", _))) {
        let put = serde_json::from_str::<PutLine>(text).map_err(log_error)?.body;
        return Ok(put.subject().map(|subject| subject.fingerprint()));
    }

    if text.contains("\"bucket.configured\"")
        && let Body::BucketConfigured(set) = line.event().map_err(log_error)?.body
        && [POLICY, PUBLIC_ACCESS_BLOCK].contains(&set.name.as_str())
    {
        return Ok(Some(Subject::Document { bucket: &set.bucket, name: &set.name }.fingerprint()));
    }
    Ok(None)
}

/// The bucket and key in the `source` of a put. A key can itself contain the separator of a version id.
pub(crate) fn split_source(source: &str) -> Option<(&str, &str)> {
    let is_version = |version: &str| version == "null" || version.parse::<EventId>().is_ok();
    match source.rsplit_once("?versionId=") {
        Some((path, version)) if is_version(version) => path.split_once('/'),
        _ => source.split_once('/'),
    }
}

pub(crate) fn log_error(error: impl ToString) -> ObjectError {
    ObjectError::State(error.to_string())
}

fn end_of_part(position: Position) -> Position {
    (position / PART + 1) * PART
}

impl Entries {
    /// Most archived lines are gone, and only reading the log again tells which.
    fn forget_archived(&mut self, archived: Position) {
        if archived > self.archived {
            *self = Self { archived, ..Self::default() };
        }
    }

    /// The first unread positions that a search of `range` needs. They lie in one part.
    fn first_gap(&self, range: &Range<Position>) -> Option<Range<Position>> {
        let first = (range.start / PART * PART).max(1);
        let start = self.read.range(..=first).next_back().map_or(first, |(_, end)| first.max(*end));
        let end = range.end.min(end_of_part(start));
        (start < end).then_some(start..end)
    }

    fn mark_read(&mut self, range: Range<Position>) {
        let before = self.read.range(..range.start).next_back().filter(|(_, end)| **end == range.start);
        let start = before.map_or(range.start, |(start, _)| *start);
        let end = self.read.remove(&range.end).unwrap_or(range.end);
        self.read.insert(start, end);
    }

    fn positions(&self, fingerprint: u64, range: &Range<Position>) -> Vec<Position> {
        let found = self.events.range((fingerprint, range.start)..(fingerprint, range.end));
        found.rev().map(|(_, position)| *position).collect()
    }

    fn read_gap(&mut self, context: &ReadContext, gap: Range<Position>) -> Result<(), ObjectError> {
        // A restore asks for one position after another, and each read of the log has a high fixed cost.
        let log_end = context.tail.head(&context.tenant).seq + 1;
        let end = end_of_part(gap.start).min(log_end).max(gap.end);
        let mut next = gap.start;

        while next < end {
            let lines =
                read_kept(&context.tail, &context.tenant, next, (end - next) as usize).map_err(log_error)?;
            let last = lines.last().ok_or_else(|| log_error(format!("the log has no position {next}")))?;
            next = (last.seq + 1).min(end);

            for line in lines.iter().take_while(|line| line.seq < end) {
                self.events.extend(fingerprint_of(line)?.map(|fingerprint| (fingerprint, line.seq)));
            }
        }

        self.mark_read(gap.start..end);
        Ok(())
    }
}

impl LogIndex {
    /// The positions of the events about a subject, newest first. Others may have the same fingerprint, so check them.
    /// The log must have reached the end of `range`.
    pub fn find(
        &self,
        context: &ReadContext,
        subject: &Subject<'_>,
        range: Range<Position>,
    ) -> Result<Vec<Position>, ObjectError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }

        let fingerprint = subject.fingerprint();
        if let Some(entries) = self.0.try_lock()
            && entries.first_gap(&range).is_none()
        {
            return Ok(entries.positions(fingerprint, &range));
        }

        let search = || -> Result<Vec<Position>, ObjectError> {
            loop {
                // Other requests can proceed between two parts.
                let mut entries = self.0.lock();
                entries.forget_archived(archived(&context.tail, &context.tenant));
                match entries.first_gap(&range) {
                    Some(gap) => entries.read_gap(context, gap)?,
                    None => return Ok(entries.positions(fingerprint, &range)),
                }
            }
        };

        // The first search of a long log takes seconds.
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(search),
            _ => search(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_position_is_read_once_and_read_ranges_are_joined() {
        let mut entries = Entries::default();
        let mut count = 0;

        for range in [2 * PART + 5..2 * PART + 9, 7..PART, 3..5 * PART + 1, 1..5 * PART] {
            while let Some(gap) = entries.first_gap(&range) {
                count += gap.end - gap.start;
                entries.mark_read(gap);
            }
        }

        assert_eq!(count, 5 * PART);
        assert_eq!(entries.read, BTreeMap::from([(1, 5 * PART + 1)]));
    }

    #[test]
    fn entries_do_not_outlast_the_archiving_of_a_segment() {
        let mut entries = Entries { archived: 10, ..Entries::default() };
        entries.events.insert((7, 20));
        entries.mark_read(1..PART);

        entries.forget_archived(10);
        assert_eq!(entries.positions(7, &(1..PART)), [20]);

        entries.forget_archived(30);
        assert!(entries.events.is_empty());
        assert_eq!(entries.first_gap(&(1..PART)), Some(1..PART));
    }

    #[test]
    fn only_a_valid_version_id_is_split_from_a_source() {
        assert_eq!(split_source("box/a/b"), Some(("box", "a/b")));
        assert_eq!(split_source("box/a?versionId=null"), Some(("box", "a")));
        assert_eq!(split_source("box/a?versionId=x"), Some(("box", "a?versionId=x")));
        assert_eq!(split_source("box"), None);
    }
}
