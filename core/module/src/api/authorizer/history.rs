//! Authorization of individual object states and log events.
//!
//! The current policy applies to every state, evaluated with that state's own tags. A scoped key sees no state that
//! was deleted or overwritten before the key was created, and no earlier event. File permissions hide the states and
//! events of closed files, and all names in closed folders.

use super::Authorizer;
use crate::api::ApiError;
use crate::codes;
use http::StatusCode;
use std::collections::HashSet;
use stead_auth::access::Action;
use stead_auth::has_denials;
use stead_event::{Body, Cid, Event, Position, TextMap};
use stead_objects::moves::withdrawn_through;
use stead_objects::{GetRequest, Reader};
use stead_view::{DirectoryRename, ObjectRecord};

/// Log lines per read.
const BATCH: usize = 1024;

impl Authorizer {
    /// The first position written after the caller's scoped key was created; 0 for other callers.
    fn key_start(&self) -> Result<Position, ApiError> {
        if let Some(start) = self.key_start.get() {
            return Ok(*start);
        }
        let start = self.context.history_start(&self.identity)?;
        Ok(*self.key_start.get_or_init(|| start))
    }

    /// The position of the first event of a bucket that the caller may read.
    pub fn first_event(&self, bucket: &str) -> Result<Position, ApiError> {
        Ok(self.history_start(bucket)?.max(self.key_start()?))
    }

    /// The earliest position at which the caller may list a bucket.
    pub fn first_snapshot(&self) -> Result<Position, ApiError> {
        Ok(self.key_start()?.saturating_sub(1))
    }

    /// Refuses a snapshot from before the bucket or the caller's key existed.
    pub fn snapshot(&self, bucket: &str, at: Option<Position>) -> Result<(), ApiError> {
        self.at(bucket, at)?;
        match at {
            Some(at) if at < self.first_snapshot()? => Err(before_key()),
            _ => Ok(()),
        }
    }

    /// Whether a state was deleted or overwritten before the caller's scoped key was created.
    pub fn predates_key(&self, record: &ObjectRecord) -> Result<bool, ApiError> {
        let removed = record.superseded.map_or(record.seq, |(position, _)| position);
        Ok(!record.listed && removed < self.key_start()?)
    }

    /// Whether a Deny in a role or in the bucket's policy could apply to the caller's reads.
    fn may_be_denied(&self, bucket: &str) -> Result<bool, ApiError> {
        if !self.obeys_denials {
            return Ok(false);
        }
        if has_denials(&self.identity) {
            return Ok(true);
        }
        Ok(!self.identity.is_local()
            && self.context.access().bucket(bucket)?.is_some_and(|access| access.denies_reads()))
    }

    fn may_hide_events(&self, bucket: &str) -> Result<bool, ApiError> {
        Ok(self.identity.obeys_file_permissions() || self.may_be_denied(bucket)?)
    }

    fn is_denied(
        &self,
        bucket: &str,
        key: &str,
        version: Option<&str>,
        tags: &TextMap,
    ) -> Result<bool, ApiError> {
        let request = self.access_request(Action::GetObject, bucket, Some(key)).version(version);
        Ok(self.obeys_denials && self.context.access().denies_state(&request, tags)?)
    }

    /// Whether a state is outside the history that the caller may read under this key.
    fn is_outside_history(&self, bucket: &str, key: &str, record: &ObjectRecord) -> bool {
        let request = self.access_request(Action::GetObjectVersion, bucket, Some(key));
        let removed = record.superseded.map_or(record.seq, |(position, _)| position);
        let start = self.context.access().check_key_history(&request);
        !start.is_ok_and(|start| record.listed || removed >= start)
    }

    /// Whether a listing may show a state with its metadata.
    pub fn sees(&self, bucket: &str, key: &str, record: &ObjectRecord) -> Result<bool, ApiError> {
        Ok(self.sees_unless_moved(bucket, key, record)?
            && self.files(bucket)?.map_or(Ok(true), |files| files.may_see_listed(key, record))?
            && self.withdrawn_through(bucket, key, record.seq)? == 0)
    }

