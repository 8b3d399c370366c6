//! Events and tables. The subject of an event is a database's name.
//!
//! Most events only describe, for `stead history`, a change that the same append makes to the database's app.

use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};
use stead_module::retention::Holds;
use stead_module::state::{Schema, StateError, Table, Writer};

pub const DEFAULT_HISTORY_SECS: u64 = 86_400;

/// By database id, so that a row also applies after a restore from the trash.
pub const ARCHIVES: Table<Archive> = Table::new("archives");

/// The settings that can change without a restart.
#[derive(Clone, Serialize, Deserialize)]
pub struct Archive {
    pub history_secs: u64,
    /// Earlier values of `history_secs`.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<u64>,
    /// While the database is in the trash: a position at which its bucket still had the WAL.
    pub deleted_at: Option<Position>,
}

impl Default for Archive {
    fn default() -> Self {
        Self { history_secs: DEFAULT_HISTORY_SECS, holds: Holds::default(), deleted_at: None }
    }
}

stead_module::events! {
    "created" Created { from: Option<String>, at: Option<Timestamp> }
    "configured" Configured { id: String, history_secs: u64 }
    "history-held" HistoryHeld { id: String, holds: Holds<u64> }
    "changed" Changed { what: String }
    "rewound" Rewound { to: Timestamp }
    "deleted" Deleted { id: String }
    "restored" Restored { id: String }
}

fn change(
    tables: &mut Writer<'_, '_>,
    id: &str,
    change: impl FnOnce(&mut Archive),
) -> Result<(), StateError> {
    let mut archive = tables.get(&ARCHIVES, id)?.unwrap_or_default();
    change(&mut archive);
    tables.put(&ARCHIVES, id, &archive)
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Created>(|_, _| Ok(()))
        .on::<Changed>(|_, _| Ok(()))
        .on::<Rewound>(|_, _| Ok(()))
        .on::<Configured>(|tables, event| {
            change(tables, &event.data.id, |row| row.history_secs = event.data.history_secs)
        })
        .on::<HistoryHeld>(|tables, event| {
            change(tables, &event.data.id, |row| row.holds = event.data.holds.clone())
        })
        .on::<Deleted>(|tables, event| {
            change(tables, &event.data.id, |row| row.deleted_at = Some(event.position))
        })
        .on::<Restored>(|tables, event| change(tables, &event.data.id, |row| row.deleted_at = None))
}
