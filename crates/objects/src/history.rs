//! The first log position that an access key may read history from.
//!
//! Keys and objects are in different logs, and timestamps cannot order them reliably. The `key.created` event of a
//! scoped key is therefore preceded, in the same append, by an `ext` event that records the data log's position.

use crate::{ObjectError, ReadContext};
use ipld_core::ipld::Ipld;
use stead_auth::Identity;
use stead_event::body::{Ext, Scope};
use stead_event::{Body, Position, Tenant};

const OWNER: &str = "access";
const FIELD: &str = "history_start";

/// The event that records where the history of the next key in the log starts.
pub(crate) fn start_event(start: Position) -> Ext {
    Ext {
        body: Ipld::Map([(FIELD.to_owned(), Ipld::Integer(start.into()))].into()),
        owner: OWNER.to_owned(),
        version: 1,
    }
}

fn recorded_start(body: &Body) -> Option<Position> {
    let Body::Ext(ext) = body else { return None };
    match ext.body.get(FIELD) {
        Ok(Some(Ipld::Integer(start))) if ext.owner == OWNER => Position::try_from(*start).ok(),
        _ => None,
    }
}

impl ReadContext {
    /// The first position written after a scoped key was created; 0 for a key without a scope.
    pub fn history_start(&self, who: &Identity) -> Result<Position, ObjectError> {
        if *who.key_scope() == Scope::default() {
            return Ok(0);
        }
        let key = self.views.keys()?.key(&who.access_key)?;
        let key = key.ok_or_else(|| ObjectError::NoSuchAccessKey(who.access_key.clone()))?;
        let (position, created) = key.created;
        let lines = self
            .tail
            .read(&Tenant::system(), position.saturating_sub(1).max(1), 1);
        let lines = lines.map_err(|error| ObjectError::State(error.to_string()))?;
        let previous = lines.first().map(|line| line.event()).transpose();
        let previous = previous.map_err(|error| ObjectError::State(error.to_string()))?;
        match previous.and_then(|event| recorded_start(&event.body)) {
            Some(start) => Ok(start),
            // Keys from older releases have only a timestamp.
            None => Ok(self.views.position_at(created)? + 1),
        }
    }
}
