//! Tenants, their usage, and the rotation of keys.

use super::{Directory, TAG, no_content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::{Result, Rotated, TenantQuota};
use stead_event::Timestamp;
use stead_module::api::{Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put};
use stead_module::auth::Caller;
use stead_objects::Usage;

/// An absent limit is unlimited.
#[derive(Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantLimits {
    /// The total size of objects, noncurrent versions, databases and events.
    pub bytes: Option<u64>,
    pub objects: Option<u64>,
    pub buckets: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TenantReport {
    pub name: String,
    /// False if this node cannot serve it. Its usage is then unknown, and given as 0.
    pub available: bool,
    pub limits: TenantLimits,
    pub used_bytes: u64,
    pub used_objects: u64,
    pub used_buckets: u64,
    pub users: usize,
    /// The last rotation of its encryption key.
    #[schemars(with = "Option<String>")]
    pub rotated: Option<Timestamp>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TenantList {
    pub tenants: Vec<TenantReport>,
}

#[derive(Deserialize, JsonSchema)]
struct DeleteTenantQuery {
    /// Confirms that the tenant's data is destroyed.
    #[serde(default)]
    with_data: bool,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "KeyRotation")]
struct Rotation {
    /// Gives up the keys that no member has, and all data that they seal.
    #[serde(default)]
    abandon_lost_keys: bool,
}

pub fn routes() -> [Endpoint; 5] {
    const TENANT: &str = "/api/v1/tenants/{tenant}";
    [
        get("/api/v1/tenants", TAG, "Lists tenants with their quotas and usage", list)
            .json::<TenantList>()
            .for_tenants(),
        post(TENANT, TAG, "Creates a tenant", create).takes::<TenantLimits>().status(204),
        put(TENANT, TAG, "Replaces a tenant's quota", set).takes::<TenantLimits>().status(204),
        delete(TENANT, TAG, "Deletes a tenant and destroys its keys", remove)
            .query::<DeleteTenantQuery>()
            .status(204),
        post("/api/v1/access/rotate", TAG, "Rotates the root credential and the encryption keys", rotate)
            .takes::<Rotation>()
            .json::<Rotated>(),
    ]
}

impl From<TenantLimits> for TenantQuota {
    fn from(TenantLimits { bytes, objects, buckets }: TenantLimits) -> Self {
        Self { bytes, objects, buckets }
    }
}

async fn list(Service(accounts): Directory, caller: Caller) -> Result<Json<TenantList>> {
    let mut tenants = Vec::new();
    for row in accounts.tenants(&caller)? {
        // The health checks report a tenant that cannot start.
        let host = accounts.host().for_tenant(&row.name).await.ok();
        let usage = host.as_ref().map_or(Ok(Usage::default()), |host| host.context().usage())?;
        let TenantQuota { bytes, objects, buckets } = row.quota;
        tenants.push(TenantReport {
            name: row.name.to_string(),
            available: host.is_some(),
            limits: TenantLimits { bytes, objects, buckets },
            used_bytes: usage.bytes,
            used_objects: usage.objects,
            used_buckets: usage.buckets,
            users: accounts.rows()?.accounts(&row.name)?.iter().filter(|account| !account.keys_only).count(),
            rotated: row.rotated,
        });
    }
    Ok(Json(TenantList { tenants }))
}

async fn create(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(limits): JsonBody<TenantLimits>,
) -> Result<StatusCode> {
    accounts.create_tenant(&caller, &name, limits.into()).await.map(no_content)
}

async fn set(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(limits): JsonBody<TenantLimits>,
) -> Result<StatusCode> {
    accounts.set_tenant_quota(&caller, &name, limits.into()).await.map(no_content)
}

async fn remove(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<DeleteTenantQuery>,
) -> Result<StatusCode> {
    accounts.delete_tenant(&caller, &name, query.with_data).await.map(no_content)
}

async fn rotate(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(request): JsonBody<Rotation>,
) -> Result<Json<Rotated>> {
    // The rotation revokes the caller's own credential, which would cancel the request halfway.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    accounts.host().clone().spawn("key-rotation", async move {
        _ = sender.send(accounts.rotate(&caller, request.abandon_lost_keys).await)
    });
    receiver.await.map_err(|_| stead_module::api::ApiError::internal("the node is stopping"))?.map(Json)
}
