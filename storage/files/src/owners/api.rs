//! The API routes that list and map the ids of another server.

use super::known::KnownIds;
use super::list::UnknownOwners;
use super::map::{Mapping, OwnersMapped};
use crate::{Files, Share};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_module::api::{ApiError, Endpoint, JsonBody, Response, Service, StatusCode, post, steps, wire};
use stead_module::auth::Caller;
use stead_module::{Failure, codes};

pub const LIST_PATH: &str = "/api/v1/owners/list";
pub const MAP_PATH: &str = "/api/v1/owners/map";

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OwnersPath {
    pub bucket: String,
    /// A file or a folder. Defaults to the whole bucket.
    #[serde(default)]
    pub key: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MapOwners {
    pub bucket: String,
    /// A file or a folder. Defaults to the whole bucket, with its file defaults.
    #[serde(default)]
    pub key: String,
    /// The name of the user for each old user id.
    #[serde(default)]
    pub users: BTreeMap<String, String>,
    /// The name of the group, or of a user, for each old group id.
    #[serde(default)]
    pub groups: BTreeMap<String, String>,
    /// Also remove the Windows ACLs that name accounts of another server, where the owner is a user.
    #[serde(default)]
    pub drop_windows_acls: bool,
    /// Only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// Receives the number of keys that were just read.
pub type Advance<'a> = &'a mut (dyn FnMut(usize) + Send);

pub fn routes() -> [Endpoint; 2] {
    [
        post(
            LIST_PATH,
            "files",
            "Lists the owners and groups of files that belong to no user or group",
            list,
        )
        .takes::<OwnersPath>()
        .steps::<UnknownOwners>(),
        post(MAP_PATH, "files", "Replaces old owners and groups of files with users and groups", map)
            .takes::<MapOwners>()
            .steps::<OwnersMapped>(),
    ]
    .map(|route| route.for_tenants().reserved())
}

fn failed(error: crate::Error) -> ApiError {
    Failure::from(error).into()
}

/// A file or folder that exists.
struct Target {
    share: Share,
    key: String,
    known: KnownIds,
    /// The number of keys, or 0 if it is unknown.
    total: u64,
}

impl Target {
    async fn open(files: &Arc<Files>, caller: Caller, bucket: &str, key: &str) -> Result<Self, ApiError> {
        let context = files.host.context();
        context.check_caller(&caller.identity)?;
        stead_module::auth::Permission::AdministerTenant.require(&caller.identity)?;
        context.access().existing(bucket)?;

        let share = files.share(bucket, caller);
        let tree = share.tree(0).await.map_err(failed)?;
        let entry = if key.is_empty() || key.ends_with('/') { tree.get(key) } else { tree.find(key) };
        let entry = entry.map_err(failed)?.ok_or_else(|| {
            ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_KEY, format!("{bucket}/{key} does not exist"))
                .next("check the path with `stead ls`")
        })?;
        let total = if key.is_empty() { tree.names.counts(bucket)?.objects } else { 0 };
        drop(tree);

        Ok(Self { share, key: entry.key, known: KnownIds::read(context).map_err(failed)?, total })
    }
}

fn counter(progress: steps::Progress, total: u64) -> impl FnMut(usize) + Send {
    let mut done = 0;
    move |keys| {
        done += keys as u64;
        progress(wire::Progress { done, total });
    }
}

async fn list(
    Service(files): Service<Files>,
    caller: Caller,
    JsonBody(path): JsonBody<OwnersPath>,
) -> Result<Response, ApiError> {
    let Target { share, key, known, total } = Target::open(&files, caller, &path.bucket, &path.key).await?;
    Ok(steps::respond(move |progress| async move {
        let mut advance = counter(progress, total);
        share.unknown_owners(&key, &known, &mut advance).await.map_err(failed)
    }))
}

async fn map(
    Service(files): Service<Files>,
    caller: Caller,
    JsonBody(request): JsonBody<MapOwners>,
) -> Result<Response, ApiError> {
    let Target { share, key, known, total } =
        Target::open(&files, caller, &request.bucket, &request.key).await?;
    let mapping = Mapping::new(&request, known).map_err(failed)?;

    Ok(steps::respond(move |progress| async move {
        let mut advance = counter(progress, total);
        let mapped = share.map_owners(&key, &mapping, &mut advance).await;
        mapped.map_err(|error| failed(error).next("fix the cause, and repeat the command to continue"))
    }))
}
