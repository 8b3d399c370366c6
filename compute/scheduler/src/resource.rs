//! Apps and virtual machines as resources.

use crate::hold::HOLDS;
use crate::service::SEAL;
use crate::state::{PAYLOADS, Payload, SUBJECT, Trashed, WORKLOADS, key, payload_key};
use crate::submit::{DEFAULT_TIMEOUT_SECS, Extras, admit};
use crate::{NO_NODE, Scheduler, Submission};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::loss::Warner;
use stead_module::resources::trash;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Retained, Scope, Stage, Value, View, conflict,
    decode, json, name_taken,
};
use stead_workload::{
    self as workload, Definition, Deployment, MountKind, Phase, Revision, Workload, database_of,
};
use tokio::time::Instant;

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(kind("app", workload::Kind::App))
        .declare(Warner("app", mount_warnings))
        .resource(kind("vm", workload::Kind::Vm))
        .sentences("{kind}/{name}", &[("deployed", "deployed {kind}/{name} ({revision.summary})")])
        .sentences(
            "{key}",
            &[
                ("rolled", "rolled out revision {revision} of {key}"),
                ("options-used", "~set the options of {key}"),
                ("move-used", "requested a move of {key}"),
                ("source-recorded", "~recorded the source of {key}"),
                ("source-sealed", "~recorded the source of {key}"),
                ("revision-rejected", "~updated the rollback target of {key}"),
                ("sign-in-carried", "kept the sign-in of service {service} for revision {revision} of {key}"),
                ("paths-used", "~routed paths to {key}"),
                ("gang-used", "~made {key} a gang"),
                ("scaled", "scaled service {service} of {key} to {replicas}"),
                ("stopping", "stopped service {service} of {key}"),
                ("update-begun", "took snapshot {snapshot.name} of the volumes of {key}"),
                ("restore-requested", "~requested the data of revision {snapshot.revision} for {key}"),
                (
                    "restored",
                    "restored the volumes of {key}, and kept their previous data as snapshot {saved.name}",
                ),
                ("planned?change.status.rollback", "rolled {key} back: {change.status.rollback}"),
                ("planned?change.status.phase=failed", "marked {key} as failed: {change.status.message}"),
                ("planned", "~updated the instances of {key}, which is {change.status.phase}"),
                ("updates-checked?error", "could not update {key}: {error}"),
                ("updates-checked?available", "found newer images for {key}: {available}"),
                ("updates-checked", "~checked {key} for updates"),
                ("database-used?app", "~connected app {app} to {key}"),
                ("database-used", "~accepted the first outside client of {key}"),
                ("volume-used", "~mounted volume {volume} in {key}"),
                ("hold-configured", "~changed whether {key} is held when it starts with empty data"),
                ("held", "closed {key} to everyone but administrators"),
                ("released", "released {key} to everyone"),
                ("removing", "deleted {key}"),
                ("deleted", "~finished removing {key}"),
            ],
        )
        .sentences("", &[("peers-changed", "~updated the overlay network")])
}

/// The time for a node to start a module that the same file enables.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const STOP_TIMEOUT: Duration = Duration::from_secs(300);

/// Compose may have substituted a password into any of these.
const SECRETS: &[&str] = &[
    "services.*.task.environment.*",
    "services.*.task.files.*.content",
    "services.*.task.command.*",
    "services.*.task.entrypoint.*",
    "services.*.task.health.command.*",
    "options.*.seeds.*.archive",
];

fn kind(name: &'static str, kind: workload::Kind) -> Kind {
    Kind::new(name, Stage::Consumer, Workloads(kind))
        .reversible()
        .actions(kind.module())
        .tables(&[("payloads", Retained::Live), ("removed-sources", Retained::Live)])
        .secrets(SECRETS)
}

fn service(scope: &Scope) -> Result<Arc<Scheduler>> {
    Ok(scope.host.require()?)
}

