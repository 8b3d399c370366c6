//! Compare-and-append: a batch of events with preconditions over views, accepted or rejected as one.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stead_event::{Body, Cid, EventId, NodeId, Position, Principal, Tenant, Timestamp};

/// The largest block that travels in the log with its event. Larger ones are made durable in the block store first.
pub const INLINE_MAX: usize = 64 * 1024;

/// An event before it has a position.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Draft {
    /// The principal that causes it.
    pub actor: Principal,
    /// The time of the proposal, which becomes the event's time.
    pub at: Timestamp,
    /// The payload.
    pub body: Body,
    /// The event that causes this one, and the root of that causal chain. `None` for a root event.
    pub cause: Option<(EventId, EventId)>,
    /// The unique id.
    pub id: EventId,
}

/// The required state of a key when an append is applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// No current object (a delete marker counts as none).
    Absent,
    /// Any current object.
    Present,
    /// A current object with this ETag (without quotes).
    ETag(String),
    /// A current object that this event created.
    Event(EventId),
}

/// A condition for accepting an append. It is evaluated when the append is applied, so two racing appends cannot both
/// see the earlier state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Precondition {
    /// The bucket exists.
    BucketExists(String),
    /// No bucket has that name.
    BucketAbsent(String),
    /// The bucket has no objects or versions. Open uploads do not count.
    BucketEmpty(String),
    /// The key has the expected state.
    Object {
        /// The bucket.
        bucket: String,
        /// The key.
        key: String,
        /// The expected state.
        expect: Expect,
    },
    /// The version exists. `null` names the null version.
    VersionExists {
        /// The bucket.
        bucket: String,
        /// The key.
        key: String,
        /// Its version id.
        version: String,
    },
    /// The multipart upload is open.
    UploadOpen {
        /// The bucket.
        bucket: String,
        /// The key.
        key: String,
        /// The upload's id.
        upload: String,
    },
    /// The upload's parts have these ETags (without quotes).
    UploadParts {
        /// The upload's id.
        upload: String,
        /// Number and ETag, ascending.
        parts: Vec<(u32, String)>,
    },
    /// No retention, legal hold or bucket object lock forbids the change. The state machine checks it for every
    /// event, so it need not be listed.
    Unlocked {
        /// The bucket.
        bucket: String,
        /// The key, or empty for a change to the bucket.
        key: String,
        /// The version id, or `None` for the current version.
        version: Option<String>,
    },
    /// No access key with that name was ever created.
    KeyAbsent(String),
    /// The access key exists and is not revoked.
    KeyActive(String),
    /// The lock is not held.
    LockFree(String),
    /// The lock is held by the acquisition with this token.
    LockHeld {
        /// The lock's name.
        name: String,
        /// The position of its `lock.acquired` event.
        token: Position,
    },
    /// The cluster-wide settings are at this revision, which is 0 if they were never set.
    ConfigAt(u64),
    /// The append is committed in this term, so the leader has not changed since it made the decision.
    Term(u64),
    /// The tenant's log ends at exactly this position.
    LogAt(Position),
    /// No `log.sealed` event names this tenant and first position yet.
    SegmentUnsealed {
        /// The tenant of the log.
        tenant: Tenant,
        /// The segment's first position.
        first: Position,
    },
    /// No current object has a key that starts with the prefix. Release 1d823f41 cannot decode it.
    FolderAbsent {
        /// The bucket.
        bucket: String,
        /// The folder, with its final slash.
        prefix: String,
    },
}

/// Events for one tenant, appended together or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Append {
    /// The proposing node, which the driver sets so that every member writes the same lines. It is `None` in entries
    /// from before clustering, which stands for the node that applies them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The tenant of the log.
    pub tenant: Tenant,
    /// The preconditions, which must all hold.
    pub require: Vec<Precondition>,
    /// The events. There must be at least one.
    pub events: Vec<Draft>,
    /// Small blocks that the events refer to, each at most [`INLINE_MAX`] bytes.
    pub blocks: Vec<(Cid, Bytes)>,
}

/// The positions of an accepted append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// Position of the first event.
    pub first: Position,
    /// Position of the last event.
    pub last: Position,
}

/// The precondition that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("precondition failed: {0:?}")]
pub struct Rejection(pub Precondition);
