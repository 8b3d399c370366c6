//! Accepts a new revision: checks it, resolves its images and secrets, and commits it.

use crate::hold::HoldRequest;
use crate::image_origins::ImageOrigins;
use crate::service::{SEAL, Scheduler, Snapshot, check_access, check_not_removing, require_administrator};
use crate::sources::{Source, SourceChange};
use crate::state::{Deployed, Payload, Planned, Rolled, SUBJECT, key};
use crate::{NO_NODE, homes, image_volumes, invalid, managed, rollback};
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_accounts::Accounts;
use stead_images::Images;
use stead_module::api::StatusCode;
use stead_module::auth::Caller;
use stead_module::state::{Cid, StateError};
use stead_module::{Failure, codes};
use stead_volumes::Volumes;
use stead_workload::{
    BuildJob, Change, Definition, Deployment, Kind, MountKind, Node, Restart, Revision, Usage, Workload,
    check_name, database_app, place,
};

pub const DEFAULT_TIMEOUT_SECS: u64 = 300;
/// The lower networks hold the nodes' addresses.
pub const FIRST_NETWORK: u8 = 4;
const MAX_QUEUED: usize = 10;

/// A request to run a workload.
#[derive(Default)]
pub struct Submission {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// Its services.
    pub deployment: Deployment,
    /// Workloads with the same queue run one after another.
    pub queue: Option<String>,
    /// A description for lists. It defaults to the images.
    pub summary: Option<String>,
    /// Only check it, and fetch its images.
    pub dry_run: bool,
    /// Keeps the images that the deployment already has, and contacts no registry.
    pub keeps_images: bool,
    /// The source of an app.
    pub source: SourceChange,
    /// The revision that must still be current.
    pub replaces: Option<u32>,
    /// Accept it even if an app's data would lose its mount.
    pub allow_unmounted: bool,
}

/// Refuses a deployment with a service that would fit on no node, even if the nodes were idle.
pub fn check_fit(kind: Kind, deployment: &Deployment, nodes: &[Node]) -> Result<(), Failure> {
    let is_missing = |path: &str| {
        let mut offers = nodes.iter().filter_map(|node| node.offer(kind).ok());
        offers.any(|offer| !offer.paths.contains(path))
    };

    for (name, Definition { service, task }) in &deployment.services {
        let placement = place(kind, &service.needs, nodes, &Usage::default(), &[], None);
        let Err(mut reason) = placement else { continue };

        if let Some(path) = task.host_data().find(|path| kind == Kind::App && is_missing(path)) {
            reason += &format!(". Mount its disk, create it, or install with `--import {path}` for a volume");
        }
        let failure = Failure::new(NO_NODE, format!("cannot run {name}: {reason}"));
        if task.options.build.is_some() && is_missing(BuildJob::PROGRAM) {
            return Err(failure.next("run `apt install buildah` on a node that runs apps"));
        }
        return Err(failure);
    }
    Ok(())
}

/// Refuses a gang that would not fit even if the nodes were idle.
fn check_gang_fit(deployment: &Deployment, nodes: &[Node]) -> Result<(), Failure> {
    let (Some(gang), Some(one)) = (deployment.gang(), deployment.services.values().next()) else {
        return Ok(());
    };
    let placements = gang.place(&one.service, nodes, &Usage::default());
    placements.map(drop).map_err(|reason| {
        Failure::new(NO_NODE, format!("cannot run the gang, because even on idle nodes {reason}"))
            .next("use fewer or smaller tasks, or add nodes; see `stead compute nodes`")
    })
}

/// The number of the current revision, if `revision` equals it.
fn same_revision(snapshot: &Snapshot, kind: Kind, name: &str, revision: &Revision) -> Option<u32> {
    let current = snapshot.find(kind, name).ok()?.current()?;
    (current.services == revision.services && current.timeout_secs == revision.timeout_secs)
        .then_some(current.number)
}

