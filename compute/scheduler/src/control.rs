//! The daily operations on an app: stopping, starting, restarting, one-off commands and image updates.

use crate::image_origins::ImageOrigins;
use crate::service::{check_access, check_not_removing, no_such_service};
use crate::state::{Planned, SUBJECT, Scaled, Stopping, key, stopped_key};
use crate::{NO_NODE, Scheduler, Submission, image_volumes};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_images::Images;
use stead_module::auth::Caller;
use stead_module::{Failure, codes};
use stead_workload::{Change, Deployment, Instance, Kind, Phase, Service, Workload, plan_one_off};

const MAX_ONE_OFFS: usize = 10;

/// A change to the running state of services.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AppControl")]
pub enum Control {
    /// Stops them, and remembers their replicas.
    Stop,
    /// Starts those that are stopped or have exited.
    Start,
    /// Replaces their instances, and keeps their writable layers.
    Restart,
    /// Replaces their instances, and discards their writable layers.
    Recreate,
}

/// The deployed image of a service, the one that its name means now, and its newer versions.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImageStatus {
    /// The service.
    pub service: String,
    /// The image's name.
    pub image: String,
    /// The digest that runs.
    pub deployed: String,
    /// The digest that an update would deploy. Null if the check has failed.
    pub available: Option<String>,
    /// Whether they differ for any architecture.
    pub outdated: bool,
    /// Why the check has failed.
    pub error: Option<String>,
    /// The highest newer tag of the same major version, and the highest of all.
    #[serde(default)]
    pub newer_tags: Vec<String>,
    /// Why the tags could not be listed.
    pub tags_error: Option<String>,
}

/// The named services, or all of them.
pub fn select<'a>(
    workload: &'a Workload,
    names: &[String],
) -> Result<Vec<(&'a String, &'a Service)>, Failure> {
    check_not_removing(workload)?;
    match names.iter().find(|name| !workload.services().any(|(known, _)| known == *name)) {
        Some(unknown) => Err(no_such_service(workload, unknown)),
        None => {
            Ok(workload.services().filter(|(name, _)| names.is_empty() || names.contains(name)).collect())
        }
    }
}

impl Scheduler {
    pub(crate) async fn control(
        &self,
        caller: &Caller,
        name: &str,
        control: Control,
        services: &[String],
    ) -> Result<(), Failure> {
        if !matches!(control, Control::Stop) {
            let state = self.current().await?;
            let app = state.find(Kind::App, name)?;
            for (_, service) in select(app, services)? {
                for volume in &service.volumes {
                    self.require_not_deleted(app, volume).await?;
                }
            }
        }

        let change = self.change(caller, Kind::App, name, |state, workload, transaction| {
            let (data, key, selected) =
                (state.data_of(Kind::App, name), key(Kind::App, name), select(workload, services)?);
            if matches!(control, Control::Restart | Control::Recreate) {
                let is_selected = |one: &&Instance| {
                    one.is_live()
                        && !one.is_one_off()
                        && selected.iter().any(|(name, _)| **name == one.service)
                };
                let stop = |one: &Instance| Instance { stopping: true, ready: false, ..one.clone() };
                let put = workload.instances.iter().filter(is_selected).map(stop).collect();
                // Right after an upgrade, the coordinator may not have recorded the layers yet.
                let status = self
                    .with_layers(workload, None)
                    .map_or_else(|| workload.status.clone(), |first| first.status);
                let mut change = Change { put, remove: Vec::new(), status };
                if matches!(control, Control::Recreate) {
                    change
                        .status
                        .layers
                        .retain(|layer| selected.iter().all(|(name, _)| **name != layer.service));
                }
                transaction.append(SUBJECT, &Planned { key: key.clone(), change })?;
            }
            let remembered =
                |service: &str| data.stopped.get(&stopped_key(workload.status.current, service)).copied();
            // A service that was deployed without replicas starts only if it is named, or if nothing else would.
            let starts_any = !services.is_empty()
                || selected.iter().all(|(name, own)| own.replicas == 0 && remembered(name).is_none());
            for (service, Service { replicas, .. }) in selected {
                let (key, service) = (key.clone(), service.clone());
                let replicas = match (control, *replicas) {
                    (Control::Stop, 0) => 0,
                    (Control::Stop, _) => {
                        transaction
                            .append(SUBJECT, &Stopping { key: key.clone(), service: service.clone() })?;
                        0
                    }
                    (_, 0) => remembered(&service).unwrap_or(starts_any.into()),
                    (_, replicas) => replicas,
                };
                transaction.append(SUBJECT, &Scaled { key, service, replicas })?;
            }
            Ok(())
        });
        change.await
    }

