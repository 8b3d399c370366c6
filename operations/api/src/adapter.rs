//! Serves the routes of release 0.1 over the [`Operations`] trait. Frozen: add no routes here.
//!
//! Stead does not use this adapter. Its route tables are `#[inline]`, so only callers of [`Api::new`] generate their code.

use crate::{Api, Operations};
use async_trait::async_trait;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_module::Registry;
use stead_module::api::queries::{ScrubQuery, TenantQuery, checkpoint_text, resolve_tenant, visible_buckets};
use stead_module::api::{
    Access, ApiContext, ApiError, Body, Endpoint, Extension, HeaderMap, Json, JsonBody, NodeInfo, Path,
    Query, State, StatusCode, TokenExpiry, delete, get, post, put, steps, wire,
};
use stead_objects::{Caller, ObjectError, ReadContext, WriteContext};

/// The arguments of [`Api::new`].
pub struct Components {
    /// The views, log and blocks.
    pub read: ReadContext,
    /// The writable log, or `None` for a stopped directory.
    pub write: Option<WriteContext>,
    /// The node's administrative operations.
    pub operations: Arc<dyn Operations>,
}

impl Api {
    /// Serves a fixed set of routes over an implementation of [`Operations`]. With `stead-node`, register
    /// [`ApiModule`](crate::ApiModule) instead.
    #[inline]
    pub fn new(components: Components) -> Self {
        let Components {
            read,
            write,
            operations,
        } = components;
        let adapter = Arc::new(Adapter(Backend {
            operations,
            read: read.clone(),
        }));
        let context = ApiContext::new(PathBuf::new(), read, write, Registry::default(), adapter);
        Self::open(context).expect("the fixed routes do not conflict")
    }
}

type Route = Endpoint<Backend>;

#[derive(Clone)]
struct Backend {
    operations: Arc<dyn Operations>,
    read: ReadContext,
}

impl Deref for Backend {
    type Target = dyn Operations;

    fn deref(&self) -> &Self::Target {
        &*self.operations
    }
}

impl Backend {
    fn buckets(&self, caller: &Caller) -> Result<Vec<wire::Bucket>, ApiError> {
        visible_buckets(&self.read, &caller.identity, usize::MAX)
    }

    fn link(
        &self,
        caller: &Caller,
        token: Option<Extension<TokenExpiry>>,
    ) -> Result<wire::ConsoleLink, ApiError> {
        if token.is_some() {
            // The session would have the key's full rights, and would outlast the token.
            return Err(ObjectError::Denied {
                who: caller.identity.principal.0.clone(),
                what: "use a token to sign in to".into(),
                on: "the console".into(),
            }
            .into());
        }
        self.console_link(&caller.identity)
    }
}

struct Adapter(Backend);

#[async_trait]
impl NodeInfo for Adapter {
    #[inline]
    fn routes(self: Arc<Self>) -> Vec<Endpoint> {
        let groups = [cluster(), reports(), maintenance(), log(), planner(), settings()];
        groups
            .into_iter()
            .flatten()
            .map(|route| route.with_state(self.0.clone()))
            .chain(stead_locks::routes())
            .chain(stead_ipfs::routes())
            .collect()
    }
    async fn status(&self) -> Result<wire::Status, ApiError> {
        self.0.status().await
    }
    async fn cluster(&self) -> Result<wire::Cluster, ApiError> {
        self.0.cluster().await
    }
    async fn warnings(&self) -> Vec<wire::Warning> {
        self.0.warnings().await
    }
    async fn upkeep(&self) -> wire::Upkeep {
        self.0.upkeep().await
    }
    fn facts(&self) -> wire::NodeFacts {
        self.0.facts()
    }
    fn power(&self) -> Option<wire::Power> {
        self.0.power()
    }
    fn root_key(&self) -> Option<String> {
        self.0.root_key()
    }
    fn locate(&self, tenant: &Tenant, position: Position) -> Option<wire::Place> {
        self.0.place(tenant, position)
    }
    fn check_backup_keys(&self) -> Result<(), ApiError> {
        self.0.check_backup_keys()
    }
    fn record_backup(&self, outcome: wire::LastBackup) -> Result<(), ApiError> {
        self.0.record_backup(outcome)
    }
}

/// Each entry is `method path, tag, summary, [options], |backend, extractors| response;`.
macro_rules! routes {
    ($($method:ident $path:literal, $tag:literal, $summary:literal, [$($options:tt)*],
        |$ops:ident $(, $argument:ident: $extractor:ty)*| $response:expr;)*) => {
        [$($method($path, $tag, $summary, |$ops: State<Backend> $(, $argument: $extractor)*| async move {
            Ok::<_, ApiError>($response)
        })$($options)*),*]
    };
}

