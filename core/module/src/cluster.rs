//! A module's view of the cluster.
//!
//! `stead-node` implements [`Cluster`], so modules do not depend on the consensus crate, and a change to it does not
//! rebuild them.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Weak;
use std::time::Duration;
use stead_event::{Cid, NodeId};
use stead_log::Leases;
use stead_placement::Facts;

/// Membership, requests between members, and sleep.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// The status of every member. It asks the leader which members are online.
    async fn nodes(&self) -> Vec<MemberStatus>;

    /// Like [`Self::nodes`], but performs no I/O, and so does not know which members are online.
    fn members(&self) -> Vec<MemberStatus>;

    /// The other members, and whether each is a witness. Performs no I/O.
    fn peer_ids(&self) -> Vec<(NodeId, bool)>;

    /// The reachable members, including this node. Needs no leader.
    async fn online_members(&self) -> BTreeSet<NodeId>;

    /// A member's name for messages, or its short id if the name is unknown.
    fn display_name(&self, node: &NodeId) -> String;

    /// The leader's node id, if known.
    fn leader_name(&self) -> Option<NodeId>;

    /// Whether peers report that this node was removed from the cluster.
    fn is_removed(&self) -> bool;

    /// The id and name of every member that has not reported `feature`. Performs no I/O.
    fn members_lacking(&self, feature: &str) -> Vec<(NodeId, String)>;

    /// The members that should store a block. Empty if this node is the only member.
    fn block_owners(&self, cid: &Cid) -> Vec<NodeId>;

    /// The pending join requests on all reachable members.
    async fn pending_joins(&self) -> Vec<JoinRequest>;

    /// Sends an encoded request to another member. `timeout` starts once it is connected.
    /// [`Host::request`](crate::Host::request) is the typed form.
    async fn request_peer(
        &self,
        peer: &NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError>;

    /// Sends an encoded request to all members, including this node. Omits members that do not respond in time.
    /// [`Host::request_all`](crate::Host::request_all) is the typed form.
    async fn broadcast(&self, request: Bytes, timeout: Duration) -> Vec<(NodeId, Result<Bytes, String>)>;

    /// Sets the lease table that serves renewals while this node is the leader.
    fn set_leases(&self, leases: Weak<dyn Leases>);

    /// The number of block and append requests served to peers since startup.
    fn served(&self) -> u64;

    /// Gives up leadership and asks for permission to sleep, which is refused if the cluster needs this node.
    /// Call [`Self::mark_awake`] afterwards.
    async fn request_sleep(&self) -> Result<(), RequestError>;

    /// Records that this node woke up or did not suspend.
    fn mark_awake(&self);

    /// Sets the handler that wakes sleeping members.
    fn on_wake(&self, handler: WakeHandler);
}

/// Wakes the machines with these MAC addresses.
pub type WakeHandler = Box<dyn Fn(Vec<String>) -> BoxFuture<'static, ()> + Send + Sync>;

/// The status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its Raft id.
    pub number: u64,
    /// Its public key.
    pub node: NodeId,
    /// Its display name.
    pub label: String,
    /// Its advertised addresses.
    pub addresses: Vec<String>,
    /// Whether it is a voter.
    pub voter: bool,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it votes without storing data.
    pub witness: bool,
    /// Its failure domains, capacity and power draw.
    pub facts: Facts,
    /// Whether its replicas and vote are moving to other members.
    pub draining: bool,
    /// Whether its replicas were reassigned after a long time offline.
    pub out: bool,
    /// Whether it is asleep or about to sleep.
    pub asleep: bool,
    /// Whether it is online; `None` without a leader.
    pub up: Option<bool>,
}

/// A node that waits for approval to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// Its public key.
    pub node: NodeId,
    /// The approval code.
    pub code: String,
}

/// A failed request to another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// The recipient is not a member, or it returned this error.
    Refused(String),
    /// No response arrived. The recipient may still have handled the request.
    Unavailable(String),
}

impl fmt::Display for RequestError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(message) | Self::Unavailable(message)) = self;
        formatter.write_str(message)
    }
}

impl std::error::Error for RequestError {}
