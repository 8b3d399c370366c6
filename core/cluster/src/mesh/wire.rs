//! Peer messages. DAG-CBOR maps have text keys only, so other maps are encoded as lists.

use super::handshake::Incarnation;
use super::links::LinkOffer;
use super::whole;
use crate::reports::{RepairProgress, VerifyReply, VerifyRequest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use stead_event::{Cid, NodeId, Position, Tenant};
use stead_log::{Appended, Renewal};
use stead_placement::Facts;

/// A vote: the term, the candidate, and whether a quorum has granted it.
pub(crate) type WireVote = (u64, u64, bool);
/// A log id: term and index.
pub(crate) type WireId = (u64, u64);

/// A Raft entry: its id, its kind as the write-ahead log numbers it, and its body as it stands there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireEntry {
    pub id: WireId,
    pub kind: u8,
    /// Copied on decoding, so that a cached entry does not retain the whole frame.
    #[serde(serialize_with = "whole::serialize")]
    pub body: Bytes,
}

/// Raft's AppendEntries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AppendEntries {
    pub vote: WireVote,
    pub prev: Option<WireId>,
    pub entries: Vec<WireEntry>,
    pub commit: Option<WireId>,
}

/// The reply to [`AppendEntries`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Success,
    Partial(Option<WireId>),
    Conflict,
    HigherVote(WireVote),
}

/// Raft's RequestVote or PreVote.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireVoteRequest {
    pub vote: WireVote,
    pub last: Option<WireId>,
    pub transfer: bool,
    pub pre: bool,
}

/// The reply to [`WireVoteRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VoteReply {
    pub vote: WireVote,
    pub granted: bool,
    pub last: Option<WireId>,
}

/// A snapshot that the leader holds; its content is fetched from there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotOffer {
    pub vote: WireVote,
    /// The machine's marker as of the snapshot: driver's index and bytes.
    pub marker: (u64, Bytes),
    /// The head of each tenant's log.
    pub heads: Vec<(Tenant, Position)>,
}

/// The result of a forwarded append.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proposed {
    /// Its positions, and the Raft entry that it is in.
    Done(Appended, u64),
    /// Which precondition did not hold.
    Rejected(stead_log::Rejection),
    /// This node does not lead. Nothing was written.
    NotLeader,
    /// The queue is full. Nothing was written.
    Busy,
    /// The disk is full. Nothing was written.
    Full,
    /// It may or may not have been written.
    Unavailable(String),
}

/// A member's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    /// Display name.
    pub label: String,
    pub addresses: Vec<SocketAddr>,
    pub facts: Facts,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    /// The nonce that the node committed to.
    pub drawn: Bytes,
    /// Display name.
    pub label: String,
    pub addresses: Vec<SocketAddr>,
    pub release: String,
    pub witness: bool,
    #[serde(default)]
    pub facts: Facts,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
}

/// The reply to an approved join request.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The node's Raft id.
    pub number: u64,
    /// All members and their addresses.
    pub members: Vec<(NodeId, Vec<SocketAddr>)>,
    /// The cluster's secrets, opaque to this crate.
    pub secrets: Bytes,
}

impl std::fmt::Debug for Grant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grant").field("number", &self.number).finish_non_exhaustive()
    }
}

/// The leader's view of a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeHealth {
    pub number: u64,
    /// Milliseconds since it last acknowledged the leader; `None` where it never did.
    pub silent_ms: Option<u64>,
    /// The last entry that it has.
    pub matched: Option<u64>,
    /// The leader is sending it a snapshot.
    #[serde(default)]
    pub receives_snapshot: bool,
}

impl NodeHealth {
    /// The time since it last acknowledged the leader; `None` if it never has.
    pub fn silent(&self) -> Option<Duration> {
        self.silent_ms.map(Duration::from_millis)
    }
}

/// A member's connections to the other members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Connections {
    pub connected: BTreeSet<NodeId>,
    /// The members that it has failed to dial for some time.
    pub unreachable: BTreeSet<NodeId>,
}

