//! Volumes as resources, so that `stead apply`, the trash and restores can handle them.
//!
//! Each method translates between a volume's [`Definition`] and the [`Volumes`] service.

use crate::Volumes;
use crate::admin::check_size;
use crate::service::Current;
use crate::state::{Created, Schedule, Trashed, VOLUMES};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_cli::confirm::argument;
use stead_cli::{Confirmation, calendar};
use stead_module::api::ApiError;
use stead_module::loss::{Assessor, Loss, Losses, Proposal};
use stead_module::resources::trash;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Retained, ScheduleDefinition, Scope, Stage, Value,
    View, conflict, normalize,
};
use stead_module::retention::shorter_schedule;
use stead_module::{Host, Manifest};
use stead_units::Size;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("volume", Stage::Data, VolumeKind).reversible().actions("volumes")
            .tables(&[("volumes", Retained::Live), ("snapshots", Retained::Snapshot)]))
        .declare(Confirmation::trashes("volume delete", "volume"))
        .declare(Confirmation::destroys("volume resize --shrink",
            "This discards the data of volume {name} beyond {size}."))
        .declare(Confirmation::destroys("volume detach --force",
            "This discards the writes to volume {name} whose journal is lost."))
        .declare(Confirmation::destroys("volume snapshot delete", "This permanently deletes snapshot {snapshot}."))
        .declare(Confirmation::reversible("volume snapshot restore",
            "This restores {snapshot}, and keeps the current state as a snapshot for the trash period."))
        .declare(Confirmation::assessed("volume snapshot schedule", |_, arguments| {
            calendar::propose(arguments, "volume", argument(arguments, "name"), "snapshots")
        }))
        .declare(Assessor(assess))
        .sentences("volume/{subject}", &[
            ("created", "created volume {subject} ({image.size:size})"),
            ("configured", "changed the settings of volume {subject}"),
            ("retention-held", "~delayed a shorter snapshot schedule of volume {subject}"),
            ("replaced", "resized or rolled back volume {subject} (now {image.size:size})"),
            ("attached", "attached volume {subject}"),
            ("checkpointed", "~saved a checkpoint of volume {subject}"),
            ("detached", "detached volume {subject}"),
            ("snapshot-created", "created snapshot {name} of volume {subject}"),
            ("snapshot-deleted", "deleted snapshot {name} of volume {subject}"),
            ("deleted", "deleted volume {subject}"),
        ])
}

fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        match proposal {
            Proposal::Define { kind, name, values } if kind == "volume" => {
                Ok(Vec::from_iter(schedule_loss(host, name, &values["snapshots"])?))
            }
            _ => Ok(Vec::new()),
        }
    })
}

/// The snapshots that a change to the keys of a volume's schedule will delete.
fn schedule_loss(host: &Host, name: &str, changes: &Value) -> Result<Option<Loss>> {
    let tables = host.context().views.module(host.name(), &host.context().tenant)?;
    let Some(volume) = tables.get(&VOLUMES, name)? else {
        return Ok(None);
    };
    let Some(old) = volume.latest_schedule().map(|schedule| schedule.rule()) else {
        return Ok(None);
    };
    let Some(new) = ScheduleDefinition::changed_rule(&old, changes)? else {
        return Ok(None);
    };

    let current = Current { name: name.to_owned(), volume, revision: tables.revision(name)?, tables };
    let scheduled = current.snapshots()?.into_iter().filter(|(_, snapshot)| snapshot.scheduled);
    let snapshots = Vec::from_iter(scheduled.map(|(name, snapshot)| (name, snapshot.created)));
    Ok(shorter_schedule(host, format!("volume/{name}"), &old, &new, &snapshots)?)
}

/// A volume as an operator declares it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    size: Size,
    #[serde(default)]
    write_back: bool,
    store: Option<String>,
    snapshots: Option<ScheduleDefinition>,
}

fn schedule(definition: ScheduleDefinition) -> Schedule {
    let (every_secs, keep, calendar) = definition.request();
    Schedule { every_secs, keep, calendar }
}

fn service(scope: &Scope) -> Result<Arc<Volumes>> {
    Ok(scope.host.require()?)
}

struct VolumeKind;

