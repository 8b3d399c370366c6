//! API routes.

use crate::attachments::{Attachment, AttachmentSweep};
use crate::json::{parse_operation, to_text};
use crate::series::promql::{self, PromqlQuery, PromqlResult};
use crate::store::at;
use crate::{Models, Operation};
use futures::{StreamExt, TryStreamExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};
use std::io;
use stead_database::{Error, MAX_VALUE_BYTES};
use stead_event::Timestamp;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, IntoResponse, Json, Path, Query, Response, Service,
    StatusCode, body, get, post,
};
use stead_module::auth::Caller;
use stead_objects::{GetRequest, Reader};
use stead_runtime::blocking;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OperationResults {
    /// One result for each operation.
    pub results: Vec<Value>,
    /// The indexes in `results` of the lists that exceed their `limit`, or omit rolled-up points. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub truncated: Vec<u64>,
}

#[derive(Deserialize, JsonSchema)]
struct AtQuery {
    /// Reads the database as it was at this time (RFC 3339).
    #[schemars(with = "Option<String>")]
    at: Option<Timestamp>,
}

#[derive(Deserialize, JsonSchema)]
struct AddQuery {
    /// An object to attach instead of the body, as BUCKET/KEY.
    source: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct ListQuery {
    /// The last CID of the previous page.
    #[serde(default)]
    after: String,
}

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, attachments) = ("databases", "/api/v1/databases/{name}/attachments");
    let routes = [
        post("/api/v1/databases/{name}/transaction", tag, "Commits a list of operations, all or none", transaction)
            .query::<AtQuery>().takes::<Vec<Operation>>().json::<OperationResults>(),
        get("/api/v1/databases/{name}/promql", tag, "Evaluates a PromQL expression", promql::evaluate)
            .query::<PromqlQuery>().json::<PromqlResult>(),
        post(attachments, tag, "Stores content for OBJECT columns", add).query::<AddQuery>().takes_bytes().json::<Attachment>(),
        get(attachments, tag, "Lists attachments and the values of OBJECT columns", list).query::<ListQuery>().json::<Vec<Attachment>>(),
        get("/api/v1/databases/{name}/attachments/{cid}", tag, "Returns the content of an attachment", read)
            .query::<AtQuery>().bytes("application/octet-stream"),
    ];
    let sweep = post("/api/v1/attachments/sweep", tag, "Releases unused attachments", sweep).json::<AttachmentSweep>();
    let routes = routes.into_iter().map(|route| route.access(Access::Authenticated));
    routes.chain([sweep]).map(|route| route.label("Database")).collect()
}

async fn transaction(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<AtQuery>,
    headers: HeaderMap,
    content: Body,
) -> Result<Response, ApiError> {
    let signed = body::signed_hash(&headers)?;
    let (mut content, mut bytes) = (Box::pin(body::stream(content)), Vec::new());
    while let Some(chunk) = content.next().await {
        bytes.extend_from_slice(&chunk.map_err(|error| ApiError::invalid(error.to_string()))?);
        if bytes.len() > MAX_VALUE_BYTES {
            body::drain(content).await;
            let error = ApiError::invalid("the transaction exceeds 16 MiB")
                .next("split it into smaller transactions");
            return Err(error.status(StatusCode::PAYLOAD_TOO_LARGE));
        }
    }
    let mut session = models.connect(&caller, &name, query.at).await?;
    let operations = blocking(move || parse(&bytes, signed)).await?;
    let results = models.transact(&mut session, operations).await?;
    Ok(([("content-type", "application/json")], to_text(&results)?).into_response())
}

fn parse(bytes: &[u8], signed: Option<[u8; 32]>) -> Result<Vec<Operation>, Error> {
    if signed.is_some_and(|signed| Sha256::digest(bytes)[..] != signed) {
        return Err(Error::invalid("the request body does not match its signature"));
    }
    let operations: Vec<&RawValue> = serde_json::from_slice(bytes)
        .map_err(|error| Error::invalid(format!("expected a JSON array of operations: {error}")))?;
    let parse = |(operation, number): (&RawValue, usize)| {
        parse_operation(operation.get()).map_err(|error| at(format_args!("operation {number}"), error))
    };
    operations.into_iter().zip(1..).map(parse).collect()
}

async fn add(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<AddQuery>,
    headers: HeaderMap,
    content: Body,
) -> Result<Json<Attachment>, ApiError> {
    let Some(source) = query.source else {
        let (signed, mut content) = (body::signed_hash(&headers)?, Box::pin(body::stream(content).fuse()));
        let added = models.attach(&caller, &name, (&mut content).map_err(io::Error::other), signed).await;
        body::drain(content).await;
        return Ok(Json(added?));
    };
    let (bucket, key) =
        source.split_once('/').ok_or_else(|| ApiError::invalid("source must be BUCKET/KEY"))?;
    let objects = Reader::new(models.host.context().read_only().clone());
    let record = objects.head(&GetRequest {
        who: &caller.identity,
        bucket,
        key,
        version: None,
        at: None,
        range: None,
    })?;
    if record.encryption.is_some() {
        return Err(ApiError::invalid(format!(
            "{source} is encrypted, but attachments are stored unencrypted"
        ))
        .next("to store it unencrypted, download it and attach the file"));
    }
    let content = objects.body(&record, None, None).await?.body.map_err(io::Error::other);
    Ok(Json(models.attach(&caller, &name, content, None).await?))
}

async fn list(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<ListQuery>,
) -> Result<Response, ApiError> {
    let session = models.connect(&caller, &name, None).await?;
    let (attachments, is_truncated) = models.attachments(session, query.after).await?;

    Ok(([(stead_module::api::wire::TRUNCATED_HEADER, is_truncated.to_string())], Json(attachments))
        .into_response())
}

async fn read(
    Service(models): Service<Models>,
    caller: Caller,
    Path((name, cid)): Path<(String, String)>,
    Query(query): Query<AtQuery>,
) -> Result<Response, ApiError> {
    let session = models.connect(&caller, &name, query.at).await?;
    let (size, content) = models.open_attachment(session, cid).await?;
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("x-content-type-options", "nosniff".to_owned()),
        ("content-length", size.to_string()),
    ];
    Ok((headers, Body::from_stream(content)).into_response())
}

async fn sweep(Service(models): Service<Models>) -> Result<Json<AttachmentSweep>, ApiError> {
    Ok(Json(models.sweep().await?))
}
