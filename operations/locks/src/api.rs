//! Named locks for programs.

use crate::{LockRequest, LockService, may_see};
use http::{HeaderMap, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use std::time::Duration;
use stead_auth::Caller;
use stead_event::Position;
use stead_module::api::Paging;
use stead_module::api::paging::{self, page};
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Body, Endpoint, Extension, Json, Path, Query, body, delete,
    get, post, put, wire,
};
use stead_objects::{ObjectError, Objects};
use stead_view::LockRecord;

/// The lease of one that names none, in seconds.
const TTL_S: u64 = 15;

/// Identifies the acquisition to release.
#[derive(Deserialize, JsonSchema)]
struct End {
    /// The lock's fencing token.
    fencing_token: Option<Position>,
    /// Release the lock regardless of its holder. Administrators only.
    #[serde(default)]
    force: bool,
}

/// The module's API routes.
pub fn routes() -> Vec<Endpoint> {
    let routes = [
        get("/api/v1/locks", "locks", "Lists held locks", list)
            .query::<Paging>()
            .json::<wire::Page<wire::Lock>>(),
        get("/api/v1/locks/{*name}", "locks", "A lock and its holder", show).json::<wire::Lock>(),
        post(
            "/api/v1/locks/{*name}",
            "locks",
            "Acquires a lock, optionally waiting for it",
            acquire,
        )
        .takes::<wire::AcquireLock>()
        .created::<wire::Lock>(),
        put("/api/v1/locks/{*name}", "locks", "Renews a lock's lease", renew)
            .takes::<wire::RenewLock>()
            .json::<wire::Lock>(),
        delete("/api/v1/locks/{*name}", "locks", "Releases a lock", release)
            .query::<End>()
            .status(204),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

fn service(api: &ApiContext) -> Result<LockService, ApiError> {
    Ok(LockService::new(Objects::new(api.write()?.clone())))
}

fn lock(record: LockRecord) -> wire::Lock {
    wire::Lock {
        name: record.name,
        token: record.token,
        owner: record.owner,
        actor: record.actor.0,
        ttl_s: record.ttl_s,
        since: record.since,
    }
}

/// `GET /api/v1/locks`
async fn list(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Query(paging): Query<Paging>,
) -> Result<Json<wire::Page<wire::Lock>>, ApiError> {
    let mut held = api.read().views.locks()?.held()?;
    held.retain(|lock| may_see(&caller.identity, &lock.name));
    let after = paging::place(paging.cursor.as_deref())?;
    Ok(Json(page(
        held.into_iter().map(lock).collect(),
        |lock: &wire::Lock| &lock.name,
        after,
        paging::limit(paging.limit),
    )))
}

/// `GET /api/v1/locks/{*name}`
async fn show(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<Json<wire::Lock>, ApiError> {
    if !may_see(&caller.identity, &name) {
        return Err(ObjectError::NoSuchLock(name).into());
    }
    Ok(Json(lock(service(&api)?.lock(&name)?)))
}

/// `POST /api/v1/locks/{*name}`
async fn acquire(
    api: ApiContext,
    Extension(may): Extension<Authorizer>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<wire::Lock>), ApiError> {
    let wanted: wire::AcquireLock = body::json(&headers, body).await?;
    let or = |text: String, other: &dyn Fn() -> String| if text.is_empty() { other() } else { text };
    let request = LockRequest {
        name,
        owner: or(wanted.owner, &|| caller.identity.principal.0.clone()),
        request: or(wanted.request, &|| hex::encode(api.read().rng.bytes::<16>())),
        ttl_s: wanted.ttl_s.unwrap_or(TTL_S),
        wait: may.limit_wait(Duration::from_secs(wanted.wait_s)),
    };
    if let Ok(tokens) = api.service::<crate::tokens::Tokens>() {
        tokens.ready().await?;
    }
    let held = service(&api)?.acquire(request, &caller).await;
    if held.is_err() {
        may.check_credentials()?;
    }
    Ok((StatusCode::CREATED, Json(lock(held?))))
}

/// `PUT /api/v1/locks/{*name}`
async fn renew(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::Lock>, ApiError> {
    let wanted: wire::RenewLock = body::json(&headers, body).await?;
    let held = service(&api)?.renew(&name, wanted.token, &caller).await?;
    Ok(Json(lock(held)))
}

/// `DELETE /api/v1/locks/{*name}?fencing_token=` or `?force=true`
async fn release(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Query(end): Query<End>,
) -> Result<StatusCode, ApiError> {
    let locks = service(&api)?;
    match end.fencing_token {
        Some(token) => locks.release(&name, token, &caller).await?,
        None if end.force => drop(locks.break_lock(&name, &caller).await?),
        None => {
            let next = "add ?fencing_token=TOKEN; an administrator can use ?force=true";
            return Err(ApiError::invalid("releasing a lock requires its token").next(next));
        }
    }
    Ok(StatusCode::NO_CONTENT)
}
