//! The route that assesses a change for a caller who may make it.

use crate::{Resources, trash};
use http::Method;
use schemars::JsonSchema;
use serde::Deserialize;
use stead_event::Tenant;
use stead_module::api::{
    Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Query, RouteTable, Service, StatusCode, post,
};
use stead_module::auth::Caller;
use stead_module::authorize_route;
use stead_module::codes;
use stead_module::loss::{self, Assessment, Loss, Part, Proposal};
use stead_module::resources::{Result, Scope, not_found};

#[derive(Deserialize, JsonSchema)]
struct LossQuery {
    /// For a purge: another tenant.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// For a purge: only this entry of the name.
    id: Option<u64>,
}

pub fn route() -> Endpoint {
    post(loss::PATH, "resources", "Lists what a change would make unrecoverable", assess)
        .access(Access::Authenticated)
        .allow_stale()
        .query::<LossQuery>()
        .takes::<Proposal>()
        .json::<Assessment>()
}

async fn assess(
    Service(this): Service<Resources>,
    api: ApiContext,
    caller: Caller,
    Query(query): Query<LossQuery>,
    JsonBody(proposal): JsonBody<Proposal>,
) -> Result<Json<Assessment>> {
    let context = this.host.context();
    // Like the removal of a member, its assessment does not wait for a quorum.
    if !matches!(proposal, Proposal::RemoveNode { .. }) {
        context.caught_up().await?;
    }
    context.check_caller(&caller.identity)?;
    let scope = Scope::new(&this.host, &caller);
    let require =
        |method: Method, pattern: &str, name: &str| require_route(&api, &caller, &method, pattern, name);
    match &proposal {
        Proposal::Purge { resource } => {
            let scope = scope.in_tenant(query.tenant.as_ref()).await?;
            let losses = assess_purge(&scope, resource.as_deref(), query.id).await?;
            return Ok(Json(Assessment { losses }));
        }
        _ if query.tenant.is_some() || query.id.is_some() => {
            return Err(ApiError::invalid("`tenant` and `id` apply only to a purge"));
        }
        Proposal::Collect { .. } => require(Method::POST, "/api/v1/gc", "")?,
        Proposal::RemoveNode { node } => require(Method::DELETE, "/api/v1/cluster/nodes/{node}", node)?,
        Proposal::Define { values, .. } if !values.is_object() => {
            return Err(ApiError::invalid("`values` must be an object"));
        }
        Proposal::Define { kind, name, values } => match kind.as_str() {
            "settings" => require(Method::PUT, "/api/v1/config", "")?,
            "bucket" if values.get("history").is_none() => {
                require(Method::PUT, "/api/v1/snapshot-schedules/{bucket}", name)?
            }
            "volume" => require(Method::PUT, "/api/v1/volumes/{name}/schedule", name)?,
            "friend" => require(Method::PUT, "/api/v1/friends/{name}", name)?,
            "bucket" => require(Method::PUT, "/api/v1/buckets/{bucket}/history", name)?,
            "postgres" => require(Method::PUT, "/api/v1/postgres/{name}", name)?,
            "db" => require_database(&scope, name).await?,
            other => {
                require(Method::POST, "/api/v1/apply", "")?;
                scope.kind(other)?;
            }
        },
    }
    let losses = loss::assess(&this.host, &proposal).await?;
    let losses = loss::visible_to(&this.host, &caller, losses);
    Ok(Json(Assessment { losses }))
}

/// The assessors know neither the caller nor the id, so this keeps only the entries that the purge selects.
async fn assess_purge(scope: &Scope, resource: Option<&str>, id: Option<u64>) -> Result<Vec<Loss>> {
    let resource = resource.filter(|resource| *resource != "*" || id.is_some());
    let entries = trash::purgeable(scope, resource, id)?;
    let selected = Vec::from_iter(entries.iter().map(|(_, entry)| trash::loss_of(scope, entry)));
    let proposal = Proposal::Purge { resource: resource.map(str::to_owned) };
    let mut losses = loss::assess(&scope.host, &proposal).await?;
    losses.retain(|loss| match loss.part {
        Part::Trash => selected.contains(loss),
        _ => selected.iter().any(|entry| entry.resource == loss.resource),
    });
    Ok(losses)
}

/// Applies the access rule of the route that makes a change. `name` is the parameter in its path.
fn require_route(api: &ApiContext, caller: &Caller, method: &Method, pattern: &str, name: &str) -> Result {
    let table = RouteTable::new(api.node().clone().routes(), api.registry())?;
    let mut routes = table.by_path().get(pattern).into_iter().flatten();
    let Some(route) = routes.find(|route| route.method() == method) else {
        return Err(ApiError::invalid(format!("this node has no route {method} {pattern}")));
    };
    let encoded = name.replace('%', "%25").replace('/', "%2F");
    let segments = pattern.split('/').map(|segment| match segment.starts_with('{') {
        true => encoded.as_str(),
        false => segment,
    });
    let path = Vec::from_iter(segments).join("/");
    authorize_route(route, caller, &path).map(drop)
}

/// The route of a database admits every caller, and leaves the decision to its owner and the roles.
async fn require_database(scope: &Scope, name: &str) -> Result {
    let kind = scope.kind("db")?;
    let item = scope.view().find(&kind, name).await?;
    let owner = item.as_ref().and_then(|item| item.owner.as_ref());
    if !trash::allows(&scope.caller, &kind, name, owner, true) {
        let message = format!("the caller may not change db/{name:.64}");
        return Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message));
    }
    match item {
        Some(_) => Ok(()),
        None => Err(not_found(format!("db/{name:.64} does not exist"))),
    }
}