/// The network of a new or updated workload, if the revision may be added.
pub fn admit(
    snapshot: &Snapshot,
    caller: &Caller,
    kind: Kind,
    name: &str,
    revision: &Revision,
) -> Result<u8, Failure> {
    snapshot.check_claims(kind, name, revision)?;
    if let Ok(workload) = snapshot.find(kind, name) {
        check_access(caller, workload).and(check_not_removing(workload))?;
        return match kind {
            Kind::App => rollback::check_data(&snapshot.data_of(kind, name), workload, revision)
                .map(|()| workload.network),
            // A new machine has one replica, so this changes a stopped one.
            Kind::Vm if revision.services.values().all(|service| service.replicas == 0) => {
                match workload.status.phase {
                    stead_workload::Phase::Stopped => Ok(workload.network),
                    _ => Err(Failure::new(codes::CONFLICT, format!("vm {name} is not stopped"))
                        .next(format!("run `stead vm stop {name}`"))),
                }
            }
            _ => Err(Failure::new(codes::CONFLICT, format!("{kind} {name} already exists"))
                .next("choose another name, or remove it first")),
        };
    }
    if revision.queue.is_some()
        && snapshot
            .active()
            .filter(|other| other.current().is_some_and(|other| other.queue == revision.queue))
            .count()
            >= MAX_QUEUED
    {
        return Err(Failure::new(codes::CONFLICT, format!("{MAX_QUEUED} runs are already waiting"))
            .next("try again later"));
    }
    let free =
        (FIRST_NETWORK..=u8::MAX).find(|network| !snapshot.active().any(|other| other.network == *network));
    free.ok_or_else(|| invalid("the limit of 252 active workloads is reached"))
}

/// Further events and preconditions for the commit of a revision.
#[derive(Clone, Copy, Default)]
pub struct Extras<'a> {
    /// Events of other modules.
    pub preceding: &'a [stead_log::Draft],
    /// The nodes of pinned services.
    pub homes: Option<&'a BTreeMap<String, String>>,
    /// The revision that must still be current, or 0 if the workload must not exist.
    pub replaces: Option<u32>,
    /// The revision that must still be current, with the same replicas.
    pub based_on: Option<&'a Revision>,
    /// The source of an app. By default, it keeps the current one.
    pub source: Option<&'a SourceChange>,
    /// For an app from a backup, whether it was held.
    pub was_held: Option<bool>,
}

/// The revision of a deployment whose hashes are filled in.
pub fn revision_of(deployment: &Deployment, summary: Option<String>, privileged: bool) -> Revision {
    let images = BTreeSet::from_iter(deployment.services.values().map(|one| one.task.image.as_str()));
    let services = deployment.services.iter();
    Revision {
        services: services.map(|(name, one)| (name.clone(), one.service.clone())).collect(),
        timeout_secs: deployment.timeout_secs.unwrap_or(DEFAULT_TIMEOUT_SECS),
        privileged,
        summary: format!("{:.200}", summary.unwrap_or_else(|| Vec::from_iter(images).join(", "))),
        ..Revision::default()
    }
}

impl Scheduler {
    pub(crate) async fn resolve_images(
        &self,
        caller: &Caller,
        deployment: &mut Deployment,
        kind: Kind,
        nodes: &[Node],
        origins: &ImageOrigins,
    ) -> Result<(), Failure> {
        let offers = nodes.iter().filter_map(|node| node.offer(kind).ok());
        let available = &BTreeSet::from_iter(offers.map(|offer| offer.architecture.clone()));
        for (name, Definition { service, task }) in &mut deployment.services {
            if task.options.build.is_some() || task.options.host_program.is_some() {
                continue;
            }
            let wanted =
                if service.needs.architectures.is_empty() { available } else { &service.needs.architectures };
            let images =
                self.host.require::<Images>()?.resolve(caller, &origins.qualify(&task.image), wanted).await;
            task.images = images.map_err(|failure| Failure {
                message: format!("service {name}: {}", failure.message),
                ..failure
            })?;
            service.needs.architectures = task.images.keys().cloned().collect();
        }
        check_fit(kind, deployment, nodes)
    }

