//! Deploys an app's new images unattended. Its secrets stay, because no user authorizes reading them again.

use crate::image_origins::ImageOrigins;
use crate::submit::{Extras, revision_of};
use crate::{FAILED, Scheduler, homes, image_volumes};
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_workload::{Deployment, Kind, Phase, Workload};
use tokio::time::timeout;

/// A rollout that takes this long no longer delays the other apps.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(3600);

fn failure(message: impl Into<String>) -> Failure {
    Failure::new(FAILED, message)
}

/// The digests of a service's images.
fn digests<'a>(deployment: &'a Deployment, service: &str) -> Option<Vec<&'a String>> {
    let images = deployment.services.get(service)?.task.images.values();
    Some(images.map(|image| &image.digest).collect())
}

/// Whether `next` has every new image of a revision that a rollback has left.
async fn repeats(scheduler: &Scheduler, app: &Workload, next: &Deployment) -> Result<bool, Failure> {
    let current = scheduler.deployment(app).await?;
    let mut left = scheduler.rejected_revisions(app)?;
    left.extend(app.revisions_skipped_by(u32::MAX));

    for number in left {
        let old = scheduler.deployment_at(app, number).await?;
        let mut changed =
            Vec::from_iter(old.services.keys().filter(|name| current.services.contains_key(*name)));
        changed.retain(|name| digests(&old, name) != digests(&current, name));
        if !changed.is_empty() && changed.iter().all(|name| digests(&old, name) == digests(next, name)) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn update(scheduler: &Arc<Scheduler>, app: &Workload) -> Result<(), Failure> {
    let system = &scheduler.system;
    let name = &app.name;
    let is_running = app.status.phase == Phase::Running && app.services().all(|(_, one)| one.replicas > 0);
    let Some(current) = app.current().filter(|_| is_running) else {
        return Err(failure("a service is stopped or not ready"));
    };
    let mut next = scheduler.deployment(app).await?;
    let origins = ImageOrigins::of(&next);
    let nodes = scheduler.survey(homes::probes(&next)).await.nodes;
    image_volumes::remove(name, &mut next);
    scheduler.resolve_images(system, &mut next, Kind::App, &nodes, &origins).await?;
    let comparison = scheduler.compare(system, name, next.clone()).await?;
    scheduler.hash(&mut next);
    scheduler.add_image_volumes(system, name, &mut next).await?;

    let revision = revision_of(&next, None, current.privileged);
    if repeats(scheduler, app, &next).await? {
        return Err(failure("an update to these images was rolled back"));
    }
    crate::compare::require_mounts(&comparison)?;
    // A user may have stopped, changed or removed the app during the pull.
    let extras = Extras { based_on: Some(current), ..Extras::default() };
    scheduler.commit(system, Kind::App, name, revision, next, extras).await?;
    let rollout = timeout(ROLLOUT_TIMEOUT, wait_for_rollout(scheduler, name)).await;
    rollout.map_err(|_| failure("the rollout has not finished within an hour"))?
}

async fn wait_for_rollout(scheduler: &Scheduler, name: &str) -> Result<(), Failure> {
    loop {
        let state = scheduler.current().await?;
        let status = &state.find(Kind::App, name)?.status;
        match (status.phase, &status.rollback) {
            (Phase::Pending, _) => scheduler.changed(state.revision).await,
            (_, Some(reason)) => return Err(failure(format!("rolled back, because {reason}"))),
            (Phase::Failed, _) => return Err(failure(&status.message)),
            _ => return Ok(()),
        }
    }
}
