//! The state of one project that reports are made from.

use crate::manifest::Listing;
use crate::store::{State, Tree};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use stead_mirror_fleet::turns::CopyDetails;
use stead_mirror_fleet::{Claim, Manifest};
use stead_mirror_fleet::{ProjectReport, SyncState};
use tokio::time::Instant;

/// A project's report, with monotonic times.
#[derive(Default)]
pub struct Status {
    stored: ProjectReport,
    pub syncing: bool,
    pub succeeded: Option<Instant>,
    pub started: Option<Instant>,
    pub ended: Option<Instant>,
    pub due: Option<Instant>,
    pub transferred: u64,
    /// The project's share of the disk budget.
    pub reserved: u64,
    pub details: CopyDetails,
    pub turn_started: Option<Instant>,
    pub tree: Option<Arc<Tree>>,
    pub claim: Claim,
    /// Asks the worker to compare a file with the manifest.
    pub suspects: Option<tokio::sync::mpsc::Sender<PathBuf>>,
    /// The published tree's listing, loaded when a client asks for a hash.
    pub listing: Arc<OnceLock<Listing>>,
}

impl Status {
    pub fn report(&self) -> ProjectReport {
        let age = |time: Option<Instant>| time.map(|time| time.elapsed().as_secs());
        ProjectReport {
            state: match &self.stored {
                _ if self.syncing => SyncState::Syncing,
                stored if stored.error.is_some() => SyncState::Failed,
                stored if stored.revision.is_some() => SyncState::Synced,
                _ => SyncState::Pending,
            },
            success_age_secs: age(self.succeeded),
            started_age_secs: age(self.started),
            ended_age_secs: age(self.ended),
            next_sync_secs: self.due.map(|due| (due - Instant::now()).as_secs()),
            transferred_bytes: self.transferred,
            ..self.stored.clone()
        }
    }

    pub fn details(&self) -> CopyDetails {
        let mut details = self.details.clone();
        details.turn_secs = self.turn_started.map_or(0, |time| time.elapsed().as_secs());
        details
    }

    /// Shows the state of a project that is not syncing.
    pub fn load(&mut self, state: &State) {
        let tree = state.tree.clone().unwrap_or_default();
        self.syncing = false;
        self.listing = Arc::default();
        self.tree = state.tree.clone().map(Arc::new);
        self.claim = tree.manifest.map_or_else(Claim::default, |manifest| Claim {
            from_upstream: manifest.from_upstream,
            part_of: manifest.filled_from.filter(|whole| *whole != manifest.hash),
            is_damaged: state.is_damaged,
            manifest: Some(Manifest {
                hash: manifest.hash,
                selection: tree.selection.clone(),
                content_time: match manifest.scope.has_times {
                    true => tree.content_time,
                    false => manifest.indexes.values().map(|(date, _)| *date).max(),
                },
            }),
        });
        self.details.content_time = tree.content_time;
        self.details.paths = tree.reach.paths.into_iter().collect();
        self.details.lacks_space_for_update = state.has_found_update && state.lacks_space();
        self.details.warnings.clone_from(&state.warnings);
        self.reserved = tree.bytes;
        self.stored = ProjectReport {
            error: state.error.clone(),
            revision: state.tree.is_some().then_some(tree.revision),
            selection: tree.selection,
            bytes: tree.bytes,
            files: tree.files,
            subtree_bytes: tree.subtree_bytes,
            samples: tree.samples,
            completed_request: state.completed_request,
            pending_deletion: state.pending_deletion.clone(),
            ..ProjectReport::default()
        };
    }
}
