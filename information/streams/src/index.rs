//! Finds the events of a selection through the indexes by stream, category and type.
//!
//! Every index is keyed by a name and a position, so a search can skip ahead in any of them.

use crate::read::Selection;
use crate::state::{
    BY_CATEGORY, BY_STREAM, BY_TYPE, EVENTS, LAST_POSITION, Rows, STREAMS, Stored, numbered, prefix,
};
use stead_event::Position;
use stead_module::state::{Reader, StateError, Table};

/// Limits the index rows of an event whose stream has a deeply nested name.
const MAX_CATEGORIES: usize = 3;
/// A prefix that is no category merges the indexes of its streams, if it has at most this many.
const MAX_MERGED_STREAMS: usize = 128;

/// The indexed prefixes of a name, shortest first. They end at its first punctuation mark, or at a slash.
pub fn categories(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices(['/', '-', '_', '.', ':'])
        .enumerate()
        .filter(|(count, (_, mark))| *count == 0 || *mark == "/")
        .map(|(_, (offset, _))| &name[..=offset])
        .take(MAX_CATEGORIES)
}

/// The position and value of the first entry after a position that an index lists under `name`.
pub fn next_entry(
    tables: &impl Rows,
    index: &Table<u64>,
    name: &str,
    after: Position,
) -> Result<Option<(Position, u64)>, StateError> {
    let Some((key, value)) = tables.scan(index, &prefix(name), Some(&numbered(name, after)), 1)?.pop() else {
        return Ok(None);
    };
    let position = key.last_chunk().ok_or_else(|| StateError::invalid("an index key has no position"))?;
    Ok(Some((Position::from_be_bytes(*position), value)))
}

/// The event that an index entry refers to.
pub fn load(tables: &impl Rows, position: Position) -> Result<Stored, StateError> {
    let stored = tables.get(&EVENTS, &position.to_be_bytes())?;
    stored.ok_or_else(|| {
        StateError::Unavailable(format!("the indexed event at position {position} is missing"))
    })
}

/// Up to `limit` events that an index lists under `name`. They may belong to a deleted stream.
pub fn events(
    tables: &Reader,
    index: &Table<u64>,
    name: &str,
    mut after: Position,
    limit: usize,
) -> Result<Vec<Stored>, StateError> {
    let mut found = Vec::new();
    while found.len() < limit
        && let Some((position, _)) = next_entry(tables, index, name, after)?
    {
        found.push(load(tables, position)?);
        after = position;
    }
    Ok(found)
}

/// The position of a stream's last event with at most this version, or 0. A binary search saves an index by version.
pub fn position_of_version(tables: &Reader, stream: &str, version: u64) -> Result<Position, StateError> {
    if version == 0 {
        return Ok(0);
    }
    let mut low = 0;
    let mut high = last_position(tables)?;
    while low < high {
        let middle = low.midpoint(high);
        match next_entry(tables, &BY_STREAM, stream, middle)? {
            Some((position, found)) if found <= version => low = position,
            _ => high = middle,
        }
    }
    Ok(low)
}

/// The position of the last event that was appended to any stream.
pub fn last_position(tables: &Reader) -> Result<Position, StateError> {
    Ok(tables.get(&LAST_POSITION, "")?.unwrap_or(0))
}

/// The entries of several names in one index, in log order.
struct Union {
    index: &'static Table<u64>,
    /// Each name with the position that was last found for it, or `None` if it has no more.
    heads: Vec<(String, Option<Position>)>,
}

impl Union {
    fn new(index: &'static Table<u64>, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let heads = names.into_iter().map(|name| (name.into(), Some(0))).collect();
        Self { index, heads }
    }

    /// The first position after `after`, which must not decrease between calls.
    fn next(&mut self, tables: &Reader, after: Position) -> Result<Option<Position>, StateError> {
        for (name, head) in &mut self.heads {
            if head.is_some_and(|position| position <= after) {
                *head = next_entry(tables, self.index, name, after)?.map(|(position, _)| position);
            }
        }
        Ok(self.heads.iter().filter_map(|(_, head)| *head).min())
    }
}

/// The narrowest index entries that cover a source. `None` stands for all events.
fn cover(tables: &Reader, source: &str, after: Position) -> Result<Option<Union>, StateError> {
    let Some(start) = source.strip_suffix('*') else {
        return Ok(Some(Union::new(&BY_STREAM, [source])));
    };
    let category = categories(start).last();
    // Near the end of the log, reading the few new events costs less than a lookup for each stream.
    let is_behind = last_position(tables)?.saturating_sub(after) > MAX_MERGED_STREAMS as u64;
    if is_behind && start != category.unwrap_or_default() {
        let streams = tables.scan(&STREAMS, start.as_bytes(), None, MAX_MERGED_STREAMS + 1)?;
        if streams.len() <= MAX_MERGED_STREAMS {
            let names = streams.iter().map(|(name, _)| String::from_utf8_lossy(name));
            return Ok(Some(Union::new(&BY_STREAM, names)));
        }
    }
    Ok(category.map(|category| Union::new(&BY_CATEGORY, [category])))
}

/// Up to `limit` events in log order. No selected event is skipped, but the caller must filter out the others.
pub fn candidates(
    tables: &Reader,
    selection: &Selection,
    mut after: Position,
    limit: usize,
) -> Result<Vec<Stored>, StateError> {
    let mut unions = Vec::from_iter(cover(tables, &selection.source, after)?);
    if !selection.types.is_empty() {
        unions.push(Union::new(&BY_TYPE, &selection.types));
    }
    if unions.is_empty() {
        let rows = tables.scan(&EVENTS, b"", Some(&after.to_be_bytes()), limit)?;
        return Ok(rows.into_iter().map(|(_, stored)| stored).collect());
    }
    let mut found = Vec::new();
    while found.len() < limit {
        // Each index skips to the other's next entry, so the shorter one bounds the work.
        for union in &mut unions {
            let Some(position) = union.next(tables, after)? else {
                return Ok(found);
            };
            after = position - 1;
        }
        after += 1;
        found.push(load(tables, after)?);
    }
    Ok(found)
}
