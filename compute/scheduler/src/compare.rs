//! Finds the data that an update would unmount, and refuses it. It reads the images' manifests, and changes no app.

use crate::agent::seeds;
use crate::api::{Name, Reply, Scope, refusal};
use crate::image_origins::ImageOrigins;
use crate::service::check_access;
use crate::{Scheduler, image_volumes};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stead_images::{Images, Summary};
use stead_module::api::{Extension, Json, JsonBody, State};
use stead_module::auth::Caller;
use stead_module::{Failure, codes};
use stead_volumes::Volumes;
use stead_workload::{Comparison, Unmounted, settings, unmounted};
use stead_workload::{Definition, Deployment, Kind, Mount, VolumeOrigin};

pub(crate) async fn compare(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    name: Name,
    JsonBody(new): JsonBody<Deployment>,
) -> Reply<Comparison> {
    let comparison = scope.scheduler()?.compare(&caller, &name.0, new).await;
    comparison.map(Json).map_err(refusal)
}

/// Refuses a change in which data would lose its mount, or whose comparison is incomplete.
pub(crate) fn require_mounts(comparison: &Comparison) -> Result<(), Failure> {
    let problems = comparison.problems();
    if problems.is_empty() {
        return Ok(());
    }

    let verb = if comparison.unmounted.is_empty() { "may" } else { "would" };
    let message = format!("data {verb} lose its mount: {}", problems.join("; "));
    Err(Failure::new(codes::CONFLICT, message).next(
        "the app is unchanged; to continue anyway, add --yes, or `allow_unmounted` in a request or a pipeline",
    ))
}

fn volumes_of(variants: BTreeMap<String, Summary>) -> BTreeSet<String> {
    variants.into_values().flat_map(|one| one.volumes).collect()
}

/// See [`Comparison::changed_files`]. Blocking.
fn changed_files(old: &Deployment, new: &Deployment) -> std::io::Result<BTreeSet<String>> {
    let mut changed = BTreeSet::new();
    for (service, options) in new.options() {
        for (target, seed) in &options.seeds {
            let old = old.services.get(service);
            if let Some(previous) = old.and_then(|old| old.task.options.seeds.get(target)) {
                let target = Path::new(target);
                let different = &seeds::files(previous, target)? ^ &seeds::files(seed, target)?;
                changed.extend(different.iter().map(|(path, _)| format!("{service}:{path}")));
            }
        }
    }
    Ok(changed)
}

impl Scheduler {
    /// Applies [`require_mounts`] to a deployment whose images and secrets are resolved.
    pub(crate) async fn check_mounts(
        &self,
        caller: &Caller,
        app: &str,
        new: &Deployment,
    ) -> Result<(), Failure> {
        // Consent cannot overcome a lack of access, so that keeps its own error.
        if let Ok(workload) = self.current().await?.find(Kind::App, app) {
            check_access(caller, workload)?;
        }

        let comparison = Box::pin(self.compare(caller, app, new.clone())).await;
        require_mounts(&comparison.unwrap_or_else(|failure| Comparison::failed(&failure.message)))
    }

