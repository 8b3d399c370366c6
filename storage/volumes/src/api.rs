//! API routes.

use crate::service::{Volumes, invalid};
use crate::snapshots::DIFF_PAGE;
use crate::state::{Schedule, Volume};
use crate::{IN_USE, NOT_FOUND};
use futures::StreamExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, IntoResponse, Json, JsonBody, Path, Query, Response,
    Service, StatusCode, body, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::{Failure, codes};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeInfo {
    pub name: String,
    pub size_bytes: u64,
    /// The non-zero pages at the last checkpoint, including those shared with snapshots. Null in Ceph.
    pub allocated_bytes: Option<u64>,
    #[schemars(with = "String")]
    pub created: Timestamp,
    pub write_back: bool,
    /// The Ceph store and the RBD image in its pool, unless the volume is on the nodes' disks.
    pub store: Option<String>,
    pub rbd_image: Option<String>,
    /// The node that it is attached to.
    pub node: Option<String>,
    /// The nodes that store its journal while it is attached.
    pub journal_replicas: Vec<String>,
    pub snapshots: u32,
    pub schedule: Option<Schedule>,
    /// The last schedule, if snapshots were stopped. The next one inherits its rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_schedule: Option<Schedule>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeRestored {
    #[serde(flatten)]
    pub volume: VolumeInfo,
    /// The snapshot of the replaced state, which expires after the trash period. Earlier releases take none.
    pub previous: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct RestoreQuery {
    /// The `previous` of another volume's restore, to give both snapshots one name.
    previous: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    pub name: String,
    pub size_bytes: u64,
    pub allocated_bytes: u64,
    #[schemars(with = "String")]
    pub created: Timestamp,
    pub scheduled: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateVolume {
    pub size_bytes: u64,
    /// Acknowledges writes before they are durable.
    #[serde(default)]
    pub write_back: bool,
    /// A Ceph store, in whose pool the volume becomes an RBD image.
    pub store: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigureVolume {
    /// Applies from the next attachment.
    pub write_back: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResizeVolume {
    pub size_bytes: u64,
    /// Required for a smaller size.
    #[serde(default)]
    pub shrink: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DetachVolume {
    /// Discards writes whose journal replicas are lost.
    #[serde(default)]
    pub force: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeTokenRequest {
    pub access_key: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeToken {
    /// The NBD export name, with its credentials.
    pub export: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloneVolume {
    /// The new volume.
    pub name: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeRange {
    pub offset: u64,
    pub length: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeDiff {
    pub ranges: Vec<VolumeRange>,
    /// The `offset` of the next page, if there may be one.
    pub next: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
struct DeleteQuery {
    /// Required if the volume has snapshots.
    #[serde(default)]
    snapshots: bool,
}

#[derive(Deserialize, JsonSchema)]
struct ImportQuery {
    /// The length of the body.
    length: u64,
}

#[derive(Deserialize, JsonSchema)]
struct ExportQuery {
    snapshot: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct DiffQuery {
    /// Another snapshot. Defaults to the volume's current content.
    to: Option<String>,
    #[serde(default)]
    offset: u64,
}

/// Gives a failure its HTTP status.
struct Refusal(Failure);

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let statuses = [
            (NOT_FOUND, StatusCode::NOT_FOUND),
            (IN_USE, StatusCode::CONFLICT),
            (codes::CONFLICT, StatusCode::CONFLICT),
        ];
        match statuses.into_iter().find(|(code, _)| self.0.is(*code)) {
            Some((_, status)) => ApiError::from(self.0).status(status).into_response(),
            None => ApiError::from(self.0).into_response(),
        }
    }
}

type Reply<T> = Result<Json<T>, Refusal>;
type Name = Path<String>;
type Names = Path<(String, String)>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let tag = "volumes";
    let volume = "/api/v1/volumes/{name}";
    let data = "/api/v1/volumes/{name}/data";
    let schedule = "/api/v1/volumes/{name}/schedule";
    let snapshot = "/api/v1/volumes/{name}/snapshots/{snapshot}";
    let lists = [
        get("/api/v1/volumes", tag, "Lists the volumes", list).json::<Vec<VolumeInfo>>(),
        get(volume, tag, "Describes a volume", show).json::<VolumeInfo>(),
        get("/api/v1/volumes/{name}/snapshots", tag, "Lists a volume's snapshots, oldest first", snapshots)
            .json::<Vec<VolumeSnapshot>>(),
    ];
    let changes = [
        post(volume, tag, "Creates a volume", create).takes::<CreateVolume>(),
        put(volume, tag, "Changes a volume's cache mode", configure).takes::<ConfigureVolume>(),
        put(data, tag, "Creates a volume from a raw image", import).query::<ImportQuery>().takes_bytes(),
        post("/api/v1/volumes/{name}/resize", tag, "Resizes a volume", resize).takes::<ResizeVolume>(),
        post("/api/v1/volumes/{name}/detach", tag, "Disconnects a volume's client", detach).takes::<DetachVolume>(),
        put(schedule, tag, "Schedules snapshots", set_schedule).takes::<Schedule>(),
        delete(schedule, tag, "Stops scheduled snapshots", remove_schedule),
        post(snapshot, tag, "Creates a snapshot", create_snapshot),
        delete(snapshot, tag, "Deletes a snapshot", delete_snapshot),
        post("/api/v1/volumes/{name}/snapshots/{snapshot}/clone", tag, "Creates a volume from a snapshot", clone)
            .takes::<CloneVolume>(),
    ];
    let others = [
        post("/api/v1/volumes/{name}/snapshots/{snapshot}/restore", tag, "Rolls a volume back to a snapshot", restore)
            .query::<RestoreQuery>().json::<VolumeRestored>(),
        delete(volume, tag, "Deletes a volume", remove).query::<DeleteQuery>().status(204),
        get(data, tag, "A volume or snapshot as a raw image", export).query::<ExportQuery>()
            .bytes("application/octet-stream"),
        post("/api/v1/volumes/{name}/token", tag, "The NBD export name for an access key", token)
            .takes::<VolumeTokenRequest>().json::<VolumeToken>(),
        get("/api/v1/volumes/{name}/snapshots/{snapshot}/diff", tag, "The ranges that differ from a snapshot", diff)
            .query::<DiffQuery>().json::<VolumeDiff>(),
    ];
    let lists = lists.map(|route| route.access(Access::Monitor));
    let changes = changes.map(Endpoint::json::<VolumeInfo>);
    lists.into_iter().chain(changes).chain(others).map(|route| route.label("Volume")).collect()
}

fn info(volumes: &Volumes, name: String, volume: Volume) -> VolumeInfo {
    let journal = volume.attachment.as_ref().map(|attachment| &attachment.journal);
    let label = |node| volumes.host.cluster().display_name(node);
    VolumeInfo {
        name,
        size_bytes: volume.image.size,
        allocated_bytes: volume.rbd.is_none().then(|| volume.image.allocated()),
        created: volume.created,
        write_back: volume.write_back,
        store: volume.rbd.as_ref().map(|rbd| rbd.store.clone()),
        rbd_image: volume.rbd.map(|rbd| rbd.image),
        node: journal.map(|journal| label(&journal.writer)),
        journal_replicas: journal.iter().flat_map(|journal| &journal.replicas).map(label).collect(),
        snapshots: volume.snapshots,
        schedule: volume.schedule,
        stopped_schedule: volume.stopped_schedule,
    }
}

async fn describe(volumes: &Volumes, name: String) -> Reply<VolumeInfo> {
    let volume = volumes.current(&name).await?.volume;
    Ok(Json(info(volumes, name, volume)))
}

async fn list(Service(volumes): Service<Volumes>) -> Reply<Vec<VolumeInfo>> {
    Ok(Json(volumes.list()?.into_iter().map(|(name, volume)| info(&volumes, name, volume)).collect()))
}

async fn show(Service(volumes): Service<Volumes>, Path(name): Name) -> Reply<VolumeInfo> {
    describe(&volumes, name).await
}

async fn create(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<CreateVolume>,
) -> Reply<VolumeInfo> {
    volumes.create(&caller, &name, request.size_bytes, request.write_back, request.store).await?;
    describe(&volumes, name).await
}

async fn configure(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<ConfigureVolume>,
) -> Reply<VolumeInfo> {
    volumes.configure(&caller, &name, Some(request.write_back), None).await?;
    describe(&volumes, name).await
}

async fn resize(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<ResizeVolume>,
) -> Reply<VolumeInfo> {
    volumes.resize(&caller, &name, request.size_bytes, request.shrink).await?;
    describe(&volumes, name).await
}

async fn detach(
    Service(volumes): Service<Volumes>,
    Path(name): Name,
    JsonBody(request): JsonBody<DetachVolume>,
) -> Reply<VolumeInfo> {
    volumes.detach(&name, request.force).await?;
    describe(&volumes, name).await
}

async fn remove(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    Query(query): Query<DeleteQuery>,
) -> Result<StatusCode, Refusal> {
    volumes.delete(&caller, &name, query.snapshots).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn token(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<VolumeTokenRequest>,
) -> Reply<VolumeToken> {
    let id = volumes.current(&name).await?.volume.id;
    let key = request.access_key;
    let credentials = volumes.host.context().credentials();
    let who = &caller.identity;
    let identity = credentials.find(&key).ok();
    if !Permission::ManageUsers.allows(who)
        && identity.as_ref().is_none_or(|other| other.canonical_id != who.canonical_id)
    {
        let who = who.principal.0.clone();
        let what = "get a token for another user's key to volume".into();
        return Err(Failure::from(stead_module::auth::ObjectError::Denied { who, what, on: name }).into());
    }
    let Some(identity) = identity else {
        return Err(invalid("the access key does not exist")
            .next("give --key an id from `stead key list`, not a name")
            .into());
    };
    Ok(Json(VolumeToken { export: format!("{name}:{key}:{}", volumes.token(id, &identity)) }))
}

async fn import(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    Query(query): Query<ImportQuery>,
    headers: HeaderMap,
    content: Body,
) -> Reply<VolumeInfo> {
    let signed = body::signed_hash(&headers).map_err(Failure::from)?;
    let mut content = Box::pin(body::stream(content).fuse());
    if let Err(failure) = volumes.import(&caller, &name, (query.length, signed), &mut content).await {
        body::drain(content).await;
        return Err(failure.into());
    }
    describe(&volumes, name).await
}

async fn export(
    Service(volumes): Service<Volumes>,
    Path(name): Name,
    Query(query): Query<ExportQuery>,
) -> Result<Response, Refusal> {
    let (size, content) = volumes.export(&name, query.snapshot.as_deref()).await?;
    let headers =
        [("content-type", "application/octet-stream".to_owned()), ("content-length", size.to_string())];
    Ok((headers, Body::from_stream(content)).into_response())
}

async fn snapshots(Service(volumes): Service<Volumes>, Path(name): Name) -> Reply<Vec<VolumeSnapshot>> {
    let snapshots = volumes.current(&name).await?.snapshots()?.into_iter();
    let snapshots = snapshots.map(|(name, snapshot)| VolumeSnapshot {
        name,
        size_bytes: snapshot.image.size,
        allocated_bytes: snapshot.image.allocated(),
        created: snapshot.created,
        scheduled: snapshot.scheduled,
    });
    Ok(Json(snapshots.collect()))
}

async fn set_schedule(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
    JsonBody(schedule): JsonBody<Schedule>,
) -> Reply<VolumeInfo> {
    volumes.configure(&caller, &name, None, Some(Some(schedule))).await?;
    describe(&volumes, name).await
}

async fn remove_schedule(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path(name): Name,
) -> Reply<VolumeInfo> {
    volumes.configure(&caller, &name, None, Some(None)).await?;
    describe(&volumes, name).await
}

async fn create_snapshot(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path((name, snapshot)): Names,
) -> Reply<VolumeInfo> {
    volumes.snapshot(&caller, &name, &snapshot).await?;
    describe(&volumes, name).await
}

async fn delete_snapshot(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path((name, snapshot)): Names,
) -> Reply<VolumeInfo> {
    volumes.delete_snapshot(&caller, &name, &snapshot).await?;
    describe(&volumes, name).await
}

async fn restore(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path((name, snapshot)): Names,
    Query(query): Query<RestoreQuery>,
) -> Reply<VolumeRestored> {
    let previous = volumes.restore(&caller, &name, &snapshot, query.previous.as_deref()).await?;
    let Json(volume) = describe(&volumes, name).await?;
    Ok(Json(VolumeRestored { volume, previous: Some(previous) }))
}

async fn clone(
    Service(volumes): Service<Volumes>,
    caller: Caller,
    Path((name, snapshot)): Names,
    JsonBody(request): JsonBody<CloneVolume>,
) -> Reply<VolumeInfo> {
    volumes.authorize_owners(&caller, &request.name, true)?;
    volumes.clone_snapshot(&caller, &name, &snapshot, &request.name).await?;
    describe(&volumes, request.name).await
}

async fn diff(
    Service(volumes): Service<Volumes>,
    Path((name, snapshot)): Names,
    Query(query): Query<DiffQuery>,
) -> Reply<VolumeDiff> {
    let ranges = volumes.diff(&name, &snapshot, query.to.as_deref(), query.offset).await?;
    let next =
        ranges.get(DIFF_PAGE - 1).map(|last| last.end.next_multiple_of(crate::tree::PAGE_BYTES as u64));
    let ranges =
        ranges.into_iter().map(|range| VolumeRange { offset: range.start, length: range.end - range.start });
    Ok(Json(VolumeDiff { ranges: ranges.collect(), next }))
}
