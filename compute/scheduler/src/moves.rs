//! The route and the command of `stead app move`.

use crate::api::{Name, Reply, Scope, refusal};
use crate::cli::Remote;
use crate::state::{MoveUsed, Planned, SUBJECT, key};
use crate::{FAILED, NO_NODE, control, invalid, managed, service};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_cli::output;
use stead_module::api::{Extension, Json, JsonBody, Path, State};
use stead_module::auth::Caller;
use stead_module::{Failure, selector};
use stead_workload::{Kind, Workload, plan_move};

/// A request to move services of an app.
#[derive(clap::Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AppMove {
    /// The services [default: all]
    #[serde(default)]
    services: Vec<String>,
    /// The name or id of the destination
    #[arg(long, value_name = "NODE")]
    to: String,
    /// Only check whether the move is possible
    #[arg(long)]
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct AppMoved {
    /// The id of the destination.
    node: String,
    /// The requested services, and those that must share their node.
    services: BTreeSet<String>,
}

pub(crate) async fn start(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(request): JsonBody<AppMove>,
) -> Reply<AppMoved> {
    managed::refuse(&name).map_err(refusal)?;
    let scheduler = scope.scheduler()?;
    let state = scheduler.current().await?;
    let workload = state.find(Kind::App, &name).map_err(refusal)?;
    service::check_access(&caller, workload).map_err(refusal)?;
    let nodes = scheduler.survey(state.probes()).await.nodes;
    let node = selector::select(&nodes, &request.to, |node| (&node.id, node.name())).map_err(invalid)?;
    let plan = |state: &crate::Snapshot, workload: &Workload| {
        let selected = control::select(workload, &request.services)?;
        let names = Vec::from_iter(selected.iter().map(|(name, _)| name.as_str()));
        plan_move(workload, &state.usage_besides(workload), &names, node).map_err(|reason| {
            Failure::new(NO_NODE, format!("cannot move {name} to {}: {reason}", request.to))
        })
    };
    let (_, services) = plan(&state, workload).map_err(refusal)?;
    if !request.dry_run {
        let commit = scheduler.change(&caller, Kind::App, &name, |state, workload, transaction| {
            let (change, _) = plan(state, workload)?;
            let key = key(Kind::App, &name);
            transaction.append(SUBJECT, &MoveUsed { key: key.clone() })?;
            transaction.append(SUBJECT, &Planned { key, change })?;
            Ok(())
        });
        commit.await.map_err(refusal)?;
    }
    let node = node.id.clone();
    Ok(Json(AppMoved { node, services }))
}

/// Requests a move, and waits until the services are ready on their destination.
pub async fn move_app(remote: &Remote<'_>, name: &str, request: &AppMove) -> Result<(), Failure> {
    let url = remote.url(name).segment("move");
    let moved: AppMoved = remote.client.post(url, request).await?;
    let to = &request.to;
    if !request.dry_run {
        for one in remote.wait(name).await?.instances {
            let service = one.name.rsplit_once('.').unwrap_or_default().0;
            if one.exit.is_none() && one.node != moved.node && moved.services.contains(service) {
                let message = format!(
                    "{service} is on {}, because another move followed or {to} can no longer run it",
                    one.node_name
                );
                return Err(Failure::new(FAILED, message));
            }
        }
    }
    let verb = if request.dry_run { "would move" } else { "moved" };
    output::report(remote.global, moved, |moved| {
        let services = Vec::from_iter(moved.services).join(", ");
        output::line(format_args!("app {name}: {verb} {services} to {to}"));
    });
    Ok(())
}
