//! Routes that replace recovery kits. They need an unrestricted administrator of the cluster.

use super::{RecoveryKit, error};
use crate::kit::Kit;
use crate::rotation::KitsRevoked;
use crate::service::{Backups, invalid};
use crate::state::{OldKitPrinted, subject};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Response, Service, post, steps};
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct KitsReplaced {
    /// The targets that have a new kit.
    pub targets: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OldKitRequest {
    /// A snapshot that the kit must read. Defaults to the last one before the current kit.
    pub snapshot: Option<u64>,
}

pub fn routes() -> [Endpoint; 3] {
    let tag = "backup";
    [
        post("/api/v1/backup/replace-kit", tag, "Gives every target a new key and recovery kit", replace)
            .json::<KitsReplaced>(),
        post("/api/v1/backup/targets/{name}/old-kit", tag, "A replaced recovery kit; always logged", old_kit)
            .takes::<OldKitRequest>()
            .json::<RecoveryKit>(),
        post("/api/v1/backup/targets/{name}/revoke-kit", tag, "Deletes the snapshots of old kits", revoke)
            .takes::<RecoveryKit>()
            .steps::<KitsRevoked>(),
    ]
}

async fn replace(Service(backups): Service<Backups>, caller: Caller) -> Result<Json<KitsReplaced>, ApiError> {
    let targets = backups.replace_kits(&caller).await.map_err(error)?;
    Ok(Json(KitsReplaced { targets }))
}

async fn old_kit(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<OldKitRequest>,
) -> Result<Json<RecoveryKit>, ApiError> {
    let (target, current) = backups.target(&name).map_err(error)?;
    let newest = target.old_kits.last().map(|old| old.last_snapshot);
    let Some(old) = request.snapshot.or(newest).and_then(|number| target.old_kit_of(number)) else {
        let which = request.snapshot.map(|number| format!(" for snapshot {number}"));
        let message = format!("target {name} has no old kit{}", which.unwrap_or_default());
        return Err(invalid(message, &format!("`stead backup kit {name}` prints the current kit")).into());
    };
    let kit = backups.old_kit(old, &current).map_err(error)?;
    backups.append(&caller, &subject("kit", &name), None, &OldKitPrinted {}).await?;
    let label = format!("{name} (replaced; snapshots up to {})", old.last_snapshot);
    Ok(Json(RecoveryKit { kit: kit.print(&label) }))
}

async fn revoke(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(saved): JsonBody<RecoveryKit>,
) -> Result<Response, ApiError> {
    let saved = Kit::parse(&saved.kit).map_err(error)?;
    Ok(steps::respond(|progress| async move {
        let tasks = backups.host.tasks().clone();
        let task = tasks.spawn(TaskKind::Background, "backup-revoke", async move {
            backups.revoke_kits(&caller, &name, &saved, progress).await
        });
        task.await.map_err(|_| Failure::new(codes::NOT_RUNNING, "the node is stopping"))?.map_err(error)
    }))
}
