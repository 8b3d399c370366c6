//! Deploys an app's new images unattended. Its secrets stay, because no user authorizes reading them again.

use crate::image_origins::ImageOrigins;
use crate::submit::{Extras, revision_of};
use crate::{FAILED, Scheduler, homes, image_volumes};
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_workload::{Kind, Phase, Revision, Workload};
use tokio::time::timeout;

/// A rollout that takes this long no longer delays the other apps.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(3600);

fn failure(message: impl Into<String>) -> Failure {
    Failure::new(FAILED, message)
}

/// Whether `next` has every change of a later revision, from which the app has returned to `current`.
fn repeats(rolled_back: &Revision, current: &Revision, next: &Revision) -> bool {
    let hash = |revision: &Revision, name: &str| Some(revision.services.get(name)?.hash.clone());
    let mut changed = Vec::from_iter(rolled_back.services.keys());
    changed.retain(|name| hash(rolled_back, name) != hash(current, name));
    rolled_back.number > current.number
        && !changed.is_empty()
        && changed.iter().all(|name| hash(rolled_back, name) == hash(next, name))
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
    if app.revisions.iter().any(|old| repeats(old, current, &revision)) {
        return Err(failure("an update to these images was rolled back"));
    }
    let unmounted = comparison.unmounted.first().map(|one| &one.message);
    if let Some(problem) = unmounted.or(comparison.unchecked.first()) {
        return Err(failure(problem));
    }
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
