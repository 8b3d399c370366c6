//! The module's error codes.

use stead_module::Failure;
use stead_module::api::{ApiError, StatusCode};
use stead_module::codes::{Code, Page};

pub const NOT_FOUND: Page = Page {
    code: Code(510),
    title: "Not in the mirror fleet",
    meaning: "No fleet file is applied, or it does not define this project or node.",
    next: "check `stead mirror show`, and change the fleet with `stead mirror apply FILE`",
};
pub const UNFINISHED: Page = Page {
    code: Code(511),
    title: "A mirror sync has not finished",
    meaning: "The command stopped waiting. The request is stored, so an offline node syncs when it reconnects.",
    next: "follow the sync with `stead mirror status`",
};
pub const NODE: Page = Page {
    code: Code(512),
    title: "A mirror node is unhealthy",
    meaning: "The node fails HTTP probes, has stopped reporting, or reports a failed service. A node that fails \
              probes leaves rotation, and rejoins when they succeed again.",
    next: "check the edge's log and network, and its hostname and ports in the fleet file",
};
pub const STALE: Page = Page {
    code: Code(513),
    title: "A mirror is stale",
    meaning: "The last successful sync or the content is older than freshness.max_age. The copy is out of rotation, \
              unless it is in sync and no node has newer content.",
    next: "run `stead mirror sync PROJECT --wait` and fix the error that it reports",
};
pub const CORRUPT: Page = Page {
    code: Code(514),
    title: "A mirror serves wrong content",
    meaning: "The copy differs from the manifest. It is out of rotation until the edge has repaired it.",
    next: "check the node's disk, then run `stead mirror sync PROJECT --node NODE --checksum`",
};
pub const DISK: Page = Page {
    code: Code(515),
    title: "A mirror's disk is almost full",
    meaning: "Less than 5% of the disk is free. The node keeps serving, but syncs may fail.",
    next: "free some space, or assign fewer projects to the node",
};
pub const CERTIFICATE: Page = Page {
    code: Code(516),
    title: "A mirror's certificate needs attention",
    meaning: "Renewal failed, the certificate expires soon, or HTTPS probes fail. HTTPS clients are redirected only \
              to nodes that pass these probes.",
    next: "check the node's DNS name and that ports 80 and 443 are open; for a private CA, set mirror.probe_ca",
};
pub const UNAVAILABLE: Page = Page {
    code: Code(517),
    title: "No mirror is available",
    meaning: "No reachable node has a fresh copy of the project, so the redirector responds with 503.",
    next: "run `stead mirror status` to see why the nodes are out of rotation",
};
pub const MMDB: Page = Page {
    code: Code(518),
    title: "Cannot load a location database",
    meaning: "A file in mirror.mmdb is unreadable or not in MaxMind DB format. A running node keeps the last good one.",
    next: "provide an uncompressed .mmdb file, or remove it from mirror.mmdb",
};
pub const MQTT: Page = Page {
    code: Code(519),
    title: "The MQTT subscription is down",
    meaning: "The leader cannot reach the broker in the fleet file, or the broker refuses it. Projects still sync \
              on their schedules, and catch up after the next connection.",
    next: "check the broker and the [mqtt] table of the fleet file",
};
pub const DISAGREEMENT: Page = Page {
    code: Code(529),
    title: "Mirror copies disagree",
    meaning: "Two edges still have different versions of a file after both have scanned the upstream. They probably \
              reach different upstream servers, or one has a damaged file. Both stay in rotation.",
    next: "check that both edges reach the same upstream, then run `stead mirror sync PROJECT --checksum`",
};

pub const PAGES: &[Page] =
    &[NOT_FOUND, UNFINISHED, NODE, STALE, CORRUPT, DISK, CERTIFICATE, UNAVAILABLE, MMDB, MQTT, DISAGREEMENT];

pub fn failure(page: &Page, message: impl Into<String>) -> Failure {
    Failure::new(page.code, message).next(page.next)
}

pub fn not_found(message: impl Into<String>) -> ApiError {
    ApiError::from(failure(&NOT_FOUND, message)).status(StatusCode::NOT_FOUND)
}

/// Converts a rejection of a fleet file or placement.
pub fn fleet(error: stead_mirror_fleet::Error) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, Code(error.code), error.message).next(error.next)
}

/// Fails unless `name` is one of the `known` projects or nodes.
pub fn require_name<'a>(
    kind: &str,
    name: &str,
    known: impl IntoIterator<Item = &'a String>,
) -> Result<(), ApiError> {
    match known.into_iter().any(|known| known == name) {
        true => Ok(()),
        false => Err(not_found(format!("the fleet has no {kind} named {name:?}"))),
    }
}