fn mount_warnings<'a>(scope: &'a Scope, change: &'a Change) -> BoxFuture<'a, Vec<String>> {
    let name = &change.name;
    let compare = async move {
        let scheduler = service(scope)?;
        let found = scheduler.compare(&scope.caller, name, change.wanted()?).await?;
        Ok::<_, ApiError>(found.problems())
    };
    Box::pin(async move {
        let failed = |error: ApiError| workload::Comparison::failed(&error.body.detail).problems();
        let lines = compare.await.unwrap_or_else(failed);
        lines.iter().map(|line| format!("app/{name}: {line}")).collect()
    })
}

/// The current revision with its decrypted tasks. Blocking.
pub fn deployed(view: &View, workload: &Workload) -> Result<(Revision, Payload, Deployment)> {
    let unreadable =
        || ApiError::internal(format!("cannot read the tasks of {} {}", workload.kind, workload.name));
    let revision = workload.current().ok_or_else(unreadable)?.clone();
    let payload = view.row(&PAYLOADS, &payload_key(&key(workload.kind, &workload.name), revision.number))?;
    let text = view.unseal(SEAL, &String::from_utf8_lossy(&view.read_blob(payload.tasks)?))?;
    let tasks = serde_json::from_str(&text).ok();
    let deployment = tasks.and_then(|tasks| crate::state::deployment(&revision, tasks));
    let mut deployment = deployment.ok_or_else(unreadable)?;
    let hold = view.tables()?.get(&HOLDS, key(workload.kind, &workload.name))?;
    deployment.hold = hold.is_some_and(|hold| hold.requested);
    Ok((revision, payload, deployment))
}

fn volumes(deployment: &Deployment) -> impl Iterator<Item = &workload::Mount> {
    deployment.services.values().flat_map(|one| one.task.mounts_of(MountKind::Volume))
}

/// Removes what a submission resolves: images, leases, hashes and the values of secrets.
fn declared(name: &str, mut deployment: Deployment) -> Deployment {
    deployment.clear_leases();
    crate::image_volumes::remove(name, &mut deployment);
    deployment.timeout_secs.get_or_insert(DEFAULT_TIMEOUT_SECS);
    for Definition { service, task } in deployment.services.values_mut() {
        service.hash.clear();
        task.images.clear();
        if task.machine.is_none() {
            service.needs.architectures.clear();
        }
        task.environment.retain(|variable, _| !task.secret_environment.contains_key(variable));
        task.files.iter_mut().filter(|file| file.secret.is_some()).for_each(|file| file.content.clear());
    }
    deployment
}

struct Workloads(workload::Kind);

impl Workloads {
    async fn submit(
        &self,
        scope: &Scope,
        change: &Change,
        deployment: Deployment,
        dry_run: bool,
    ) -> std::result::Result<bool, stead_module::Failure> {
        let submission = Submission {
            kind: self.0,
            name: change.name.clone(),
            deployment,
            dry_run,
            allow_unmounted: change.allow_unmounted,
            ..Submission::default()
        };
        let scheduler = scope.host.require::<Scheduler>()?;
        scheduler.submit(&scope.caller, submission).await
    }

    /// The name of a volume in a copy of its workload.
    fn volume_name(&self, volume: &str, original: &str, copy: &str) -> String {
        match self.0 {
            _ if original == copy => volume.to_owned(),
            workload::Kind::Vm => {
                let mut suffixes = workload::MachineVolume::ALL.iter().map(|one| one.suffix());
                let suffix = suffixes.find(|suffix| volume.ends_with(suffix));
                format!("vm-{copy}{}", suffix.unwrap_or_default())
            }
            _ => format!("{copy}.{}", volume.strip_prefix(&format!("{original}.")).unwrap_or(volume)),
        }
    }