#[inline]
fn cluster() -> Vec<Route> {
    let routes = routes! {
        get "/api/v1/cluster", "cluster", "Members, roles, fault tolerance and join requests",
            [.access(Access::Monitor).json::<wire::Cluster>()],
            |ops| Json(ops.cluster().await?);
        get "/api/v1/cluster/machines", "cluster", "Each member's location and hardware",
            [.access(Access::Monitor).json::<Vec<wire::NodeMachine>>()],
            |ops| Json(ops.machines().await?);
        post "/api/v1/cluster/stop", "cluster", "Stops all nodes, the leader last",
            [.json::<wire::Stopped>()],
            |ops| Json(ops.stop_cluster().await?);
        post "/api/v1/cluster/drill", "cluster", "Starts a failure drill, if the cluster is forecast to survive it",
            [.takes::<wire::BeginDrill>().json::<wire::Drill>()],
            |ops, body: JsonBody<wire::BeginDrill>| Json(ops.begin_drill(&body.0).await?);
        delete "/api/v1/cluster/drill", "cluster", "Ends every drill",
            [.json::<wire::Stopped>()],
            |ops| Json(wire::Stopped { deaf: ops.end_drill().await?, ..Default::default() });
        post "/api/v1/cluster/ticket", "cluster", "Creates a join ticket",
            [.created::<wire::Ticket>()],
            |ops| (StatusCode::CREATED, Json(wire::Ticket { ticket: ops.ticket().await? }));
        post "/api/v1/cluster/approve", "cluster", "Approves a join request",
            [.takes::<wire::Approve>().json::<wire::NodeName>()],
            |ops, body: JsonBody<wire::Approve>|
                Json(wire::NodeName { node: ops.approve(&body.0.code).await? });
        put "/api/v1/cluster/nodes/{node}/drain", "cluster", "Drains a node, or cancels the drain",
            [.takes::<wire::Drain>().status(204)],
            |ops, node: Path<String>, body: JsonBody<wire::Drain>|
                ops.drain_node(&node, body.0.drain).await.map(|()| StatusCode::NO_CONTENT)?;
        put "/api/v1/cluster/nodes/{node}/address", "cluster", "Connects to a member at a new address",
            [.takes::<wire::NodeAddress>().status(204)],
            |ops, node: Path<String>, body: JsonBody<wire::NodeAddress>|
                ops.look_for_node(&node, &body.0.addresses).await.map(|()| StatusCode::NO_CONTENT)?;
        delete "/api/v1/cluster/nodes/{node}", "cluster", "Removes a member, unless data would be lost",
            [.query::<wire::RemoveAsked>().status(204)],
            |ops, node: Path<String>, query: Query<wire::RemoveAsked>|
                ops.remove_node(&node, query.force).await.map(|()| StatusCode::NO_CONTENT)?;
        get "/api/v1/cluster/start", "cluster", "The wake order that stays within circuit limits",
            [.access(Access::Monitor).query::<wire::StartAsked>().json::<wire::StartPlan>()],
            |ops, query: Query<wire::StartAsked>| Json(ops.start_plan(query.all).await?);
        post "/api/v1/cluster/start", "cluster", "Wakes the offline nodes in that order",
            [.json::<wire::StartPlan>()],
            |ops| Json(ops.start_cluster().await?);
        get "/api/v1/cluster/power", "cluster", "Each node's latest power readings",
            [.access(Access::Monitor).json::<Vec<wire::NodePower>>()],
            |ops| Json(ops.drawn().await?);
        post "/api/v1/cluster/nodes/{node}/wake", "cluster", "Wakes a node with Wake-on-LAN",
            [.json::<wire::Woken>()],
            |ops, node: Path<String>| Json(ops.wake_node(&node).await?);
    };
    routes.map(|route| route.allow_stale().label("Cluster")).into()
}

#[inline]
fn reports() -> Vec<Route> {
    let routes = routes! {
        get "/api/v1/status", "node", "The node's status",
            [.label("Status").json::<wire::Status>()],
            |ops| Json(ops.status().await?);
        get "/api/v1/doctor", "upkeep", "Runs all health checks",
            [.label("Upkeep").json::<wire::Doctor>()],
            |ops| Json(ops.doctor().await?);
        get "/api/v1/upkeep", "upkeep", "The latest maintenance results",
            [.label("Upkeep").json::<wire::Upkeep>()],
            |ops| Json(ops.upkeep().await);
    };
    routes
        .map(|route| route.access(Access::Monitor).allow_stale())
        .into()
}

