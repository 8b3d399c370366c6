//! The route that serves thumbnails.

use crate::cache::Key;
use crate::render::{self, Size};
use crate::service::{Thumbnail, Thumbnails};
use schemars::JsonSchema;
use serde::Deserialize;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, HeaderMap, IntoResponse, Path, Query,
    Response, Service, StatusCode, get,
};
use stead_module::auth::Caller;
use stead_objects::{GetRequest, Reader};

/// A browser may store a thumbnail, but must revalidate it, so each use is authorized.
const CACHING: (&str, &str) = ("cache-control", "private, no-cache");
const SOURCE: &str = "x-stead-thumbnail";
const MISSING_PACKAGE: &str = "x-stead-missing-package";

#[derive(Deserialize, JsonSchema)]
struct ThumbnailQuery {
    /// Prefer the smaller preview that a camera has embedded, which needs no decoding of the photo.
    #[serde(default)]
    quick: bool,
    /// Return up to 2,048 pixels on the longer side, instead of 384.
    #[serde(default)]
    large: bool,
}

pub fn route() -> Endpoint {
    let summary = "Returns a thumbnail of an image or video, or a placeholder";
    get("/api/v1/thumbnails/{bucket}/{*key}", "objects", summary, serve)
        .access(Access::Authenticated)
        .for_tenants()
        .label("GetThumbnail")
        .query::<ThumbnailQuery>()
        .bytes("image/jpeg")
}

async fn serve(
    api: ApiContext,
    Service(thumbnails): Service<Thumbnails>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
    Query(ThumbnailQuery { quick, large }): Query<ThumbnailQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let reader = Reader::new(api.read().clone());
    let request = GetRequest {
        who: &caller.identity,
        bucket: &bucket,
        key: &key,
        version: None,
        at: None,
        range: None,
    };
    let record = may.find(&reader, &request)?;
    reader.check_key(&record, None)?;
    let (size, variant) = match (large, quick) {
        (true, _) => (Size::Preview, "large"),
        (_, true) => (Size::Quick, "quick"),
        _ => (Size::Thumbnail, "full"),
    };
    let cache_key = Key { size, ..Key::of(&api, &record) };
    let etag = format!("\"{}-{variant}\"", cache_key.content);
    if headers.get("if-none-match").is_some_and(|known| *known == etag) {
        return Ok((StatusCode::NOT_MODIFIED, [CACHING, ("etag", &etag)]).into_response());
    }
    let (source, jpeg) = match thumbnails.get(&reader, &record, cache_key).await? {
        Thumbnail::Embedded(jpeg) => ("embedded", jpeg),
        Thumbnail::Decoded(jpeg) => ("decoded", jpeg),
        // It has no ETag, because a later attempt or release may succeed.
        Thumbnail::Placeholder(reason) => {
            let headers = [CACHING, ("content-type", "image/jpeg"), (SOURCE, reason.as_str())];
            return Ok((headers, render::placeholder()).into_response());
        }
        Thumbnail::NeedsPackage(package) => {
            let headers = [CACHING, ("content-type", "image/jpeg"), (SOURCE, "unsupported")];
            return Ok((headers, [(MISSING_PACKAGE, package)], render::placeholder()).into_response());
        }
    };
    let headers = [CACHING, ("content-type", "image/jpeg"), (SOURCE, source), ("etag", &etag)];
    Ok((headers, jpeg).into_response())
}
