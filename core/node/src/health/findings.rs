//! Results of the expensive checks. A running node saves problems in `health.json`, so a restart does not hide them.

use crate::directory::write_private;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use stead_client::wire::ReferenceReport;
use stead_runtime::Mirror;
use stead_runtime::blocking;
use tokio::sync::watch;

const FILE: &str = "health.json";

/// The content of the file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    /// The last reference check, if it found lost data.
    lost: Option<ReferenceReport>,
    /// Damage by tenant.
    logs: BTreeMap<String, String>,
}

/// The outcome of a reference check: its report, or the reason why it failed.
pub(super) type Outcome = Result<Arc<ReferenceReport>, String>;

/// The latest results of the reference check and of log verification.
pub(crate) struct Findings {
    /// `None` for a stopped directory, which is never written.
    file: Option<PathBuf>,
    mirror: Mirror,
    saved: Mutex<Saved>,
    /// The content on disk. Locked during a write.
    written: tokio::sync::Mutex<Saved>,
    /// `None` until this process has run a reference check.
    pub(super) latest: watch::Sender<Option<Outcome>>,
    /// Locked during a reference check, so that an older result never replaces a newer one.
    pub(super) checking: tokio::sync::Mutex<()>,
}

impl Findings {
    /// Loads the saved findings. A missing or invalid file counts as empty.
    pub fn load(data: &Path, mirror: &Mirror, writable: bool) -> Self {
        let file = data.join(FILE);
        let saved: Saved = crate::state_file::read_json(&file).unwrap_or_default();
        Self {
            file: writable.then_some(file),
            mirror: mirror.clone(),
            written: saved.clone().into(),
            saved: saved.into(),
            latest: watch::Sender::new(None),
            checking: tokio::sync::Mutex::default(),
        }
    }

    /// The latest report. Falls back to a saved report of lost data.
    pub fn references(&self) -> Option<Arc<ReferenceReport>> {
        let latest = self.latest.borrow().clone().and_then(Result::ok);
        latest.or_else(|| self.saved().lost.clone().map(Arc::new))
    }

    /// Log damage by tenant.
    pub fn damaged_logs(&self) -> BTreeMap<String, String> {
        self.saved().logs.clone()
    }

    /// Records the result of verifying a tenant's log.
    pub async fn record_log(&self, tenant: &str, damage: Option<String>) {
        match damage {
            Some(damage) => self.saved().logs.insert(tenant.to_owned(), damage),
            None => self.saved().logs.remove(tenant),
        };
        self.save().await;
    }

    pub(super) async fn record_references(&self, outcome: Outcome) {
        if let Ok(report) = &outcome {
            // Without the total, ordinary writes do not change the file.
            self.saved().lost = (report.lost > 0).then(|| ReferenceReport { total: 0, ..(**report).clone() });
        }
        self.latest.send_replace(Some(outcome));
        self.save().await;
    }

    fn saved(&self) -> MutexGuard<'_, Saved> {
        self.saved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn save(&self) {
        let mut written = self.written.lock().await;
        let saved = self.saved().clone();
        let Some(file) = self.file.clone().filter(|_| saved != *written) else {
            return;
        };
        let mirror = self.mirror.clone();
        let write = move || -> io::Result<Saved> {
            write_private(&mirror, &file, &serde_json::to_vec(&saved)?)?;
            Ok(saved)
        };
        match blocking(write).await {
            Ok(saved) => *written = saved,
            Err(error) => tracing::warn!(%error, "cannot save health findings"),
        }
    }
}
