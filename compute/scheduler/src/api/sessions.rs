//! Routes a session's requests to the node of its instance.

use super::{Name, Reply, Scope, SessionInput, SessionOutput, SessionRequest, TIMEOUT, refusal};
use crate::agent::sessions::POLL_TIMEOUT;
use crate::rpc::{ComputeExchange, ComputeOpen};
use crate::service::check_access;
use crate::{NOT_FOUND, invalid};
use stead_module::Failure;
use stead_module::api::{ApiError, Extension, Json, JsonBody, Path, State};
use stead_module::auth::Caller;
use stead_workload::{Instance, Workload};

/// Binds a session to its caller and its workload.
pub(crate) fn owner(caller: &Caller, workload: &Workload) -> Result<String, ApiError> {
    check_access(caller, workload)?;
    Ok(format!("{}/{}", workload.id, caller.identity.principal.0))
}

/// A running instance of a service, or the one with this label. An empty target selects any.
pub(crate) fn find_instance<'a>(workload: &'a Workload, target: &str) -> Result<&'a Instance, ApiError> {
    let is_target = |instance: &&Instance| {
        let is_named = instance.label() == target
            || (!instance.is_one_off() && ["", &instance.service].contains(&target));
        instance.is_live() && !instance.stopping && is_named
    };
    let instance = workload.instances.iter().filter(is_target).min_by_key(|instance| !instance.ready);
    instance.ok_or_else(|| {
        refusal(
            Failure::new(
                NOT_FOUND,
                format!("{} {} has no such running instance", workload.kind, workload.name),
            )
            .next(format!(
                "run `stead {0} show {1}`; if it is stopped, run `stead {0} start {1}`",
                workload.kind, workload.name
            )),
        )
    })
}

pub(super) async fn open(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(request): JsonBody<SessionRequest>,
) -> Reply<String> {
    let workload = scope.workload(&name)?;
    let instance = find_instance(&workload, &request.target)?;
    tracing::info!(
        user = caller.identity.principal.0,
        workload = name,
        instance = instance.label(),
        "opened a session"
    );
    let request = ComputeOpen {
        owner: owner(&caller, &workload)?,
        kind: scope.1,
        instance: workload.instance_id(instance),
        request,
    };
    Ok(Json(format!(
        "{}.{}",
        instance.node,
        scope.scheduler()?.request(&instance.node, request, TIMEOUT).await?
    )))
}

pub(super) async fn exchange(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path((name, session)): Path<(String, String)>,
    JsonBody(input): JsonBody<SessionInput>,
) -> Reply<SessionOutput> {
    let (owner, (node, session)) = (
        owner(&caller, &scope.workload(&name)?)?,
        session.split_once('.').ok_or_else(|| invalid("invalid session"))?,
    );
    let request = ComputeExchange { owner, session: session.to_owned(), input };
    Ok(Json(scope.scheduler()?.request(node, request, TIMEOUT + POLL_TIMEOUT).await?))
}
