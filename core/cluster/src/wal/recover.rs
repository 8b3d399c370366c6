//! WAL recovery: reads the segments, distinguishes a torn tail from damage, and rebuilds the state.
//!
//! A torn tail was never acknowledged, and is truncated. Each record's `synced` field holds the durable length of its
//! file, and a segment is fully synced before the next is used. A bad record within the durable length is therefore
//! damage. It is ignored if the state machine has made that entry durable, corrected if one bit is flipped, and fatal
//! otherwise.

use super::record::{self, Defect, Header, Kind, Parsed};
use super::segment::{self, Segment};
use super::state::{Location, State};
use super::vote::VoteFile;
use super::{Damage, WalOptions};
use crate::error::ClusterError;
use crate::types::{FOUNDER, LogId, Vote, log_id, term};
use std::os::unix::fs::FileExt;
use std::path::Path;
use stead_runtime::durable::remove_if_present;

/// The first segment is small, so that the first start does not wait for zeros to be written.
const FIRST_SEGMENT_BYTES: u64 = 1024 * 1024;

/// The position at which the writer continues.
pub struct Tail {
    /// The segment to write to.
    pub active: Segment,
    /// From this byte on.
    pub offset: u64,
    /// The last entry in the files.
    pub last: Option<LogId>,
    /// The next segment, where it is ready already.
    pub spare: Option<Segment>,
}

/// The result of recovery.
pub struct Recovered {
    pub state: State,
    pub tail: Tail,
    pub vote_file: VoteFile,
}

struct Found {
    header: Header,
    segment: usize,
    offset: u64,
}

struct BadRecord {
    segment: usize,
    offset: u64,
    why: Defect,
    /// The number of records before it.
    before: usize,
}

#[derive(Default)]
struct Scan {
    /// Whether corrections and truncation happen in memory only.
    read_only: bool,
    segments: Vec<Segment>,
    records: Vec<Found>,
    bad: Vec<BadRecord>,
    /// The end of the records in the last used segment.
    end: u64,
}

/// Opens the files in `options.dir`, making them where there are none.
pub fn recover(options: &WalOptions) -> Result<Recovered, ClusterError> {
    let dir = &options.dir;
    std::fs::create_dir_all(dir).map_err(ClusterError::io(format!("cannot create {}", dir.display())))?;
    // Its own name too is to survive a power cut: without it a voter would come back without what it acknowledged.
    if let Some(parent) = dir.parent().filter(|parent| parent.is_dir()) {
        stead_runtime::durable::sync_dir(parent)
            .map_err(ClusterError::io(format!("cannot sync {}", parent.display())))?;
    }
    let (vote_file, vote) = VoteFile::open(dir)?;
    let kept = drop_unneeded(open_all(dir, false)?, options)?;
    let mut scan = Scan { segments: kept, ..Scan::default() };
    for at in 0..scan.segments.len() {
        scan_segment(&mut scan, at)?;
    }
    let cut = cut_torn_tail(&mut scan)?;
    let mut state = fold(&scan, options)?;
    let known = state.last().into_iter().chain(options.durable).map(|id| term(&id)).max().unwrap_or(0);
    // A vote that was lost may not bring back a term that entries were already written in.
    state.vote = match vote {
        Some(vote) if vote.leader_id.term >= known => Some(vote),
        other if known == 0 => other,
        _ => Some(Vote::new(known, FOUNDER)),
    };
    let tail = tail(scan, cut, &mut state, options)?;
    Ok(Recovered { state, tail, vote_file })
}

/// Recovers the state without changing any file. The files need not be writable.
pub fn look(options: &WalOptions) -> Result<State, ClusterError> {
    let vote = VoteFile::look(&options.dir)?;
    let mut segments = open_all(&options.dir, true)?;
    segments.drain(..unneeded(&segments, options)?);
    let mut scan = Scan { read_only: true, segments, ..Scan::default() };
    for at in 0..scan.segments.len() {
        scan_segment(&mut scan, at)?;
    }
    cut_torn_tail(&mut scan)?;
    let mut state = fold(&scan, options)?;
    state.vote = vote;
    state.segments = scan.segments.into();
    Ok(state)
}

fn open_all(dir: &Path, read_only: bool) -> Result<Vec<Segment>, ClusterError> {
    let numbers = segment::list(dir).map_err(ClusterError::io(format!("cannot list {}", dir.display())))?;
    let opened = numbers.into_iter().map(|number| {
        let failed = ClusterError::io(format!("cannot open write-ahead log file {number}"));
        segment::open(dir, number, read_only).map_err(failed)
    });
    opened.collect()
}

fn read(segment: &Segment, bytes: &mut [u8], offset: u64) -> Result<(), ClusterError> {
    let read = segment.file.read_exact_at(bytes, offset);
    read.map_err(ClusterError::io(format!("cannot read {}", segment.path.display())))
}

