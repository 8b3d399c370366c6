//! API routes.

use crate::build::BuildQuery;
use crate::collect::{ImageCollection, reachable};
use crate::reference::split;
use crate::store::{Images, contents, not_found, tags};
use crate::{DIGEST_MISMATCH, NOT_FOUND, UPSTREAM};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Timestamp;
use stead_module::Failure;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, Json, Query, Service, StatusCode, body, delete, get, post,
    put,
};
use stead_module::auth::Caller;
use stead_workload::Image;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TaggedImage {
    pub repository: String,
    pub tag: String,
    pub digest: String,
    /// The size of its stored manifests and blobs.
    pub size_bytes: u64,
    #[schemars(with = "String")]
    pub pushed: Timestamp,
}

#[derive(Deserialize, JsonSchema)]
struct ImageQuery {
    /// `NAME[:TAG][@DIGEST]`.
    #[serde(default)]
    reference: String,
    /// Defaults to the node's.
    architecture: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct StoreQuery {
    /// `REPOSITORY@DIGEST`, or for a manifest also `REPOSITORY:TAG`.
    reference: String,
    /// Links the blob of this repository, and ignores the body.
    from: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct CollectQuery {
    /// Also removes manifests without a tag.
    #[serde(default)]
    untagged: bool,
}

impl Images {
    /// Gives a failure of this module its HTTP status.
    pub fn to_api(failure: Failure) -> ApiError {
        let statuses = [
            (NOT_FOUND, StatusCode::NOT_FOUND),
            (DIGEST_MISMATCH, StatusCode::BAD_REQUEST),
            (UPSTREAM, StatusCode::BAD_GATEWAY),
        ];
        let (status, error) =
            (statuses.into_iter().find(|(code, _)| failure.is(*code)), ApiError::from(failure));
        status.into_iter().fold(error, |error, (_, status)| error.status(status))
    }
}

type Reply<T> = Result<Json<T>, ApiError>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let tag = "images";
    vec![
        get("/api/v1/images", tag, "Lists the tags that the caller may read", list).access(Access::Authenticated).json::<Vec<TaggedImage>>(),
        delete("/api/v1/images", tag, "Deletes a tag or a manifest", remove).access(Access::Authenticated).query::<ImageQuery>().status(204),
        get("/api/v1/images/resolve", tag, "Describes an image, and caches it if it is remote", resolve).access(Access::Authenticated).query::<ImageQuery>().json::<Image>(),
        get("/api/v1/images/blob", tag, "Reads the blob REPOSITORY@DIGEST", blob).access(Access::Authenticated).query::<ImageQuery>().bytes("application/octet-stream"),
        put("/api/v1/images/blob", tag, "Stores the blob REPOSITORY@DIGEST", store_blob).access(Access::Authenticated).query::<StoreQuery>().takes_bytes().status(204),
        put("/api/v1/images/manifest", tag, "Stores a manifest whose blobs exist, and returns its digest", store_manifest).access(Access::Authenticated).query::<StoreQuery>().takes_bytes().json::<String>(),
        post("/api/v1/images/build", tag, "Adds a tar archive to an image, and returns the new digest", build).access(Access::Authenticated).query::<BuildQuery>().takes_bytes().json::<String>(),
        post("/api/v1/images/gc", tag, "Removes unreferenced blobs", collect).reserved().query::<CollectQuery>().json::<ImageCollection>(),
    ]
}

async fn list(Service(images): Service<Images>, caller: Caller) -> Reply<Vec<TaggedImage>> {
    let mut found = Vec::new();
    for repository in images.repositories(&caller).await? {
        let tables = images.tables().await?;
        let all = BTreeMap::from_iter(contents(&tables, &repository)?);
        for (tag, digest) in tags(&tables, &repository)? {
            let size_bytes =
                reachable(&all, vec![digest.clone()]).iter().map(|digest| all[digest].blob.size).sum();
            let pushed = all.get(&digest).map(|content| content.at).unwrap_or_default();
            found.push(TaggedImage { repository: repository.clone(), tag, digest, size_bytes, pushed });
        }
    }
    Ok(Json(found))
}

async fn remove(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<ImageQuery>,
) -> Result<StatusCode, ApiError> {
    let (repository, version) = split(&query.reference)?;
    images.delete(&caller, repository, version).await.map_err(Images::to_api)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn resolve(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<ImageQuery>,
) -> Reply<Image> {
    let architecture = query.architecture.unwrap_or(stead_engine::architecture().into());
    let resolved = images.resolve(&caller, &query.reference, &[architecture.clone()].into()).await;
    let image = resolved.and_then(|mut images| {
        images
            .remove(&architecture)
            .ok_or_else(|| not_found(format_args!("image {} for {architecture}", query.reference)))
    });
    image.map(Json).map_err(Images::to_api)
}

async fn blob(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<ImageQuery>,
) -> Result<([(&'static str, &'static str); 1], Body), ApiError> {
    let (repository, digest) = split(&query.reference)?;
    let blob = images.blob(&caller, repository, digest).await.map_err(Images::to_api)?;
    Ok(([("content-type", "application/octet-stream")], Body::from_stream(images.stream(blob, None).await?)))
}

async fn store_blob(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<StoreQuery>,
    content: Body,
) -> Result<StatusCode, ApiError> {
    let mut content = Box::pin(body::stream(content));
    let store = async {
        let (repository, digest) = split(&query.reference)?;
        crate::check_digest(digest)?;
        if let Some(from) = &query.from {
            return images.mount(&caller, repository, from, digest).await;
        }
        let mut upload = images.upload(&caller, repository)?;
        upload.write(&mut content).await?;
        upload.finish(Some(digest)).await.map(drop)
    };
    let stored = Box::pin(store).await;
    body::drain(content).await;
    stored.map(|()| StatusCode::NO_CONTENT).map_err(Images::to_api)
}

async fn store_manifest(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<StoreQuery>,
    headers: HeaderMap,
    content: Body,
) -> Reply<String> {
    let bytes = body::limited(&headers, content, crate::MAX_MANIFEST_BYTES).await?;
    let (repository, version) = split(&query.reference)?;
    let stored = images.put_manifest(&caller, repository, version, &bytes).await;
    stored.map(|(digest, _)| Json(digest)).map_err(Images::to_api)
}

async fn build(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<BuildQuery>,
    headers: HeaderMap,
    layer: Body,
) -> Reply<String> {
    let (signed, mut layer) = (
        body::signed_hash(&headers)?.map(|hash| format!("sha256:{}", hex::encode(hash))),
        Box::pin(body::stream(layer)),
    );
    let built = images.build(&caller, &query, &mut layer, signed).await;
    body::drain(layer).await;
    built.map(Json).map_err(Images::to_api)
}

async fn collect(
    Service(images): Service<Images>,
    Query(query): Query<CollectQuery>,
) -> Reply<ImageCollection> {
    Ok(Json(images.collect(query.untagged).await?))
}
