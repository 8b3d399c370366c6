//! The routes that preview and start a rollback.

use crate::api::{Name, Reply, Scope, WorkloadInfo, refusal};
use crate::data_steps::DatabaseChoice;
use crate::invalid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::api::{Extension, Json, Path, Query, State};
use stead_module::auth::Caller;
use stead_workload::{Comparison, Kind};

#[derive(Clone, Deserialize, JsonSchema)]
pub(crate) struct RollbackQuery {
    /// Defaults to the revision that ran before the current one.
    pub to: Option<u32>,
    /// Also restore the data to its snapshot of that revision.
    #[serde(default)]
    pub with_data: bool,
    /// With `with_data`: the snapshot. Defaults to the revision's latest from before an update.
    pub snapshot: Option<String>,
    /// With `with_data`: whether managed databases are restored. Required if one has other clients.
    pub databases: Option<DatabaseChoice>,
    /// Keep the current data, even if a migration may be unfinished.
    #[serde(default)]
    pub keep_data: bool,
    /// Continue even if data would lose its mount.
    #[serde(default)]
    pub allow_unmounted: bool,
    /// Continue even if the revision would be open without a sign-in, or its sign-in would not work.
    #[serde(default)]
    pub ignore_sign_in: bool,
}

impl RollbackQuery {
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.with_data && self.keep_data {
            return Err(invalid("with_data and keep_data exclude each other"));
        }
        if !self.with_data && (self.snapshot.is_some() || self.databases.is_some()) {
            return Err(invalid("snapshot and databases need with_data"));
        }
        Ok(())
    }
}

/// The target and the effects of a rollback.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RollbackPlan {
    /// The revision that it deploys.
    pub revision: u32,
    /// That revision's images.
    pub summary: String,
    /// The time of that revision's submission.
    pub at: String,
    /// The snapshot that it restores.
    pub snapshot: Option<String>,
    /// Why that snapshot was taken.
    pub snapshot_reason: Option<String>,
    /// Whether a route requires a sign-in afterwards.
    pub requires_sign_in: bool,
    /// The reason why it needs `ignore_sign_in`.
    pub sign_in_problem: Option<String>,
    /// The data that would lose its mount.
    #[serde(flatten)]
    pub comparison: Comparison,
}

pub(crate) async fn start(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    Query(query): Query<RollbackQuery>,
) -> Reply<WorkloadInfo> {
    let scheduler = scope.scheduler()?;
    scheduler.roll_back(&caller, &name, &query).await.map_err(refusal)?;
    scheduler.info(Kind::App, &name).await
}

pub(crate) async fn preview(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    Query(query): Query<RollbackQuery>,
) -> Reply<RollbackPlan> {
    let scheduler = scope.scheduler()?;
    let state = scheduler.current().await?;
    let rollback = scheduler.plan_rollback(&state, &caller, &name, &query).await.map_err(refusal)?;
    Ok(Json(rollback.plan))
}