/// Removes segments that hold nothing above the durable entry, unread: what is in them does not matter.
fn drop_unneeded(segments: Vec<Segment>, options: &WalOptions) -> Result<Vec<Segment>, ClusterError> {
    let needed = unneeded(&segments, options)?;
    for old in &segments[..needed] {
        remove_if_present(&options.mirror, &old.path)
            .map_err(ClusterError::io(format!("cannot remove {}", old.path.display())))?;
    }
    Ok(segments.into_iter().skip(needed).collect())
}

/// How many of the first segments hold nothing above the durable entry.
fn unneeded(segments: &[Segment], options: &WalOptions) -> Result<usize, ClusterError> {
    let Some(durable) = options.durable else {
        return Ok(0);
    };
    let mut needed = 0;
    for (at, segment) in segments.iter().enumerate().skip(1) {
        let mut head = [0; record::HEADER];
        if segment.size < head.len() as u64 {
            break;
        }
        read(segment, &mut head, 0)?;
        match record::read(&head, segment.number) {
            Parsed::Record(start) if start.kind == Kind::Start && start.index <= durable.index + 1 => {
                needed = at
            }
            _ => break,
        }
    }
    Ok(needed)
}

fn scan_segment(scan: &mut Scan, at: usize) -> Result<(), ClusterError> {
    let segment = scan.segments[at].clone();
    let mut bytes = vec![0; segment.size as usize];
    read(&segment, &mut bytes, 0)?;
    let mut offset = 0;
    while offset < bytes.len() {
        match record::read(&bytes[offset..], segment.number) {
            Parsed::Record(header) => {
                scan.records.push(Found { header, segment: at, offset: offset as u64 });
                offset += record::span(header.length as usize);
                scan.end = offset as u64;
            }
            Parsed::Newer(found) => {
                let what = segment.path.display().to_string();
                return Err(ClusterError::Newer { what, found, known: record::VERSION });
            }
            Parsed::BadRecord(_) if bytes[offset..].iter().all(|byte| *byte == 0) => break,
            Parsed::BadRecord(why) => {
                if repair_bit_flip(&segment, &mut bytes, offset, scan.read_only)? {
                    continue;
                }
                let seen = scan.records.len();
                scan.bad.push(BadRecord { segment: at, offset: offset as u64, why, before: seen });
                let beyond = if let Defect::Body(whole) = why { whole as usize } else { 8 };
                match record::find_next(&bytes, segment.number, offset + beyond) {
                    Some(next) => offset = next,
                    None => break,
                }
            }
        }
    }
    Ok(())
}

/// Corrects a record with one flipped bit, and also its file unless that is read-only.
fn repair_bit_flip(
    segment: &Segment,
    bytes: &mut [u8],
    offset: usize,
    read_only: bool,
) -> Result<bool, ClusterError> {
    let Some(bit) = record::fix_bit_flip(&mut bytes[offset..], segment.number) else {
        return Ok(false);
    };
    if read_only {
        return Ok(true);
    }
    let byte = offset + bit / 8;
    tracing::warn!(file = %segment.path.display(), byte, bit = bit % 8, "corrected a flipped bit in the write-ahead log");
    let written = segment.file.write_all_at(&bytes[byte..=byte], byte as u64);
    written
        .and_then(|()| segment.file.sync_data())
        .map_err(ClusterError::io(format!("cannot repair {}", segment.path.display())))?;
    Ok(true)
}

/// Truncates the log at the first bad record that no later record proves durable. Returns that position.
fn cut_torn_tail(scan: &mut Scan) -> Result<Option<(usize, u64)>, ClusterError> {
    let torn = scan.bad.iter().position(|bad| {
        !scan.records[bad.before..].iter().any(|found| {
            found.segment > bad.segment
                || (found.segment == bad.segment && u64::from(found.header.synced) > bad.offset)
        })
    });
    let Some(torn) = torn else { return Ok(None) };
    let (at, offset, why) = (scan.bad[torn].segment, scan.bad[torn].offset, scan.bad[torn].why);
    let dropped = scan.records.len() - scan.bad[torn].before;
    scan.records.truncate(scan.bad[torn].before);
    scan.bad.truncate(torn);
    if scan.read_only {
        return Ok(Some((at, offset)));
    }
    for (segment, from) in
        std::iter::once((at, offset)).chain((at + 1..scan.segments.len()).map(|later| (later, 0)))
    {
        erase(&scan.segments[segment], from)?;
    }
    let file = scan.segments[at].path.display();
    tracing::warn!(%file, offset, %why, dropped, "truncated an incomplete write at the end of the write-ahead log");
    Ok(Some((at, offset)))
}

/// Overwrites a segment with zeros from `from` on, where it is not zeros already.
fn erase(segment: &Segment, from: u64) -> Result<(), ClusterError> {
    let mut bytes = vec![0; segment.size.saturating_sub(from) as usize];
    read(segment, &mut bytes, from)?;
    let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
        return Ok(());
    };
    bytes.truncate(last + 1);
    bytes.fill(0);
    let written = segment.file.write_all_at(&bytes, from);
    written
        .and_then(|()| segment.file.sync_data())
        .map_err(ClusterError::io(format!("cannot truncate {}", segment.path.display())))
}

