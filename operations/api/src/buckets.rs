//! Buckets.

use crate::gateway::Shared;
use crate::paging::{self, page};
use crate::{ApiError, body, wire};
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::Permission;
use stead_auth::access::Action;
use stead_event::body::Versioning;
use stead_module::api::queries::visible_buckets;
use stead_module::api::{Authorizer, Paging};
use stead_objects::{Quorum, Redundancy};

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Create {
    /// Whether to enable versioning.
    #[serde(default)]
    versioned: bool,
}

/// `GET /api/v1/buckets`: those that the caller may see.
pub(crate) async fn list(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Query(paging): Query<Paging>,
) -> Result<Json<wire::Page<wire::Bucket>>, ApiError> {
    let all = visible_buckets(shared.context(), &caller.identity, usize::MAX)?;
    let after = paging::parse_cursor(paging.cursor.as_deref())?;
    Ok(Json(page(all, |bucket| &bucket.name, after, paging::limit(paging.limit))))
}

/// `PUT /api/v1/buckets/{bucket}?versioned=`
pub(crate) async fn create(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(query): Query<Create>,
) -> Result<StatusCode, ApiError> {
    let objects = shared.objects()?;
    objects.create_bucket(&bucket, Default::default(), caller.clone()).await?;
    if query.versioned {
        may.bucket(Action::PutBucketVersioning, &bucket)?;
        objects.set_versioning(&bucket, Versioning::Enabled, caller).await?;
    }
    Ok(StatusCode::CREATED)
}

/// `PUT /api/v1/buckets/{bucket}/copies`
pub(crate) async fn copies(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Path(bucket): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    Permission::SetRedundancy.require(&caller.identity)?;
    let wanted: wire::BucketCopies = body::json(&headers, body).await?;
    let keep = match (wanted.copies, wanted.erasure) {
        (None, None) => None,
        (Some(copies), None) => Some(copies.to_string()),
        (None, Some(pieces)) if pieces.contains('+') => Some(pieces),
        (None, Some(pieces)) => {
            let why =
                format!("invalid erasure coding {pieces:?}: expected data and parity shards, such as 4+2");
            return Err(ApiError::invalid(why));
        }
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid("a bucket uses either replicas or erasure coding, not both"));
        }
    };
    let keep = keep.map(|text| text.parse::<Redundancy>()).transpose();
    let keep = keep.map_err(|error| ApiError::invalid(error.to_string()))?;
    if let Some(Redundancy::Erasure(scheme)) = keep {
        let nodes = shared.node().cluster().await?.nodes;
        let holding = nodes.iter().filter(|node| !node.witness && !node.draining).count();
        if holding < scheme.pieces() {
            let pieces = scheme.pieces();
            let why = format!("{pieces} shards require {pieces} storage nodes; the cluster has {holding}");
            return Err(ApiError::invalid(why).next("add nodes or use fewer shards"));
        }
    }
    shared.objects()?.set_redundancy(&bucket, keep, caller).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `PUT /api/v1/buckets/{bucket}/writes`
pub(crate) async fn writes(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Path(bucket): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    Permission::SetRedundancy.require(&caller.identity)?;
    let wanted: wire::BucketWrites = body::json(&headers, body).await?;
    let quorum = wanted.writes.parse::<Quorum>();
    let quorum = quorum.map_err(|error| ApiError::invalid(error.to_string()))?;
    shared.objects()?.set_quorum(&bucket, quorum, caller).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE /api/v1/buckets/{bucket}`
pub(crate) async fn delete(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Path(bucket): Path<String>,
) -> Result<StatusCode, ApiError> {
    shared.objects()?.delete_bucket(&bucket, caller).await?;
    Ok(StatusCode::NO_CONTENT)
}