#[stead_module::async_trait]
impl Resource for VolumeKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = view.rows(&VOLUMES)?.into_iter().map(|(name, volume)| {
            let definition = Definition {
                size: Size(volume.image.size),
                write_back: volume.write_back,
                store: volume.rbd.map(|rbd| rbd.store),
                snapshots: volume
                    .schedule
                    .map(|own| ScheduleDefinition::new(own.every_secs, own.keep, own.calendar)),
            };
            let mut item = Item::defined(name, definition);
            item.bytes = volume.image.allocated();
            item.created = Some((volume.id, volume.created));
            item
        });
        Ok(items.collect())
    }

    fn normalize(&self, mut definition: Value) -> Result<Value> {
        if let Some(snapshots) = definition.get_mut("snapshots") {
            *snapshots = ScheduleDefinition::normalize(snapshots.take())?;
        }
        normalize::<Definition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let wanted: Definition = change.wanted()?;
        check_size(wanted.size.0)?;

        if let Some(store) = &wanted.store
            && (plan.require("store", store)?["location"]["type"] != "ceph"
                || wanted.write_back
                || wanted.snapshots.is_some())
        {
            return Err(ApiError::invalid(
                "`store` must name a Ceph store, and rules out `write_back` and `snapshots`",
            ));
        }
        if let Some(snapshots) = wanted.snapshots {
            // Resolving the schedule validates it.
            schedule(snapshots).resolve(None, scope.host.context().now())?;
        }

        match change.current::<Definition>()? {
            Some(current) if current.size.0 > wanted.size.0 => Err(conflict(
                format!("shrinking it from {} would discard data", current.size),
                "use `stead volume resize --shrink`",
            )),
            Some(_) => change.require_unchanged(&["store"]),
            None => Ok(service(scope)?.check_new(&change.name).await?),
        }
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let wanted = change.wanted::<Definition>()?;
        let volumes = service(scope)?;
        let caller = &scope.caller;
        let name = &change.name;

        match change.current::<Definition>()? {
            None => volumes.create(caller, name, wanted.size.0, wanted.write_back, wanted.store).await?,
            Some(current) if current.size != wanted.size => {
                volumes.resize(caller, name, wanted.size.0, false).await?
            }
            Some(_) => {}
        }

        // A new volume already has every setting but its schedule.
        if !change.is_new() || wanted.snapshots.is_some() {
            volumes
                .configure(caller, name, Some(wanted.write_back), Some(wanted.snapshots.map(schedule)))
                .await?;
        }
        Ok(())
    }

    async fn check_delete(&self, scope: &Scope, name: &str, plan: &Plan) -> Result {
        let reservations = scope.host.registry().service::<crate::Reservations>();
        let user = reservations.map(|reservations| reservations.0(name)).transpose()?.flatten();

        // The user has the form `KIND NAME`. A workload that the same plan deletes does not count.
        let is_used = match user.as_deref().and_then(|user| user.split_once(' ')) {
            Some((kind, workload)) => !plan.changes(kind).any(|change| change == (workload, None)),
            None => scope.view().row(&VOLUMES, name)?.attachment.is_some(),
        };
        match is_used {
            true => Err(conflict(
                format!("it is in use by {}", user.as_deref().unwrap_or("a client")),
                "stop its user, or declare the volume",
            )),
            false => Ok(()),
        }
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        Ok(service(scope)?.delete(&scope.caller, name, true).await?)
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        for volume in [entry.name.as_str(), name] {
            service(scope)?.authorize_owners(&scope.caller, volume, true)?;
        }

        // The restore fails if another volume has taken the name meanwhile, which the next check reports.
        loop {
            service(scope)?.check_new(name).await?;
            if trash::restore(scope, entry, name, (name, 0)).await? {
                return Ok(());
            }
        }
    }

    async fn purge(&self, scope: &Scope, entry: &trash::Entry) -> Result {
        let trashed: Trashed = trash::contents(&scope.view().tables()?, entry)?;
        if let Some(rbd) = trashed.volume.rbd {
            // Mark the entry first, so that nobody restores a volume whose image is partly deleted.
            if !entry.purging {
                trash::purge(scope, entry, false).await?;
            }
            service(scope)?.remove_rbd(rbd).await?;
        }
        trash::purge(scope, entry, true).await
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let volumes = service(scope)?;
        let old = backup.view(scope).row(&VOLUMES, &item.name)?;
        old.require_blocks("backups")?;
        volumes.check_new(name).await?;

        let root = old.image.root.map(|root| root.cid);
        let mut transaction = scope.transaction();
        backup.copy(scope, Vec::from_iter(root)).await?;
        transaction.reuse(name, 0, root);
        transaction.append(name, &Created { image: old.image, write_back: old.write_back, rbd: None })?;

        if old.snapshots > 0 {
            backup.note(format!("the snapshots of volume/{} were not restored", item.name));
        }
        if old.schedule.is_some() {
            let caller = scope.caller.clone();
            let name = name.to_owned();
            backup.after_commit(Box::pin(async move {
                Ok(volumes.configure(&caller, &name, None, Some(old.schedule)).await?)
            }));
        }
        backup.stage(transaction).await
    }
}
