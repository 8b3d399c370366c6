//! Restores a snapshot, and keeps the state that it replaces as an undo snapshot for the trash period.

use crate::ROLLBACK_SNAPSHOT_PREFIX;
use crate::admin::{check_name, replace};
use crate::attach::require_detached;
use crate::service::{Volumes, invalid};
use crate::state::{SNAPSHOTS, SnapshotDeleted, snapshot_key};
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::auth::Caller;
use stead_module::jobs::Job;
use stead_module::retention::periods;
use stead_module::state::Reader;
use stead_module::{Failure, codes};

/// Users cannot put `~` into a snapshot's name, so none of their snapshots expires by mistake.
pub const PREFIX: &str = "before-restore~";
pub const EXPIRY_JOB: &str = "volume-undo-expiry";
/// A restore asks no question, so it can be undone even while the trash is off.
const MIN_KEPT_SECS: i64 = 86_400;
const MAX_DELETED_AT_ONCE: usize = 500;

/// Whether Stead took a snapshot to undo an update or a restore. Such snapshots are deleted with their volume.
pub fn is_temporary_snapshot(name: &str) -> bool {
    name.starts_with(PREFIX) || name.starts_with(ROLLBACK_SNAPSHOT_PREFIX)
}

impl Volumes {
    /// Returns the name of the undo snapshot. `undo` chooses it, so that the volumes of one machine can share a name.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        snapshot: &str,
        undo: Option<&str>,
    ) -> Result<String, Failure> {
        if let Some(undo) = undo {
            let suffix = undo.strip_prefix(PREFIX);
            check_name(suffix.ok_or_else(|| invalid(format!("`previous` must start with {PREFIX}")))?)?;
        }
        self.current(name).await?.image(Some(snapshot))?;
        self.require_unreserved(name)?;

        // The undo snapshot must include the writes that are still in the journal.
        let claim = self.claim(name).await?;
        self.recover(&claim, false).await?;

        let change = self.change(caller, name, |current, transaction| {
            require_detached(current)?;
            let undo = undo.map_or_else(|| format!("{PREFIX}{}", current.revision), str::to_owned);
            current.add_snapshot(transaction, &undo, false, 0)?;
            replace(current, transaction, current.image(Some(snapshot))?)?;
            Ok(undo)
        });
        change.await
    }

    /// The name of each undo snapshot of a volume, and the retention time at which it expires.
    fn undo_snapshots(&self, tables: &Reader, name: &str) -> Result<Vec<(String, Timestamp)>, Failure> {
        let prefix = snapshot_key(name, PREFIX);
        let rows = tables.scan(&SNAPSHOTS, prefix.as_bytes(), None, usize::MAX)?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }

        let context = self.host.context();
        let periods = periods(&self.host)?;
        let snapshots = rows.into_iter().map(|(key, snapshot)| {
            let earliest = context.corrected(snapshot.created).plus_secs(MIN_KEPT_SECS);
            let expiry = periods.trash_expiry(snapshot.created, context).max(earliest);
            (format!("{PREFIX}{}", String::from_utf8_lossy(&key[prefix.len()..])), expiry)
        });
        Ok(snapshots.collect())
    }

    /// The job that deletes a volume's next undo snapshot, if it has one.
    pub(crate) fn expiry_job(&self, name: &str) -> Result<Option<Job>, Failure> {
        let tables = self.host.state().read_local(&self.system)?;
        let Some(expiry) = self.undo_snapshots(&tables, name)?.into_iter().map(|(_, time)| time).min() else {
            return Ok(None);
        };

        // Jobs start by cluster time, which may be ahead of retention time.
        let context = self.host.context();
        let remaining_secs = expiry.as_secs() - context.retention_now().as_secs();

        let mut job = Job::default();
        job.kind = EXPIRY_JOB.to_owned();
        job.name = name.to_owned();
        job.schedule = "after the trash period".to_owned();
        job.next_run = Some(context.now().plus_secs(remaining_secs));
        Ok(Some(job))
    }

    pub(crate) async fn expire_undo_snapshots(&self, name: &str) -> Result<(), Failure> {
        let change = self.change(&self.system, name, |current, transaction| {
            let mut expired = self.undo_snapshots(&current.tables, name)?;
            expired.retain(|(_, expiry)| *expiry <= self.host.context().retention_now());
            if expired.is_empty() {
                return Err(Failure::new(codes::PRECONDITION, "no snapshot has expired"));
            }

            for (snapshot, _) in expired.into_iter().take(MAX_DELETED_AT_ONCE) {
                transaction.append(name, &SnapshotDeleted { name: snapshot })?;
            }
            Ok(())
        });
        change.await
    }
}
