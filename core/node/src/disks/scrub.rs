//! Verifies every essential file in the data directory and in its current copies, and repairs them from each other.

use super::replicas::{Checked, Role, check_file};
use super::{Disks, pool_directory};
use crate::directory::write_private;
use crate::doctor::warn;
use std::io;
use std::path::{Path, PathBuf};
use stead_client::wire::Check;
use stead_module::health::with_names;
use stead_module::text::count;
use stead_runtime::{Mirror, durable};

const REPAIRED_FILE: &str = "pool.repaired.json";
const EXAMPLES: usize = 3;

/// The files that a scrub found damaged.
#[derive(Default)]
pub(crate) struct Findings {
    pub repaired: Vec<PathBuf>,
    /// Files that no replica has intact.
    pub lost: Vec<PathBuf>,
}

impl Disks {
    /// Blocking. It finds nothing on a node that has never had a copy.
    pub(crate) fn scrub_replicas(&self) -> io::Result<Findings> {
        let mut findings = Findings::default();
        let Some(manifest) = self.mirror.manifest() else {
            return Ok(findings);
        };

        let replicas = self.replicas()?;
        for replica in replicas.iter().filter(|replica| replica.role != Role::Outdated) {
            let holder = self
                .members()
                .into_iter()
                .find(|member| replica.root.starts_with(pool_directory(&member.path)));
            let target = holder.as_ref().map(|member| member.live.lock().copy.clone());
            // A copy that was retired meanwhile is outdated, not damaged.
            let is_current =
                || target.as_ref().is_none_or(|copy| copy.as_ref().is_some_and(|copy| copy.is_current()));

            for (name, listed) in manifest.files.iter().take_while(|_| is_current()) {
                let path = replica.root.join(name);
                match (check_file(&self.mirror, &replicas, replica, (name, *listed), is_current), &holder) {
                    (Ok(Checked::Intact), _) => {}
                    (Ok(Checked::Repaired), _) => {
                        tracing::warn!(file = %path.display(), "restored a file from another replica");
                        findings.repaired.push(path);
                    }
                    (Ok(Checked::Lost), _) => findings.lost.push(path),
                    // The health checks report the missing copy, and the node makes a new one.
                    (Err(error), Some(member)) => member.retire_copy(&error.to_string()),
                    (Err(error), None) => return Err(error),
                }
            }
        }

        // Rewriting the manifests, the register and the labels repairs them.
        let paused = self.mirror.pause()?;
        paused.resume(self.mirror.manifest().unwrap_or(manifest), None);
        self.record(|_| {});
        Ok(findings)
    }

    /// Scrubs the replicas during a start, and returns whether that repaired a file. Blocking.
    pub(crate) fn repair_all_files(&self) -> bool {
        let findings = self.scrub_replicas().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot compare the data directory with its copies");
            Findings::default()
        });

        let has_repaired = !findings.repaired.is_empty();
        if has_repaired {
            remember_repairs(&self.data, &findings.repaired);
        }
        has_repaired
    }

    /// Ends the warning about the last start. Call it after a scrub has verified everything else.
    pub(crate) fn forget_repairs(&self) {
        if let Err(error) = durable::remove_if_present(&Mirror::NONE, &self.data.join(REPAIRED_FILE)) {
            tracing::warn!(%error, "cannot remove the list of repaired files");
        }
    }

    /// A warning if a start has found damaged files, because the system disk may be failing.
    pub(crate) fn check_repairs(&self) -> Option<Check> {
        let names: Vec<String> = crate::state_file::read_json(&self.data.join(REPAIRED_FILE))?;
        let total = names.len() as u64;
        let summary =
            format!("a start restored {} in the data directory from the pool", count(total, "file"));
        let message = with_names(summary, names.into_iter().take(EXAMPLES), total);
        Some(warn(
            "replicas",
            message,
            "check the system disk, then run `stead scrub`, which ends this warning",
        ))
    }
}

/// Records the files that a start has restored, for [`Disks::check_repairs`].
pub(super) fn remember_repairs(data: &Path, names: &[PathBuf]) {
    let write = || write_private(&Mirror::NONE, &data.join(REPAIRED_FILE), &serde_json::to_vec(names)?);
    if let Err(error) = write() {
        tracing::warn!(%error, "cannot record the list of repaired files");
    }
}