    /// The value of one of the cluster's secrets, if the caller may read it.
    pub fn secret(&self, caller: &Caller, name: &str) -> Result<String, Failure> {
        let secret = self.host.require::<Accounts>()?.secret(caller, None, name);
        secret.map_err(|error| match error.status {
            StatusCode::NOT_FOUND => {
                invalid(format!("secret {name:?} does not exist")).next("create it with `stead secret set`")
            }
            _ => error.into(),
        })
    }

    /// Fills in the secrets, and checks that external volumes and buckets exist.
    async fn complete(&self, caller: &Caller, deployment: &mut Deployment) -> Result<(), Failure> {
        let secret = |name: &str| self.secret(caller, name);
        for Definition { task, .. } in deployment.services.values_mut() {
            for (variable, name) in &task.secret_environment {
                task.environment.insert(variable.clone(), secret(name)?);
            }
            for file in &mut task.files {
                file.content =
                    file.secret.as_deref().map_or(Ok(std::mem::take(&mut file.content)), secret)?;
            }
            for mount in &task.mounts {
                if mount.kind == MountKind::Volume
                    && mount.external
                    && !self.host.require::<Volumes>()?.exists(&mount.source).await?
                {
                    return Err(Failure::new(
                        stead_volumes::NOT_FOUND,
                        format!("the external volume {} does not exist", mount.source),
                    ));
                }
            }
            for mount in task.options.buckets.values() {
                let context = self.host.context();
                if !context
                    .views
                    .of(&context.tenant)
                    .names()
                    .and_then(|names| names.bucket(&mount.bucket))
                    .is_ok_and(|found| found.is_some())
                {
                    return Err(invalid(format!("bucket {:?} does not exist", mount.bucket))
                        .next("create it with `stead bucket create`"));
                }
            }
        }
        Ok(())
    }

    /// Fills in the hashes. A service that joins another's network is replaced with it.
    pub(crate) fn hash(&self, deployment: &mut Deployment) {
        let describe = |name: &str| deployment.services.get(name).map(Definition::hash_input);
        let hash = |(name, one): (&String, &Definition)| {
            let text = String::from_iter(
                [name.as_str()].into_iter().chain(one.service.network_owner()).filter_map(describe),
            );
            // Keyed, because the log is plain text and a task may hold a weak password.
            hex::encode(&self.host.context().secrets.sign("service hash", text.as_bytes())[..16])
        };
        let hashes = Vec::from_iter(deployment.services.iter().map(hash));
        deployment.services.values_mut().zip(hashes).for_each(|(one, hash)| one.service.hash = hash);
    }

    /// Adds volumes for the `VOLUME`s of an app's images. Each replica has its own directory in them.
    pub(crate) async fn add_image_volumes(
        &self,
        caller: &Caller,
        app: &str,
        deployment: &mut Deployment,
    ) -> Result<(), Failure> {
        let (state, images) = (self.current().await?, self.host.require::<Images>()?);
        let running =
            state.find(Kind::App, app).ok().and_then(Workload::current).map(|revision| &revision.services);
        for (name, one) in &mut deployment.services {
            let old = running.and_then(|services| services.get(name));
            // An earlier release left this data in the container, which an unchanged service must keep.
            let is_unchanged = old.is_some_and(|old| old.hash == one.service.hash);
            if is_unchanged {
                continue;
            }
            let mut paths = BTreeSet::new();
            for (architecture, image) in &one.task.images {
                let reference = format!("{}@{}", image.repository, image.digest);
                let found = images.inspect(caller, &reference, &[architecture.clone()].into()).await?;
                paths.extend(found.into_values().flat_map(|summary| summary.volumes));
            }
            image_volumes::add(app, name, one, paths);
        }
        deployment.normalize().map_err(invalid)?;
        self.hash(deployment);
        Ok(())
    }

