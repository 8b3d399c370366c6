//! Reads whole logs and verifies their hash chains, for `log verify` and for view rebuilds.
//!
//! A line is returned only after its successor has confirmed its CID, or at the end of the log, so a modified line is
//! never applied. If two adjacent lines disagree, the following line shows which one was modified.

use crate::archive;
use crate::lines::LineStream;
use crate::segment::{self, Damage, DamageKind, SegmentFile, tenant_dir};
use crate::{LogPoint, SegmentError, Tail};
use std::ops::ControlFlow;
use std::path::Path;
use stead_event::event::line_cid;
use stead_event::{ChainError, ChainHead, Event, Position, Tenant};

/// The result of a successful verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The end of the chain.
    pub head: ChainHead,
    /// The number of segment files.
    pub segments: u64,
}

/// The valid prefix of a log that may be damaged.
#[derive(Debug)]
pub struct Salvage {
    /// The end of the last returned line, or `from`.
    pub point: LogPoint,
    /// The damage after it. `None` if the log ends there, or the caller stopped.
    pub damage: Option<Damage>,
}

/// A verification failure. [`SegmentError::Damaged`] names the segment, line and position.
pub type VerifyError = SegmentError;

/// Verifies a tenant's hash chain from its first line that is not archived. `progress` receives each position.
///
/// It detects changed, missing, duplicated, reordered and truncated lines. Only `expected` can reveal that the last line
/// was replaced by another valid event. The chain must reach that head, and later lines are ignored.
pub fn verify(
    dir: &Path,
    tenant: &Tenant,
    expected: Option<ChainHead>,
    progress: &mut dyn FnMut(Position),
) -> Result<Verified, VerifyError> {
    let own = tenant_dir(dir, tenant);
    let mut archived = 0;
    if !archive::files(dir)?.is_empty() {
        archived = archive::archived(&Tail::open(dir)?, tenant);
    }
    let mut walk = Walk::from(&own, archived + 1)?;
    let segments = walk.files.len() as u64;
    walk.expected = expected;
    let mut head = ChainHead::default();
    if expected.is_none_or(|expected| expected.seq > 0) {
        head = walk.run(&mut |event, _, _| {
            progress(event.seq);
            ControlFlow::Continue(())
        })?;
    }
    match expected {
        Some(expected) if head.seq < expected.seq => Err(walk.cut_off(head.seq + 1)),
        _ => Ok(Verified { head, segments }),
    }
}

/// Streams and verifies a tenant's log from `from` on. Returns the chain's head, or the last visited event if `each`
/// breaks. It also verifies the earlier lines of the first segment, but reads no earlier segments.
pub fn scan(
    dir: &Path,
    tenant: &Tenant,
    from: Position,
    each: &mut dyn FnMut(&Event, &[u8]) -> ControlFlow<()>,
) -> Result<ChainHead, VerifyError> {
    let own = tenant_dir(dir, tenant);
    Walk::from(&own, from)?.run(&mut |event, line, _| {
        if event.seq < from { ControlFlow::Continue(()) } else { each(event, line) }
    })
}

/// Visits the events from `from` up to the first damage, which is reported but is not an error. It serves view
/// rebuilds from a log whose end may be damaged or torn.
pub fn longest_valid(
    dir: &Path,
    tenant: &Tenant,
    from: LogPoint,
    each: &mut dyn FnMut(&Event, &[u8]) -> ControlFlow<()>,
) -> Result<Salvage, SegmentError> {
    let own = tenant_dir(dir, tenant);
    let mut files = segment::list(&own)?;
    files.retain(|file| file.first >= from.segment);
    let mut point = from;
    let outcome = Walk::new(&own, files, from, Some(from.head)).run(&mut |event, line, at| {
        point = at;
        each(event, line)
    });
    match outcome {
        Ok(_) => Ok(Salvage { point, damage: None }),
        Err(SegmentError::Damaged(damage)) => Ok(Salvage { point, damage: Some(damage) }),
        Err(e) => Err(e),
    }
}

