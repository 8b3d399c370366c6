//! Authorization of history, which a bucket's owner or a role may read, and a scoped key only from its creation on.
//!
//! Keys and objects are in different logs, and timestamps cannot order them reliably. The `key.created` event of a
//! scoped key is therefore preceded, in the same append, by an `ext` event that records the data log's position.

use crate::moves::{is_withdrawn, withdrawn_through};
use crate::{ObjectError, ReadContext};
use ipld_core::ipld::Ipld;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_auth::access::{AccessRequest, Action, ObjectState};
use stead_auth::scope::KeyScope;
use stead_event::body::Ext;
use stead_event::{Body, Position, Tenant};
use stead_view::ObjectRecord;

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

fn before_key(request: &AccessRequest<'_>) -> ObjectError {
    ObjectError::Denied {
        who: request.who.principal.0.clone(),
        what: "read history older than its access key in".into(),
        on: request.bucket.to_owned(),
    }
}

impl ReadContext {
    /// Authorizes access to the history of a bucket or key. `request` names the versioned action.
    pub fn authorize_history(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        self.check_caller(request.who)?;
        self.access().check_history(request.who, request.bucket)?;
        self.check_history_not_denied(request)
    }

    /// Like [`Self::authorize_history`] for the states of one key, which the editors of its folder may also read.
    pub fn authorize_key_history(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        self.check_caller(request.who)?;
        self.access().check_key_history(request)?;
        self.check_history_not_denied(request)
    }

    fn check_history_not_denied(&self, request: &AccessRequest<'_>) -> Result<(), ObjectError> {
        let access = self.access();
        // The administrator may read the history of a deleted bucket, which has no policy.
        if access.bucket(request.bucket)?.is_some() {
            access.check_not_denied(request)?;
            // History includes the present, so a Deny of the unversioned action applies too.
            let action = request.key.map_or(Action::ListBucket, |_| Action::GetObject);
            access.check_not_denied(&AccessRequest { action, ..*request })?;
        }
        Ok(())
    }

    /// Authorizes learning which objects existed at a position. Members may learn it for each key in their home.
    pub(crate) fn authorize_position(
        &self,
        request: &AccessRequest<'_>,
        at: Position,
    ) -> Result<(), ObjectError> {
        if request.key.is_some_and(|key| request.who.is_in_home(request.bucket, key)) {
            self.authorize_key_history(request)?;
            // The caller must also be allowed to learn that the key is missing now.
            let read = AccessRequest { action: Action::GetObject, object: ObjectState::Missing, ..*request };
            self.access().check(&read)?;
        } else {
            self.authorize_history(request)?;
        }

        self.check_same_bucket(request, at)?;
        if at < self.history_start(request.who)?.saturating_sub(1) {
            return Err(before_key(request));
        }
        Ok(())
    }

    /// Authorizes reading a past state, under the current policy. `request` names the unversioned action.
    pub fn authorize_past_state(
        &self,
        request: &AccessRequest<'_>,
        record: &ObjectRecord,
    ) -> Result<(), ObjectError> {
        self.check_caller(request.who)?;
        let access = self.access();
        let shared_since = access.check_key_history(request)?;
        self.check_same_bucket(request, record.seq)?;
        let removed = record.superseded.map_or(record.seq, |(position, _)| position);
        if record.seq < shared_since {
            // A state also leaves a folder when its directory is renamed.
            let names = self.views.names()?;
            let key = request.key.unwrap_or_default();
            let was_shared = names.versions(request.bucket, key)?.iter().any(|state| state.seq == record.seq)
                || names
                    .follow_state(request.bucket, key, record.seq)?
                    .is_some_and(|(_, until)| until >= shared_since);
            if !was_shared || (!record.listed && removed < shared_since) {
                return Err(ObjectError::Denied {
                    who: request.who.principal.0.clone(),
                    what: "read history older than its share in".into(),
                    on: request.bucket.to_owned(),
                });
            }
        }
        let is_out_of_reach = match shared_since {
            0 => withdrawn_through(self, request, record.seq)? > 0,
            _ => is_withdrawn(self, request, record)?,
        };
        if is_out_of_reach {
            return Err(ObjectError::Denied {
                who: request.who.principal.0.clone(),
                what: "read a file that was moved out of its reach in".into(),
                on: request.bucket.to_owned(),
            });
        }
        if !record.listed && removed < self.history_start(request.who)? {
            return Err(before_key(request));
        }
        if access.bucket(request.bucket)?.is_none() {
            return Ok(());
        }
        let key = request.key.unwrap_or_default();
        if !access
            .files(request.who, request.bucket)?
            .map_or(Ok(true), |files| files.may_read_past(key, record))?
        {
            return Err(ObjectError::Denied {
                who: request.who.principal.0.clone(),
                what: "read the history of a closed file in".into(),
                on: request.bucket.to_owned(),
            });
        }
        let request = AccessRequest { object: ObjectState::Present(record), ..*request };
        access.check(&request)?;
        access.check_not_denied(&request.version(Some(record.version_id())))
    }

    /// An earlier bucket of the same name may have had another owner.
    fn check_same_bucket(&self, request: &AccessRequest<'_>, at: Position) -> Result<(), ObjectError> {
        if !Permission::AccessAllBuckets.allows(request.who)
            && at < self.access().existing(request.bucket)?.record.id
        {
            return Err(ObjectError::NoSuchBucket(request.bucket.to_owned()));
        }
        Ok(())
    }

    /// The first position written after a scoped key was created; 0 for a key without a scope.
    pub fn history_start(&self, who: &Identity) -> Result<Position, ObjectError> {
        if let Some(start) = who.history_start() {
            return Ok(start);
        }
        if *who.key_scope() == KeyScope::default() {
            return Ok(0);
        }
        let key = self.views.keys()?.key(&who.access_key)?;
        let key = key.ok_or_else(|| ObjectError::NoSuchAccessKey(who.access_key.clone()))?;
        let (position, created) = key.created;
        let lines = self.tail.read(&Tenant::system(), position.saturating_sub(1).max(1), 1);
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