    /// Creates a workload or updates an app. The route must have authorized the caller for this name.
    ///
    /// Returns whether it differs from the current revision.
    pub fn submit<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        submission: Submission,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        self.submit_importing(caller, submission, &[])
    }

    /// Also creates the volumes of these [imports](Self::import).
    pub(crate) fn submit_importing<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        submission: Submission,
        imports: &'a [String],
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(async move {
            let (creations, _contents) = self.take_imports(caller, &submission.name, imports).await?;
            let Submission {
                kind,
                name,
                mut deployment,
                queue,
                summary,
                dry_run,
                source,
                replaces,
                allow_unmounted,
                keeps_images,
            } = submission;
            let own = caller.undelegated();

            deployment.clear_leases();
            managed::refuse(&name)?;
            source.check(caller)?;
            check_name(&name).and(deployment.normalize()).map_err(invalid)?;
            if deployment.services.values().any(|one| {
                (kind.is_batch() && one.task.restart == Restart::Always)
                    || one.task.machine.is_some() != (kind == Kind::Vm)
            }) {
                return Err(invalid("a job cannot always restart, and only a virtual machine has `machine`"));
            }
            crate::bypass::check(&deployment)?;
            if kind != Kind::Job && deployment.gang().is_some() {
                return Err(invalid("only a job can be a gang"));
            }
            let privilege = match kind {
                Kind::App => deployment.privilege(&name),
                Kind::Vm => deployment.privileged_option(),
                // A job owns no volumes.
                _ => deployment.privilege(""),
            };
            privilege.iter().try_for_each(|reason| require_administrator(caller, reason))?;
            let usbip_problems = self.lease_devices(kind, &name, &mut deployment, &BTreeSet::new()).await?;
            let nodes = self.survey(homes::probes(&deployment)).await.nodes;
            check_fit(kind, &deployment, &nodes).map_err(|mut failure| {
                if !usbip_problems.is_empty() {
                    failure.message += &format!(". USB/IP is unavailable: {}", usbip_problems.join("; "));
                }
                failure
            })?;
            check_gang_fit(&deployment, &nodes)?;
            if kind.module() == "apps" && !keeps_images {
                let origins = self.image_origins(kind, &name).await?;
                self.resolve_images(&own, &mut deployment, kind, &nodes, &origins).await?;
            }
            self.complete(&own, &mut deployment).await?;
            if kind == Kind::App && !allow_unmounted {
                self.check_mounts(caller, &name, &deployment).await?;
            }
            self.hash(&mut deployment);
            if kind == Kind::App {
                self.add_image_volumes(&own, &name, &mut deployment).await?;
                self.lease_replaced(&name, &mut deployment).await?;
            }
            let revision = Revision { queue, ..revision_of(&deployment, summary, privilege.is_some()) };
            let snapshot = self.current().await?;
            admit(&snapshot, caller, kind, &name, &revision)?;
            self.check_shared_hosts(&snapshot, caller, (kind, &name), &revision)?;
            let is_new = same_revision(&snapshot, kind, &name, &revision).is_none();
            self.provide_databases(&own, &deployment, dry_run).await?;
            if !dry_run {
                let homes = self.choose_homes(&snapshot, &name, &deployment, &nodes);
                let extras = Extras {
                    preceding: &creations,
                    source: Some(&source),
                    replaces,
                    homes: Some(&homes).filter(|homes| !homes.is_empty()),
                    ..Extras::default()
                };
                self.commit(caller, kind, &name, revision, deployment, extras).await?;
            }
            Ok(is_new)
        })
    }

    pub(crate) async fn commit(
        &self,
        caller: &Caller,
        kind: Kind,
        name: &str,
        revision: Revision,
        deployment: Deployment,
        Extras { preceding, homes, replaces, was_held, based_on, source }: Extras<'_>,
    ) -> Result<(), Failure> {
        let context = self.host.context();
        let gang = deployment.gang().cloned();
        let hold = HoldRequest::new(&deployment, was_held);
        let networks = deployment.options().map(|(name, options)| {
            let own = options.app_networks.iter().map(|network| format!("/{network}"));
            let database = options.postgres.as_deref().map(database_app);
            (name.clone(), BTreeSet::from_iter(own.chain(options.networks.clone()).chain(database)))
        });
        let networks = BTreeMap::from_iter(networks.filter(|(_, networks)| !networks.is_empty()));
        let tasks = BTreeMap::from_iter(deployment.services.into_iter().map(|(name, one)| (name, one.task)));
        let exposed = tasks.iter().filter(|(_, task)| task.host_network || !task.options.networks.is_empty());
        let exposed = BTreeSet::from_iter(exposed.map(|(name, _)| name.clone()));
        let layers = tasks.values().flat_map(|task| task.images.values()).flat_map(|image| &image.layers);
        let layers =
            Vec::from_iter(layers.filter_map(|layer| layer.cid.parse::<Cid>().ok()).collect::<BTreeSet<_>>());
        let sealed = context.secrets.seal(SEAL, &serde_json::json!(tasks).to_string(), &context.rng);
        loop {
            let (snapshot, mut transaction) = (self.current().await?, self.host.state().transaction(caller));
            let network = admit(&snapshot, caller, kind, name, &revision)?;
            self.check_shared_hosts(&snapshot, caller, (kind, name), &revision)?;
            let current = snapshot.find(kind, name).map_or(0, |workload| workload.status.current);
            let latest = snapshot.find(kind, name).ok().and_then(Workload::current);
            let has_changed = based_on.is_some() && based_on != latest;
            if has_changed || replaces.is_some_and(|expected| expected != current) {
                return Err(Failure::new(codes::CONFLICT, "another change came first").next("try again"));
            }
            transaction.attach(preceding.iter().cloned());
            // The layers were resolved moments ago, and image GC removes nothing within its grace period.
            transaction.reuse(SUBJECT, snapshot.revision, layers.iter().copied());
            match same_revision(&snapshot, kind, name, &revision) {
                Some(number) => {
                    transaction.append(SUBJECT, &Rolled { key: key(kind, name), revision: number })?
                }
                None => {
                    let payload = Payload {
                        tasks: transaction.put_blob(sealed.as_bytes()).await?,
                        layers: layers.clone(),
                        networks: networks.clone(),
                        exposed: exposed.clone(),
                        gang: gang.clone(),
                        source: Source::default(),
                        is_rejected: false,
                    };
                    transaction.append(
                        SUBJECT,
                        &Deployed {
                            kind,
                            name: name.to_owned(),
                            network,
                            revision: revision.clone(),
                            payload,
                        },
                    )?;
                }
            }
            if kind == Kind::App {
                let app = snapshot.find(kind, name).ok();
                let last = app.and_then(|app| app.revisions.last()).map_or(0, |last| last.number);
                let number = same_revision(&snapshot, kind, name, &revision).unwrap_or(last + 1);
                let source = source.unwrap_or(&SourceChange::Unchanged);
                self.stage_source(&mut transaction, caller, &snapshot, name, number, source).await?;
                if let Some(app) = app {
                    self.stage_rejections(&mut transaction, app, number)?;
                    self.protect_stable_revision(&mut transaction, &snapshot, app, &revision)?;
                }
            }
            if let Some(homes) = homes.filter(|_| kind == Kind::App) {
                let mut workload = snapshot.find(kind, name).cloned().unwrap_or_default();
                match same_revision(&snapshot, kind, name, &revision) {
                    Some(number) => workload.roll_to(number),
                    None => workload.deploy(revision.clone()),
                }
                workload.status.affinity.homes.extend(homes.clone());
                let change = Change { status: workload.status, ..Change::default() };
                transaction.append(SUBJECT, &Planned { key: key(kind, name), change })?;
            }
            self.append_hold(&snapshot, (kind, name), &revision, &hold, &mut transaction)?;
            match transaction.commit().await {
                // The preceding events may be the cause, which another attempt would not fix.
                Err(StateError::Conflict) if self.current().await?.revision != snapshot.revision => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }
}
