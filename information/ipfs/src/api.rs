//! What is public to IPFS: publish, unpublish, list.

use crate::{ImportDone, ImportRequest, IpfsError};
use http::{HeaderMap, HeaderValue, header};
use schemars::JsonSchema;
use serde::Deserialize;
use std::time::Duration;
use stead_auth::Caller;
use stead_auth::Permission;
use stead_auth::access::Action;
use stead_event::Cid;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Body, Endpoint, Extension, Json, Query, Response, body, get,
    post, steps, wire,
};
use stead_objects::Guarded;
use stead_objects::{ObjectError, ReadContext};
use stead_view::Publication;

/// How long an answer waits for the directory that it is about; what is not ready then has no root yet.
const WAIT: Duration = Duration::from_secs(20);
/// The next step when Block Public Access prevents publishing.
const UNBLOCK: &str =
    "if the bucket should be public, run `aws s3api delete-public-access-block` as its owner";

/// The module's API routes.
pub fn routes() -> Vec<Endpoint> {
    let routes = [
        get("/api/v1/ipfs", "ipfs", "Lists publications and pins", list).json::<wire::Ipfs>(),
        post("/api/v1/ipfs/publish", "ipfs", "Publishes a bucket or prefix to IPFS", publish)
            .takes::<wire::IpfsPlace>()
            .json::<wire::IpfsPublication>(),
        post("/api/v1/ipfs/unpublish", "ipfs", "Stops publishing a bucket or prefix", unpublish)
            .takes::<wire::IpfsPlace>()
            .json::<wire::IpfsUnpublished>(),
        post("/api/v1/ipfs/import", "ipfs", "Imports a CAR file", import)
            .query::<Import>()
            .takes_bytes()
            .json::<wire::IpfsImported>(),
        post("/api/v1/ipfs/pin", "ipfs", "Fetches a DAG from gateways and pins it", pin)
            .takes::<wire::IpfsFetch>()
            .steps::<wire::IpfsImported>(),
        post("/api/v1/ipfs/unpin", "ipfs", "Unpins a DAG", unpin)
            .takes::<wire::IpfsUnpin>()
            .json::<wire::IpfsUnpublished>(),
        get("/api/v1/ipfs/export", "ipfs", "Exports a DAG as a CAR file", export)
            .query::<Export>()
            .bytes("application/vnd.ipld.car"),
    ];
    routes.map(|route| route.access(Access::Authenticated).label("Ipfs")).into()
}

fn service(api: &ApiContext) -> Result<crate::IpfsService, ApiError> {
    Ok(crate::IpfsService::new(api.write()?.clone()))
}

/// A publication as JSON.
fn describe(context: &ReadContext, publication: &Publication) -> wire::IpfsPublication {
    let head = context.views.position(&context.tenant);
    let seen = context
        .published()
        .map(stead_view::published::Index::seen)
        .or(publication.root.map(|root| root.position))
        .unwrap_or_default();
    let directory = context.published().and_then(|index| index.directory(publication.id, "").ok().flatten());
    let access = context.access().bucket(&publication.bucket).ok().flatten();
    wire::IpfsPublication {
        bucket: publication.bucket.clone(),
        prefix: publication.prefix.clone(),
        ipns: publication.ipns.clone(),
        cid: publication.root.map(|root| root.cid.to_string()),
        sequence: publication.sequence,
        position: publication.root.map_or(0, |root| root.position),
        since: publication.at,
        entries: directory.map(|directory| directory.entries),
        bytes: directory.map(|directory| directory.total_size),
        behind: head.saturating_sub(seen),
        suspended: access.as_ref().is_some_and(|access| access.blocks_publishing()),
        filtered: access.is_some_and(|access| access.denies_reads()),
    }
}

