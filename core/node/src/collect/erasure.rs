//! Finds out whether a collection must erase, and records when it has.
//!
//! Every erasure changes the revision of a subject in the views. A node compares these revisions with those of its last
//! complete erasure. It therefore misses none after a crash, while it is offline, or by installing a snapshot.

use super::Reclaimer;
use crate::directory::write_private;
use crate::state::NodeState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use stead_block::CollectReport;
use stead_event::Position;
use stead_log::purge;
use stead_module::api::ApiError;
use stead_module::resources::trash::{STORES_SUBJECT, SUBJECT};
use stead_module::space::Erasable;
use stead_runtime::blocking;

/// The file's name in the data directory. Without it, the next collection erases again.
const FILE: &str = "erasure.json";
/// The kinds of the module events that erase files, trash entries, buckets and tenants.
const KINDS: [&str; 5] = ["erased", "files_erased", "trash-removed", "bucket-purged", purge::KIND];

/// By `TENANT MODULE SUBJECT`.
type Revisions = BTreeMap<String, Position>;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Erasures {
    all: Revisions,
    /// Those whose content may be in an external store.
    external: Revisions,
}

/// The erasures in this node's views, and those that it has completed.
pub(super) struct Progress {
    requested: Erasures,
    completed: Erasures,
}

impl Progress {
    pub fn read(node: &NodeState) -> Result<Self, ApiError> {
        let mut requested = Erasures::default();
        for status in node.read.views.module_status()? {
            // GC refuses to run while a module's tables are unavailable.
            if status.problem.is_some() || !KINDS.iter().any(|kind| status.kinds.contains(*kind)) {
                continue;
            }

            let tables = node.read.views.module(&status.module, &status.tenant)?;
            for subject in [SUBJECT, STORES_SUBJECT, purge::SUBJECT] {
                let revision = tables.revision(subject)?;
                if revision == 0 {
                    continue;
                }
                let name = format!("{} {} {subject}", status.tenant, status.module);
                // The same module purges buckets and tenants.
                if subject == STORES_SUBJECT || status.module == purge::MODULE {
                    requested.external.insert(name.clone(), revision);
                }
                requested.all.insert(name, revision);
            }
        }

        let completed = crate::state_file::read_json(&node.data.join(FILE)).unwrap_or_default();
        Ok(Self { requested, completed })
    }

    /// Whether anything was ever erased. A snapshot, a reader or another file can keep erased content for any time, so
    /// every later collection must wipe the blocks that it deletes.
    pub fn must_wipe(&self) -> bool {
        !self.requested.all.is_empty()
    }

    /// Whether this node has an erasure to complete.
    pub fn is_pending(&self) -> bool {
        self.requested.all != self.completed.all
    }

    /// Whether erased content may still be in an external store.
    pub fn is_pending_in_stores(&self) -> bool {
        self.requested.external != self.completed.external
    }

    pub async fn complete(&mut self, node: &NodeState) {
        self.completed.all = self.requested.all.clone();
        self.save(node).await;
        tracing::info!("erasure completed on this node");
    }

    pub async fn complete_in_stores(&mut self, node: &NodeState) {
        self.completed.external = self.requested.external.clone();
        self.save(node).await;
    }

    async fn save(&self, node: &NodeState) {
        let path = node.data.join(FILE);
        let mirror = node.read.mirror.clone();
        let completed = self.completed.clone();
        let saved: io::Result<()> =
            blocking(move || write_private(&mirror, &path, &serde_json::to_vec(&completed)?)).await;
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot record the erasure; the next garbage collection repeats it");
        }
    }
}

/// Has the modules remove their derived data. Returns whether all succeeded.
pub(super) async fn erase_derived(node: &NodeState) -> bool {
    let mut is_complete = true;
    for module in node.registry.all_services::<Arc<dyn Erasable>>() {
        if let Err(failure) = module.erase().await {
            tracing::warn!(error = failure.message, "cannot erase a module's derived data; will retry");
            is_complete = false;
        }
    }
    is_complete
}

/// Deletes the erased blocks that the grace period would keep. Returns `None` after a failure.
pub(super) async fn delete_recent_blocks(node: &NodeState) -> Option<CollectReport> {
    let Some(reclaimer) = node.registry.service::<Reclaimer>() else {
        return Some(CollectReport::default());
    };

    let report = reclaimer.free_released().await;
    if let Err(error) = &report {
        tracing::warn!(%error, "cannot delete the recently stored blocks of erased content; will retry");
    }
    report.ok()
}

/// Whether a download or a backup may still hold erased content.
pub(super) async fn has_readers(node: &NodeState) -> Result<bool, ApiError> {
    let Some(reclaimer) = node.registry.service::<Reclaimer>() else {
        return Ok(false);
    };
    let (in_use, unknown) = super::in_use::gather(&node.running()?.host).await;
    Ok(unknown.is_some() || reclaimer.has_released(&in_use.trees).await)
}
