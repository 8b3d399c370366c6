//! The result of an import.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Problems listed for each kind.
const MAX_LISTED: usize = 1000;

/// The result of an import. Delete markers count as versions.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ImportReport {
    pub buckets: u64,
    /// Versions that this run copied.
    pub copied: u64,
    /// Bytes that this run transferred.
    pub bytes: u64,
    /// Copied versions that were verified by size only, because their ETag is not a usable checksum.
    pub size_only: u64,
    /// Versions that needed no copy.
    pub skipped: u64,
    /// Skipped versions whose tags or lock were updated.
    pub updated: u64,
    pub failures: ImportProblems,
    /// Local changes that were kept.
    pub conflicts: ImportProblems,
    /// Differences that an import cannot remove.
    pub warnings: ImportProblems,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ImportProblems {
    pub count: u64,
    /// The first 1,000.
    pub items: Vec<ImportProblem>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct ImportProblem {
    /// `BUCKET`, `BUCKET/KEY` or `BUCKET?SETTING`.
    pub resource: String,
    pub reason: String,
}

impl ImportProblems {
    pub fn add(&mut self, resource: String, reason: String) {
        self.count += 1;
        if self.items.len() < MAX_LISTED {
            self.items.push(ImportProblem { resource, reason });
        } else {
            tracing::warn!(resource, reason, "import problem");
        }
    }
}
