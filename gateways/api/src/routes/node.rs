//! Routes for probes, documentation, the overview and the history of settings.

use super::Route;
use crate::{config, explain, guides, overview, probes, wire};
use stead_module::api::{Access, Paging, get};

pub(super) fn public() -> Vec<Route> {
    let routes = [
        get("/healthz", "node", "Whether the node answers", probes::healthz).text(),
        get(
            "/readyz",
            "node",
            "Whether the node serves requests now, also on a full disk; answered within 2 s",
            probes::readyz,
        )
        .text(),
        get(
            "/metrics",
            "node",
            "Metrics in OpenMetrics' text form",
            probes::metrics,
        )
        .text(),
        get("/api/v1/openapi.json", "node", "This document", explain::openapi).any_json(),
        get(
            "/api/v1/explain/{code}",
            "node",
            "The page of an error code",
            explain::explain,
        )
        .json::<wire::Explanation>(),
    ];
    routes
        .map(|route| route.access(Access::Public).allow_stale())
        .into()
}

pub(super) fn overview() -> Vec<Route> {
    let routes = [
        get("/api/v1/guides", "node", "The guides there are", guides::list)
            .access(Access::Authenticated)
            .json::<Vec<wire::GuideSummary>>(),
        get(
            "/api/v1/guides/{guide}",
            "node",
            "A guide; that of outages with what is so now",
            guides::one,
        )
        .access(Access::Authenticated)
        .json::<wire::Guide>(),
        get(
            "/api/v1/overview",
            "node",
            "What a person wants to see first",
            overview::overview,
        )
        .access(Access::Authenticated)
        .json::<wire::Overview>(),
        get(
            "/api/v1/series",
            "node",
            "Figures over time, from memory, a day back",
            overview::series,
        )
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
            "Every document that there was, the newest first",
            config::history,
        )
        .query::<Paging>()
        .json::<wire::Page<wire::ConfigRevision>>(),
        get(
            "/api/v1/config/revisions/{revision}",
            "config",
            "One document that there was",
            config::at,
        )
        .json::<wire::ConfigRevision>(),
    ];
    routes.map(|route| route.label("Config")).into()
}
