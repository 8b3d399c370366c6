//! Finds the log lines after the last checkpoint, which opening the engine truncates and the driver must replay.

use super::Paths;
use crate::DATA_TENANT;
use crate::{ViewError, applied, views};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use stead_event::{EventId, Tenant};
use stead_log::{Marker, Tail};

/// Page cache for reading the checkpoint from the view database.
const CACHE_BYTES: usize = 1 << 20;

/// The valid log lines after the last checkpoint.
#[derive(Debug)]
#[non_exhaustive]
pub struct PendingReplay {
    /// The driver's position at the checkpoint.
    pub checkpoint: Marker,
    /// The number of lines, over all tenants.
    pub events: u64,
    /// The last event of each tenant that has such lines.
    pub last_events: BTreeMap<Tenant, EventId>,
}

impl PendingReplay {
    /// Reads a stopped data directory without changing it. `None` if there are no such lines. Blocking.
    ///
    /// # Errors
    /// If the log is unreadable.
    pub fn read(data: &Path) -> Result<Option<Self>, ViewError> {
        let paths = Paths::of(data);
        let tail = Tail::open(&paths.log).map_err(ViewError::log(&DATA_TENANT))?;
        // The views may be one checkpoint ahead of `log/applied`. Like the engine, ignore them if they are damaged.
        let in_views = views::offline_database(&paths, CACHE_BYTES).ok().flatten();
        let in_views = in_views.map(|(_, progress)| progress);
        let checkpoints = applied::read(&paths.applied)?.into_iter().chain(in_views);
        // Without a checkpoint, the engine truncates nothing.
        let Some(checkpoint) = checkpoints.max_by_key(|progress| progress.marker.index) else {
            return Ok(None);
        };
        let (mut events, mut last_events) = (0, BTreeMap::new());
        for tenant in tail.tenants() {
            let from = checkpoint.points.get(&tenant).copied().unwrap_or_default();
            if tail.head(&tenant) == from.head || checkpoint.purged.contains_key(&tenant) {
                continue;
            }
            let mut last = None;
            stead_log::longest_valid(&paths.log, &tenant, from, &mut |event, _| {
                events += 1;
                last = Some(event.id);
                ControlFlow::Continue(())
            })
            .map_err(ViewError::log(&tenant))?;
            last_events.extend(last.map(|id| (tenant, id)));
        }
        Ok((events > 0).then_some(Self { checkpoint: checkpoint.marker, events, last_events }))
    }
}
