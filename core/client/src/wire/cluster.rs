//! Cluster membership, replication and failure drills.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/cluster`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Cluster {
    pub nodes: Vec<ClusterNode>,
    /// Names of the voters.
    pub voters: Vec<String>,
    /// The leader. Absent if there is none, in which case writes fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Number of arbitrary nodes that can fail now without loss of data or availability.
    pub can_lose: u64,
    /// Description of what limits the fault tolerance.
    pub because: String,
    /// The effect of each single failure: nodes first, then shared failure domains.
    #[serde(default)]
    pub losses: Vec<NodeLoss>,
    /// The services that one node provides at a time.
    #[serde(default)]
    pub roles: Vec<ClusterRole>,
    /// `roles` and each loss's `stops` are empty, because a member runs a release that does not report them.
    #[serde(default)]
    pub roles_unchecked: bool,
    /// Pending join requests.
    #[serde(default)]
    pub waiting: Vec<WaitingNode>,
}

/// A service that one node provides at a time.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterRole {
    /// The service, such as `SMB`.
    pub name: String,
    /// The node that holds the role, or is about to. Absent if no online node can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// The other nodes that can take it over.
    pub standby: Vec<String>,
    /// Each unmet need, as the node's name and the reason.
    pub limits: Vec<String>,
}

/// A service that a failure would stop, although the cluster continues.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StoppedRole {
    /// The service, such as `SMB`.
    pub name: String,
    /// Why no remaining node can take it over.
    pub reason: String,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterNode {
    /// The node's public key.
    pub id: String,
    /// The node's name.
    pub name: String,
    /// Whether this node served the request.
    pub this: bool,
    pub addresses: Vec<String>,
    pub voter: bool,
    pub leader: bool,
    /// Whether the node is a witness, which votes but stores no data.
    pub witness: bool,
    /// `up`, `away` (offline), `asleep`, or `unknown` if there is no leader.
    pub state: String,
    /// Lag behind the leader, in Raft entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<u64>,
    /// The node's site, if set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The node's power circuit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuit: Option<String>,
    /// The node's network switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<String>,
    /// Storage capacity; zero if not set.
    #[serde(default)]
    pub capacity_bytes: u64,
    /// MAC addresses of the wired interfaces, for Wake-on-LAN.
    #[serde(default)]
    pub cards: Vec<String>,
    /// Whether the node is handing off its replicas and its vote before removal.
    #[serde(default)]
    pub draining: bool,
    /// Whether the node was offline long enough for its replicas to be reassigned.
    #[serde(default)]
    pub out: bool,
    /// Replication status. Absent if the node does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<NodeCopies>,
}

/// A node's replication status.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeCopies {
    /// Whether the node has all replicas that the current membership assigns to it.
    pub level: bool,
    /// Blocks known to be missing on the node.
    pub missing: u64,
    /// Blocks fetched since the sync started.
    pub fetched: u64,
    pub fetched_bytes: u64,
    /// Estimated seconds until the node is in sync. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_secs: Option<u64>,
    /// Surplus replicas dropped since the node started.
    pub given_up: u64,
}

/// `PUT /api/v1/cluster/nodes/{node}/drain`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Drain {
    /// True to drain the node, false to cancel.
    pub drain: bool,
    /// Drain an offline node even if data depends on it.
    #[serde(default)]
    pub force: bool,
}

/// `POST /api/v1/cluster/nodes/{node}/verify`
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyReplicas {
    /// Fail if the node is not ready for this step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require: Option<NodeReadiness>,
}

/// A condition for giving up a node's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeReadiness {
    /// Its removal needs no `force`.
    Removable,
    /// Also, the other nodes have every replica that they should have.
    Drained,
}

/// The result of reading the replicas that remain without a node.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VerifiedReplicas {
    /// The blocks that were checked. A shared block may count more than once.
    pub blocks: u64,
    /// The damaged or missing replicas that were repaired.
    pub repaired: u64,
    /// The objects and other references that are unreadable even with the node.
    pub already_lost: u64,
}

/// `?force=` of `DELETE /api/v1/cluster/nodes/{node}`
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemoveNodeQuery {
    /// Remove the node even if data would be lost.
    #[serde(default)]
    pub force: bool,
}

/// `PUT /api/v1/cluster/nodes/{node}/address`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeAddress {
    /// The node's new addresses. Include the mesh port if it changed.
    pub addresses: Vec<String>,
}

/// The effect of one failure.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeLoss {
    /// `node`, `switch`, `circuit`, `rack` or `site`.
    pub kind: String,
    /// Name of the node or failure domain.
    pub name: String,
    /// Names of the affected nodes.
    pub nodes: Vec<String>,
    /// Public keys of the affected nodes.
    #[serde(default)]
    pub ids: Vec<String>,
    /// Whether all data survives if the failure is permanent.
    pub data_stays: bool,
    /// `data_stays` is false only because some replicas are not verified yet.
    #[serde(default)]
    pub unverified: bool,
    /// Whether reads and writes remain available.
    pub service_goes_on: bool,
    /// The services that stop nevertheless.
    #[serde(default)]
    pub stops: Vec<StoppedRole>,
    /// Remaining voters.
    pub votes: u64,
    /// Voters required for a quorum.
    pub quorum: u64,
}

/// `POST /api/v1/cluster/drill`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BeginDrill {
    /// The node, switch, circuit, rack or site to isolate. Prefix an ambiguous name with its kind.
    pub what: String,
    /// Duration in seconds, from 5 to 600.
    pub seconds: u32,
    /// Return the forecast without running the drill.
    #[serde(default)]
    pub forecast_only: bool,
}

/// A failure drill.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Drill {
    /// The predicted effect.
    #[serde(flatten)]
    pub loss: NodeLoss,
    pub seconds: u32,
    /// Whether the leader is isolated, so that writes pause for an election.
    pub leader: bool,
}

/// A pending join request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WaitingNode {
    /// The node's public key.
    pub id: String,
    pub name: String,
    /// The approval code.
    pub code: String,
}

/// `POST /api/v1/cluster/ticket`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Ticket {
    pub ticket: String,
}

/// `POST /api/v1/cluster/approve`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Approve {
    /// The code that the joining node prints.
    pub code: String,
}

/// The query of `POST /api/v1/cluster/approve`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ApproveQuery {
    /// Respond as soon as the node is admitted, before it has caught up.
    #[serde(default)]
    pub no_wait: bool,
}

/// `POST /api/v1/cluster/nodes/{node}/catch-up`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CatchUp {
    /// Remove the node if it never starts to receive the log. Set it only for a node that was just approved.
    #[serde(default)]
    pub undo_join: bool,
}

/// A member that has caught up with the leader.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CaughtUp {
    /// The node's public key.
    pub node: String,
    /// Problems that remain, such as a member that the node cannot connect to.
    pub warnings: Vec<super::Warning>,
}

/// `POST /api/v1/cluster/stop`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Stopped {
    /// Nodes that were unreachable.
    pub deaf: Vec<String>,
    /// Sleeping nodes, which were skipped.
    #[serde(default)]
    pub asleep: Vec<String>,
}

/// A node's name, public key or key prefix.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeName {
    pub node: String,
}
