//! The leader's loop that removes idle and outdated servers.
//!
//! It asks each server's node for its activity, so requests write nothing to the log.

use crate::server;
use crate::service::{Models, Result};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_scheduler::model_servers::model_of;
use stead_workload::{Phase, Workload};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// While a model waits for memory or a GPU, the others stop after this idle time.
const IDLE_UNDER_PRESSURE: Duration = Duration::from_secs(2);
/// A server is kept at least this long while no node runs it, or its node does not respond.
const MIN_UNPLACED: Duration = Duration::from_secs(30);

stead_module::requests! {
    /// Closes an instance if it has been idle for this long, and returns whether it has.
    ModelRetire { instance: String, idle: Duration } -> bool;
}

pub fn start(models: &Arc<Models>) {
    models.host.handle(models, |this, ModelRetire { instance, idle }| async move {
        Ok(this.activity.retire(&instance, idle))
    });
    let this = models.clone();
    models.host.spawn_on_leader("idle models", move || run(this.clone()));
}

async fn run(models: Arc<Models>) {
    // By app id, the last time that it was known to be in use.
    let mut used = HashMap::new();
    loop {
        let Ok(snapshot) = models.scheduler.snapshot() else {
            tokio::time::sleep(REQUEST_TIMEOUT).await;
            continue;
        };
        let is_server =
            |app: &&Workload| model_of(&app.name).is_some() && app.status.phase != Phase::Removing;
        let servers = Vec::from_iter(snapshot.active().filter(is_server));
        used.retain(|id, _| servers.iter().any(|server| server.id == *id));
        if servers.is_empty() {
            models.scheduler.changed(snapshot.revision).await;
        }
        let is_waiting =
            |server: &&Workload| server.instances.is_empty() && !server.status.message.is_empty();
        let has_pressure = servers.iter().any(is_waiting);
        for server in servers {
            let used = used.entry(server.id).or_insert_with(Instant::now);
            if let Err(error) = check(&models, server, used, has_pressure).await {
                tracing::warn!(app = server.name, %error, "cannot stop a model's server");
            }
        }
        sleep(POLL).await;
    }
}

/// Removes a server unless it is current and in use.
async fn check(models: &Models, server: &Workload, used: &mut Instant, has_pressure: bool) -> Result {
    let name = model_of(&server.name).unwrap_or_default();
    let (model, _) = models.lookup(name)?;
    if let Some(model) = model.filter(|model| server::is_current(server, name, model)) {
        let idle = Duration::from_secs(model.settings.idle_secs);
        // During a move, requests go to the ready instance.
        let live = server.instances.iter().filter(|one| one.is_live() && !one.stopping);
        let verdict = match live.max_by_key(|one| (one.ready, one.serial)) {
            None => None,
            Some(instance) => {
                let request = ModelRetire {
                    instance: server.instance_id(instance),
                    idle: if has_pressure { idle.min(IDLE_UNDER_PRESSURE) } else { idle },
                };
                let node = NodeId(instance.node.clone());
                let response = models.host.request(&node, &request, REQUEST_TIMEOUT).await;
                if let Err(error) = &response {
                    tracing::warn!(?error, app = server.name, "cannot ask whether a model's server is idle");
                }
                response.ok()
            }
        };
        if verdict == Some(false) {
            *used = Instant::now();
        }
        if !verdict.unwrap_or(used.elapsed() >= MIN_UNPLACED) {
            return Ok(());
        }
    }
    Ok(models.scheduler.remove_model_server(server).await?)
}
