//! The table of endpoints: what the router has is what the OpenAPI document says.

mod access;
mod cluster;
mod data;
mod log;
mod node;

use crate::gateway::{Shared, not_found, wrong_method};
use crate::openapi::Endpoint;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use http::Method;
use std::sync::Arc;

/// Every endpoint. Handlers of one subject are together.
pub(crate) fn endpoints() -> Vec<Endpoint> {
    [
        node::node(),
        cluster::nodes(),
        data::data(),
        data::uploading(),
        log::the_log(),
        access::access(),
        access::locking(),
        access::public(),
        cluster::planning(),
        crate::backup::endpoints(),
        node::settings(),
        node::work(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Every endpoint, over what handlers work with.
pub(crate) fn router(shared: Arc<Shared>) -> Router {
    let mut router = Router::new();
    for endpoint in endpoints() {
        router = router.route(endpoint.path, endpoint.handler);
    }
    router
        .fallback(not_found)
        .method_not_allowed_fallback(wrong_method)
        // Bodies are bounded where they are read: JSON by `body`, objects by the context's limits.
        .layer(DefaultBodyLimit::disable())
        .with_state(shared)
}

/// Whether an endpoint needs no signature: it tells nothing about anybody's data.
pub(crate) fn is_open(path: &str) -> bool {
    matches!(path, "/healthz" | "/readyz" | "/metrics" | "/api/v1/openapi.json")
        || path.starts_with("/api/v1/explain/")
}

/// Whether a request is about data, which must be current: what tells how the node is has to answer where
/// nobody leads as well.
pub(crate) fn is_about_data(path: &str) -> bool {
    // Blocks never change, and a long backup must survive an election.
    if path == "/api/v1/backup/block" {
        return false;
    }
    let first = path
        .strip_prefix("/api/v1/")
        .unwrap_or_default()
        .split('/')
        .next();
    !matches!(
        first.unwrap_or_default(),
        "" | "status"
            | "overview"
            | "series"
            | "clock"
            | "cluster"
            | "doctor"
            | "upkeep"
            | "disks"
            | "explain"
            | "guides"
            | "plan"
            | "openapi.json"
            | "events"
            | "console"
    )
}

/// The operation of a request, for metrics: the endpoint without what it is about, so that there are few.
pub(crate) fn operation(method: &Method, path: &str) -> &'static str {
    let rest = path.strip_prefix("/api/v1/").unwrap_or(path);
    let first = rest.split('/').next().unwrap_or_default();
    match (first, method) {
        ("objects", &Method::GET | &Method::HEAD)
            if !rest["objects".len()..].trim_matches('/').contains('/') =>
        {
            "ListObjects"
        }
        ("objects", &Method::GET | &Method::HEAD) => "GetObject",
        ("objects", &Method::PUT) => "PutObject",
        ("objects", &Method::DELETE) => "DeleteObject",
        ("objects", _) | ("copy" | "undelete", _) => "CopyObject",
        ("zip", _) => "Zip",
        ("uploads", _) => "Upload",
        ("buckets" | "timeline", _) => "Bucket",
        ("ipfs", _) => "Ipfs",
        ("log" | "at", _) => "Log",
        ("events", _) => "Events",
        ("history" | "why" | "meta", _) => "History",
        ("keys" | "tokens" | "presign" | "console", _) => "Key",
        ("status" | "overview" | "series" | "guides", _) => "Status",
        ("cluster", _) => "Cluster",
        ("backup", _) => "Backup",
        ("config", _) => "Config",
        ("plan", _) => "Plan",
        ("scrub" | "gc" | "disks" | "view" | "doctor" | "upkeep", _) => "Upkeep",
        _ => "Other",
    }
}
