//! Endpoints that `stead backup create` reads. They expose all data regardless of bucket policies, so they are limited
//! to the node's socket, whose owner can read the data directory anyway.

use crate::gateway::Shared;
use crate::routes::Route;
use crate::wire::{BackupLine, LastBackup};
use crate::{ApiError, body};
use axum::Extension;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, StatusCode, header};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_codes as codes;
use stead_event::{Cid, Position, Tenant};
use stead_module::api::{get, put};
use stead_module::backup::BackupLease;
use stead_objects::ObjectError;
use stead_runtime::blocking;
use stead_view::Names;
use stead_view::names::ReferenceCursor;

const NDJSON: &str = "application/x-ndjson";
/// References or log lines read at a time.
const PAGE: usize = 1024;

pub(crate) fn routes() -> Vec<Route> {
    let routes = [
        get("/api/v1/backup/state", "backup", "Log heads and roots at one position", state).bytes(NDJSON),
        get("/api/v1/backup/log", "backup", "Log lines, byte for byte", log).query::<Lines>().bytes(NDJSON),
        // Blocks never change, and a long backup must survive an election.
        get("/api/v1/backup/block", "backup", "A block from any node", block)
            .allow_stale()
            .query::<Block>()
            .bytes("application/octet-stream"),
        put("/api/v1/backup/last", "backup", "Records a backup's outcome", record)
            .takes::<LastBackup>()
            .status(204),
    ];
    routes.map(|route| route.label("Backup")).into()
}

fn authorize(caller: &Caller) -> Result<(), ApiError> {
    if caller.identity.is_local() && caller.via.remote.is_none() {
        return Ok(());
    }
    let message = "backups are only available through the node's local socket";
    Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
        .next("run `stead backup create DIR` on a member"))
}

/// A stopped node frees nothing, so its lease has no effect.
fn lease(shared: &Shared) -> Arc<BackupLease> {
    shared.api.registry().service().unwrap_or_default()
}

async fn state(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
) -> Result<Response, ApiError> {
    authorize(&caller)?;
    shared.api.registry().require_promoted("make backups")?;
    shared.node().check_backup_keys()?;
    let missing = stead_module::backup::prepare(shared.api.registry()).await.into_iter();
    let missing = missing.map(|(name, cid)| BackupLine::Root { cid: cid.to_string(), name, partial: false });
    // One read transaction provides both the heads and the roots.
    let (names, guard) = stead_module::backup::guarded_snapshot(shared.context())?;
    let names = Arc::new(names);
    if let Some(reason) = names.unknown_roots()? {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            codes::MODULE_STATE,
            format!("backup refused: {reason}"),
        ));
    }
    lease(&shared).acquire(guard);
    let mut heads = Vec::new();
    for (tenant, head) in names.heads()? {
        heads.extend(head.cid.map(|cid| (tenant.to_string(), head.seq, cid.to_string())));
    }
    let pages = stream::try_unfold(Some(ReferenceCursor::default()), move |cursor| {
        let names = names.clone();
        blocking(move || cursor.map(|cursor| roots(&names, &cursor)).transpose())
    });
    let first: Vec<_> = [BackupLine::Heads(heads)].into_iter().chain(missing).collect();
    let lines = stream::iter([encode(&first)]).chain(pages);
    let body = Body::from_stream(lines.map(|lines| lines.map_err(|error| error.to_string())));
    Ok(([(header::CONTENT_TYPE, NDJSON)], body).into_response())
}

fn roots(names: &Names, cursor: &ReferenceCursor) -> Result<(Vec<u8>, Option<ReferenceCursor>), ApiError> {
    let (references, next) = names.references(cursor, PAGE)?;
    let mut lines = Vec::new();
    for reference in references {
        let cids = [reference.root].into_iter().chain(reference.stripes);
        lines.extend(cids.map(|cid| BackupLine::Root {
            cid: cid.to_string(),
            name: reference.label(),
            partial: reference.partial,
        }));
    }
    lines.extend(next.is_none().then_some(BackupLine::End));
    Ok((encode(&lines)?, next))
}

fn encode(lines: &[BackupLine]) -> Result<Vec<u8>, ApiError> {
    let mut text = Vec::new();
    for line in lines {
        serde_json::to_writer(&mut text, line).map_err(|error| ApiError::internal(error.to_string()))?;
        text.push(b'\n');
    }
    Ok(text)
}

#[derive(Deserialize, JsonSchema)]
struct Lines {
    #[schemars(with = "String")]
    tenant: Tenant,
    from: Position,
    /// The response may have fewer lines, and never has more than 1,024.
    limit: usize,
}

async fn log(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Query(Lines { tenant, from, limit }): Query<Lines>,
) -> Result<Response, ApiError> {
    authorize(&caller)?;
    lease(&shared).renew();
    let lines = blocking(move || shared.context().tail.read(&tenant, from, limit.min(PAGE))).await;
    let lines = lines.map_err(|error| ObjectError::LogDamaged(error.to_string()))?;
    let parts: Vec<&[u8]> = lines.iter().flat_map(|line| [&line.bytes[..], b"\n"]).collect();
    Ok(([(header::CONTENT_TYPE, NDJSON)], parts.concat()).into_response())
}

#[derive(Deserialize, JsonSchema)]
struct Block {
    cid: String,
}

async fn block(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Query(Block { cid }): Query<Block>,
) -> Result<Bytes, ApiError> {
    authorize(&caller)?;
    lease(&shared).renew();
    let cid: Cid = cid.parse().map_err(|_| ApiError::invalid("cid is not a valid CID"))?;
    let store = shared.context().store.clone();
    let local = blocking(move || store.read_local(&cid)).await;
    let read = shared.context().store.or_fetch(&cid, local).await;
    read.map_err(|error| match error.into() {
        // An unreadable sector or an offline store must not stop the backup of all other blocks.
        ObjectError::Internal(reason) | ObjectError::Behind(reason) => ObjectError::Damaged(reason).into(),
        other => other.into(),
    })
}

async fn record(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    authorize(&caller)?;
    let outcome = body::json(&headers, body).await?;
    lease(&shared).finish();
    blocking(move || shared.node().record_backup(outcome)).await?;
    Ok(StatusCode::NO_CONTENT)
}
