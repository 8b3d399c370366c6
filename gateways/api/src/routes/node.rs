//! The node itself: how it is, what it works at, its settings.

use crate::buckets::Paging;
use crate::openapi::{Endpoint, get, post, put};
use crate::{config, explain, guides, openapi, overview, upkeep, wire};

pub(super) fn node() -> Vec<Endpoint> {
    vec![
        get("/healthz", "node", "Whether the node answers", upkeep::healthz)
            .text()
            .open(),
        get(
            "/readyz",
            "node",
            "Whether the node serves requests now, also on a full disk; answered within 2 s",
            upkeep::readyz,
        )
        .text()
        .open(),
        get(
            "/metrics",
            "node",
            "Metrics in OpenMetrics' text form",
            upkeep::metrics,
        )
        .text()
        .open(),
        get("/api/v1/openapi.json", "node", "This document", openapi::document)
            .open()
            .any(),
        get(
            "/api/v1/explain/{code}",
            "node",
            "The page of an error code",
            explain::explain,
        )
        .open()
        .json::<wire::Explanation>(),
        get("/api/v1/guides", "node", "The guides there are", guides::list).json::<Vec<wire::GuideSummary>>(),
        get(
            "/api/v1/guides/{guide}",
            "node",
            "A guide; that of outages with what is so now",
            guides::one,
        )
        .json::<wire::Guide>(),
        get("/api/v1/status", "node", "How the node is", upkeep::status).json::<wire::Status>(),
        get(
            "/api/v1/overview",
            "node",
            "What a person wants to see first",
            overview::overview,
        )
        .json::<wire::Overview>(),
        get(
            "/api/v1/series",
            "node",
            "Figures over time, from memory, a day back",
            overview::series,
        )
        .query::<overview::Asked>()
        .json::<wire::SeriesSet>(),
    ]
}

pub(super) fn work() -> Vec<Endpoint> {
    vec![
        get("/api/v1/doctor", "upkeep", "Examines everything", upkeep::doctor).json::<wire::Doctor>(),
        get(
            "/api/v1/upkeep",
            "upkeep",
            "What the node's own work found last",
            upkeep::upkeep,
        )
        .json::<wire::Upkeep>(),
        post("/api/v1/scrub", "upkeep", "Reads every block back", upkeep::scrub)
            .query::<upkeep::Rate>()
            .steps::<wire::Scrubbed>(),
        post(
            "/api/v1/gc",
            "upkeep",
            "Frees what nothing reaches",
            upkeep::collect,
        )
        .takes::<wire::Collect>()
        .steps::<wire::Collected>(),
        post(
            "/api/v1/gc/cluster",
            "upkeep",
            "Runs garbage collection on every member",
            upkeep::collect_cluster,
        )
        .takes::<wire::Collect>()
        .steps::<wire::ClusterCollected>(),
        post(
            "/api/v1/disks/empty",
            "upkeep",
            "Moves all blocks out of a directory, so that its disk can be taken away",
            upkeep::empty_disk,
        )
        .takes::<wire::EmptyDisk>()
        .steps::<wire::EmptiedDisk>(),
        post(
            "/api/v1/view/rebuild",
            "upkeep",
            "Folds the views again from the log",
            upkeep::rebuild,
        )
        .steps::<wire::Rebuilt>(),
    ]
}

pub(super) fn settings() -> Vec<Endpoint> {
    vec![
        get(
            "/api/v1/config",
            "config",
            "The settings that all nodes share, and those of this node",
            config::show,
        )
        .json::<wire::Config>(),
        put(
            "/api/v1/config",
            "config",
            "Sets another document of shared settings",
            config::set,
        )
        .takes::<wire::SetConfig>()
        .json::<wire::ConfigChanged>(),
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
    ]
}