    /// Keeps a copy from sharing data, devices, ports or host names with the original.
    fn separate(&self, deployment: &mut Deployment, original: &str, copy: &str, backup: &Restore) -> Result {
        for (name, Definition { service, task }) in &mut deployment.services {
            if service.pinned {
                return Err(conflict(
                    format!("service {name} writes to a host directory, which a copy would share"),
                    "restore its volumes one by one",
                ));
            }
            service
                .claims()
                .for_each(|claim| backup.note(format!("{}/{copy} does not take over {claim}", self.0)));
            (service.ports, service.routes) = Default::default();
            for lease in service.needs.leases.iter().filter(|lease| lease.excludes(lease)) {
                backup.note(format!("{}/{copy} does not take over device {}", self.0, lease.id));
                task.devices.retain(|_, source| *source != lease.source);
                task.options.leases.remove(lease);
                task.options.hardware.usb.remove(&lease.source);
            }
            for mount in task.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Volume) {
                mount.source = self.volume_name(&mount.source, original, copy);
            }
        }
        for options in deployment.services.values_mut().map(|one| &mut one.task.options) {
            for network in std::mem::take(&mut options.networks) {
                backup.note(format!("app/{copy} is not on the shared network {network}"));
            }
            if let Some(database) = &mut options.postgres {
                backup.note(format!(
                    "app/{copy} uses the database {copy}; restore postgres/{database} under that name"
                ));
                *database = copy.to_owned();
            }
            for mount in options.buckets.values_mut().filter(|mount| !mount.read_only) {
                mount.read_only = true;
                backup.note(format!("app/{copy} mounts bucket {} read-only", mount.bucket));
            }
            if let Some(bridge) = options.hardware.bridge.take() {
                backup.note(format!(
                    "vm/{copy} is not on the bridge {bridge}, where it would duplicate an address"
                ));
            }
        }
        workload::check_name(copy).and(deployment.normalize()).map_err(ApiError::invalid)
    }
}

#[stead_module::async_trait]
impl Resource for Workloads {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let own = view
            .rows(&WORKLOADS)?
            .into_iter()
            .filter(|(_, workload)| workload.kind == self.0 && workload.status.phase != Phase::Removing)
            .filter(|(_, workload)| crate::model_servers::model_of(&workload.name).is_none())
            .filter(|(_, workload)| database_of(&workload.name).is_none());
        let items = own.map(|(_, workload)| {
            let deployment = deployed(view, &workload)?.2;
            let mut item = Item::defined(workload.name.clone(), declared(&workload.name, deployment.clone()));
            item.manages = volumes(&deployment)
                .filter(|mount| !mount.external)
                .map(|mount| format!("volume/{}", mount.source))
                .collect();
            Ok(item)
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut deployment: Deployment = decode(&definition)?;
        deployment.normalize().map_err(ApiError::invalid)?;
        Ok(json!(declared("", deployment)))
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        workload::check_name(&change.name).map_err(ApiError::invalid)?;
        if self.0 == workload::Kind::Vm && !change.is_new() {
            return Err(conflict(
                "a virtual machine cannot be changed",
                "start or stop it to match, change it with `stead vm set`, or remove it with `stead vm rm`, which keeps its disk",
            ));
        }
        // The dry run must not look for secrets and volumes that the plan has yet to create.
        let mut deployment: Deployment = change.wanted()?;
        for Definition { task, .. } in deployment.services.values_mut() {
            let files = task.files.iter_mut().filter_map(|file| file.secret.take());
            for secret in std::mem::take(&mut task.secret_environment).into_values().chain(files) {
                plan.require("secret", &secret)?;
            }
            for mount in
                task.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Volume && mount.external)
            {
                plan.require("volume", &mount.source)?;
                mount.external = false;
            }
        }
        let enables_modules = plan.changes("settings").any(|(section, _)| section == "modules");
        match self.submit(scope, change, deployment, true).await {
            Err(failure) if failure.is(NO_NODE) && enables_modules => Ok(()),
            result => result.map(drop).map_err(crate::api::refusal),
        }
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let started = Instant::now();
        loop {
            match self.submit(scope, change, change.wanted()?, false).await {
                Err(failure) if failure.is(NO_NODE) && started.elapsed() < START_TIMEOUT => {
                    tokio::time::sleep(Duration::from_secs(1)).await
                }
                result => return result.map(drop).map_err(crate::api::refusal),
            }
        }
    }

