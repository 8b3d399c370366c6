//! Routes that read the log and the history of objects.

use super::{Route, guards};
use crate::{log, meta, proof, provenance, time, wire};
use stead_module::api::queries::TenantQuery;
use stead_module::api::{Access, get};

pub(super) fn log() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/log",
            "log",
            "Lines of the log; as they are stored with `Accept: application/x-ndjson`",
            log::read,
        )
        .label("Log")
        .query::<log::Range>()
        .json::<wire::Page<wire::Line>>(),
        get(
            "/api/v1/log/{position}",
            "log",
            "A line, and what proves its place",
            proof::proven,
        )
        .label("Log")
        .query::<TenantQuery>()
        .json::<wire::Proven>(),
        get("/api/v1/at", "log", "The position of a moment", time::at)
            .label("Log")
            .query::<time::When>()
            .json::<wire::At>(),
        get(
            "/api/v1/events",
            "log",
            "The log as server-sent events, live; `Last-Event-ID` resumes",
            log::live,
        )
        .allow_stale()
        .label("Events")
        .query::<log::Live>()
        .events::<wire::Told>(),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

pub(super) fn history() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/meta/{bucket}/{*key}",
            "objects",
            "Everything known about an object",
            meta::meta,
        )
        .guard(guards::history)
        .query::<meta::Asked>()
        .json::<wire::Meta>(),
        get(
            "/api/v1/history/{bucket}",
            "log",
            "What happened to a bucket itself",
            provenance::bucket_history,
        )
        .guard(guards::history)
        .query::<provenance::Depth>()
        .json::<wire::History>(),
        get(
            "/api/v1/history/{bucket}/{*key}",
            "log",
            "Every state of a key, oldest first",
            provenance::history,
        )
        .guard(guards::history)
        .query::<provenance::Depth>()
        .json::<wire::History>(),
        get(
            "/api/v1/why",
            "log",
            "Which event made something, and what came before and after",
            provenance::why,
        )
        .query::<provenance::About>()
        .json::<wire::Why>(),
    ];
    routes
        .map(|route| route.access(Access::Authenticated).label("History"))
        .into()
}
