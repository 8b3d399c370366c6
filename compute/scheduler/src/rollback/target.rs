//! Chooses the revision and the snapshot of a rollback, and records the revisions that rollbacks have left.

use super::api::RollbackQuery;
use crate::state::{PAYLOADS, RevisionRejected, SUBJECT, key, payload_key};
use crate::{NOT_FOUND, Scheduler};
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_module::state::Transaction;
use stead_workload::{AppData, DataSnapshot, Revision, Workload};

/// The revision for a rollback, and its snapshot if the data is restored.
pub(super) fn choose<'a>(
    app: &'a Workload,
    data: &AppData,
    rejected: &BTreeSet<u32>,
    query: &RollbackQuery,
) -> Result<(&'a Revision, Option<DataSnapshot>), Failure> {
    let missing = |what: &str| {
        Failure::new(NOT_FOUND, format!("app {} has no such {what} to roll back to", app.name))
            .next(format!("run `stead app show {}`, and choose a revision with --to", app.name))
    };
    let previous = app.rollback_target(rejected).map(|one| one.number);
    if !query.with_data {
        let revision = query.to.or(previous).and_then(|number| app.revision(number));
        return Ok((revision.ok_or_else(|| missing("revision"))?, None));
    }

    let is_wanted = |one: &&DataSnapshot| match (&query.snapshot, query.to) {
        (Some(name), to) => one.name == *name && to.is_none_or(|to| one.revision == to),
        (None, Some(to)) => data.snapshot_of(to) == Some(*one),
        // After a rollback that has kept the data, the snapshot belongs to the current revision.
        (None, None) => {
            !one.superseded && (one.revision == app.status.current || Some(one.revision) == previous)
        }
    };
    let snapshot = data.snapshots.iter().rfind(is_wanted).ok_or_else(|| missing("snapshot"))?;
    let revision = app.revision(snapshot.revision).ok_or_else(|| missing("revision"))?;
    Ok((revision, Some(snapshot.clone())))
}

impl Scheduler {
    /// The revisions that a rollback has left before a later one was deployed.
    pub(crate) fn rejected_revisions(&self, app: &Workload) -> Result<BTreeSet<u32>, Failure> {
        let tables = self.host.state().read_local(&self.system)?;
        let key = key(app.kind, &app.name);

        let mut rejected = BTreeSet::new();
        for revision in &app.revisions {
            let payload = tables.get(&PAYLOADS, payload_key(&key, revision.number))?;
            if payload.is_some_and(|payload| payload.is_rejected) {
                rejected.insert(revision.number);
            }
        }
        Ok(rejected)
    }

    /// Rejects the revisions that a change to `next` passes over, and accepts `next` again.
    pub(crate) fn stage_rejections(
        &self,
        transaction: &mut Transaction,
        app: &Workload,
        next: u32,
    ) -> Result<(), Failure> {
        if !self.has_complete_revisions() {
            return Ok(());
        }

        let rejected = self.rejected_revisions(app)?;
        let mut changed = app.revisions_skipped_by(next);
        changed.retain(|number| !rejected.contains(number));
        changed.extend(rejected.get(&next));
        for revision in changed {
            let event =
                RevisionRejected { key: key(app.kind, &app.name), revision, is_rejected: revision != next };
            transaction.append(SUBJECT, &event)?;
        }
        Ok(())
    }
}
