//! The node interface of [`Api::new`](crate::Api::new). It is frozen, and Stead itself does not use it.
//!
//! Declare new routes with [`stead_module::api`].

use crate::ApiError;
use crate::wire;
use async_trait::async_trait;
use stead_auth::Identity;
use stead_event::{Position, Tenant};

pub use stead_module::api::Progress;

/// The administrative operations of a node that is not built with `stead-node`.
#[async_trait]
pub trait Operations: Send + Sync + 'static {
    /// How the node is.
    async fn status(&self) -> Result<wire::Status, ApiError>;

    /// Signs where a tenant's log ends now; the text form.
    async fn checkpoint(&self, tenant: &Tenant) -> Result<String, ApiError>;

    /// Checks the chains of one tenant or all, and whether they still contain a checkpoint.
    async fn verify(
        &self,
        tenant: Option<Tenant>,
        against: Option<String>,
        progress: Progress,
    ) -> Result<wire::Verified, ApiError>;

    /// Reads every block back, at most so many bytes a second.
    async fn scrub(
        &self,
        bytes_per_second: Option<u64>,
        progress: Progress,
    ) -> Result<wire::Scrubbed, ApiError>;

    /// Forgets what retention has passed for, and frees the blocks that nothing reaches.
    async fn collect(&self, options: wire::Collect, progress: Progress) -> Result<wire::Collected, ApiError>;

    /// Runs [`Self::collect`] on every member.
    async fn collect_cluster(&self, _options: wire::Collect) -> Result<wire::ClusterCollected, ApiError> {
        Err(ApiError::invalid(
            "this node does not support cluster-wide garbage collection",
        ))
    }

    /// Moves all blocks out of a directory, so that its disk can be taken away.
    async fn empty_disk(&self, path: &str, progress: Progress) -> Result<wire::EmptiedDisk, ApiError>;

    /// Fails if the key files that a backup copies do not match the data.
    fn check_backup_keys(&self) -> Result<(), ApiError> {
        Err(ApiError::invalid("this node does not support backups"))
    }

    /// Remembers the outcome of a backup. Authorizer block.
    fn record_backup(&self, _outcome: wire::LastBackup) -> Result<(), ApiError> {
        Err(ApiError::invalid("this node does not record backups"))
    }

    /// Deletes the views and folds them again from the log.
    async fn rebuild(&self, progress: Progress) -> Result<wire::Rebuilt, ApiError>;

    /// Examines everything.
    async fn doctor(&self) -> Result<wire::Doctor, ApiError>;

    /// A link that signs a browser in once, in `who`'s name.
    fn console_link(&self, who: &Identity) -> Result<wire::ConsoleLink, ApiError>;

    /// The nodes of the cluster, and who waits to be let in.
    async fn cluster(&self) -> Result<wire::Cluster, ApiError>;

    /// A ticket for a node that is to join.
    async fn ticket(&self) -> Result<String, ApiError>;

    /// Lets the node in that shows this code; answers which it is.
    async fn approve(&self, code: &str) -> Result<String, ApiError>;

    /// Has a node give up its copies and its vote, or take them again.
    async fn drain_node(&self, node: &str, drain: bool) -> Result<(), ApiError>;

    /// Looks for a member at these addresses.
    async fn look_for_node(&self, node: &str, addresses: &[String]) -> Result<(), ApiError>;

    /// Cuts off what may fail, for a while, where the forecast is that everything goes on.
    async fn begin_drill(&self, wanted: &wire::BeginDrill) -> Result<wire::Drill, ApiError>;

    /// The node's clocks.
    fn clock_status(&self) -> Result<wire::ClockStatus, ApiError> {
        Err(ApiError::invalid("this node has no retention clock"))
    }

    /// Confirms the node's system clock, so that retention time follows it.
    async fn confirm_clock(&self, _request: &wire::ConfirmClock) -> Result<wire::ClockStatus, ApiError> {
        Err(ApiError::invalid("this node has no retention clock"))
    }

    /// Ends every drill; answers which nodes could not be told.
    async fn end_drill(&self) -> Result<Vec<String>, ApiError>;

    /// Has every node that answers wake another.
    async fn wake_node(&self, node: &str) -> Result<wire::Woken, ApiError>;

    /// In which order nodes that are away would be woken, or all of them, were all away.
    async fn start_plan(&self, all: bool) -> Result<wire::StartPlan, ApiError>;

    /// Begins to wake those that are away, in that order.
    async fn start_cluster(&self) -> Result<wire::StartPlan, ApiError>;

    /// Every node, where it is, and what its machine says of itself.
    async fn machines(&self) -> Result<Vec<wire::NodeMachine>, ApiError>;

    /// What each node that measures power has measured last; two that name the same meter both have it.
    async fn drawn(&self) -> Result<Vec<wire::NodePower>, ApiError>;

    /// Stops every node of the cluster; answers which did not hear of it.
    async fn stop_cluster(&self) -> Result<wire::Stopped, ApiError>;

    /// Makes a node no member any more: by its key, the beginning of it, or its name. Refused where data would be lost
    /// with it, unless that is to be (`force`).
    async fn remove_node(&self, node: &str, force: bool) -> Result<(), ApiError>;

    /// The cluster as an inventory to plan with. `buckets` say what is kept how; so below.
    async fn plan_cluster(&self, buckets: Vec<wire::Bucket>) -> Result<wire::PlanInventory, ApiError>;

    /// What a lab takes, costs and holds, and what may be lost in it. With `buckets`, the cluster's state is laid over
    /// it; so below.
    async fn plan_check(
        &self,
        asked: wire::PlanCheck,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanChecked, ApiError>;

    /// What a few failures do to a lab.
    async fn plan_what_if(
        &self,
        asked: wire::PlanWhatIf,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanForecast, ApiError>;

    /// A picture of a lab.
    async fn plan_draw(
        &self,
        asked: wire::PlanDraw,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanPicture, ApiError>;

    /// The settings that all nodes share, and what this node makes of them.
    async fn config(&self) -> Result<wire::Config, ApiError>;

    /// Sets another document of shared settings, or says what it would change.
    async fn set_config(
        &self,
        wanted: wire::SetConfig,
        caller: stead_auth::Caller,
    ) -> Result<wire::ConfigChanged, ApiError>;

    /// Who the node is, without looking anything up on disk.
    fn facts(&self) -> wire::NodeFacts;

    /// What a person should look at now. Quick: nothing is read back.
    async fn warnings(&self) -> Vec<wire::Warning>;

    /// What the node's own work found last.
    async fn upkeep(&self) -> wire::Upkeep;

    /// What meters and UPSes said last; nothing where none is configured.
    fn power(&self) -> Option<wire::Power>;

    /// The access key that stands for the owner at the socket, where there is one.
    fn root_key(&self) -> Option<String>;

    /// The file and the line of a position, where it is known.
    fn place(&self, tenant: &Tenant, position: Position) -> Option<wire::Place>;
}
