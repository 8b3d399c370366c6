//! Routes that sign and verify the log.

use super::{NodeRef, Route};
use crate::state::NodeState;
use std::path::PathBuf;
use stead_event::{Position, Tenant};
use stead_log::Checkpoint;
use stead_module::api::queries::{TenantQuery, checkpoint_text, resolve_tenant};
use stead_module::api::{Access, ApiError, Body, HeaderMap, Query, Response, post, steps, wire};

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        post(
            "/api/v1/log/checkpoint",
            "log",
            "Signs the head of the log",
            checkpoint,
        )
        .query::<TenantQuery>()
        .text(),
        post(
            "/api/v1/log/verify",
            "log",
            "Verifies the hash chain, optionally against a checkpoint",
            verify,
        )
        .query::<TenantQuery>()
        .takes_text()
        .steps::<wire::Verified>(),
    ];
    routes
        .map(|route| route.access(Access::Monitor).label("Log"))
        .into()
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
    Query(query): Query<TenantQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    resolve_tenant(&node.read, query.tenant.clone())?;
    let checkpoint = checkpoint_text(&headers, body).await?;
    Ok(steps::respond(|progress| async move {
        node.verify(query.tenant, checkpoint, progress).await
    }))
}

/// The segment file and line of a log position.
pub(super) fn locate(node: &NodeState, tenant: &Tenant, position: Position) -> Option<wire::Place> {
    let dir = node.log_dir().join(tenant.as_str());
    let mut best: Option<(u64, PathBuf)> = None;
    for entry in std::fs::read_dir(dir).ok()?.flatten() {
        let name = entry.file_name();
        let name = name.to_str()?;
        let first = name
            .strip_suffix(".jsonl")
            .or_else(|| name.strip_suffix(".jsonl.zst"));
        let Some(first) = first.and_then(|first| first.parse::<u64>().ok()) else {
            continue;
        };
        if first <= position && best.as_ref().is_none_or(|(known, _)| first > *known) {
            best = Some((first, entry.path()));
        }
    }
    let (first, path) = best?;
    Some(wire::Place {
        file: path.display().to_string(),
        line: position - first + 1,
    })
}