    /// Waits until it has stopped, so that its volumes can follow.
    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        let (scheduler, deadline) = (service(scope)?, Instant::now() + STOP_TIMEOUT);
        scheduler.remove(&scope.caller, self.0, name).await?;
        loop {
            let snapshot = scheduler.snapshot()?;
            if snapshot.find(self.0, name).is_err() {
                return Ok(());
            }
            let changed = tokio::time::timeout_at(deadline, scheduler.changed(snapshot.revision)).await;
            changed.map_err(|_| conflict("it is still stopping", "repeat the command later"))?;
        }
    }

    fn trashed(&self, view: &View) -> Result<Vec<trash::Entry>> {
        let mut entries = trash::entries(&view.tables()?)?;
        entries.retain(|entry| database_of(&entry.name).is_none());
        Ok(entries)
    }

    async fn check_untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        if name != entry.name {
            return Err(ApiError::invalid(
                "an app or a virtual machine returns from the trash under its own name",
            )
            .next("omit --as, or restore only its volumes"));
        }
        let snapshot = service(scope)?.current().await?;
        let Trashed { workload, .. } = trash::contents(&scope.view().tables()?, entry)?;
        let revision = workload.current().ok_or_else(|| entry.gone())?;
        admit(&snapshot, &scope.caller, self.0, name, revision)?;
        service(scope)?.check_shared_hosts(&snapshot, &scope.caller, (self.0, name), revision)?;
        snapshot.find(self.0, name).map_or(Ok(()), |_| Err(name_taken(&entry.kind, name)))
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        loop {
            let revision = service(scope)?.current().await?.revision;
            self.check_untrash(scope, entry, name).await?;
            if trash::restore(scope, entry, name, (SUBJECT, revision)).await? {
                return Ok(());
            }
        }
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (scheduler, view, kind) = (service(scope)?, backup.view(scope), scope.kind("volume")?);
        let (mut revision, payload, mut deployment) = tokio::task::block_in_place(|| {
            deployed(&view, &view.row(&WORKLOADS, &key(self.0, &item.name))?)
        })?;
        let sources = BTreeSet::from_iter(volumes(&deployment).map(|mount| mount.source.clone()));
        if name != item.name {
            self.separate(&mut deployment, &item.name, name, backup)?;
        }
        for mount in deployment.services.values().flat_map(|one| one.task.mounts_of(MountKind::Bind)) {
            backup.note(format!("backups do not include the host path {}", mount.source));
        }
        revision.services =
            deployment.services.iter().map(|(name, one)| (name.clone(), one.service.clone())).collect();
        admit(&*scheduler.current().await?, &scope.caller, self.0, name, &revision)?;
        // A service that never started has no volume yet.
        for volume in view.list(&kind).await?.iter().filter(|volume| sources.contains(&volume.name)) {
            backup.prepare(scope, &kind, volume, &self.volume_name(&volume.name, &item.name, name)).await?;
        }
        // A copy has neither the host name nor the secrets that the source describes.
        let source = match name == item.name {
            true => tokio::task::block_in_place(|| crate::SourceChange::restored(&view, payload.source))?,
            false => crate::SourceChange::Services,
        };
        backup.copy(scope, payload.layers).await?;
        if scheduler.current().await?.find(self.0, name).is_ok() {
            return Err(name_taken(&self.0.to_string(), name));
        }
        let hold = tokio::task::block_in_place(|| -> Result<_> {
            Ok(view.tables()?.get(&HOLDS, key(self.0, &item.name))?)
        })?;
        let was_held = Some(hold.is_some_and(|hold| hold.since.is_some()));
        let revision = Revision { completed: false, ..revision };
        Ok(scheduler
            .commit(
                &scope.caller,
                self.0,
                name,
                revision,
                deployment,
                Extras {
                    preceding: &backup.take_events(),
                    source: Some(&source),
                    was_held,
                    ..Extras::default()
                },
            )
            .await?)
    }
}