/// Puts the records into a state, in order.
fn fold(scan: &Scan, options: &WalOptions) -> Result<State, ClusterError> {
    let mut state = State::new(options.recent_bytes);
    let mut next: Option<u64> = None;
    let mut floor = 0;
    let mut committed = 0;
    for (at, found) in scan.records.iter().enumerate() {
        let Found { header, segment, offset } = found;
        committed = committed.max(header.committed);
        // Start and Truncate say which index comes next; an entry says its own.
        let opens = match header.kind {
            Kind::Start if next.is_none() => {
                state.purged = header.index.checked_sub(1).map(|index| log_id(header.term, index));
                next = Some(header.index);
                continue;
            }
            Kind::Truncate => {
                state.truncate(header.index);
                next = next.map(|next| next.min(header.index.max(floor)));
                continue;
            }
            _ => header.index,
        };
        if header.kind.is_entry() && opens < floor {
            continue;
        }
        let expected = next.unwrap_or(0);
        if opens > expected {
            let Some(durable) = options.durable.filter(|durable| opens <= durable.index + 1) else {
                return Err(damage(scan, at, expected, options).into());
            };
            tracing::warn!(
                from = expected,
                to = opens - 1,
                "dropped damaged entries that are already checkpointed"
            );
            state = State::new(options.recent_bytes);
            state.purged = Some(durable);
            floor = durable.index + 1;
            next = Some(floor);
            if opens < floor {
                continue;
            }
        }
        if header.kind.is_entry() {
            state.truncate(opens);
            let location = Location {
                term: header.term,
                sequence: 0,
                segment: scan.segments[*segment].number,
                offset: *offset as u32,
                length: header.length,
            };
            state.restore(opens, location);
            next = Some(opens + 1);
        }
    }
    name_damage(scan);
    let end = state.last().map_or(0, |last| last.index + 1).min(committed);
    state.committed = end.checked_sub(1).and_then(|index| Some(log_id(state.term_of(index)?, index)));
    Ok(state)
}

/// Logs the damaged records.
fn name_damage(scan: &Scan) {
    for bad in &scan.bad {
        let file = scan.segments[bad.segment].path.display();
        tracing::warn!(%file, offset = bad.offset, why = %bad.why, "a damaged record in the write-ahead log");
    }
}

fn damage(scan: &Scan, at: usize, index: u64, options: &WalOptions) -> Damage {
    let found = &scan.records[at];
    let bad = scan.bad.iter().rev().find(|bad| bad.before <= at);
    let (segment, offset, why) = match bad {
        Some(bad) => (bad.segment, bad.offset, bad.why.to_string()),
        None => {
            (found.segment, found.offset, format!("entries {index} to {} are missing", found.header.index))
        }
    };
    let durable =
        options.durable.map_or_else(|| "nothing".into(), |id| format!("entries up to {}", id.index));
    let advice = if options.member {
        // A voter that forgets what it has acknowledged can help one to the lead that never had it.
        "Do not delete this file: starting without it could lose acknowledged writes across the cluster. \
         Run `stead node remove NAME` on another member, then rejoin with an empty data directory."
            .to_owned()
    } else {
        format!(
            "Acknowledged writes from that entry on cannot be replayed (the last checkpoint has {durable}). \
             A last-resort start keeps those that reached log/: see `stead explain 32`."
        )
    };
    Damage { file: scan.segments[segment].path.clone(), offset, index: Some(index), why, advice }
}

fn tail(
    scan: Scan,
    cut: Option<(usize, u64)>,
    state: &mut State,
    options: &WalOptions,
) -> Result<Tail, ClusterError> {
    let used = scan.records.last().map(|found| found.segment);
    let (active, offset) = match (cut, used) {
        (Some((at, offset)), _) => (Some(at), offset),
        (None, Some(at)) => (Some(at), scan.end),
        (None, None) => (scan.segments.iter().position(|segment| segment.size >= FIRST_SEGMENT_BYTES), 0),
    };
    let mut spare = None;
    let mut segments = Vec::new();
    for (at, segment) in scan.segments.into_iter().enumerate() {
        if active.is_some_and(|active| at <= active) {
            segments.push(segment);
        } else if active.is_some() && active == at.checked_sub(1) && segment.size == options.segment_bytes {
            spare = Some(segment);
        } else {
            remove_if_present(&options.mirror, &segment.path)
                .map_err(ClusterError::io(format!("cannot remove {}", segment.path.display())))?;
        }
    }
    if segments.is_empty() {
        let size = options.segment_bytes.min(FIRST_SEGMENT_BYTES);
        let made = segment::create(&options.dir, &options.mirror, 1, size, size);
        segments.push(made.map_err(ClusterError::io("cannot create the first write-ahead log file"))?);
    }
    for index in state.first()..state.end() {
        let number = state.location(index).map(|at| at.segment);
        if let Some(segment) = segments.iter_mut().find(|segment| Some(segment.number) == number) {
            segment.last_index = Some(index);
        }
    }
    let active = segments.last().expect("one was just made if there was none").clone();
    state.segments = segments.into();
    Ok(Tail { active, offset, last: state.last(), spare })
}
