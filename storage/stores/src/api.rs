//! API routes.

use crate::worker::Worker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_location::{Location, require_local};
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put,
};

type Done = Result<StatusCode, ApiError>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StoreList {
    pub stores: Vec<StoreInfo>,
    pub migration: Migration,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StoreInfo {
    pub name: String,
    /// The type and address, without credentials.
    pub location: String,
    /// The directory or object name prefix within the location.
    pub prefix: String,
    /// The storage class in lifecycle rules.
    pub class: String,
    pub encrypted: bool,
    pub draining: bool,
    pub buckets: Vec<String>,
    /// Includes garbage.
    pub bytes: u64,
    pub blocks: u64,
    pub packs: u64,
    pub free_bytes: Option<u64>,
    /// Problems reported by members. Empty if the store is healthy.
    pub problems: Vec<String>,
}

/// The leader's progress in moving data between stores.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Migration {
    /// Whether existing objects are being checked and moved.
    pub running: bool,
    /// Objects checked so far, and those among them with lost or damaged blocks.
    pub checked: u64,
    pub failed: u64,
    /// The log's position, and the position up to which new objects were handled.
    pub position: u64,
    pub followed: u64,
    pub error: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewStore {
    pub location: Location,
    /// Whether to encrypt the data. It cannot be changed later.
    #[serde(default = "encrypt_by_default")]
    pub encrypt: bool,
    /// Defaults to the name in upper case.
    pub class: Option<String>,
}

fn encrypt_by_default() -> bool {
    true
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BucketStore {
    /// A store's name, or `local`.
    store: String,
}

#[derive(Deserialize, JsonSchema)]
struct ListStores {
    /// Whether to move waiting objects at once.
    #[serde(default)]
    flush: bool,
}

#[derive(Deserialize, JsonSchema)]
struct Force {
    /// Whether to accept data loss.
    #[serde(default)]
    force: bool,
}

pub fn routes() -> Vec<Endpoint> {
    let (store, drain, tag) = ("/api/v1/stores/{name}", "/api/v1/stores/{name}/drain", "stores");
    let changes = [
        put(store, tag, "Adds a store; local socket only", add).takes::<NewStore>(),
        put(
            "/api/v1/stores/{name}/location",
            tag,
            "Changes a store's address or credentials; local socket only",
            relocate,
        )
        .query::<Force>()
        .takes::<Location>(),
        put(drain, tag, "Moves all data out of a store", start_drain),
        delete(drain, tag, "Cancels a drain", cancel_drain),
        post("/api/v1/stores/{name}/claim", tag, "Declares this cluster the store's only user", claim),
        delete(store, tag, "Removes a store", remove).query::<Force>(),
        put("/api/v1/buckets/{bucket}/store", tag, "Moves a bucket to a store", assign)
            .takes::<BucketStore>(),
    ];
    let list = get("/api/v1/stores", tag, "Lists the external stores", list).query::<ListStores>();
    let list = list.access(Access::Monitor).allow_stale().json::<StoreList>();
    changes.into_iter().map(|route| route.status(204)).chain([list]).collect()
}

async fn list(
    Service(worker): Service<Worker>,
    Query(query): Query<ListStores>,
) -> Result<Json<StoreList>, ApiError> {
    let reports = worker.reports(query.flush).await;
    let (placement, context) = (worker.placement()?, worker.host.context());
    let stores = placement.stores.iter().map(|(id, store)| {
        let (usage, access) = (crate::monitor::usage(store, &placement.tables), store.access.as_ref().ok());
        let problems = reports.iter().filter_map(|(node, report)| {
            Some(format!("{}: {}", worker.host.cluster().display_name(node), report.problems.get(id)?))
        });
        let buckets = placement.buckets().filter(|(_, store)| store == id).map(|(name, _)| name.clone());
        StoreInfo {
            name: store.row.name.clone(),
            location: access.map(|access| access.location.to_string()).unwrap_or_default(),
            prefix: access.map(|access| access.prefix.clone()).unwrap_or_default(),
            class: store.row.class.clone(),
            encrypted: access.is_some_and(|access| access.key.is_some()),
            draining: store.row.draining,
            buckets: Vec::from_iter(buckets.collect::<std::collections::BTreeSet<_>>()),
            bytes: usage.bytes,
            blocks: usage.blocks,
            packs: usage.packs,
            free_bytes: store.condition.lock().status.as_ref().and_then(|status| status.free_bytes),
            problems: problems.collect(),
        }
    });
    let mover = reports.iter().find_map(|(_, report)| report.mover.clone());
    let migration = Migration {
        running: (placement.progress.scan.is_some() || placement.progress.deferred)
            && !placement.stores.is_empty(),
        checked: placement.progress.checked,
        failed: placement.progress.failed,
        position: context.views.position(&context.tenant),
        followed: mover.as_ref().map_or(0, |mover| mover.followed).max(placement.progress.followed),
        error: mover.map_or_else(|| Some("the cluster has no leader".into()), |mover| mover.error),
    };
    Ok(Json(StoreList { stores: stores.collect(), migration }))
}

async fn add(
    Service(worker): Service<Worker>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewStore>,
) -> Done {
    require_local(&caller)?;
    worker.add(&caller, name, new).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn relocate(
    Service(worker): Service<Worker>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<Force>,
    JsonBody(location): JsonBody<Location>,
) -> Done {
    require_local(&caller)?;
    worker.relocate(&caller, &name, location, query.force).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn start_drain(Service(worker): Service<Worker>, caller: Caller, Path(name): Path<String>) -> Done {
    worker.drain(&caller, &name, true).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn cancel_drain(Service(worker): Service<Worker>, caller: Caller, Path(name): Path<String>) -> Done {
    worker.drain(&caller, &name, false).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn claim(Service(worker): Service<Worker>, Path(name): Path<String>) -> Done {
    worker.claim_by_name(&name).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn remove(
    Service(worker): Service<Worker>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<Force>,
) -> Done {
    worker.remove(&caller, &name, query.force).await.and(Ok(StatusCode::NO_CONTENT))
}

async fn assign(
    Service(worker): Service<Worker>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(body): JsonBody<BucketStore>,
) -> Done {
    worker.assign(&caller, bucket, &body.store).await.and(Ok(StatusCode::NO_CONTENT))
}