    /// Places an instance that waits for one command, and returns its label.
    pub(crate) async fn add_one_off(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        service: &str,
    ) -> Result<String, Failure> {
        crate::managed::refuse(name)?;
        let probes = self.current().await?.probes();
        let (nodes, label) = (self.survey(probes).await.nodes, Mutex::new(String::new()));
        let change = self.change(caller, Kind::App, name, |state, workload, transaction| {
            let (selected, data) = (select(workload, &[service.to_owned()])?, state.data_of(Kind::App, name));
            let is_full = workload.instances.iter().filter(|one| one.is_one_off()).count() >= MAX_ONE_OFFS;
            if is_full || data.restore.is_some() || data.needs_snapshot(workload) {
                let message = format!(
                    "app {name} is taking or restoring a snapshot, or already runs {MAX_ONE_OFFS} commands"
                );
                return Err(Failure::new(codes::CONFLICT, message).next("try again later"));
            }
            for (service, settings) in selected {
                let change =
                    plan_one_off(workload, &nodes, &state.usage_besides(workload), service, settings)
                        .map_err(|reason| Failure::new(NO_NODE, format!("cannot run {service}: {reason}")))?;
                *label.lock() = change.put.iter().map(Instance::label).collect();
                transaction.append(SUBJECT, &Planned { key: key(Kind::App, name), change })?;
            }
            Ok(())
        });
        change.await.map(|()| label.into_inner())
    }

    /// Compares the deployed images with those that their names mean now. It downloads no layers.
    pub(crate) async fn image_reports(
        &self,
        caller: &Caller,
        workload: &Workload,
    ) -> Result<Vec<ImageStatus>, Failure> {
        let (images, mut statuses) = (self.host.require::<Images>()?, Vec::new());
        let deployment = self.deployment(workload).await?;
        let origins = ImageOrigins::of(&deployment);
        let mut services = deployment.services;
        services.retain(|_, one| !one.task.images.is_empty());
        let mut listings = Default::default();
        for (service, one) in services {
            let reference = origins.qualify(&one.task.image);
            let wanted = &one.service.needs.architectures;
            let mut latest = match images.current_image(caller, &reference).await {
                Ok(current) => images.inspect(caller, &current, wanted).await,
                Err(failure) => Err(failure),
            };
            if let Ok(found) = &latest
                && let Some(missing) = wanted.iter().find(|key| !found.contains_key(*key))
            {
                latest = Err(crate::invalid(format!("the tag has no image for {missing}")));
            }
            let available =
                |architecture: &String| Some(latest.as_ref().ok()?.get(architecture)?.digest.clone());
            let mut pairs = one
                .task
                .images
                .iter()
                .map(|(architecture, image)| (image.digest.clone(), available(architecture)));
            let changed = pairs
                .clone()
                .find(|(deployed, available)| available.as_ref().is_some_and(|digest| digest != deployed));
            let (outdated, (deployed, available)) =
                (changed.is_some(), changed.or(pairs.next()).unwrap_or_default());
            let tags = images.newer_tags(caller, &reference, &mut listings).await;
            statuses.push(ImageStatus {
                service,
                deployed,
                available,
                outdated,
                error: latest.as_ref().err().map(|failure| failure.message.clone()),
                image: one.task.image.clone(),
                tags_error: tags.as_ref().err().map(|failure| failure.message.clone()),
                newer_tags: tags.unwrap_or_default(),
            });
        }
        Ok(statuses)
    }

    /// Asks each image's registry for its tag, because a submission alone would fall back to the cache.
    async fn check_registries(
        &self,
        caller: &Caller,
        app: &str,
        deployment: &Deployment,
    ) -> Result<(), Failure> {
        let images = self.host.require::<Images>()?;
        let origins = ImageOrigins::of(deployment);

        for (service, one) in deployment.services.iter().filter(|(_, one)| !one.task.images.is_empty()) {
            if let Err(failure) = images.current_image(caller, &origins.qualify(&one.task.image)).await {
                let message = format!("cannot check the image of service {service}: {}", failure.message);
                let next =
                    format!("{}; or keep the images with `stead app update {app} --no-pull`", failure.next);
                return Err(Failure { message, ..failure }.next(next));
            }
        }
        Ok(())
    }

    /// Submits the current revision again, with the current secrets and, unless `keeps_images` is set, images.
    pub(crate) async fn refresh(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        allow_unmounted: bool,
        keeps_images: bool,
    ) -> Result<bool, Failure> {
        let state = self.current().await?;
        let workload = state.find(Kind::App, name)?;
        check_access(caller, workload)?;
        if workload.status.phase == Phase::Stopped && workload.instances.is_empty() {
            return Err(Failure::new(codes::CONFLICT, format!("app {name} is stopped"))
                .next(format!("run `stead app start {name}` first")));
        }
        let mut deployment = self.deployment(workload).await?;
        if !keeps_images {
            self.check_registries(&caller.undelegated(), name, &deployment).await?;
            image_volumes::remove(name, &mut deployment);
        }

        let submission = Submission {
            kind: Kind::App,
            name: name.to_owned(),
            deployment,
            allow_unmounted,
            keeps_images,
            source: crate::SourceChange::Unchanged,
            replaces: Some(workload.status.current),
            ..Submission::default()
        };
        self.submit(caller, submission).await
    }
}
