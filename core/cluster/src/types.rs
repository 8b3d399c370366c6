//! The types that Raft is instantiated with.

use crate::batch::Batch;
use openraft::RaftTypeConfig;
use openraft::raft::responder::Responder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use stead_log::Outcome;
use stead_placement::Facts;

/// Standard Raft (one leader a term) over [`Batch`]es.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

/// A member of the cluster, as the membership entry names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node's name: its public key as text.
    pub name: String,
    /// Display name.
    #[serde(default)]
    pub label: String,
    /// Its advertised addresses.
    #[serde(default)]
    pub addresses: Vec<SocketAddr>,
    /// Whether it is a witness, which votes but stores no data.
    #[serde(default)]
    pub witness: bool,
    /// Failure domains, capacity and power data.
    #[serde(default)]
    pub facts: Facts,
    /// Whether it is being drained of its replicas and its vote.
    #[serde(default)]
    pub draining: bool,
    /// Whether it has been offline for so long that its replicas were reassigned.
    #[serde(default)]
    pub out: bool,
    /// Whether it is suspended. It is woken when needed.
    #[serde(default)]
    pub asleep: bool,
    /// The features that it last reported. Releases without feature reports drop this field.
    ///
    /// The set is shared, because it has dozens of names and Raft clones members on every tick.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: Arc<BTreeSet<String>>,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// The Raft number of the node that founds a cluster.
pub const FOUNDER: u64 = 1;

/// Called with the result of a write, on the thread that has applied it: answering a client costs no
/// further task.
pub struct Callback<T>(pub Box<dyn FnOnce(T) + Send>);

impl<T: Send + 'static> Responder<TypeConfig, T> for Callback<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

impl RaftTypeConfig for TypeConfig {
    type D = Batch;
    type R = Vec<Outcome>;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Payload = openraft::EntryPayload<Batch, u64, Member>;
    type Entry =
        openraft::impls::Entry<openraft::type_config::alias::CommittedLeaderIdOf<Self>, Self::Payload>;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = Callback<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type Payload = openraft::type_config::alias::PayloadOf<TypeConfig>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;

/// A log id from its two numbers.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

/// The term of a log id.
pub(crate) fn term(id: &LogId) -> u64 {
    *id.leader_id
}

pub(crate) fn id_in(id: (u64, u64)) -> LogId {
    log_id(id.0, id.1)
}

pub(crate) fn id_out(id: &LogId) -> (u64, u64) {
    (term(id), id.index)
}
