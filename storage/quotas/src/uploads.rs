//! The route that lists unfinished uploads, which count against quotas.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_module::api::wire::Page;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, Json, Query, get, paging,
};
use stead_objects::{ObjectError, Reader};
use stead_view::UploadQuery;

pub const PATH: &str = "/api/v1/uploads";

#[derive(Deserialize, JsonSchema)]
struct Selection {
    /// `BUCKET`, `BUCKET/FOLDER` or `BUCKET/KEY`.
    path: String,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// The page size: 1 to 1,000, 100 by default.
    limit: Option<usize>,
}

/// A multipart upload that was neither completed nor aborted.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UnfinishedUpload {
    pub bucket: String,
    pub key: String,
    pub upload: String,
    #[schemars(with = "String")]
    pub started: Timestamp,
    /// The size of the parts that have arrived.
    pub bytes: u64,
}

pub fn route() -> Endpoint {
    get(PATH, "uploads", "Lists the unfinished uploads of a file or folder", list)
        .access(Access::Authenticated)
        .label("Upload")
        .for_tenants()
        .query::<Selection>()
        .json::<Page<UnfinishedUpload>>()
}

/// Unlike S3's listing, this needs no right to the whole bucket, so members can use it in their folders.
async fn list(
    api: ApiContext,
    Extension(may): Extension<Authorizer>,
    Query(selection): Query<Selection>,
) -> Result<Json<Page<UnfinishedUpload>>, ApiError> {
    let (bucket, key) = selection.path.split_once('/').unwrap_or((&selection.path, ""));
    let folder = if key.is_empty() || key.ends_with('/') { key.to_owned() } else { format!("{key}/") };
    may.list(bucket, &folder, false)?;
    api.read().access().existing(bucket)?;

    let limit = paging::limit(selection.limit);
    let mut next = paging::parse_cursor::<(String, Option<String>)>(selection.cursor.as_deref())?;
    let names = api.read().views.names()?;
    let reader = Reader::new(api.read().clone());
    let mut items = Vec::new();
    loop {
        let (key_marker, upload_marker) = next.unzip();
        let upload_marker = upload_marker.flatten();
        let query =
            UploadQuery { prefix: key.to_owned(), key_marker, upload_marker, delimiter: None, max: limit };
        let page = names.uploads(bucket, &query)?;

        for record in page.uploads {
            let is_selected = record.key == key || record.key.starts_with(&folder);
            if !is_selected || !may.may_find(bucket, &record.key)? {
                continue;
            }

            let upload = record.id.to_string();
            let bytes = match reader.list_parts(may.identity(), bucket, &record.key, &upload, 0, usize::MAX) {
                Ok((_, parts)) => parts.iter().map(|part| part.size).sum(),
                Err(ObjectError::Denied { .. } | ObjectError::NoSuchUpload { .. }) => continue,
                Err(error) => return Err(error.into()),
            };

            // The cursor must not name a hidden key.
            let cursor = paging::cursor(&(&record.key, &upload));
            items.push(UnfinishedUpload {
                bucket: bucket.to_owned(),
                key: record.key,
                upload,
                started: record.started,
                bytes,
            });
            if items.len() == limit {
                return Ok(Json(Page { items, next: Some(cursor) }));
            }
        }

        next = page.next;
        if next.is_none() {
            return Ok(Json(Page { items, next: None }));
        }
    }
}