    fn withdrawn_through(&self, bucket: &str, key: &str, since: Position) -> Result<Position, ApiError> {
        let request = self.access_request(Action::GetObjectVersion, bucket, Some(key));
        Ok(withdrawn_through(&self.context, &request, since)?)
    }

    fn sees_unless_moved(&self, bucket: &str, key: &str, record: &ObjectRecord) -> Result<bool, ApiError> {
        let owns = self.owns(bucket);
        let is_denied = |key| match !owns && self.is_outside_history(bucket, key, record) {
            true => Ok(true),
            false => self.is_denied(bucket, key, Some(record.version_id()), &record.tags),
        };
        if self.predates_key(record)? || is_denied(key)? {
            return Ok(false);
        }
        if record.listed || (owns && !self.may_be_denied(bucket)?) {
            return Ok(true);
        }
        // The rename of a folder does not publish its past.
        let original = self.context.views.names()?.original_key(bucket, key, record.seq)?;
        Ok(original == key || !is_denied(&original)?)
    }

    /// The states that the caller may see, in their original order.
    pub fn visible(
        &self,
        bucket: &str,
        key: &str,
        states: Vec<ObjectRecord>,
    ) -> Result<Vec<ObjectRecord>, ApiError> {
        let since = self.history_start(bucket)?;
        let files = self.files(bucket)?;

        let mut visible = Vec::new();
        for state in states {
            if state.seq >= since
                && self.sees_unless_moved(bucket, key, &state)?
                && files.as_ref().map_or(Ok(true), |files| files.may_see(key, &state))?
            {
                visible.push(state);
            }
        }
        // This reads the log, so it runs once for all states.
        if let Some(oldest) = visible.iter().map(|state| state.seq).min() {
            let withdrawn = self.withdrawn_through(bucket, key, oldest)?;
            visible.retain(|state| state.seq > withdrawn);
        }
        Ok(visible)
    }

    /// Authorizes reading the content of a past state.
    pub fn read_past(&self, bucket: &str, key: &str, record: &ObjectRecord) -> Result<(), ApiError> {
        let request = self.access_request(Action::GetObject, bucket, Some(key));
        Ok(self.context.authorize_past_state(&request, record)?)
    }

    /// Looks up a state. A position from before the caller's key gets an error with its own next step.
    pub fn find(&self, reader: &Reader, request: &GetRequest<'_>) -> Result<ObjectRecord, ApiError> {
        let found = reader.head(request);
        if found.is_err() {
            self.snapshot(request.bucket, request.at)?;
        }
        Ok(found?)
    }

    /// Whether the caller may see an event. Events carry an object's metadata, tags and CID.
    pub fn sees_event(&self, event: &Event) -> Result<bool, ApiError> {
        if let Some(DirectoryRename { bucket, from, to, .. }) = DirectoryRename::decode(&event.body) {
            if let Some(files) = self.files(&bucket)?
                && !(files.clone().at(event.seq - 1).may_find(&from)? && files.at(event.seq).may_find(&to)?)
            {
                return Ok(false);
            }

            let is_denied = |key| self.is_denied(&bucket, key, None, &TextMap::new());
            return Ok(!self.may_be_denied(&bucket)? || !is_denied(&from)? && !is_denied(&to)?);
        }
        let (bucket, key, tags) = match &event.body {
            Body::ObjectPut(body) => (&body.bucket, &body.key, Some(&body.tags)),
            Body::ObjectTagged(body) => (&body.bucket, &body.key, Some(&body.tags)),
            Body::UploadStarted(body) => (&body.bucket, &body.key, Some(&body.tags)),
            Body::ObjectDeleted(body) => (&body.bucket, &body.key, None),
            Body::ObjectGranted(body) => (&body.bucket, &body.key, None),
            Body::ObjectRetained(body) => (&body.bucket, &body.key, None),
            Body::ObjectHeld(body) => (&body.bucket, &body.key, None),
            Body::ObjectStriped(body) => (&body.bucket, &body.key, None),
            Body::UploadPart(body) => (&body.bucket, &body.key, None),
            Body::UploadAborted(body) => (&body.bucket, &body.key, None),
            Body::IpfsPinned(body) => (&body.bucket, &body.key, None),
            Body::IpfsUnpinned(body) => (&body.bucket, &body.key, None),
            _ => return Ok(true),
        };
        if !self.may_hide_events(bucket)? {
            return Ok(true);
        }

        // The stored state has the latest tags; the event's own count for uploads and pruned states.
        let at = event.seq - u64::from(matches!(event.body, Body::ObjectDeleted(_)));
        let names = self.context.views.names()?;
        let state = match event.body {
            Body::UploadStarted(_) => None,
            _ => names.object_at(bucket, key, at)?,
        };
        if let Some(files) = self.files(bucket)? {
            let (state, metadata) = match &event.body {
                Body::ObjectPut(put) => (state.as_ref().filter(|state| state.seq == at), Some(&put.metadata)),
                Body::UploadStarted(upload) => (None, Some(&upload.metadata)),
                _ => (state.as_ref(), None),
            };
            if !files.at(at).may_see_event(key, state, metadata)? {
                return Ok(false);
            }
        }

        let none = TextMap::new();
        let tags = state.as_ref().map(|state| &state.tags).or(tags).unwrap_or(&none);
        let version = state.as_ref().map(ObjectRecord::version_id);
        // Its folder may have been renamed to a denied path since.
        let current = names.current_key(bucket, key, at)?;
        Ok(!self.is_denied(bucket, key, version, tags)?
            && (current == *key || !self.is_denied(bucket, &current, version, tags)?))
    }

