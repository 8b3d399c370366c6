//! A sparse index from time to position: the time of one event in [`STEP`] of each tenant.
//!
//! Timestamps mostly ascend, but a wrong clock leaves runs that do not. A binary search could stop at such a run, so
//! lookups scan the index backward.

use crate::error::ViewError;
use crate::projection::Projection;
use crate::tables::{Read, TableId, Tables};
use stead_event::{Event, Position, Tenant, Timestamp};
use stead_log::archive;
use stead_log::{Line, Tail};

/// How many events share a row.
const STEP: u64 = 1024;
/// Earlier timestamps (before 2001) come from a clock that was never set.
const UNSET_BEFORE: Timestamp = Timestamp::from_micros(1_000_000_000_000_000);

fn row_key(tenant: &Tenant, seq: Position) -> Vec<u8> {
    let mut key = tenant.as_str().as_bytes().to_vec();
    key.push(0);
    key.extend_from_slice(&seq.to_be_bytes());
    key
}

/// Writes the index.
#[derive(Default)]
pub(crate) struct TimesFold;

impl Projection for TimesFold {
    const NAME: &'static str = "times";
    const TABLES: &'static [TableId] = &[TableId::Times];

    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        if event.seq % STEP != 1 {
            return Ok(());
        }
        tables.put(TableId::Times, &row_key(tenant, event.seq), &event.at.as_micros().to_be_bytes())
    }
}

fn row_time(read: &impl Read, tenant: &Tenant, row: u64) -> Result<Timestamp, ViewError> {
    let key = row_key(tenant, row * STEP + 1);
    let micros = read.get(TableId::Times, &key, |bytes| {
        let bytes = bytes.try_into().map_err(|_| ViewError::Damaged("a row of times.sparse".into()))?;
        Ok(i64::from_be_bytes(bytes))
    })?;
    micros.map(Timestamp::from_micros).ok_or_else(|| ViewError::Damaged("times.sparse has a gap".into()))
}

/// Reads the lines at `first..=last` that this node has.
fn lines(tail: &Tail, tenant: &Tenant, first: Position, last: Position) -> Result<Vec<Line>, ViewError> {
    let mut lines = Vec::new();
    let mut next = first;
    while next <= last {
        let page = archive::read_kept(tail, tenant, next, (last - next + 1) as usize)
            .map_err(ViewError::log(tenant))?;
        let Some(end) = page.last() else {
            return Err(ViewError::Diverged(format!("the log of {tenant} has no position {next}")));
        };
        next = end.seq + 1;
        lines.extend(page.into_iter().filter(|line| line.seq <= last));
    }
    Ok(lines)
}

/// The last position before the next line that this node has. The archived lines in between changed no state that is
/// still kept, but they may have ended states that were pruned, so an earlier position would promise too much.
fn end_of_gap(tail: &Tail, tenant: &Tenant, position: Position) -> Result<Position, ViewError> {
    if position >= archive::archived(tail, tenant) {
        return Ok(position);
    }
    let next = archive::read_kept(tail, tenant, position + 1, 1).map_err(ViewError::log(tenant))?;
    Ok(next.first().map_or(position, |line| line.seq - 1))
}

/// The last position up to `head` whose timestamp is not after `time`, or zero. Events from a clock that was ahead
/// or never set take effect with the next correctly dated event.
pub(crate) fn position_at(
    read: &impl Read,
    tail: &Tail,
    tenant: &Tenant,
    head: Position,
    time: Timestamp,
) -> Result<Position, ViewError> {
    let timestamp = |line: &Line| {
        let event = line.event().map_err(|e| ViewError::log(tenant)(e.into()));
        event.map(|event| event.at)
    };
    let Some(newest) = lines(tail, tenant, head.max(1), head)?.pop() else {
        return Ok(0);
    };
    let mut end = timestamp(&newest)?;
    for row in (0..head.div_ceil(STEP)).rev() {
        let start = row_time(read, tenant, row)?;
        // If the clock went back within this range, its first timestamp is no lower bound.
        if start <= time || start > end {
            let range = lines(tail, tenant, row * STEP + 1, head.min((row + 1) * STEP))?;
            for line in range.iter().rev() {
                if (UNSET_BEFORE..=time).contains(&timestamp(line)?) {
                    return end_of_gap(tail, tenant, line.seq);
                }
            }
        }
        end = start;
    }
    Ok(0)
}
