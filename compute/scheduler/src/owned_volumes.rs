//! A workload owns the volumes that it mounts, also while it is stopped.

use crate::Scheduler;
use crate::service::check_privileges;
use crate::state::{SUBJECT, USED_VOLUMES, VolumeUsed, key, used_volume_key};
use stead_module::Failure;
use stead_module::auth::Identity;
use stead_module::owners::{self, Owners};
use stead_module::state::{EventKind, feature};
use stead_volumes::Volumes;
use stead_workload::{Kind, Workload, database_of};

impl Owners for Scheduler {
    fn authorize(&self, who: &Identity, service: &str, resource: &str, writes: bool) -> Result<(), Failure> {
        if service != "volumes" {
            return Ok(());
        }

        let snapshot = self.snapshot()?;
        let mounts =
            |workload: &&Workload| workload.active_services().any(|own| own.volumes.contains(resource));
        for workload in snapshot.active().filter(mounts) {
            let verb = if writes { "Write" } else { "Read" };
            match database_of(&workload.name) {
                Some(database) => owners::require(who, resource, &format!("postgres:{verb}"), database)?,
                None => {
                    owners::require(who, resource, &format!("{}s:{verb}", workload.kind), &workload.name)?
                }
            }

            // The workload would run the caller's files with its privileges.
            if writes {
                check_privileges(who, workload)?;
            }
        }
        Ok(())
    }
}

impl Scheduler {
    /// Fails if an app has lost a volume. A start would otherwise create an empty one in its place.
    pub(crate) async fn require_not_deleted(&self, app: &Workload, volume: &str) -> Result<(), Failure> {
        let volumes = self.host.require::<Volumes>()?;
        if app.kind != Kind::App || volumes.exists(volume).await? {
            return Ok(());
        }

        // An app that has not started since an upgrade has no record of its volumes.
        let is_in_trash = volumes.was_trashed_after(volume, app.id).await?;
        if !is_in_trash && !self.has_used(app, volume)? {
            return Ok(());
        }

        let restore = match is_in_trash {
            true => format!("run `stead trash restore volume/{volume}`"),
            false => format!("run `stead backup restore BACKUP --only volume/{volume}`"),
        };
        let remove = match database_of(&app.name) {
            Some(database) => format!("run `stead db delete {database}` and create the database again"),
            None => format!("run `stead app down {}` and deploy the app again", app.name),
        };
        Err(Failure::new(
            stead_volumes::NOT_FOUND,
            format!("volume {volume} of app {} was deleted", app.name),
        )
        .next(format!("to get it back, {restore}; to start with an empty one, {remove}")))
    }

    /// Records that an app has mounted a volume. A failure, such as a full disk, must not keep the app from starting.
    pub(crate) async fn record_use(&self, app: &Workload, volume: &str) {
        let record = async {
            if app.kind != Kind::App || self.has_used(app, volume)? || !self.is_upgraded() {
                return Ok(());
            }

            let event = VolumeUsed { key: key(app.kind, &app.name), volume: volume.to_owned() };
            self.change(&self.system, app.kind, &app.name, |_, _, transaction| {
                Ok(transaction.append(SUBJECT, &event)?)
            })
            .await
        };
        if let Err(failure) = record.await {
            tracing::warn!(
                app = app.name,
                volume,
                error = failure.message,
                "cannot record the use of a volume"
            );
        }
    }

    /// Whether every member records the volumes of apps, and decrypts build contexts. One release added both.
    ///
    /// It does not wait for reports, because that would delay each start and build during a rolling upgrade.
    pub fn is_upgraded(&self) -> bool {
        self.host.cluster().members_lacking(&feature(self.host.name(), VolumeUsed::KIND)).is_empty()
    }

    fn has_used(&self, app: &Workload, volume: &str) -> Result<bool, Failure> {
        let tables = self.host.state().read_local(&self.system)?;
        Ok(tables.get(&USED_VOLUMES, used_volume_key(&key(app.kind, &app.name), volume))?.is_some())
    }
}
