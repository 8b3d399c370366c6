//! What nodes say to each other. DAG-CBOR: maps have text keys, so members and the like are lists.

use super::greet::Incarnation;
use super::whole;
use crate::copies::CopyProgress;
use crate::integrity::{VerifyReply, VerifyRequest};
use crate::types::Facts;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use stead_event::{Cid, NodeId, Position, Tenant};
use stead_log::{Appended, Renewal};

/// A vote: term, whom it is for, and whether a quorum has granted it.
pub(crate) type WireVote = (u64, u64, bool);
/// A log id: term and index.
pub(crate) type WireId = (u64, u64);

/// A Raft entry: its id, its kind as the write-ahead log numbers it, and its body as it stands there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireEntry {
    pub id: WireId,
    pub kind: u8,
    /// Copied when it is read: it is kept for long, and the frame around it is not to be.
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

/// The answer to [`AppendEntries`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    Success,
    Partial(Option<WireId>),
    Conflict,
    HigherVote(WireVote),
}

/// Raft's RequestVote, or the question before it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VoteAsk {
    pub vote: WireVote,
    pub last: Option<WireId>,
    pub transfer: bool,
    pub pre: bool,
}

/// The answer to [`VoteAsk`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VoteAnswer {
    pub vote: WireVote,
    pub granted: bool,
    pub last: Option<WireId>,
}

/// A snapshot that the leader holds; its content is fetched from there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub vote: WireVote,
    /// The machine's marker as of the snapshot: driver's index and bytes.
    pub marker: (u64, Bytes),
    /// Where each tenant's log ends in it.
    pub heads: Vec<(Tenant, Position)>,
}

/// What became of an append that another node brought.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proposed {
    /// Its positions, and the Raft entry that it is in.
    Done(Appended, u64),
    /// Which precondition did not hold.
    Rejected(stead_log::Rejection),
    /// This node does not lead. Nothing was written.
    NotLeader,
    /// Too many wait. Nothing was written.
    Busy,
    /// No room. Nothing was written.
    Full,
    /// It may or may not have been written.
    Unavailable(String),
}

/// What a member says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    /// A name for people.
    pub label: String,
    pub addresses: Vec<SocketAddr>,
    pub facts: Facts,
}

/// A node that wants to be let in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinAsk {
    /// The number that it had committed itself to.
    pub drawn: Bytes,
    /// A name for people.
    pub label: String,
    pub addresses: Vec<SocketAddr>,
    pub release: String,
    pub witness: bool,
    #[serde(default)]
    pub facts: Facts,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
}

/// What a node is given when it is let in.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// Its Raft number.
    pub number: u64,
    /// Everybody: name, addresses.
    pub members: Vec<(NodeId, Vec<SocketAddr>)>,
    /// What the nodes of a cluster share and nobody else has; opaque here.
    pub secrets: Bytes,
}

impl std::fmt::Debug for Grant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grant")
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

/// What the leader knows of a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeHealth {
    pub number: u64,
    /// Milliseconds since it last acknowledged the leader; `None` where it never did.
    pub silent_ms: Option<u64>,
    /// The last entry that it has.
    pub matched: Option<u64>,
}

impl NodeHealth {
    /// For how long it has not acknowledged the leader; `None` where it never did.
    pub fn silent(&self) -> Option<Duration> {
        self.silent_ms.map(Duration::from_millis)
    }
}

