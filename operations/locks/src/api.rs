//! The routes below `/api/v1/locks`.

use crate::service::{LockRequest, LockService, may_see};
use crate::tokens::Tokens;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use std::time::Duration;
use stead_auth::Caller;
use stead_event::Position;
use stead_module::api::paging::{self, page};
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Paging, Path, Query,
    delete, get, post, put, wire,
};
use stead_objects::{ObjectError, Objects};
use stead_view::LockRecord;

/// The default lease duration, in seconds.
const DEFAULT_TTL_S: u64 = 15;

/// Identifies the acquisition to release.
#[derive(Deserialize, JsonSchema)]
struct ReleaseQuery {
    /// The lock's fencing token.
    fencing_token: Option<Position>,
    /// Release the lock regardless of its holder. Administrators only.
    #[serde(default)]
    force: bool,
}

/// The module's API routes.
pub(crate) fn routes() -> Vec<Endpoint> {
    let routes = [
        get("/api/v1/locks", "locks", "Lists held locks", list)
            .query::<Paging>()
            .json::<wire::Page<wire::Lock>>(),
        get("/api/v1/locks/{*name}", "locks", "A lock and its holder", show).json::<wire::Lock>(),
        post("/api/v1/locks/{*name}", "locks", "Acquires a lock, optionally waiting for it", acquire)
            .takes::<wire::AcquireLock>()
            .created::<wire::Lock>(),
        put("/api/v1/locks/{*name}", "locks", "Renews a lock's lease", renew)
            .takes::<wire::RenewLock>()
            .json::<wire::Lock>(),
        delete("/api/v1/locks/{*name}", "locks", "Releases a lock", release)
            .query::<ReleaseQuery>()
            .status(204),
    ];

    // Any user may call these routes, because `LockService` authorizes each operation.
    routes.map(|route| route.access(Access::Authenticated)).into()
}

fn service(api: &ApiContext) -> Result<LockService, ApiError> {
    Ok(LockService::new(Objects::new(api.write()?.clone())))
}

fn to_wire(record: LockRecord) -> wire::Lock {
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
    caller: Caller,
    Query(paging): Query<Paging>,
) -> Result<Json<wire::Page<wire::Lock>>, ApiError> {
    let mut held = api.read().views.locks()?.held()?;
    held.retain(|lock| may_see(&caller.identity, &lock.name));

    let after = paging::parse_cursor(paging.cursor.as_deref())?;
    Ok(Json(page(
        held.into_iter().map(to_wire).collect(),
        |lock: &wire::Lock| &lock.name,
        after,
        paging::limit(paging.limit),
    )))
}

/// `GET /api/v1/locks/{*name}`
async fn show(
    api: ApiContext,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<wire::Lock>, ApiError> {
    if !may_see(&caller.identity, &name) {
        return Err(ObjectError::NoSuchLock(name).into());
    }
    Ok(Json(to_wire(service(&api)?.lock(&name)?)))
}

/// `POST /api/v1/locks/{*name}`
async fn acquire(
    api: ApiContext,
    Extension(authorizer): Extension<Authorizer>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(mut body): JsonBody<wire::AcquireLock>,
) -> Result<(StatusCode, Json<wire::Lock>), ApiError> {
    if body.owner.is_empty() {
        body.owner = caller.identity.principal.0.clone();
    }
    if body.request.is_empty() {
        body.request = hex::encode(api.read().rng.bytes::<16>());
    }
    let request = LockRequest {
        name,
        owner: body.owner,
        request: body.request,
        ttl_s: body.ttl_s.unwrap_or(DEFAULT_TTL_S),
        wait: authorizer.limit_wait(Duration::from_secs(body.wait_s)),
    };

    // After a restore, no token may be issued until it exceeds all earlier ones. The service is absent offline,
    // where `service` below returns the error.
    if let Ok(tokens) = api.service::<Tokens>() {
        tokens.ready().await?;
    }

    let held = service(&api)?.acquire(request, &caller).await;
    if held.is_err() {
        // If the credentials expired during the wait, report that instead of the lock's holder.
        authorizer.check_credentials()?;
    }
    Ok((StatusCode::CREATED, Json(to_wire(held?))))
}

/// `PUT /api/v1/locks/{*name}`
async fn renew(
    api: ApiContext,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<wire::RenewLock>,
) -> Result<Json<wire::Lock>, ApiError> {
    let held = service(&api)?.renew(&name, body.token, &caller).await?;
    Ok(Json(to_wire(held)))
}

/// `DELETE /api/v1/locks/{*name}?fencing_token=` or `?force=true`
async fn release(
    api: ApiContext,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<ReleaseQuery>,
) -> Result<StatusCode, ApiError> {
    let locks = service(&api)?;
    match query.fencing_token {
        Some(token) => locks.release(&name, token, &caller).await?,
        None if query.force => drop(locks.break_lock(&name, &caller).await?),
        None => {
            let next = "add ?fencing_token=TOKEN; an administrator can use ?force=true";
            return Err(ApiError::invalid("releasing a lock requires its token").next(next));
        }
    }
    Ok(StatusCode::NO_CONTENT)
}
