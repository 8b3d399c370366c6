//! Restores one deleted object. It removes the delete markers above a version, or else stores the state again.

use super::{Restore, check_same_kind, history, not_in_trash};
use crate::{ApiError, wire};
use http::StatusCode;
use stead_auth::access::Action;
use stead_event::Timestamp;
use stead_module::FollowsUndeletes;
use stead_objects::file_protocols::{Changes, Effect};
use stead_objects::moves::changes_owner;
use stead_objects::trash::{self, Deletion, Trash};
use stead_objects::{DeleteRequest, DeleteTarget, ObjectError};
use stead_view::ObjectRecord;
use stead_view::names::{is_outdated, restored_at};

/// A past state to restore.
pub(super) struct Source {
    /// The present key of its history.
    pub key: String,
    state: ObjectRecord,
    /// Whether the copy must name the state, to take it out of the trash.
    needs_reference: bool,
}

impl Source {
    pub fn of(trash: &Trash<'_>, deletion: &Deletion, to: &str) -> Result<Self, ObjectError> {
        Ok(Self {
            key: deletion.key.clone(),
            state: trash.last_state(deletion)?,
            needs_reference: !trash.is_restored_by_copy(deletion, to)?,
        })
    }
}

impl Restore<'_> {
    /// Restores the newest deletion of a key. Without one, it restores the key's last state, which a rename has left
    /// behind or a snapshot has kept.
    pub(super) async fn key(
        &self,
        key: &str,
        to: &str,
        since: Option<Timestamp>,
    ) -> Result<wire::Undeleted, ApiError> {
        let bucket = self.bucket;
        check_same_kind(key, to)?;
        self.authorize(key, to)?;

        let deleted = self.read(|trash, sees| {
            let deletions = trash.of_key(key, sees)?;
            let newest = deletions.iter().find(|deletion| deletion.is_listed() && Some(deletion.at) >= since);
            Ok(newest.map(|deletion| Source::of(trash, deletion, to)).transpose()?)
        })?;
        let source = match (deleted, since) {
            (Some(source), _) => source,
            (None, None) => self.last_state(key)?,
            (None, Some(_)) => return Err(not_in_trash(bucket, &format!("{bucket}/{key}"))),
        };
        self.file(&source, to).await
    }

    fn authorize(&self, key: &str, to: &str) -> Result<(), ApiError> {
        self.may.past_states(self.bucket, key)?;
        self.may.object(Action::PutObject, self.bucket, to, None)
    }

    fn last_state(&self, key: &str) -> Result<Source, ApiError> {
        let bucket = self.bucket;
        let names = self.shared.context().views.names()?;
        if names.object(bucket, key)?.is_some_and(|state| !state.marker) {
            return Err(ObjectError::Precondition(format!("{bucket}/{key} is not deleted")).into());
        }

        let states = names.versions(bucket, key)?.into_iter().filter(|state| !state.marker);
        let state = match states.max_by_key(|state| (state.listed, state.seq)) {
            // A file that has returned under another name is no longer deleted.
            Some(state) if !self.may.predates_key(&state)? && restored_at(&names, state.seq)?.is_none() => {
                state
            }
            _ => return Err(not_in_trash(bucket, &format!("{bucket}/{key}"))),
        };

        if !state.listed && is_outdated(&names, state.seq)? {
            self.may.read_past(bucket, key, &state)?;
            let message =
                format!("the last state of {bucket}/{key} was discarded, and only older states are left");
            let error = ApiError::new(StatusCode::GONE, stead_codes::FORGOTTEN, message);
            return Err(
                error.next("find an older state with `stead history`, and copy it with `stead cp --at`")
            );
        }
        Ok(Source { key: key.to_owned(), state, needs_reference: false })
    }

    /// Fails with 412 if `to` exists.
    pub(super) async fn file(&self, source: &Source, to: &str) -> Result<wire::Undeleted, ApiError> {
        let Self { shared, caller, may, bucket, .. } = *self;
        let Source { key, state, .. } = source;
        self.authorize(key, to)?;
        if shared.context().views.names()?.object(bucket, to)?.is_some_and(|current| !current.marker) {
            let error = ObjectError::Precondition(format!("{bucket}/{to} exists"));
            return Err(
                ApiError::from(error).next("restore the deleted file under another name, with `--to`")
            );
        }

        let markers = if key == to { self.markers_above(key, state)? } else { Vec::new() };
        if markers.is_empty() {
            may.read_past(bucket, key, state)?;
        }
        for marker in &markers {
            may.object(Action::DeleteObject, bucket, key, Some(marker))?;
        }
        history::prepare(shared, caller, may, bucket, to, state).await?;
        if self.skip_closed {
            history::refuse_closed(shared, caller, bucket, (key, to), state)?;
        }

        let mut done = match markers.is_empty() {
            true => self.copy(source, to).await?,
            false => self.remove_markers(key, markers).await?,
        };
        for follower in shared.api.registry().services::<Box<dyn FollowsUndeletes>>() {
            follower.undeleted(caller, bucket, to).await;
        }

        done.key = to.to_owned();
        done.restored = 1;
        done.closed = history::is_closed(shared, bucket, to)?;
        done.closed_keys.extend(done.closed.then(|| to.to_owned()));
        Ok(done)
    }

    /// The ids of the delete markers that hide a version, if nothing else does.
    fn markers_above(&self, key: &str, state: &ObjectRecord) -> Result<Vec<String>, ApiError> {
        if !state.listed {
            return Ok(Vec::new());
        }

        let mut above = self.shared.context().views.names()?.versions(self.bucket, key)?;
        above.retain(|other| other.listed && other.seq > state.seq);
        if above.iter().any(|other| !other.marker) {
            return Ok(Vec::new());
        }
        Ok(above.iter().map(|marker| marker.version_id().to_owned()).collect())
    }

    /// Whether restoring to `to` may take the entry of `key` out of the trash. A reader, or another home, gets only a copy.
    fn may_take(&self, key: &str, to: &str) -> bool {
        !changes_owner(self.bucket, key, to)
            && self.may.object(Action::PutObject, self.bucket, key, None).is_ok()
    }

    async fn copy(&self, source: &Source, to: &str) -> Result<wire::Undeleted, ApiError> {
        let shared = self.shared;
        // Only a snapshot lets a state outlive the history around it.
        let pruned = shared.context().views.names()?.pruned_before()?;
        let from_snapshot = source.state.superseded.is_some_and(|(_, ended)| Some(ended) < pruned);

        // During an upgrade, the entry stays in the trash instead.
        let has_reference = source.needs_reference
            && shared.api.node().is_supported(trash::FEATURE)
            && self.may_take(&source.key, to);
        let keys = (source.key.as_str(), to);
        let done = history::recreate(
            shared.objects()?,
            self.caller,
            self.bucket,
            keys,
            &source.state,
            has_reference,
        )
        .await?;

        let version = done.version.unwrap_or_else(|| "null".to_owned());
        Ok(wire::Undeleted { position: done.position, version, from_snapshot, ..wire::Undeleted::default() })
    }

    async fn remove_markers(&self, key: &str, markers: Vec<String>) -> Result<wire::Undeleted, ApiError> {
        let Self { shared, caller, bucket, .. } = *self;
        // Removing a marker brings the file back, although the object service sees only a deletion.
        let returned = Changes::one(&caller.identity, &caller.via.protocol, bucket, key, Effect::Replace);
        shared.objects()?.check_conflicts(&returned).await?;
        drop(returned);

        let mut position = 0;
        for marker in markers {
            let target =
                DeleteTarget { key: key.to_owned(), version: Some(marker), expect: None, bypass: false };
            let request = DeleteRequest { bucket: bucket.to_owned(), target, caller: caller.clone() };
            position = shared.objects()?.delete(request).await?.position.unwrap_or(position);
        }

        let current = shared.context().views.names()?.object(bucket, key)?;
        let version = current.map_or_else(|| "null".to_owned(), |state| state.version_id().to_owned());
        Ok(wire::Undeleted { position, version, marker_removed: true, ..wire::Undeleted::default() })
    }
}
