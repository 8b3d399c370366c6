//! API routes for the default owners of buckets.

use super::{FILE_DEFAULTS, FileDefaults};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_module::api::{Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Path, StatusCode, get, put};
use stead_module::auth::Caller;
use stead_objects::{Objects, Reader};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FileDefaultsList {
    /// By bucket name.
    pub buckets: BTreeMap<String, FileDefaults>,
}

pub fn routes() -> [Endpoint; 2] {
    [
        get(
            "/api/v1/file-defaults",
            "files",
            "Lists the default owners and modes of the caller's buckets",
            list,
        )
        .access(Access::Authenticated)
        .for_tenants()
        .json::<FileDefaultsList>(),
        put("/api/v1/file-defaults/{bucket}", "files", "Replaces a bucket's default owner and modes", set)
            .for_tenants()
            .takes::<FileDefaults>()
            .status(204),
    ]
}

async fn list(api: ApiContext, caller: Caller) -> Result<Json<FileDefaultsList>, ApiError> {
    let mut buckets = BTreeMap::new();
    for (bucket, _) in Reader::new(api.read().clone()).list_buckets(&caller.identity)? {
        let defaults = FileDefaults::read(&api.read().views.names()?, &bucket)?;
        if defaults != FileDefaults::default() {
            buckets.insert(bucket, defaults);
        }
    }
    Ok(Json(FileDefaultsList { buckets }))
}

async fn set(
    api: ApiContext,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(defaults): JsonBody<FileDefaults>,
) -> Result<StatusCode, ApiError> {
    let defaults = super::validated(defaults)?;
    let document = (defaults != FileDefaults::default()).then(|| serde_json::json!(defaults).to_string());
    Objects::new(api.write()?.clone()).configure_bucket(&bucket, FILE_DEFAULTS, document, caller).await?;
    Ok(StatusCode::NO_CONTENT)
}
