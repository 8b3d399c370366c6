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
            "Lists log lines; `Accept: application/x-ndjson` returns them as stored",
            log::read,
        )
        .label("Log")
        .query::<log::Range>()
        .json::<wire::LogPage>(),
        get("/api/v1/log/{position}", "log", "A log line and its inclusion proof", proof::proven)
            .label("Log")
            .query::<TenantQuery>()
            .json::<wire::Proven>(),
        get("/api/v1/at", "log", "The log position at a given time", time::at)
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
        .events::<wire::StreamedEvent>(),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

pub(super) fn history() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/deleted/{bucket}",
            "objects",
            "Lists the deleted objects that can be restored",
            crate::restore::listing::deleted,
        )
        .guard(guards::filtered_history)
        .query::<crate::restore::listing::DeletedQuery>()
        .json::<wire::Page<wire::DeletedEntry>>(),
        get("/api/v1/meta/{bucket}/{*key}", "objects", "An object's metadata and versions", meta::meta)
            .guard(guards::filtered_history)
            .query::<meta::Asked>()
            .json::<wire::Meta>(),
        get("/api/v1/history/{bucket}", "log", "A bucket's history", provenance::bucket_history)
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
            "The event that created an object or CID, and related events",
            provenance::why,
        )
        .query::<provenance::About>()
        .json::<wire::Why>(),
    ];
    routes.map(|route| route.access(Access::Authenticated).label("History")).into()
}
