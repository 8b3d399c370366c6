//! Reads from the log how a key was removed.

use super::{Trash, depth};
use crate::log_index::{log_error, split_source};
use crate::moves::{changes_owner, read_lines};
use crate::{ObjectError, ReadContext};
use std::rc::Rc;
use stead_auth::Caller;
use stead_event::body::ObjectDeleted;
use stead_event::{Body, Event, Position, Via};
use stead_view::ListQuery;

/// A product token in the user agent. Events have no field for it that all releases accept.
const FOLDER_TOKEN: &str = "stead-folder/";
const LINES_PER_READ: u64 = 256;
const MAX_CACHED_REMOVALS: usize = 50_000;

/// The event that ended a state.
pub(super) struct Removal {
    /// The key at the time.
    pub key: String,
    pub actor: String,
    pub protocol: String,
    /// False if it overwrote the state or deleted a single version.
    pub deletes_key: bool,
    /// See [`mark_folder_deletion`].
    pub declared_depth: Option<usize>,
    /// The new key at the time, if it was the second half of a rename.
    pub renamed_to: Option<String>,
}

/// Declares that a caller's deletions remove `folder` as a whole, or with an empty `folder` that they remove single files.
pub fn mark_folder_deletion(via: &mut Via, folder: &str) {
    let token = format!("{FOLDER_TOKEN}{}", depth(folder));
    via.agent = Some(match via.agent.take() {
        Some(agent) => format!("{agent} {token}"),
        None => token,
    });
}

/// Like [`mark_folder_deletion`], for a request that deletes whatever is at `folder`. It declares nothing for an empty
/// folder, because the client may have emptied it in requests of their own.
pub fn mark_recursive_deletion(
    context: &ReadContext,
    caller: &mut Caller,
    bucket: &str,
    folder: &str,
) -> Result<(), ObjectError> {
    let folder = caller.identity.real_key(bucket, folder).into_owned();
    let query = ListQuery { prefix: folder.clone(), after: Some(folder.clone()), delimiter: None, max: 1 };
    if !context.views.names()?.list(bucket, &query)?.objects.is_empty() {
        mark_folder_deletion(&mut caller.via, &folder);
    }
    Ok(())
}

fn declared_depth(via: &Via) -> Option<usize> {
    via.agent.as_deref()?.rsplit_once(FOLDER_TOKEN)?.1.parse().ok()
}

/// A rename is one request that copies a key and deletes it. A file that changes its owner stays in the first one's trash.
fn rename_target(copy: &Event, deletion: &Event, deleted: &ObjectDeleted) -> Option<String> {
    let Body::ObjectPut(put) = &copy.body else {
        return None;
    };

    let source = split_source(put.source.as_deref()?)?;
    let is_move = source == (deleted.bucket.as_str(), deleted.key.as_str()) && put.key != deleted.key;
    let is_one_request = copy.actor == deletion.actor && put.via == deleted.via;
    let keeps_owner = put.bucket == deleted.bucket && !changes_owner(&put.bucket, &deleted.key, &put.key);
    (is_move && is_one_request && keeps_owner).then(|| put.key.clone())
}

impl Trash<'_> {
    /// The event at a position, if it wrote or deleted a key and the log still has it.
    pub(super) fn removal(&self, position: Position) -> Result<Option<Rc<Removal>>, ObjectError> {
        if !self.removals.borrow().contains_key(&position) {
            self.read_nearby(&[position])?;
        }
        Ok(self.removals.borrow().get(&position).cloned().flatten())
    }

    /// Reads the events of some keys' deletions ahead. In the order of the keys, each could decompress another part of the log.
    pub(super) fn read_removals(&self, keys: &[String]) -> Result<(), ObjectError> {
        if self.removals.borrow().len() > MAX_CACHED_REMOVALS {
            self.removals.borrow_mut().clear();
        }

        let mut positions = Vec::new();
        for key in keys {
            let states = self.names.versions(self.bucket, key)?;
            positions.extend(states.iter().filter(|state| state.marker).map(|marker| marker.seq));
        }
        positions.sort_unstable();

        let is_nearby = |a: &Position, b: &Position| a / LINES_PER_READ == b / LINES_PER_READ;
        positions.chunk_by(is_nearby).try_for_each(|nearby| self.read_nearby(nearby))
    }

    /// Reads sorted positions, each with the one before it.
    fn read_nearby(&self, positions: &[Position]) -> Result<(), ObjectError> {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return Ok(());
        };
        let lines = read_lines(self.context, first - 1, last - first + 2)?;
        let event_at = |position: Position| {
            let index = lines.binary_search_by_key(&position, |line| line.seq).ok();
            index.map(|index| lines[index].event()).transpose().map_err(log_error)
        };

        for position in positions {
            let previous = event_at(position - 1)?;
            let removal = event_at(*position)?.and_then(|event| Removal::of(&event, previous.as_ref()));
            self.removals.borrow_mut().insert(*position, removal.map(Rc::new));
        }
        Ok(())
    }
}

impl Removal {
    fn of(event: &Event, previous: Option<&Event>) -> Option<Self> {
        let (key, via, deleted) = match &event.body {
            Body::ObjectDeleted(deleted) => (&deleted.key, &deleted.via, Some(deleted)),
            Body::ObjectPut(put) => (&put.key, &put.via, None),
            _ => return None,
        };
        let deleted = deleted.filter(|deleted| deleted.version.is_none());
        Some(Self {
            key: key.clone(),
            actor: event.actor.0.clone(),
            protocol: via.protocol.clone(),
            deletes_key: deleted.is_some(),
            declared_depth: declared_depth(via),
            renamed_to: deleted.zip(previous).and_then(|(deleted, copy)| rename_target(copy, event, deleted)),
        })
    }
}