/// `GET /api/v1/ipfs`: what of the buckets that the caller may see is public.
async fn list(api: ApiContext, Extension(may): Extension<Authorizer>) -> Result<Json<wire::Ipfs>, ApiError> {
    let context = api.read();
    let view = context.views.published()?;
    let mine = |bucket: &str| may.owns(bucket);
    let published = view.active()?;
    let published = published.iter().filter(|publication| mine(&publication.bucket));
    let pins = view
        .pins()?
        .into_iter()
        .filter(|pin| mine(&pin.bucket) && may.may_find(&pin.bucket, &pin.key).unwrap_or(false));
    Ok(Json(wire::Ipfs {
        published: published.map(|publication| describe(context, publication)).collect(),
        pins: pins
            .map(|pin| wire::IpfsPin {
                bucket: pin.bucket,
                key: pin.key,
                cid: pin.cid.to_string(),
                partial: pin.partial,
                at: pin.at,
            })
            .collect(),
    }))
}

/// `POST /api/v1/ipfs/publish`
async fn publish(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::IpfsPublication>, ApiError> {
    let place: wire::IpfsPlace = body::json(&headers, body).await?;
    // Whoever may show the bucket to the world as a website may show it so.
    may.bucket(Action::PutBucketWebsite, &place.bucket)?;
    let objects = service(&api)?;
    let done = objects.publish(&place.bucket, &place.prefix, caller).await;
    let access = api.read().access().bucket(&place.bucket)?;
    let blocked = access.is_some_and(|access| access.blocks_publishing());
    let done = done.map_err(|error| match error {
        ObjectError::Denied { .. } if blocked => ApiError::from(error).next(UNBLOCK),
        error => error.into(),
    })?;
    objects.published_at(api.read().views.position(&api.read().tenant), WAIT).await;
    let prefix = &done.publication.prefix;
    let now = api.read().views.published()?.find(&place.bucket, prefix)?;
    Ok(Json(describe(api.read(), now.as_ref().unwrap_or(&done.publication))))
}

/// `POST /api/v1/ipfs/unpublish`: answered when nothing of it is given any more.
async fn unpublish(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::IpfsUnpublished>, ApiError> {
    let place: wire::IpfsPlace = body::json(&headers, body).await?;
    may.bucket(Action::PutBucketWebsite, &place.bucket)?;
    let objects = service(&api)?;
    let position = objects.unpublish(&place.bucket, &place.prefix, caller).await?;
    let done = objects.published_at(position, WAIT).await;
    Ok(Json(wire::IpfsUnpublished { position, done }))
}

fn cid(text: &str) -> Result<Cid, ApiError> {
    let shown = || IpfsError::NotACid(text.chars().take(80).collect());
    Ok(Cid::try_from(text).map_err(|_| ObjectError::from(shown()))?)
}

fn imported(done: &ImportDone) -> wire::IpfsImported {
    wire::IpfsImported {
        roots: done.roots.iter().map(Cid::to_string).collect(),
        blocks: done.blocks,
        bytes: done.bytes,
        objects: done.objects,
        position: done.position,
    }
}

/// Whether the caller may change what of a bucket is kept for IPFS, and put what comes in under a key.
fn fills(may: &Authorizer, bucket: &str, key: &str) -> Result<(), ApiError> {
    may.bucket(Action::PutBucketWebsite, bucket)?;
    may.object(Action::PutObject, bucket, key, None)
}

#[derive(Deserialize, JsonSchema)]
struct Import {
    bucket: String,
    /// The object key for a file, or the key prefix for a directory.
    #[serde(default)]
    key: String,
    /// Pin the available blocks of an incomplete DAG without creating objects.
    #[serde(default)]
    partial: bool,
}

/// `POST /api/v1/ipfs/import?bucket=&key=&partial=`: the body is a CAR.
async fn import(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    Query(query): Query<Import>,
    body: Body,
) -> Result<Json<wire::IpfsImported>, ApiError> {
    fills(&may, &query.bucket, &query.key)?;
    let request = ImportRequest { bucket: query.bucket, key: query.key, partial: query.partial, caller };
    let objects = service(&api)?;
    let mut sent = Box::pin(body::stream(body));
    let done = match objects.import_car(request, sent.as_mut()).await {
        Ok(done) => done,
        Err(error) => {
            // Who is still sending reads no answer.
            body::drain(sent).await;
            return Err(error.into());
        }
    };
    objects.published_at(done.position, WAIT).await;
    Ok(Json(imported(&done)))
}

/// `POST /api/v1/ipfs/pin`: fetches a DAG from gateways; steps.
async fn pin(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let wanted: wire::IpfsFetch = body::json(&headers, body).await?;
    fills(&may, &wanted.bucket, &wanted.key)?;
    let root = cid(&wanted.cid)?;
    if Permission::ReadAnyBlock.allows(&caller.identity) {
        // The administrator's pins reuse stored blocks, which is a read by CID.
        may.denied_content(&root)?;
    }
    let objects = service(&api)?;
    let request = ImportRequest { bucket: wanted.bucket, key: wanted.key, partial: false, caller };
    Ok(steps::respond(move |progress| async move {
        let told = |done| progress(wire::Progress { done, total: 0 });
        let done = objects.pin_from(request, root, &wanted.from, told).await?;
        objects.published_at(done.position, WAIT).await;
        Ok(imported(&done))
    }))
}

/// `POST /api/v1/ipfs/unpin`
async fn unpin(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::IpfsUnpublished>, ApiError> {
    let wanted: wire::IpfsUnpin = body::json(&headers, body).await?;
    fills(&may, &wanted.bucket, &wanted.key)?;
    let root = cid(&wanted.cid)?;
    let objects = service(&api)?;
    let position = objects.unpin(&wanted.bucket, &wanted.key, root, caller).await?;
    let done = objects.published_at(position, WAIT).await;
    Ok(Json(wire::IpfsUnpublished { position, done }))
}

#[derive(Deserialize, JsonSchema)]
struct Export {
    /// A CID. Unpublished content requires a key with access to all buckets.
    cid: Option<String>,
    /// Instead of `cid`: an object's bucket, or a published bucket.
    bucket: Option<String>,
    /// The object key or published prefix.
    #[serde(default)]
    key: String,
}

/// `GET /api/v1/ipfs/export?cid=` or `?bucket=&key=`: a CAR.
async fn export(
    api: ApiContext,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    Query(query): Query<Export>,
) -> Result<Response, ApiError> {
    let objects = service(&api)?;
    let body = match (&query.cid, &query.bucket) {
        (Some(text), None) if Permission::ReadAnyBlock.allows(&caller.identity) => {
            let root = cid(text)?;
            Body::from_stream(objects.export_except(root, may.denied_content(&root)?).await?)
        }
        (Some(text), None) => Body::from_stream(objects.export(cid(text)?, true).await?),
        (None, Some(bucket)) => export_path(&api, &caller, &may, bucket, &query.key).await?,
        _ => return Err(ApiError::invalid("specify cid=, or bucket= and key=")),
    };
    let mut response = Response::new(body);
    let media = HeaderValue::from_static("application/vnd.ipld.car; version=1; order=dfs; dups=n");
    response.headers_mut().insert(header::CONTENT_TYPE, media);
    Ok(response)
}

/// The CAR of an object or of a published prefix.
async fn export_path(
    api: &ApiContext,
    caller: &Caller,
    may: &Authorizer,
    bucket: &str,
    key: &str,
) -> Result<Body, ApiError> {
    caller.identity.check_read(bucket)?;
    let (context, objects) = (api.read(), service(api)?);
    let prefix = crate::prefix_of(key)?;
    let publication = || context.views.published()?.find(bucket, &prefix);
    if publication()?.is_some_and(|found| found.active) {
        objects.published_at(context.views.position(&context.tenant), WAIT).await;
    }
    if let Some(root) = publication()?.and_then(|found| found.root) {
        if context.access().existing(bucket)?.blocks_publishing() {
            let bucket = bucket.to_owned();
            let error = ObjectError::from(IpfsError::NotPublished { bucket, prefix });
            return Err(ApiError::from(error).next(UNBLOCK));
        }
        return Ok(Body::from_stream(objects.export(root.cid, !caller.identity.is_local()).await?));
    }
    may.object(Action::GetObject, bucket, key, None)?;
    let request = stead_objects::GetRequest {
        who: &caller.identity,
        bucket,
        key,
        version: None,
        at: None,
        range: None,
    };
    let record = objects.head(&request)?;
    let damaged = || ObjectError::Damaged("an object without a CID".into());
    let car = objects.export(record.cid.ok_or_else(damaged)?, false).await?;
    Ok(Body::new(Guarded::new(context, car, may.read_check(&request, record))))
}