    /// Without services, `new` means the current revision with the latest images of its tags.
    pub(crate) async fn compare(
        &self,
        caller: &Caller,
        app: &str,
        mut new: Deployment,
    ) -> Result<Comparison, Failure> {
        let state = self.current().await?;
        let mut comparison = Comparison::default();
        let is_refresh = new.services.is_empty();
        if !is_refresh {
            new.normalize().map_err(crate::invalid)?;
        }
        let workload = match state.find(Kind::App, app) {
            Err(_) if !is_refresh => return self.compare_with_removed(app, &new),
            found => found?,
        };
        check_access(caller, workload)?;
        let old = self.deployment(workload).await?;
        if is_refresh {
            new = old.clone();
            image_volumes::remove(app, &mut new);
        }
        self.hash(&mut new);

        let origins = ImageOrigins::of(&old);
        let images = self.host.require::<Images>()?;
        let caller = &caller.undelegated();
        let is_from_image = |mount: &Mount| VolumeOrigin::Image.matches(app, &mount.source);
        for (name, one) in &mut new.services {
            let Some(Definition { service, task }) = old.services.get(name) else {
                continue;
            };
            let Some(image) = task.images.values().next() else {
                continue;
            };
            let wanted = &service.needs.architectures;
            let mut latest = origins.qualify(&one.task.image);
            let previous = format!("{}@{}", image.repository, image.digest);
            // The tag may have moved since the caller resolved it.
            if !is_refresh && let Some(resolved) = one.task.images.values().next() {
                latest = format!("{}@{}", resolved.repository, resolved.digest);
            }
            if latest.is_empty() {
                comparison.unchecked.push(format!("{name} is not built yet"));
                latest.clone_from(&previous);
            }
            let current = images.current_image(caller, &latest).await;
            // Like a submission, this falls back to the cached image.
            let reference = current.as_ref().unwrap_or(&latest);
            let found = images.inspect(caller, reference, wanted).await;
            let mut problem = current.err().or(found.as_ref().err().cloned());
            let kept = task.mounts.iter().filter(|mount| is_from_image(mount));
            let paths = found.map_or(kept.map(|mount| mount.target.clone()).collect(), volumes_of);
            image_volumes::add(app, name, one, paths.clone());
            // The hash is final only once the images are resolved.
            let is_replaced = !is_refresh && !one.task.images.is_empty() && one.service.hash != service.hash;
            let mounts = &mut one.task.mounts;
            // If a `VOLUME` has moved, the image ignores the mount that the file has at the old path.
            let is_added = |own: &Mount| is_from_image(own) && !task.mounts.contains(own);
            if mounts.iter().any(is_added) {
                let found = images.inspect(caller, &previous, wanted).await;
                problem = problem.or(found.as_ref().err().cloned());
                let declared = found.map(volumes_of).unwrap_or_default();
                if is_replaced {
                    let lost = image_volumes::without_volume(app, name, task, declared.clone());
                    comparison.unmounted.extend(lost.iter().map(|path| Unmounted {
                        source: "writable layer".to_owned(),
                        message: format!(
                            "service {name} loses its files at {path}, which have no volume yet"
                        ),
                    }));
                }
                for path in &declared - &paths {
                    mounts.retain(|own| is_from_image(own) || Path::new(&own.target) != Path::new(&path));
                }
            }
            let problem = problem.map(|why| format!("cannot check the image of {name}: {}", why.message));
            comparison.unchecked.extend(problem);
        }
        comparison.unmounted.extend(unmounted(app, &old, &new));
        let new_settings = settings(&new);
        let mut changed = settings(&old);
        changed.retain(|name, value| new_settings.get(name) != Some(&*value));
        comparison.changed_settings = Some(changed.into_keys().collect());
        match stead_runtime::blocking(move || changed_files(&old, &new)).await {
            Ok(files) => comparison.changed_files = files,
            Err(error) => comparison.unchecked.push(format!("cannot read a seed: {error}")),
        }
        Ok(comparison)
    }

    /// A removed app has no revision, so only the names of its volumes can be compared.
    fn compare_with_removed(&self, app: &str, new: &Deployment) -> Result<Comparison, Failure> {
        let mut comparison = Comparison::default();
        let volumes = self.host.require::<Volumes>()?;
        for volume in volumes.names_with_prefix(&format!("{app}."))? {
            let is_used = new.services.iter().any(|(name, one)| {
                one.service.volumes.contains(&volume) || VolumeOrigin::Image.is_below(app, name, &volume)
            });
            if !is_used && !VolumeOrigin::Copy.matches(app, &volume) {
                let source = format!("volume {volume}");
                let message = format!("no service uses the existing {source}");
                comparison.unmounted.push(Unmounted { source, message });
            }
        }
        Ok(comparison)
    }
}
