//! Routes for probes, documentation, the overview and the history of settings.

use super::Route;
use crate::{config, explain, guides, overview, probes, wire};
use stead_module::api::{Access, Paging, get};

pub(super) fn public() -> Vec<Route> {
    let routes = [
        get("/healthz", "node", "Liveness probe", probes::healthz).text(),
        get(
            "/readyz",
            "node",
            "Readiness probe; responds within 2 s, and passes on a full disk",
            probes::readyz,
        )
        .text(),
        get("/metrics", "node", "Metrics in the OpenMetrics text format", probes::metrics)
            .text()
            .bearer_keys(),
        get("/api/v1/openapi.json", "node", "This document", explain::openapi).any_json(),
        get("/api/v1/explain/{code}", "node", "Explains an error code", explain::explain)
            .json::<wire::Explanation>(),
    ];
    routes.map(|route| route.access(Access::Public).allow_stale()).into()
}

pub(super) fn overview() -> Vec<Route> {
    let routes = [
        get("/api/v1/guides", "node", "Lists the guides", guides::list)
            .access(Access::Authenticated)
            .json::<Vec<wire::GuideSummary>>(),
        get(
            "/api/v1/guides/{guide}",
            "node",
            "A guide; the outage guide includes live cluster state",
            guides::one,
        )
        .access(Access::Authenticated)
        .json::<wire::Guide>(),
        get("/api/v1/overview", "node", "A summary of the node", overview::overview)
            .access(Access::Authenticated)
            .json::<wire::Overview>(),
        get("/api/v1/series", "node", "In-memory time series for the last day", overview::series)
            .access(Access::Monitor)
            .query::<overview::Asked>()
            .json::<wire::SeriesSet>(),
    ];
    routes.map(|route| route.allow_stale().label("Status")).into()
}

pub(super) fn settings() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/config/history",
            "config",
            "Lists revisions of the shared settings, newest first",
            config::history,
        )
        .query::<Paging>()
        .json::<wire::Page<wire::ConfigRevision>>(),
        get(
            "/api/v1/config/revisions/{revision}",
            "config",
            "One revision of the shared settings",
            config::at,
        )
        .json::<wire::ConfigRevision>(),
    ];
    routes.map(|route| route.label("Config")).into()
}