#[inline]
fn maintenance() -> Vec<Route> {
    let routes = routes! {
        post "/api/v1/scrub", "upkeep", "Verifies every block",
            [.query::<ScrubQuery>().steps::<wire::Scrubbed>()],
            |ops, query: Query<ScrubQuery>|
                steps::respond(|progress| async move { ops.scrub(query.bytes_per_second, progress).await });
        post "/api/v1/gc", "upkeep", "Runs garbage collection",
            [.takes::<wire::Collect>().steps::<wire::Collected>()],
            |ops, body: JsonBody<wire::Collect>|
                steps::respond(|progress| async move { ops.collect(body.0, progress).await });
        post "/api/v1/gc/cluster", "upkeep", "Runs garbage collection on every member",
            [.takes::<wire::Collect>().steps::<wire::ClusterCollected>()],
            |ops, body: JsonBody<wire::Collect>|
                steps::respond(|_| async move { ops.collect_cluster(body.0).await });
        post "/api/v1/disks/empty", "upkeep", "Moves all blocks off a disk",
            [.allow_stale().takes::<wire::EmptyDisk>().steps::<wire::EmptiedDisk>()],
            |ops, body: JsonBody<wire::EmptyDisk>|
                steps::respond(|progress| async move { ops.empty_disk(&body.0.path, progress).await });
        post "/api/v1/view/rebuild", "upkeep", "Rebuilds the views from the log",
            [.steps::<wire::Rebuilt>()],
            |ops| steps::respond(|progress| async move { ops.rebuild(progress).await });
    };
    routes.map(|route| route.label("Upkeep")).into()
}

#[inline]
fn log() -> Vec<Route> {
    let routes = routes! {
        post "/api/v1/log/checkpoint", "log", "Signs the head of the log",
            [.query::<TenantQuery>().text()],
            |ops, query: Query<TenantQuery>|
                ops.checkpoint(&resolve_tenant(&ops.read, query.0.tenant)?).await? + "\n";
        post "/api/v1/log/verify", "log", "Verifies the hash chain, optionally against a checkpoint",
            [.query::<TenantQuery>().takes_text().steps::<wire::Verified>()],
            |ops, query: Query<TenantQuery>, headers: HeaderMap, body: Body| {
                resolve_tenant(&ops.read, query.tenant.clone())?;
                let checkpoint = checkpoint_text(&headers, body).await?;
                steps::respond(|progress| async move { ops.verify(query.0.tenant, checkpoint, progress).await })
            };
    };
    routes
        .map(|route| route.access(Access::Monitor).label("Log"))
        .into()
}

#[inline]
fn planner() -> Vec<Route> {
    let routes = routes! {
        get "/api/v1/plan/cluster", "plan", "The running cluster as an inventory",
            [.json::<wire::PlanInventory>()],
            |ops, caller: Extension<Caller>| Json(ops.plan_cluster(ops.buckets(&caller)?).await?);
        post "/api/v1/plan/check", "plan", "An inventory's power, cost, capacity and fault tolerance",
            [.takes::<wire::PlanCheck>().json::<wire::PlanChecked>()],
            |ops, caller: Extension<Caller>, body: JsonBody<wire::PlanCheck>| {
                let buckets = body.0.live.then(|| ops.buckets(&caller)).transpose()?;
                Json(ops.plan_check(body.0, buckets).await?)
            };
        post "/api/v1/plan/what-if", "plan", "Forecasts the effect of failures",
            [.takes::<wire::PlanWhatIf>().json::<wire::PlanForecast>()],
            |ops, caller: Extension<Caller>, body: JsonBody<wire::PlanWhatIf>| {
                let buckets = body.0.live.then(|| ops.buckets(&caller)).transpose()?;
                Json(ops.plan_what_if(body.0, buckets).await?)
            };
        post "/api/v1/plan/draw", "plan", "Draws racks, power or network as SVG",
            [.takes::<wire::PlanDraw>().json::<wire::PlanPicture>()],
            |ops, caller: Extension<Caller>, body: JsonBody<wire::PlanDraw>| {
                let buckets = body.0.live.then(|| ops.buckets(&caller)).transpose()?;
                Json(ops.plan_draw(body.0, buckets).await?)
            };
    };
    routes
        .map(|route| route.access(Access::Monitor).allow_stale().label("Plan"))
        .into()
}

#[inline]
fn settings() -> Vec<Route> {
    let routes = routes! {
        get "/api/v1/config", "config", "The shared settings and this node's effective values",
            [.label("Config").json::<wire::Config>()],
            |ops| Json(ops.config().await?);
        put "/api/v1/config", "config", "Replaces the shared settings",
            [.label("Config").takes::<wire::SetConfig>().json::<wire::ConfigChanged>()],
            |ops, caller: Extension<Caller>, body: JsonBody<wire::SetConfig>|
                Json(ops.set_config(body.0, caller.0).await?);
        get "/api/v1/clock", "cluster", "System time, cluster time and retention time",
            [.allow_stale().json::<wire::ClockStatus>()],
            |ops| Json(ops.clock_status()?);
        post "/api/v1/clock/confirm", "cluster", "Confirms the node's system clock",
            [.allow_stale().reserved().takes::<wire::ConfirmClock>().json::<wire::ClockStatus>()],
            |ops, body: JsonBody<wire::ConfirmClock>| Json(ops.confirm_clock(&body.0).await?);
        post "/api/v1/console/link", "access", "Creates a one-time sign-in link",
            [.access(Access::Authenticated).allow_stale().label("Key").created::<wire::ConsoleLink>()],
            |ops, caller: Extension<Caller>, token: Option<Extension<TokenExpiry>>|
                (StatusCode::CREATED, Json(ops.link(&caller, token)?));
    };
    routes.into()
}
