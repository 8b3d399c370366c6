//! The log positions that the states of objects refer to.

use super::stored::{StoredObject, StoredPart, StoredUpload};
use crate::error::ViewError;
use crate::tables::{Read, TableId};
use stead_event::{Position, TextMap};

/// The sorted positions up to `last` of the events that began or ended a state, and those that `origins` return.
pub(crate) fn needed_positions(
    read: &impl Read,
    last: Position,
    origins: &[fn(&TextMap) -> Option<Position>],
) -> Result<Vec<Position>, ViewError> {
    let mut positions = Vec::new();
    if last == 0 {
        return Ok(positions);
    }
    for table in [TableId::Current, TableId::Versions, TableId::History] {
        for row in read.rows(table, &[], None)? {
            let state = row?.value::<StoredObject>()?.record(false);
            positions.push(state.seq);
            positions.extend(state.superseded.map(|(position, _)| position));
            positions.extend(origins.iter().filter_map(|origin| origin(&state.metadata)));
        }
    }
    for row in read.rows(TableId::Uploads, &[], None)? {
        positions.push(row?.value::<StoredUpload>()?.seq);
    }
    for row in read.rows(TableId::Parts, &[], None)? {
        positions.push(row?.value::<StoredPart>()?.record().seq);
    }
    positions.retain(|position| *position <= last);
    positions.sort_unstable();
    Ok(positions)
}
