//! Closes the logs of purged tenants, and deletes their files.
//!
//! A restart replays from the last checkpoint, which may still need the files. They are therefore deleted only after a
//! checkpoint that lists their tenant as purged. Until then, they are ignored.

use super::{Core, Engine};
use crate::Views;
use crate::error::ViewError;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use stead_event::{ChainHead, Position, Tenant};
use stead_runtime::durable;

/// The number of events in the purged logs. The engine's thread updates it while it applies entries.
pub type PurgedEvents = Arc<AtomicU64>;

impl Core {
    /// Closes the logs whose purge the views have committed.
    pub(super) fn forget(&mut self, purged: impl IntoIterator<Item = (Tenant, Position)>) {
        let before = self.purged.len();
        for (tenant, position) in purged {
            self.writers.remove(&tenant);
            self.shared.tail.publish(&tenant, ChainHead::default());
            self.purged.entry(tenant).or_insert(position);
        }
        if self.purged.len() != before {
            self.purged_events.store(self.purged.values().sum(), Ordering::SeqCst);
        }
    }
}

/// Members compare their numbers of events to detect forks, so a purge must not lower that number.
pub fn purged_events(engine: &Engine) -> PurgedEvents {
    engine.core.lock().purged_events.clone()
}

/// Deletes the segments of purged tenants, and returns the tenants that had any. Blocking.
pub fn remove_purged_logs(views: &Views) -> Result<Vec<Tenant>, ViewError> {
    // A rebuild that began before the purge still reads the files. The next call removes them.
    let (Some(_rebuild), Some(core)) = (views.shared.rebuild.try_lock(), views.shared.core()) else {
        return Ok(Vec::new());
    };
    let mut core = core.lock();
    let log = core.paths.log.clone();
    let mut tenants = Vec::from_iter(core.purged.keys().cloned());
    tenants.retain(|tenant| log.join(tenant.as_str()).exists());
    if tenants.is_empty() {
        return Ok(tenants);
    }
    core.checkpoint()?;
    let mirror = core.options.mirror.clone();
    drop(core);
    for tenant in &tenants {
        let path = log.join(tenant.as_str());
        mirror.remove(&path, || std::fs::remove_dir_all(&path)).map_err(ViewError::io("remove", &path))?;
    }
    durable::sync_dir(&log).map_err(ViewError::io("sync", &log))?;
    Ok(tenants)
}

#[cfg(test)]
mod tests;
