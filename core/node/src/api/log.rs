//! Routes that sign, verify and archive the log.

use super::{NodeRef, Route};
use crate::archive;
use crate::state::NodeState;
use std::path::PathBuf;
use stead_client::wire::{ArchiveLog, LogArchive, LogArchived, LogsVerified};
use stead_event::{Position, Tenant};
use stead_log::Checkpoint;
use stead_module::api::queries::{TenantQuery, checkpoint_text, resolve_tenant};
use stead_module::api::{
    Access, ApiError, Body, HeaderMap, Json, JsonBody, Query, Response, get, post, steps, wire,
};
use stead_runtime::TaskKind;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        post("/api/v1/log/checkpoint", "log", "Signs the head of the log", checkpoint)
            .query::<TenantQuery>()
            .text(),
        post("/api/v1/log/verify", "log", "Verifies the hash chain, optionally against a checkpoint", verify)
            .query::<VerifyQuery>()
            .takes_text()
            .steps::<LogsVerified>(),
        get(
            "/api/v1/log/archive",
            "log",
            "The state checkpoint, and where the log's segments are",
            show_archive,
        )
        .json::<LogArchive>(),
    ];
    let archive = post(
        "/api/v1/log/archive",
        "log",
        "Makes a state checkpoint, and archives old segments",
        run_archive,
    )
    .reserved()
    .takes::<ArchiveLog>()
    .steps::<LogArchived>();
    let routes = routes.into_iter().map(|route| route.access(Access::Monitor));
    routes.chain([archive]).map(|route| route.label("Log")).collect()
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct VerifyQuery {
    /// The tenant. Defaults to all.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Also reads the archived segments.
    #[serde(default)]
    archive: bool,
    /// Also checks the state checkpoint and the views against a replay.
    #[serde(default)]
    replay: bool,
}

async fn show_archive(node: NodeRef) -> Result<Json<LogArchive>, ApiError> {
    archive::status(&node).map(Json)
}

async fn run_archive(node: NodeRef, JsonBody(request): JsonBody<ArchiveLog>) -> Result<Response, ApiError> {
    let ArchiveLog { to, older_than_secs, keep_bytes, from_views, dry_run } = request;
    let job = match (to, older_than_secs.or(keep_bytes), from_views) {
        (Some(to), _, false) => archive::Job::Archive(archive::Policy::new(to, older_than_secs, keep_bytes)?),
        (None, None, false) => archive::Job::Checkpoint,
        (None, None, true) => archive::Job::Salvage,
        _ => {
            return Err(ApiError::invalid(
                "a limit needs a destination in `to`, and `from_views` takes neither",
            ));
        }
    };
    Ok(steps::respond(|progress| async move {
        // The run must keep its lock until its blocking steps have ended, even if the client disconnects.
        let tasks = node.read.tasks.clone();
        let run = async move { archive::run(&node, job, dry_run, progress).await };
        let mut stop = tasks.shutdown_signal();
        let task = tasks.spawn(TaskKind::Background, "log-archive", async move {
            tokio::select! {
                result = run => result,
                () = stop.wait() => Err(ApiError::internal("the node is stopping")),
            }
        });
        task.await.map_err(|error| ApiError::internal(error.to_string()))?
    }))
}

async fn checkpoint(node: NodeRef, Query(query): Query<TenantQuery>) -> Result<String, ApiError> {
    let tenant = &resolve_tenant(&node.read, query.tenant)?;
    let key = node.key().ok_or_else(|| node.needs_node())?;
    let head = node.read.tail.head(tenant);
    Checkpoint::sign(key, tenant, head, node.read.now())
        .map(|checkpoint| checkpoint.to_line() + "\n")
        .ok_or_else(|| {
            ApiError::invalid(format!("the log of {tenant} is empty: there is nothing to sign"))
                .next("create a bucket or store an object first; `stead log --tenant system` is never empty")
        })
}

async fn verify(
    node: NodeRef,
    Query(query): Query<VerifyQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    resolve_tenant(&node.read, query.tenant.clone())?;
    let checkpoint = checkpoint_text(&headers, body).await?;
    Ok(steps::respond(|progress| async move {
        let verified = node.verify(query.tenant, checkpoint, progress.clone()).await?;
        let extra = archive::Extra { archive: query.archive, replay: query.replay };
        Ok(archive::verify(&node, verified, extra, progress).await)
    }))
}

/// The segment file and line of a log position.
pub(super) fn locate(node: &NodeState, tenant: &Tenant, position: Position) -> Option<wire::Place> {
    let dir = node.log_dir().join(tenant.as_str());
    let mut best: Option<(u64, PathBuf)> = None;
    for entry in std::fs::read_dir(dir).ok()?.flatten() {
        let name = entry.file_name();
        let name = name.to_str()?;
        let first = name.strip_suffix(".jsonl").or_else(|| name.strip_suffix(".jsonl.zst"));
        let Some(first) = first.and_then(|first| first.parse::<u64>().ok()) else {
            continue;
        };
        if first <= position && best.as_ref().is_none_or(|(known, _)| first > *known) {
            best = Some((first, entry.path()));
        }
    }
    let (first, path) = best?;
    Some(wire::Place { file: path.display().to_string(), line: position - first + 1 })
}
