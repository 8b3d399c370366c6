//! API routes.

use crate::Resources;
use crate::apply::{self, ApplyRequest, ApplyResult};
use crate::dump::{self, Dump, Inventory};
use crate::history::{self, ResourceHistory};
use crate::trash::{self, TrashChanged, TrashList};
use crate::usage::DiskUsage;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Tenant;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{
    Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Path, Query, Response, Service, StatusCode, get,
    post, steps,
};
use stead_module::auth::Caller;
use stead_module::codes;
use stead_module::resources::{Result, Scope, conflict};
use stead_module::sentences::Sentences;

type This = Service<Resources>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResourceInfo {
    /// `KIND/NAME`.
    pub resource: String,
    /// The user who owns it. Null for the administrator, and for a key without an account.
    pub owner: Option<String>,
    pub size_bytes: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrashRestore {
    /// `KIND/NAME`.
    pub resource: String,
    /// Defaults to the newest entry of that name.
    pub id: Option<u64>,
    /// Defaults to the same name.
    pub r#as: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrashPurge {
    /// `KIND/NAME`, or `*` for everything.
    pub resource: String,
    /// Defaults to all entries of that name.
    pub id: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
struct UsageQuery {
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Waits for a new measurement, also on a large node.
    #[serde(default)]
    exact: bool,
    /// Reads only counters.
    #[serde(default)]
    estimate: bool,
}

#[derive(Deserialize, JsonSchema)]
struct HistoryQuery {
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Includes routine events, such as checkpoints.
    #[serde(default)]
    full: bool,
    /// Also reads the archived segments. For administrators.
    #[serde(default)]
    archive: bool,
    /// Omits events after this log position or RFC 3339 time.
    at: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct DumpQuery {
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Adds the values of secrets; local socket only.
    #[serde(default)]
    secrets: bool,
}

#[rustfmt::skip]
pub fn routes() -> [Endpoint; 9] {
    let (tag, open) = ("resources", Access::Authenticated);
    [
        get("/api/v1/resources", tag, "Lists the resources of all kinds", list)
            .reserved().query::<TenantQuery>().json::<Vec<ResourceInfo>>(),
        get("/api/v1/resource-history/{kind}/{*name}", tag, "The events of a resource, in words", history)
            .access(open).query::<HistoryQuery>().json::<ResourceHistory>(),
        get("/api/v1/sentences", "log", "The templates that describe events in words", sentences)
            .access(open).allow_stale().json::<Sentences>(),
        get("/api/v1/trash", tag, "Lists the deleted resources that the caller may see", list_trash)
            .access(open).query::<TenantQuery>().json::<TrashList>(),
        post("/api/v1/trash/restore", tag, "Restores a deleted resource", restore)
            .access(open).query::<TenantQuery>().takes::<TrashRestore>().json::<TrashChanged>(),
        post("/api/v1/trash/purge", tag, "Destroys deleted resources", purge)
            .access(open).query::<TenantQuery>().takes::<TrashPurge>().json::<TrashChanged>(),
        get("/api/v1/usage", tag, "This node's disk usage, by resource", usage)
            .access(Access::Monitor).allow_stale().query::<UsageQuery>().json::<DiskUsage>(),
        get("/api/v1/dump", tag, "The settings and definitions as TOML", dump)
            .reserved().query::<DumpQuery>().json::<Dump>(),
        post("/api/v1/apply", tag, "Validates and applies a file of definitions", apply)
            .reserved().query::<TenantQuery>().takes::<ApplyRequest>().steps::<ApplyResult>(),
    ]
}

impl Resources {
    async fn scope(&self, caller: &Caller, tenant: Option<Tenant>) -> Result<Scope> {
        self.host.context().check_caller(&caller.identity)?;
        Scope::new(&self.host, caller).in_tenant(tenant.as_ref()).await
    }
}

async fn list(
    Service(this): This,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<Vec<ResourceInfo>>> {
    let scope = this.scope(&caller, query.tenant).await?;
    let (inventory, view) = (Inventory::read(&scope).await?, scope.view());
    let all = inventory.resources().map(|(kind, item)| {
        let owner = item.owner.as_deref().map(|id| view.user_name(id)).transpose()?.flatten();
        Ok(ResourceInfo { resource: format!("{}/{}", kind.name, item.name), owner, size_bytes: item.bytes })
    });
    all.collect::<Result<_>>().map(Json)
}

async fn history(
    Service(this): This,
    caller: Caller,
    Path((kind, name)): Path<(String, String)>,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<ResourceHistory>> {
    history::read(
        &this.scope(&caller, query.tenant).await?,
        &kind,
        &name,
        query.full,
        query.archive,
        query.at.as_deref(),
    )
    .await
    .map(Json)
}

async fn sentences(context: ApiContext) -> Json<Sentences> {
    Json(context.registry().sentences())
}

async fn list_trash(
    Service(this): This,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<TrashList>> {
    trash::list(&this.scope(&caller, query.tenant).await?).await.map(Json)
}

async fn restore(
    Service(this): This,
    caller: Caller,
    Query(query): Query<TenantQuery>,
    JsonBody(request): JsonBody<TrashRestore>,
) -> Result<Json<TrashChanged>> {
    trash::restore(&this.scope(&caller, query.tenant).await?, &request.resource, request.id, request.r#as)
        .await
        .map(Json)
}

async fn purge(
    Service(this): This,
    caller: Caller,
    Query(query): Query<TenantQuery>,
    JsonBody(request): JsonBody<TrashPurge>,
) -> Result<Json<TrashChanged>> {
    let resource =
        Some(request.resource.as_str()).filter(|resource| *resource != "*" || request.id.is_some());
    trash::purge(&this.scope(&caller, query.tenant).await?, resource, request.id).await.map(Json)
}

async fn usage(
    Service(this): This,
    caller: Caller,
    Query(query): Query<UsageQuery>,
) -> Result<Json<DiskUsage>> {
    let own = this.scope(&caller, query.tenant).await?.host.require::<Resources>()?;
    let tenant = own.host.context().tenant.clone();
    if query.estimate { own.estimate().await } else { own.disk_usage(query.exact).await }
        .map(|usage| Json(usage.visible_to(&caller, &tenant)))
}

async fn dump(Service(this): This, caller: Caller, Query(query): Query<DumpQuery>) -> Result<Json<Dump>> {
    if query.secrets && !(caller.identity.is_local() && caller.via.remote.is_none()) {
        let message = "the values of secrets are only available through the node's local socket";
        return Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
            .next("run the command on a member"));
    }
    dump::run(&this.scope(&caller, query.tenant).await?, query.secrets).await.map(Json)
}

async fn apply(
    Service(this): This,
    caller: Caller,
    Query(query): Query<TenantQuery>,
    JsonBody(request): JsonBody<ApplyRequest>,
) -> Result<Response> {
    let names_tenant = query.tenant.is_some();
    let scope = this.scope(&caller, query.tenant).await?;
    if request.prune
        && !names_tenant
        && let Some(mismatch) = apply::tenant_mismatch(&scope, &request)
    {
        return Err(conflict(mismatch, "name the tenant to prune with --tenant"));
    }
    Ok(steps::respond(|progress| async move {
        let _turn = this.applying.lock().await;
        apply::run(&scope, &request, progress).await
    }))
}