/// A peer request. See [`super::version`] for the compatibility rules.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Identifies the sender's process.
    #[serde(rename = "Hail")]
    Handshake(Incarnation),
    /// Checks both members for a rollback and compares their logs.
    Verify(VerifyRequest),
    /// The sender's addresses.
    Hello(Vec<SocketAddr>),
    /// Exchanges the addresses of network adapters.
    Links(LinkOffer),
    Append(AppendEntries),
    Vote(WireVoteRequest),
    Snapshot(SnapshotOffer),
    /// Transfers leadership: the leader's vote, the successor, and the last entry.
    Transfer(WireVote, u64, Option<WireId>),
    /// An append, encoded. Only release 1d823f41 sends it.
    Propose(#[serde(with = "whole")] Bytes),
    /// Several appends, each encoded.
    ProposeAll(#[serde(with = "whole::each")] Vec<Bytes>),
    /// Gets the index that a linearizable read must wait for.
    ReadIndex,
    /// To the leader: renews a lock lease.
    Renew(Renewal),
    /// Lines of a tenant's log after a position.
    Lines(Tenant, Position),
    /// Gets a page of the views in the snapshot that the receiver is offering.
    Views(u64),
    /// Lists the blocks that the sender owns, after a cursor.
    List(Option<Cid>),
    /// Like `List`, but the receiver must know this membership entry.
    ListAt(Option<Cid>, (u64, u64)),
    /// Gets the partition digests of the blocks that the sender owns, unless their root equals this one.
    Digests(u64, WireId),
    /// Like `ListAt`, in these partitions only.
    ListIn(Vec<u16>, Option<Cid>, WireId),
    Get(Vec<Cid>),
    Put(#[serde(with = "whole::blocks")] Vec<(Cid, Bytes)>),
    /// Like `Put`, but may use the receiver's disk reserve.
    PutInReserve(#[serde(with = "whole::blocks")] Vec<(Cid, Bytes)>),
    /// Confirms which blocks the receiver owns and stores.
    Promise(Vec<Cid>),
    /// Gets the time since each block was last stored or used.
    Ages(Vec<Cid>),
    /// Look these blocks up. Blocks that are known to be damaged count as absent.
    Has(Vec<Cid>),
    /// Like `Has`, but reads the blocks and checks their hashes. The reply may cover only the first ones.
    ReadBack(Vec<Cid>),
    /// Reports the duration of a `ReadBack` pass over all referenced blocks, or discards the last one.
    ReadBackPass(Option<Duration>),
    /// Gets repair progress.
    Copies,
    /// Gets the age of the oldest upload in progress.
    Uploading,
    /// To the leader: updates the sender's record.
    Describe(Description),
    /// To the leader: the sender's features, and the membership entry in which it found different ones.
    Features(BTreeSet<String>, WireId),
    /// To the leader: starts or cancels a drain.
    Drain(NodeId, bool),
    /// To the leader: requests sleep, or reports waking.
    Sleep(bool),
    /// Join step 1: commits to a nonce by its hash.
    Meet(Bytes),
    /// Join step 2: registers the request.
    Knock(JoinRequest),
    /// Join step 3: long-polls for approval.
    Join(JoinRequest),
    /// Approves the join request with this code.
    Approve(String),
    /// To the leader: adds a member.
    Admit(NodeId, JoinRequest),
    /// To the leader: removes a member.
    Remove(NodeId),
    /// Like `Remove`, but only if this membership entry is current.
    RemoveAt(NodeId, WireId),
    /// Lists pending join requests.
    Waiting,
    /// Gets the membership if it is newer than this entry.
    Members(WireId),
    /// Lists the peers that the receiver can reach.
    Sees,
    /// Gets the receiver's connections. Unlike `Sees`, it contacts no other node.
    Connections,
    /// Requests a graceful stop.
    Stop,
    /// Asks whether the receiver has stopped its modules, and so needs no quorum any more.
    ModulesStopped,
    Health,
    /// Disconnects the receiver for this many seconds. Zero reconnects it.
    Drill(u32),
    /// Checks for free disk space.
    HasRoom,
    /// An opaque request for the peer handler.
    #[serde(rename = "Errand")]
    Extension(Bytes),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    #[serde(rename = "Hail")]
    Handshake(Incarnation),
    /// Another process has the sender's identity.
    Superseded(String),
    Verify(Box<VerifyReply>),
    Refused(String),
    Links(LinkOffer),
    Append(AppendReply),
    Vote(VoteReply),
    Snapshot(WireVote),
    Proposed(Proposed),
    /// One result per append.
    ProposedAll(Vec<Proposed>),
    /// The entry; `None` where this node does not lead.
    ReadIndex(Option<u64>),
    /// Whether the lock was still held.
    Renewed(bool),
    Lines(Vec<Bytes>),
    /// Empty after the last page.
    Views(#[serde(with = "whole")] Bytes),
    /// CIDs and the next cursor.
    List(Vec<Cid>, Option<Cid>),
    /// One digest for each partition; `None` if the root matched.
    Digests(Option<Vec<u64>>),
    /// The confirmed blocks.
    Promised(Vec<Cid>),
    /// Ages of the stored blocks, in seconds.
    Ages(Vec<(Cid, u64)>),
    /// Whether each requested block is stored, in order.
    Has(Vec<bool>),
    /// A `ReadBack` has failed. `Refused` would look like a release that lacks the request.
    Unreadable(String),
    ModulesStopped(bool),
    Copies(RepairProgress),
    /// Age in seconds; `None` without uploads.
    Uploading(Option<u64>),
    /// The blocks found, in any order.
    Blocks(#[serde(with = "whole::blocks")] Vec<(Cid, Bytes)>),
    Grant(Grant),
    /// Whether there was such a request here.
    Approved(Option<NodeId>),
    /// The member's nonce.
    Met(Bytes),
    /// The commitment is unknown or does not match.
    Unmet,
    /// The membership has changed.
    Changed,
    /// Node, label and code.
    Waiting(Vec<(NodeId, String, String)>),
    /// The membership entry, and the members with their addresses.
    Members(WireId, Vec<(NodeId, Vec<SocketAddr>)>),
    Health(Vec<NodeHealth>),
    Sees(Vec<NodeId>),
    Connections(Connections),
    #[serde(rename = "Errand")]
    Extension(Bytes),
    NotLeader,
}

impl Request {
    /// Whether it is a step of the join protocol, which non-members may send.
    pub fn is_join(&self) -> bool {
        matches!(self, Self::Meet(_) | Self::Knock(_) | Self::Join(_))
    }
}

impl Reply {
    /// The error for a reply of the wrong type.
    pub fn unexpected(&self) -> io::Error {
        io::Error::other(format!("unexpected response type: {self:?}"))
    }
}