    /// Whether the caller may see a line of a bucket's stream. A line that cannot be checked is hidden.
    pub fn sees_line(&self, bucket: &str, line: &[u8]) -> bool {
        matches!(self.may_hide_events(bucket), Ok(false))
            || Event::from_line(line).is_ok_and(|event| self.sees_event(&event).unwrap_or(false))
    }

    /// Authorizes reading one event of a bucket's stream.
    pub fn event(&self, bucket: &str, event: &Event) -> Result<(), ApiError> {
        self.at(bucket, Some(event.seq))?;
        if event.seq < self.key_start()? {
            return Err(before_key());
        }
        self.sees_event(event)?.then_some(()).ok_or_else(denied_by_policy)
    }

    /// The CIDs of all objects, parts and pins that a policy denies the caller; an error if `root` is one.
    /// No index maps a CID to its objects, so this scans the log if any bucket has such a policy.
    pub fn denied_content(&self, root: &Cid) -> Result<HashSet<Cid>, ApiError> {
        let (names, mut from) = (self.context.views.names()?, Position::MAX);
        for (name, bucket) in names.buckets()? {
            if self.may_be_denied(&name)? {
                from = from.min(bucket.id);
            }
        }
        let (log, tenant) = (&self.context.tail, &self.context.tenant);
        let v1 = |cid: &Cid| Cid::new_v1(cid.codec(), *cid.hash());
        let (head, mut denied) = (names.position()?, HashSet::new());
        drop(names);
        while from <= head {
            let batch =
                tokio::task::block_in_place(|| crate::log_archive::read_kept(log, tenant, from, BATCH))
                    .map_err(ApiError::log_damaged)?;
            let next = batch.last().map_or(from, |line| line.seq + 1);
            for line in batch {
                let event = Event::from_line(&line.bytes).map_err(ApiError::log_damaged)?;
                if let Some(cid) = event.body.content()
                    && !self.sees_event(&event)?
                {
                    denied.insert(v1(cid));
                }
            }
            from = next.max(from + 1);
        }
        if denied.contains(&v1(root)) {
            return Err(denied_by_policy());
        }
        Ok(denied)
    }
}

fn before_key() -> ApiError {
    let message = "a scoped access key cannot read history from before it was created";
    ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
        .next("choose a later position, or use an unscoped key of the bucket's owner")
}

fn denied_by_policy() -> ApiError {
    ApiError::new(
        StatusCode::FORBIDDEN,
        codes::ACCESS_DENIED,
        "a role, the bucket policy or a file's permissions deny reading this object",
    )
}