/// The number of intact lines at the beginning of one segment file, which may be sealed. It trusts the first line's link.
pub fn intact_lines(path: &Path) -> u64 {
    let name = path.file_name().and_then(|name| name.to_str());
    let Some((first, sealed)) = name.and_then(segment::parse_name) else {
        return 0;
    };

    let files = vec![SegmentFile { first, path: path.to_owned(), sealed }];
    let start = LogPoint { segment: first.max(1), ..LogPoint::default() };
    let mut lines = 0;
    let result = Walk::new(path, files, start, None).run(&mut |_, _, _| {
        lines += 1;
        ControlFlow::Continue(())
    });
    if let Err(error) = result {
        tracing::debug!(%error, lines, "a segment is not intact to its end");
    }
    lines
}

/// A line that links to its predecessor, and waits for its successor to confirm it.
struct Unconfirmed {
    event: Event,
    line: Vec<u8>,
    point: LogPoint,
    segment: usize,
    number: u64,
}

type Visitor<'a> = &'a mut dyn FnMut(&Event, &[u8], LogPoint) -> ControlFlow<()>;

struct Walk<'a> {
    dir: &'a Path,
    files: Vec<SegmentFile>,
    start: LogPoint,
    /// The head after the last line read. `None` if the first line's link is trusted.
    chain: Option<ChainHead>,
    expected: Option<ChainHead>,
    stream: Option<LineStream>,
    /// The index of the next file to open.
    next_file: usize,
    given: ChainHead,
}

/// A line and its location.
struct LocatedLine {
    line: Vec<u8>,
    segment: usize,
    number: u64,
    offset: u64,
}

impl<'a> Walk<'a> {
    fn new(dir: &'a Path, files: Vec<SegmentFile>, start: LogPoint, chain: Option<ChainHead>) -> Self {
        let given = chain.unwrap_or_default();
        Self { dir, files, start, chain, expected: None, stream: None, next_file: 0, given }
    }

    /// Starts with the segment that holds `position`.
    fn from(dir: &'a Path, position: Position) -> Result<Self, SegmentError> {
        let mut files = segment::list(dir)?;
        let reached = files.partition_point(|file| file.first <= position.max(1));
        files.drain(..reached.saturating_sub(1));
        let first = files.first().map_or(1, |file| file.first);
        // If that segment is missing, the walk reports the gap before the next one.
        let start = LogPoint { segment: first.min(position.max(1)), ..LogPoint::default() };
        Ok(Self::new(dir, files, start, (start.segment == 1).then(ChainHead::default)))
    }

    /// Visits every line that its successor confirms. Returns the head after the last one.
    fn run(&mut self, visit: Visitor) -> Result<ChainHead, SegmentError> {
        let mut held: Option<Unconfirmed> = None;
        loop {
            let raw = match self.next_raw() {
                Ok(raw) => raw,
                Err(e) => {
                    // There is no evidence against the previous line.
                    let stopped = self.release(held, visit).is_break();
                    return if stopped { Ok(self.given) } else { Err(e) };
                }
            };
            let Some(raw) = raw else { break };
            let position = self.chain.map_or(0, |chain| chain.seq) + 1;
            match self.follow(&raw.line) {
                Ok(event) => {
                    if self.release(held.take(), visit).is_break() {
                        return Ok(self.given);
                    }
                    let last = self.is_expected(event.seq);
                    held = Some(self.hold(event, raw));
                    if last {
                        break;
                    }
                }
                Err(broken @ ChainError::Broken { .. }) => return Err(self.broken(held, raw, broken, visit)),
                Err(other) => {
                    let stopped = self.release(held, visit).is_break();
                    let damage = self.damage(raw.segment, raw.number, position, other.into());
                    return if stopped { Ok(self.given) } else { Err(damage) };
                }
            }
        }
        if let Some(last) = &held
            && let Some(expected) = self.expected
            && last.event.seq == expected.seq
            && last.point.head.cid != expected.cid
        {
            let changed = DamageKind::Changed(expected.seq);
            return Err(self.damage(last.segment, last.number, expected.seq, changed));
        }
        let _ = self.release(held, visit); // it was the last one anyway
        Ok(self.given)
    }

    fn is_expected(&self, seq: Position) -> bool {
        self.expected.is_some_and(|expected| expected.seq == seq)
    }

