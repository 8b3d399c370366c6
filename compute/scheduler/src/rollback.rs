//! Rollbacks with or without data.

pub(crate) mod api;
mod sign_in;
mod target;

use crate::service::{check_access, check_not_removing};
use crate::state::{RestoreRequested, Rolled, SUBJECT, Scaled, key, stopped_key};
use crate::{Scheduler, Snapshot, compare};
use api::{RollbackPlan, RollbackQuery};
use stead_module::auth::Caller;
use stead_module::state::{StateError, Transaction};
use stead_module::{Failure, codes};
use stead_workload::{
    AppData, Comparison, DataSnapshot, Kind, Phase, Revision, VolumeOrigin, Workload, unmounted,
};

/// Refuses a revision that would run on a restore in progress, or on data that later code has left half migrated.
pub fn check_data(data: &AppData, workload: &Workload, revision: &Revision) -> Result<(), Failure> {
    let name = &workload.name;
    if data.restore.is_some() {
        return Err(Failure::new(codes::CONFLICT, format!("the volumes of app {name} are being restored"))
            .next(format!("wait, or cancel it with `stead app rollback {name} --to REVISION --keep-data`")));
    }
    match data.unfinished_migration(workload, &revision.services) {
        None => Ok(()),
        Some(service) => Err(Failure::new(
            codes::CONFLICT,
            format!("the new version of {service} never became ready, so its data may be half migrated"),
        )
        .next(format!(
            "run `stead app rollback {name} --with-data`, or `--keep-data` if the data is intact"
        ))),
    }
}

/// Refuses a revision that would replace imported data with its old copy on the host.
fn check_imports(workload: &Workload, revision: &Revision) -> Result<(), Failure> {
    let mut volumes = workload.services().filter_map(|(name, new)| {
        let old = revision.services.get(name).filter(|old| old.pinned)?;
        new.volumes
            .difference(&old.volumes)
            .find(|volume| VolumeOrigin::Directory.matches(&workload.name, volume))
    });
    volumes.next().map_or(Ok(()), |volume| {
        Err(Failure::new(
            codes::CONFLICT,
            format!(
                "revision {} uses a host path, whose current data is in volume {volume}",
                revision.number
            ),
        )
        .next("install the earlier Compose file, or add --keep-data to use the old copy on the host"))
    })
}

/// A rollback at one state of the app.
struct Rollback<'a> {
    app: &'a Workload,
    /// The target, with the sign-in that it inherits.
    revision: Revision,
    snapshot: Option<DataSnapshot>,
    plan: RollbackPlan,
}

impl Scheduler {
    /// Chooses the target, and compares it with the current revision. It changes nothing.
    async fn plan_rollback<'a>(
        &self,
        state: &'a Snapshot,
        caller: &Caller,
        name: &str,
        query: &RollbackQuery,
    ) -> Result<Rollback<'a>, Failure> {
        crate::managed::refuse(name)?;
        query.check()?;
        let app = state.find(Kind::App, name)?;
        check_access(caller, app)?;

        let rejected = self.rejected_revisions(app)?;
        let (target, snapshot) = target::choose(app, &state.data_of(Kind::App, name), &rejected, query)?;
        let snapshot = snapshot.map(|one| state.select_restored(name, one, query.databases)).transpose()?;

        // With consent, a damaged revision can still be rolled back.
        let old = self.deployment(app).await;
        let new = self.deployment_at(app, target.number).await;
        let comparison = match (&old, &new) {
            (Ok(old), Ok(new)) => {
                Comparison { unmounted: unmounted(name, old, new), ..Comparison::default() }
            }
            (Err(failure), _) | (_, Err(failure)) => Comparison::failed(&failure.message),
        };

        let (revision, bypass) = self.inherit_sign_in(state, app, target)?;
        let missing = self.missing_client(app, &revision, new.as_ref().ok()).await?;
        let plan = RollbackPlan {
            revision: revision.number,
            summary: revision.summary.clone(),
            at: revision.at.clone(),
            snapshot: snapshot.as_ref().map(|one| one.name.clone()),
            snapshot_reason: snapshot.as_ref().map(|one| one.reason().to_owned()),
            requires_sign_in: !revision.sign_in_clients().is_empty(),
            sign_in_problem: bypass.or(missing),
            comparison,
        };
        Ok(Rollback { app, revision, snapshot, plan })
    }

    /// Rolls out a retained revision.
    async fn roll_back(&self, caller: &Caller, name: &str, query: &RollbackQuery) -> Result<(), Failure> {
        let mut query = query.clone();
        loop {
            let state = self.current().await?;
            let rollback = self.plan_rollback(&state, caller, name, &query).await?;
            // Another attempt must not choose another target.
            query.to = Some(rollback.plan.revision);
            query.snapshot.clone_from(&rollback.plan.snapshot);
            self.check_rollback(&state, caller, &rollback, &query).await?;

            let mut transaction = self.host.state().transaction(caller);
            transaction.expect(SUBJECT, state.revision);
            self.stage_rollback(&mut transaction, &state, rollback)?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }

    async fn check_rollback(
        &self,
        state: &Snapshot,
        caller: &Caller,
        rollback: &Rollback<'_>,
        query: &RollbackQuery,
    ) -> Result<(), Failure> {
        let Rollback { app, revision, snapshot, plan } = rollback;
        let name = &app.name;
        check_not_removing(app)?;
        state.check_claims(Kind::App, name, revision)?;
        self.check_shared_hosts(state, caller, (Kind::App, name), revision)?;
        self.check_reopened_bypass(state, app, revision)?;

        if let Some(problem) = plan.sign_in_problem.as_ref().filter(|_| !query.ignore_sign_in) {
            return Err(Failure::new(codes::CONFLICT, problem)
                .next("install the earlier version with a sign-in, or add --ignore-sign-in"));
        }
        if !query.with_data && !query.keep_data {
            check_data(&state.data_of(Kind::App, name), app, revision).and(check_imports(app, revision))?;
        }
        if !query.allow_unmounted {
            compare::require_mounts(&plan.comparison)?;
        }
        if let Some(snapshot) = snapshot {
            self.prepare_restore(name, snapshot).await?;
        }
        Ok(())
    }

    fn stage_rollback(
        &self,
        transaction: &mut Transaction,
        state: &Snapshot,
        Rollback { app, revision, snapshot, .. }: Rollback<'_>,
    ) -> Result<(), Failure> {
        let data = state.data_of(Kind::App, &app.name);
        let key = key(Kind::App, &app.name);
        sign_in::stage(transaction, app, &revision)?;
        self.stage_rejections(transaction, app, revision.number)?;
        transaction.append(SUBJECT, &Rolled { key: key.clone(), revision: revision.number })?;

        // A revision that was stopped for its update runs again.
        for (service, _) in revision.services.iter().filter(|(_, service)| service.replicas == 0) {
            let remembered = data.stopped.get(&stopped_key(revision.number, service));
            if let Some(&replicas) = remembered.filter(|_| app.status.phase != Phase::Stopped) {
                transaction
                    .append(SUBJECT, &Scaled { key: key.clone(), service: service.clone(), replicas })?;
            }
        }

        if let Some(snapshot) = snapshot {
            state.hold_restored(app, &snapshot, transaction)?;
            let replaced = if data.restore.is_some() { data.replaced } else { app.status.current };
            transaction.append(SUBJECT, &RestoreRequested { key, snapshot, replaced })?;
        }
        Ok(())
    }
}
