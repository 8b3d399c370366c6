//! API routes.

use crate::config::{self, IndexConfig};
use crate::hits::Unit;
use crate::index::documents;
use crate::service::Search;
use crate::visibility::Viewer;
use crate::wire::{
    Answer, DocumentText, IndexList, Question, SearchQuery, SearchResults, SkippedPage, SkippedQuery,
    TextQuery,
};
use stead_inference_api::Purpose;
use stead_module::api::{
    Access, ApiError, Authorizer, Endpoint, Extension, Json, JsonBody, Path, Query, Service, StatusCode,
    delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::resources::conflict;
use stead_objects::{ENCRYPTION, ObjectError, Objects};

const DEFAULT_HITS: usize = 10;
const SKIPPED_PAGE: usize = 1000;

pub fn routes() -> [Endpoint; 7] {
    const INDEX: &str = "/api/v1/indexes/{bucket}";
    let open = |route: Endpoint| route.access(Access::Authenticated).for_tenants();
    // These name the objects of any bucket, or can send their text to an external model.
    let reserved = |route: Endpoint| route.reserved().for_tenants();
    [
        open(get("/api/v1/search", "search", "Searches the documents that the caller may read", find))
            .label("Search")
            .query::<SearchQuery>()
            .json::<SearchResults>(),
        open(get("/api/v1/text/{bucket}/{*key}", "search", "Reads the text of a document", text))
            .label("Text")
            .query::<TextQuery>()
            .json::<DocumentText>(),
        open(post(
            "/api/v1/ask",
            "search",
            "Answers a question from the documents that the caller may read",
            ask,
        ))
        .label("Ask")
        .takes::<Question>()
        .json::<Answer>(),
        reserved(get(
            "/api/v1/indexes",
            "search",
            "Lists the indexed buckets, with this node's progress",
            list,
        ))
        .json::<IndexList>(),
        reserved(put(INDEX, "search", "Indexes a bucket, and retries its skipped documents", add))
            .takes::<IndexConfig>()
            .status(204),
        reserved(delete(INDEX, "search", "Stops indexing a bucket, and erases its index", remove))
            .status(204),
        reserved(get(
            "/api/v1/indexes/{bucket}/skipped",
            "search",
            "Lists the documents that were not read, or only in part",
            skipped,
        ))
        .query::<SkippedQuery>()
        .json::<SkippedPage>(),
    ]
}

async fn find(
    Service(search): Service<Search>,
    Extension(may): Extension<Authorizer>,
    Query(query): Query<SearchQuery>,
) -> Result<Json<SearchResults>, ApiError> {
    let viewer = Viewer::new(search.host.context(), may, query.scope.as_deref());
    Ok(Json(search.find(&viewer, &query.q, Unit::Object, query.limit.unwrap_or(DEFAULT_HITS)).await?))
}

async fn ask(
    Service(search): Service<Search>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    JsonBody(question): JsonBody<Question>,
) -> Result<Json<Answer>, ApiError> {
    let viewer = Viewer::new(search.host.context(), may, question.scope.as_deref());
    Ok(Json(search.ask(&caller, &viewer, question).await?))
}

async fn text(
    Service(search): Service<Search>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
    Query(query): Query<TextQuery>,
) -> Result<Json<DocumentText>, ApiError> {
    Ok(Json(search.text((&caller, &may), (&bucket, &key), query).await?))
}

async fn list(Service(search): Service<Search>) -> Result<Json<IndexList>, ApiError> {
    Ok(Json(search.status().await?))
}

async fn add(
    Service(search): Service<Search>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(config): JsonBody<IndexConfig>,
) -> Result<StatusCode, ApiError> {
    let context = search.host.context();
    config.check(context.is_main())?;
    let names = context.views.names()?;
    names.bucket(&bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.clone()))?;
    let is_encrypted = !context.is_main() || names.config(&bucket, ENCRYPTION)?.is_some();
    drop(names);
    if is_encrypted && !config.encrypted {
        let message =
            format!("bucket {bucket} is encrypted, and an index stores its text unencrypted on every node");
        return Err(conflict(message, "pass --encrypted to accept that"));
    }
    if let Some(model) = &config.model {
        search.model(model, Purpose::Embedding).await?;
    }
    configure(&search, caller, &bucket, Some(serde_json::json!(config).to_string())).await
}

async fn remove(
    Service(search): Service<Search>,
    caller: Caller,
    Path(bucket): Path<String>,
) -> Result<StatusCode, ApiError> {
    require_indexed(&search, &bucket)?;
    configure(&search, caller, &bucket, None).await
}

async fn configure(
    search: &Search,
    caller: Caller,
    bucket: &str,
    text: Option<String>,
) -> Result<StatusCode, ApiError> {
    let objects = Objects::new(search.host.context().clone());
    objects.configure_bucket(bucket, config::DOCUMENT, text, caller).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn skipped(
    Service(search): Service<Search>,
    Path(bucket): Path<String>,
    Query(SkippedQuery { cursor, all }): Query<SkippedQuery>,
) -> Result<Json<SkippedPage>, ApiError> {
    require_indexed(&search, &bucket)?;
    let (index, after) = (search.index().await?, cursor.unwrap_or_default());
    let items = index.read(move |db| Ok(documents::skipped(db, &bucket, all, &after, SKIPPED_PAGE)?)).await?;
    let next = items.get(SKIPPED_PAGE - 1).map(|last| last.key.clone());
    Ok(Json(SkippedPage { items, next }))
}

fn require_indexed(search: &Search, bucket: &str) -> Result<(), ApiError> {
    let document = search.host.context().views.names()?.config(bucket, config::DOCUMENT)?;
    let missing = || {
        ApiError::new(StatusCode::NOT_FOUND, crate::NOT_INDEXED, format!("bucket {bucket} is not indexed"))
    };
    document.map(drop).ok_or_else(missing)
}