/// A question. How it may change: [`super::evolve`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// This process of me speaks; which of you?
    Hail(Incarnation),
    /// Checks both members for a rollback and compares their logs.
    Verify(VerifyRequest),
    /// Here I am; these are my addresses.
    Hello(Vec<SocketAddr>),
    Append(AppendEntries),
    Vote(VoteAsk),
    Snapshot(Offer),
    /// To the node that is to lead: its leader's vote, whom it is to be, its last entry.
    Transfer(WireVote, u64, Option<WireId>),
    /// An append, encoded.
    Propose(#[serde(with = "whole")] Bytes),
    /// Several appends, each encoded.
    ProposeAll(#[serde(with = "whole::each")] Vec<Bytes>),
    /// Up to which entry a read must have applied to see all that was acknowledged.
    ReadIndex,
    /// To the leader: the lease of a lock is to begin anew.
    Renew(Renewal),
    /// Lines of a tenant's log after a position.
    Lines(Tenant, Position),
    /// Names of blocks that belong to whoever asks, behind one.
    List(Option<Cid>),
    /// The same, of one that knows the membership which I go by: term and index of its entry.
    ListAt(Option<Cid>, (u64, u64)),
    Get(Vec<Cid>),
    Put(#[serde(with = "whole::blocks")] Vec<(Cid, Bytes)>),
    /// Which of these do you have, and believe to be yours to keep?
    Promise(Vec<Cid>),
    /// For how long has nobody stored or used these?
    Ages(Vec<Cid>),
    /// Look these blocks up. Blocks that are known to be damaged count as absent.
    Has(Vec<Cid>),
    /// Where do your copies stand?
    Copies,
    /// How old may blocks be that you have sent others, and that nothing names yet?
    Uploading,
    /// To the leader: this is what I am now.
    Describe(About),
    /// To the leader: the sender's features, and the membership entry in which it found different ones.
    Features(BTreeSet<String>, WireId),
    /// To the leader: a member is to give up its copies and its vote, or is not any more.
    Drain(NodeId, bool),
    /// To the leader: may I sleep? Or: I am awake.
    Sleep(bool),
    /// I want to be let in, and have drawn a number, of which this is the hash.
    Meet(Bytes),
    /// I want to be let in: note it.
    Knock(JoinAsk),
    /// The same, held until somebody decides or a while has passed.
    Join(JoinAsk),
    /// To whoever holds the request with this code: let it in.
    Approve(String),
    /// To the leader: make it a member.
    Admit(NodeId, JoinAsk),
    /// To the leader: make it no member.
    Remove(NodeId),
    /// The same, unless the membership is another one than that of this entry: term and index.
    RemoveAt(NodeId, WireId),
    /// What waits for approval here.
    Waiting,
    /// Who is a member, by a newer entry than the one of this term and index?
    Members(WireId),
    /// Which members answer you?
    Sees,
    /// The whole cluster is to stop; end as an operator would have you end.
    Stop,
    Health,
    /// For so many seconds be as if your cable were pulled; none: it is plugged in again.
    Drill(u32),
    /// Could you take a client's write?
    HasRoom,
    /// Something that this room does not understand, and only passes on.
    Errand(Bytes),
}

/// An answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    /// This one.
    Hail(Incarnation),
    /// You are not who counts as you any more; why.
    Superseded(String),
    Verify(Box<VerifyReply>),
    Refused(String),
    Append(AppendAnswer),
    Vote(VoteAnswer),
    Snapshot(WireVote),
    Proposed(Proposed),
    /// What became of each.
    ProposedAll(Vec<Proposed>),
    /// The entry; `None` where this node does not lead.
    ReadIndex(Option<u64>),
    /// Whether the lock was still held.
    Renewed(bool),
    Lines(Vec<Bytes>),
    /// Names of blocks, and behind which one to go on.
    List(Vec<Cid>, Option<Cid>),
    /// Those that are.
    Promised(Vec<Cid>),
    /// Of those that are here, in seconds.
    Ages(Vec<(Cid, u64)>),
    /// Whether each requested block is stored, in order.
    Has(Vec<bool>),
    Copies(CopyProgress),
    /// So many seconds; nothing where there are none.
    Uploading(Option<u64>),
    /// Those that are here, in any order.
    Blocks(#[serde(with = "whole::blocks")] Vec<(Cid, Bytes)>),
    Grant(Grant),
    /// Whether there was such a request here.
    Approved(Option<NodeId>),
    /// The number that this one has drawn.
    Met(Bytes),
    /// That does not fit what was said before, or nothing was.
    Unmet,
    /// The membership is another one by now.
    Changed,
    /// Node, name for people, code.
    Waiting(Vec<(NodeId, String, String)>),
    /// The entry that says who is a member, and everybody: name, addresses.
    Members(WireId, Vec<(NodeId, Vec<SocketAddr>)>),
    /// What the leader knows of everybody.
    Health(Vec<NodeHealth>),
    /// Those that do.
    Sees(Vec<NodeId>),
    /// What came of it.
    Errand(Bytes),
    NotLeader,
}

impl Reply {
    /// The error of whoever asked for something else.
    pub fn unexpected(&self) -> io::Error {
        io::Error::other(format!("an answer to another question: {self:?}"))
    }
}