    fn follow(&mut self, line: &[u8]) -> Result<Event, ChainError> {
        if let Some(chain) = &mut self.chain {
            return chain.follow(line);
        }
        let expected = self.start.segment;
        let mut chain = ChainHead { seq: expected - 1, cid: None };
        let parsed = Event::from_line(line).map_err(|source| ChainError::Line { expected, source })?;
        chain.cid = parsed.prev;
        let event = chain.follow(line)?;
        self.chain = Some(chain);
        Ok(event)
    }

    fn hold(&self, event: Event, raw: LocatedLine) -> Unconfirmed {
        let head = ChainHead { seq: event.seq, cid: self.chain.and_then(|chain| chain.cid) };
        let point = LogPoint { head, segment: self.files[raw.segment].first, offset: raw.offset };
        Unconfirmed { event, line: raw.line, point, segment: raw.segment, number: raw.number }
    }

    fn release(&mut self, held: Option<Unconfirmed>, visit: Visitor) -> ControlFlow<()> {
        let Some(held) = held else {
            return ControlFlow::Continue(());
        };
        self.given = held.point.head;
        visit(&held.event, &held.line, held.point)
    }

    /// Locates the damage between two lines that disagree. If the following line or the expected head links to the
    /// second one, the first was modified.
    fn broken(
        &mut self,
        held: Option<Unconfirmed>,
        second: LocatedLine,
        broken: ChainError,
        visit: Visitor,
    ) -> SegmentError {
        let position = self.chain.map_or(0, |chain| chain.seq) + 1;
        let cid = Some(line_cid(&second.line));
        let by_head = self.expected.filter(|expected| expected.seq == position).map(|head| head.cid == cid);
        let by_next = || match self.next_raw() {
            Ok(Some(third)) => Event::from_line(&third.line).ok().map(|third| third.prev == cid),
            _ => None,
        };
        let intact = by_head.or_else(by_next);
        match (intact, held) {
            (Some(true), Some(first)) => {
                let changed = DamageKind::Changed(position - 1);
                self.damage(first.segment, first.number, position - 1, changed)
            }
            (Some(false), held) => {
                let _ = self.release(held, visit); // the damage is reported in any case
                self.damage(second.segment, second.number, position, DamageKind::Changed(position))
            }
            // Not known, so neither is handed out.
            _ => self.damage(second.segment, second.number, position, broken.into()),
        }
    }

    fn damage(&self, segment: usize, line: u64, position: Position, source: DamageKind) -> SegmentError {
        let segment = self.files[segment].path.clone();
        SegmentError::Damaged(Damage { segment, line, position, source })
    }

    /// The error for a log that ends before `position`.
    fn cut_off(&self, position: Position) -> SegmentError {
        let segment = match self.files.last() {
            Some(file) => file.path.clone(),
            None => segment::open_path(self.dir, position),
        };
        let line = self.stream.as_ref().map_or(0, LineStream::line_number) + 1;
        SegmentError::Damaged(Damage { segment, line, position, source: DamageKind::Truncated(position) })
    }

    fn next_raw(&mut self) -> Result<Option<LocatedLine>, SegmentError> {
        loop {
            if let Some(stream) = &mut self.stream {
                let segment = self.next_file - 1;
                if let Some(line) = stream.next()? {
                    let line = line.to_vec();
                    let (number, offset) = (stream.line_number(), stream.offset());
                    return Ok(Some(LocatedLine { line, segment, number, offset }));
                }
            }
            if self.next_file == self.files.len() {
                return Ok(None);
            }
            self.open_next()?;
        }
    }

    fn open_next(&mut self) -> Result<(), SegmentError> {
        let file = &self.files[self.next_file];
        let resumed = self.next_file == 0 && self.start.offset > 0;
        let expected = match self.chain {
            Some(_) if resumed => self.start.segment,
            Some(chain) => chain.seq + 1,
            None => self.start.segment,
        };
        if file.first != expected {
            let source = ChainError::Position { expected, found: file.first }.into();
            return Err(self.damage(self.next_file, 1, expected, source));
        }
        let mut stream = LineStream::open(file)?;
        if resumed {
            stream.skip(self.start.offset)?;
        }
        self.stream = Some(stream);
        self.next_file += 1;
        Ok(())
    }
}
