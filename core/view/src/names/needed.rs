//! The log positions that the states of objects refer to.

use super::stored::{StoredObject, StoredPart, StoredUpload};
use crate::error::ViewError;
use crate::tables::{Read, TableId};
use stead_event::{Position, TextMap};

/// The sorted positions up to `last` of the events that began or ended a state, and those that `origins` return.
///
/// It includes the position before each deletion, whose event shows whether that was a rename.
pub(crate) fn needed_positions(
    read: &impl Read,
    last: Position,
    origins: &[fn(&TextMap) -> Option<Position>],
) -> Result<Vec<Position>, ViewError> {
    let mut positions = Vec::new();
    if last == 0 {
        return Ok(positions);
    }
    let mut writes = Vec::new();
    let mut ends = Vec::new();
    for table in [TableId::Current, TableId::Versions, TableId::History] {
        for row in read.rows(table, &[], None)? {
            let state = row?.value::<StoredObject>()?.record(false);
            positions.push(state.seq);
            positions.extend(origins.iter().filter_map(|origin| origin(&state.metadata)));

            let end = state.superseded.map(|(position, _)| position);
            positions.extend(end);
            match state.marker {
                // An erasure can remove the state that a marker ended, and keep earlier versions of that file.
                true => ends.push(state.seq),
                false => {
                    writes.push(state.seq);
                    ends.extend(end);
                }
            }
        }
    }

    writes.sort_unstable();
    ends.retain(|end| writes.binary_search(end).is_err());
    positions.extend(ends.into_iter().map(|deletion| deletion - 1));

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
