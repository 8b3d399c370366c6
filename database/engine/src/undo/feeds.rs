//! Restarts the change feeds of a database that has lost commits, so that their followers read their tables again.

use crate::backend::Backend;
use crate::primary::Head;
use crate::{Databases, Error, Session};
use std::sync::Arc;
use stead_module::state::Position;

/// Adds a start record for each feed, and one without a source in case there is none.
///
/// The lost commits have used unknown positions. The time in microseconds is above all of them, because a log starts
/// at that time or lower, and grows more slowly.
const RESTART: &str = "
INSERT INTO stead_changes (position, source, operation)
SELECT max(CAST(unixepoch('subsec') * 1000000 AS INTEGER), (SELECT coalesce(max(position), 0) FROM stead_changes))
    + row_number() OVER (), source, 'start'
FROM (SELECT NULL AS source UNION ALL SELECT substr(name, length('stead_changes_insert_') + 1) FROM sqlite_schema
    WHERE type = 'trigger' AND name GLOB 'stead_changes_insert_*')";

impl Databases {
    /// The database must have no commits after its last checkpoint.
    pub(crate) async fn restart_feeds(self: &Arc<Self>, name: &str, id: Position) -> Result<(), Error> {
        let restart = async {
            // Reading the checkpoint needs no primary, which a database without feeds then does not get.
            let snapshot = self.stored_snapshot(name, id, None).await?.0;
            let backend = Backend::new(self, None, Head::new(snapshot, 0), None, false);
            let mut stored = Session::new(self, self.system.clone(), (name, id), Some(backend))?;
            let sql = "SELECT 1 FROM sqlite_schema WHERE name = 'stead_changes'";
            if stored.execute(sql, Vec::new()).await?.rows.is_empty() {
                return Ok(());
            }

            let mut live = Session::new(self, self.system.clone(), (name, id), None)?;
            live.execute(RESTART, Vec::new()).await.map(drop)
        };

        Box::pin(restart).await.map_err(|error: Error| {
            let advice = "disable and enable each feed, and make its followers read the table again";
            let message =
                format!("database {name} was reset, but its change feeds were not ({error}); {advice}");
            Error::new(&error.sqlstate, message)
        })
    }
}
