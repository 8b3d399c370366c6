//! Manifests, for the edge agent and the cluster. Not a stable API.

pub use crate::manifest::pages::{Entry, Page, Root, hash_of, parse_page};
use crate::store::Tree;
use crate::{DESCRIPTION_PATH, Supervisor};
use std::fs::Metadata;
use std::path::Path;
use stead_mirror_fleet::{Claims, Recorded, Verdicts};

/// The URL path of the root or a page of a node's current manifest.
pub fn document_path(project: &str, hash: &str) -> String {
    format!("{DESCRIPTION_PATH}{project}/{hash}")
}

pub fn claims(Supervisor(shared): &Supervisor) -> Claims {
    let claim = |name: &String| {
        let statuses = shared.statuses.lock();
        let status = statuses.get(name)?;
        let mut claim = status.claim.clone();
        claim.is_damaged |= status.tree.as_deref().is_some_and(Tree::has_lost_repository);
        Some((name.clone(), claim))
    };
    shared.assignment().projects.keys().filter_map(claim).collect()
}

/// Call it before [`Supervisor::set_turns`] and [`Supervisor::apply`], which wake the workers.
pub fn set_verdicts(Supervisor(shared): &Supervisor, verdicts: Verdicts) {
    *shared.verdicts.lock() = verdicts;
}

/// Looks up a published file that was opened at `path`. Blocks.
pub fn recorded(supervisor: &Supervisor, project: &str, path: &Path, opened: &Metadata) -> Recorded {
    supervisor
        .recorded(project, path, opened)
        .unwrap_or(Recorded::Unknown)
}
