//! Authorized lookups of one object.

use super::{GetRequest, ObjectError, Reader};
use stead_auth::access::policy::Values;
use stead_auth::access::{AccessRequest, Action, ObjectState};
use stead_event::Position;
use stead_view::ObjectRecord;

/// The log position at which a request started. Later positions are not history for that request.
#[derive(Clone, Copy, Debug)]
pub struct Snapshot(Position);

impl Reader {
    /// The current state of a key, a version, or the state at a position, if the caller may read it.
    ///
    /// A delete marker is [`ObjectError::DeleteMarker`]. Only a caller that may list the bucket learns that a key is missing.
    pub fn head(&self, request: &GetRequest<'_>) -> Result<ObjectRecord, ObjectError> {
        self.head_for(request, Action::GetObject, request.who)
    }

    /// [`Self::head`] for another action on an existing object, such as reading its tags, with these condition keys.
    pub fn head_for(
        &self,
        request: &GetRequest<'_>,
        action: Action,
        values: &dyn Values,
    ) -> Result<ObjectRecord, ObjectError> {
        if !action.reveals_existence() {
            return Err(ObjectError::Invalid(format!("{} does not read an object", action.name())));
        }
        let ask = AccessRequest::object(request.who, action, request.bucket, request.key).values(values);
        self.find(request, ask, request.at)
    }

    /// Marks the start of a request that reads several objects at one position.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(self.context.views.position(&self.context.tenant))
    }

    /// [`Self::head`], where positions from `snapshot` on need no access to the bucket's history.
    pub fn head_since(
        &self,
        request: &GetRequest<'_>,
        snapshot: Snapshot,
    ) -> Result<ObjectRecord, ObjectError> {
        let ask = AccessRequest::object(request.who, Action::GetObject, request.bucket, request.key);
        self.find(request, ask, request.at.filter(|at| *at < snapshot.0))
    }

    fn find(
        &self,
        request: &GetRequest<'_>,
        ask: AccessRequest<'_>,
        past: Option<Position>,
    ) -> Result<ObjectRecord, ObjectError> {
        use ObjectError::{DeleteMarker, HistoryExpired, NoSuchBucket, NoSuchKey, NoSuchVersion};
        let found = self.lookup(request);
        let object = match &found {
            Ok(record) => ObjectState::Present(record),
            Err(
                NoSuchBucket(_)
                | NoSuchKey { .. }
                | NoSuchVersion { .. }
                | DeleteMarker { .. }
                | HistoryExpired { .. },
            ) => ObjectState::Missing,
            Err(_) => return found,
        };
        let context = &self.context;
        match (past, object) {
            (None, _) => {
                context.authorize_action(&AccessRequest { object, ..ask }.version(request.version))?
            }
            (Some(_), ObjectState::Present(record)) => context.authorize_past_state(&ask, record)?,
            (Some(at), _) => {
                let action = ask.action.versioned();
                context.authorize_position(&AccessRequest { action, ..ask }, at)?;
            }
        }
        found
    }
}
