//! API routes.

use crate::compare::SnapshotDiff;
use crate::pins::{MassChange, Pins};
use crate::schedule::{PREFIX, SCHEDULES, STOPPED, SnapshotSchedule};
use crate::service::{Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_objects::BucketOptions;
use stead_objects::restore::documents_for_copy;
use stead_view::names::{PIN_PREFIX, SnapshotRecord};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BucketSnapshot {
    pub bucket: String,
    pub name: String,
    /// The log position, which `at` parameters accept.
    pub position: u64,
    /// RFC 3339.
    pub created: String,
    /// For a pin: the only folder that it keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BucketSnapshots {
    /// By bucket, oldest first.
    pub snapshots: Vec<BucketSnapshot>,
    /// By bucket.
    pub schedules: BTreeMap<String, SnapshotSchedule>,
    /// The last schedule of each bucket whose snapshots were stopped.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stopped_schedules: BTreeMap<String, SnapshotSchedule>,
    /// The mass changes that have an alert or a pin, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mass_changes: Vec<MassChange>,
}

#[derive(Deserialize, JsonSchema)]
struct Filter {
    /// Lists only this bucket.
    bucket: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBucketSnapshot {
    /// Defaults to the current time.
    pub name: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct Comparison {
    /// The later snapshot. Defaults to the present.
    to: Option<String>,
    /// The `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotRestore {
    /// The bucket to make equal to the snapshot. Defaults to the snapshot's own.
    pub into: Option<String>,
    /// Creates that bucket on the first page.
    #[serde(default)]
    pub create: bool,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

pub fn routes() -> [Endpoint; 7] {
    let tag = "snapshots";
    [
        get("/api/v1/snapshots", tag, "Lists the snapshots of buckets and their schedules", list)
            .access(Access::Monitor)
            .query::<Filter>()
            .json::<BucketSnapshots>(),
        post("/api/v1/snapshots/{bucket}", tag, "Creates a snapshot", create)
            .takes::<NewBucketSnapshot>()
            .created::<BucketSnapshot>(),
        delete("/api/v1/snapshots/{bucket}/{name}", tag, "Deletes a snapshot, or releases a pin", remove)
            .status(204),
        get("/api/v1/snapshots/{bucket}/{name}/diff", tag, "Lists the changes since a snapshot", diff)
            .query::<Comparison>()
            .json::<SnapshotDiff>(),
        post("/api/v1/snapshots/{bucket}/{name}/restore", tag, "Restores one page of a snapshot", restore)
            .takes::<SnapshotRestore>()
            .json::<SnapshotDiff>(),
        put("/api/v1/snapshot-schedules/{bucket}", tag, "Schedules snapshots", schedule)
            .takes::<SnapshotSchedule>()
            .status(204),
        delete("/api/v1/snapshot-schedules/{bucket}", tag, "Ends scheduled snapshots", unschedule)
            .status(204),
    ]
}

fn describe(bucket: &str, record: SnapshotRecord) -> BucketSnapshot {
    BucketSnapshot {
        bucket: bucket.to_owned(),
        name: record.name,
        position: record.position,
        created: record.created.to_string(),
        folder: None,
    }
}

async fn list(
    Service(service): Service<Snapshots>,
    Query(filter): Query<Filter>,
) -> Result<Json<BucketSnapshots>> {
    let buckets = match filter.bucket {
        Some(bucket) => vec![bucket],
        None => {
            service.host.context().views.names()?.buckets()?.into_iter().map(|(bucket, _)| bucket).collect()
        }
    };
    let mut snapshots = Vec::new();
    for bucket in &buckets {
        snapshots.extend(service.list(bucket)?.into_iter().map(|record| describe(bucket, record)));
    }

    let mut mass_changes = service.host.require::<Pins>()?.mass_changes()?;
    mass_changes.retain(|change| buckets.contains(&change.bucket));
    snapshots.extend(mass_changes.iter().filter(|change| change.has_own_pin()).map(|change| {
        BucketSnapshot {
            bucket: change.bucket.clone(),
            name: change.name.clone(),
            position: change.position,
            created: change.since.clone(),
            folder: Some(change.folder.clone()),
        }
    }));
    snapshots.sort_by(|one, other| (&one.bucket, one.position).cmp(&(&other.bucket, other.position)));

    let listed = |table| {
        service
            .schedules(table)
            .map(|all| all.into_iter().filter(|(bucket, _)| buckets.contains(bucket)).collect())
    };
    Ok(Json(BucketSnapshots {
        snapshots,
        schedules: listed(&SCHEDULES)?,
        stopped_schedules: listed(&STOPPED)?,
        mass_changes,
    }))
}

async fn create(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(new): JsonBody<NewBucketSnapshot>,
) -> Result<(StatusCode, Json<BucketSnapshot>)> {
    let name = new.name.unwrap_or_else(|| service.timestamp());
    if name.starts_with(PREFIX) {
        return Err(ApiError::invalid(format!("the prefix {PREFIX} is reserved for scheduled snapshots"))
            .next("choose another name"));
    }
    Ok((StatusCode::CREATED, Json(describe(&bucket, service.create(&caller, &bucket, &name).await?))))
}

async fn remove(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path((bucket, name)): Path<(String, String)>,
) -> Result<StatusCode> {
    if name.starts_with(PIN_PREFIX) {
        service.host.require::<Pins>()?.release(&caller, &bucket, &name).await?;
    } else {
        service.delete(&caller, &bucket, &name).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn diff(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path((bucket, name)): Path<(String, String)>,
    Query(query): Query<Comparison>,
) -> Result<Json<SnapshotDiff>> {
    service.diff(&caller, &bucket, &name, query.to.as_deref(), query.after).map(Json)
}

async fn restore(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path((bucket, name)): Path<(String, String)>,
    JsonBody(request): JsonBody<SnapshotRestore>,
) -> Result<Json<SnapshotDiff>> {
    service.find(&bucket, &name)?;
    let target = request.into.as_deref().unwrap_or(&bucket);
    if request.create && request.after.is_none() {
        let context = service.host.context();
        let read = |name: &str| Ok(context.views.names()?.config(&bucket, name)?);
        let documents = documents_for_copy(read, &bucket, target, &*context.access().users()?)?;
        let options = BucketOptions { documents, ..BucketOptions::default() };
        service.objects().create_bucket(target, options, caller.clone()).await?;
    }
    service.restore(&caller, (&bucket, &name), target, request.after).await.map(Json)
}

async fn schedule(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(schedule): JsonBody<SnapshotSchedule>,
) -> Result<StatusCode> {
    service.set_schedule(&caller, &bucket, Some(schedule)).await.map(|()| StatusCode::NO_CONTENT)
}

async fn unschedule(
    Service(service): Service<Snapshots>,
    caller: Caller,
    Path(bucket): Path<String>,
) -> Result<StatusCode> {
    service.set_schedule(&caller, &bucket, None).await.map(|()| StatusCode::NO_CONTENT)
}
