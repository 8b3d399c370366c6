//! Lists volumes with their snapshots, for modules that keep their data in them.

use crate::state::{SNAPSHOTS, VOLUMES, snapshot_key};
use stead_event::Timestamp;
use stead_module::resources::{Result, View};

/// A volume and its snapshots.
#[derive(Clone)]
pub struct VolumeSummary {
    /// Its name.
    pub name: String,
    /// The time of its creation.
    pub created: Timestamp,
    /// The size of its data, as of the last checkpoint.
    pub allocated_bytes: u64,
    /// The name and time of each snapshot, oldest first.
    pub snapshots: Vec<(String, Timestamp)>,
}

/// The volumes of a cluster or a backup whose names start with a prefix, by name.
pub fn volumes_in(view: &View, prefix: &str) -> Result<Vec<VolumeSummary>> {
    let tables = view.of_module("volumes").tables()?;
    let mut all = Vec::new();
    for (name, volume) in tables.scan(&VOLUMES, prefix.as_bytes(), None, usize::MAX)? {
        let name = String::from_utf8_lossy(&name).into_owned();
        let start = snapshot_key(&name, "");
        let mut rows = tables.scan(&SNAPSHOTS, start.as_bytes(), None, usize::MAX)?;
        rows.sort_by_key(|(_, snapshot)| snapshot.position);
        let snapshots = rows.iter().map(|(key, snapshot)| {
            (String::from_utf8_lossy(&key[start.len()..]).into_owned(), snapshot.created)
        });
        all.push(VolumeSummary {
            name,
            created: volume.created,
            allocated_bytes: volume.image.allocated(),
            snapshots: snapshots.collect(),
        });
    }
    Ok(all)
}
