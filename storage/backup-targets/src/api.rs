//! API routes. Those that name storage or return secrets are limited to the node's socket, and have
//! counterparts for administrators in [`remote`]. A handler with the parameter `REMOTE` serves both.

mod contents;
mod remote;
mod rotation;
mod verify;

pub use contents::Cache;
pub use rotation::{KitsReplaced, OldKitRequest};
pub use verify::VerifyTarget;

use crate::bucket::BucketRestored;
use crate::friend::{Invite, Offer};
use crate::kit::{Destination, Kit};
use crate::replay::Replayed;
use crate::repository::Purpose;
use crate::restore::{self, ResourceRestored};
use crate::service::{Backups, FriendUsage, PEER_TIMEOUT, invalid};
use crate::state::{Job, JobState, KitPrinted, Outcome, Schedule, subject};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use stead_auth::Caller;
use stead_backup::Repository;
use stead_event::Tenant;
use stead_location::{Location, require_local};
use stead_module::api::Progress;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Response, Service, StatusCode, delete, get,
    post, put, steps,
};
use stead_module::drill::Drill;
use stead_module::health::Verdict;
use stead_module::resources::{Scope, conflict};
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;

type Done = Result<StatusCode, ApiError>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BackupTarget {
    pub name: String,
    /// The type and address, without credentials.
    pub location: String,
    /// In a cluster of several nodes: the one that owns the target's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    pub schedule: Schedule,
    /// Whether a job is running.
    pub running: bool,
    pub jobs: BTreeMap<Job, JobState>,
    /// The health warning, with its next step.
    pub problem: Option<String>,
    /// If the kit was replaced and the old one is not revoked: the last snapshot that needs an old kit, or 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_kit_snapshot: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Friend {
    pub name: String,
    /// The member that stores the friend's backups.
    pub node: String,
    /// `active`, `invited` or `expired`.
    pub state: String,
    pub offer: Offer,
    /// Null if that member or its disk is offline.
    pub used_bytes: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TargetOptions {
    /// Required for a new target.
    pub location: Option<Location>,
    /// Replaces only the directory, the URL or a friend's `HOST:PORT`.
    pub address: Option<String>,
    /// Takes the backup over from another copy of this cluster, and ends the pause after a restore.
    #[serde(default)]
    pub resume: bool,
    /// Lets the next backup apply a shorter schedule, without waiting for the trash period.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub free_now: bool,
    pub schedule: Schedule,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KitRequest {
    /// Whether to record that the kit was printed.
    pub print: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RecoveryKit {
    pub kit: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum BackupSource {
    Directory(PathBuf),
    Target(String),
    /// The text of a recovery kit.
    Kit(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreBucket {
    pub source: BackupSource,
    /// Defaults to the newest.
    pub snapshot: Option<u64>,
    pub bucket: String,
    /// Defaults to the same name.
    pub into: Option<String>,
    /// Defaults to `main`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub tenant: Option<Tenant>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreResource {
    pub source: BackupSource,
    /// Defaults to the newest.
    pub snapshot: Option<u64>,
    /// `KIND/NAME`.
    pub resource: String,
    /// Defaults to the same name.
    pub r#as: Option<String>,
    /// Defaults to `main`.
    #[schemars(with = "Option<String>")]
    pub tenant: Option<Tenant>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Invited {
    pub invitation: String,
    /// Whether only programs on this machine can accept it.
    pub loopback_only: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AcceptInvitation {
    pub invitation: String,
    /// The space to grant in return.
    pub grant: Option<Invite>,
    /// Replaces the address and token of an existing target.
    #[serde(default)]
    pub renew: bool,
    pub schedule: Schedule,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FriendOptions {
    pub quota_bytes: Option<u64>,
    pub retention_secs: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
struct RemoveFriend {
    /// Required if the friend has accepted.
    #[serde(default)]
    force: bool,
}

pub fn routes() -> Vec<Endpoint> {
    let (target, friend, tag) = ("/api/v1/backup/targets/{name}", "/api/v1/friends/{name}", "backup");
    let lists = [
        get("/api/v1/backup/targets", tag, "Lists the backup targets", targets).json::<Vec<BackupTarget>>(),
        get("/api/v1/friends", tag, "Lists the friends that this cluster stores backups for", friends)
            .json::<Vec<Friend>>(),
    ];
    let changes = [
        post(target, tag, "Adds a target; local socket only", add::<false>)
            .takes::<TargetOptions>()
            .status(204),
        put(target, tag, "Changes a target; local socket only", change::<false>)
            .takes::<TargetOptions>()
            .status(204),
        delete(target, tag, "Forgets a target, and leaves its backup in place", remove).status(204),
        post("/api/v1/backup/targets/{name}/kit", tag, "The recovery kit; local socket only", kit::<false>)
            .takes::<KitRequest>()
            .json::<RecoveryKit>(),
        post(
            "/api/v1/backup/targets/{name}/jobs/{job}",
            tag,
            "Runs a backup, check or test; it continues if the client disconnects",
            run,
        )
        .steps::<Outcome>(),
        post("/api/v1/backup/restore", tag, "Restores one bucket; local socket only", restore::<false>)
            .takes::<RestoreBucket>()
            .steps::<BucketRestored>(),
        post(
            "/api/v1/backup/restore/resource",
            tag,
            "Restores one resource or tenant; local socket only",
            restore_resource::<false>,
        )
        .takes::<RestoreResource>()
        .steps::<ResourceRestored>(),
        post("/api/v1/backup/promote", tag, "Ends a restore drill", promote).status(204),
        post(
            "/api/v1/friends/{name}/invite",
            tag,
            "Offers space on this node; local socket only",
            invite::<false>,
        )
        .takes::<Invite>()
        .json::<Invited>(),
        post(
            "/api/v1/friends/{name}/accept",
            tag,
            "Accepts an invitation; local socket only",
            accept::<false>,
        )
        .takes::<AcceptInvitation>()
        .json::<Offer>(),
        put(friend, tag, "Changes a friend's quota or retention; local socket only", change_friend)
            .takes::<FriendOptions>()
            .status(204),
        delete(
            friend,
            tag,
            "Removes a friend and deletes its backups; local socket only",
            remove_friend::<false>,
        )
        .query::<RemoveFriend>()
        .status(204),
    ];
    lists
        .into_iter()
        .map(|route| route.access(Access::Monitor).allow_stale())
        .chain(changes)
        .chain(contents::routes())
        .chain(remote::routes())
        .chain(rotation::routes())
        .chain([verify::route()])
        .collect()
}

/// Gives the module's own codes their HTTP status.
fn error(failure: impl Into<Failure>) -> ApiError {
    let failure = failure.into();
    let statuses = [
        (crate::NOT_FOUND, StatusCode::NOT_FOUND),
        (crate::BAD_KIT, StatusCode::BAD_REQUEST),
        (crate::CANNOT_REPLACE, StatusCode::CONFLICT),
        (crate::CANNOT_REVOKE, StatusCode::CONFLICT),
        (crate::TARGET_FAILED, StatusCode::BAD_GATEWAY),
    ];
    match statuses.into_iter().find(|(page, _)| failure.is(page.code)) {
        Some((page, status)) => ApiError::new(status, page.code, failure.message).next(failure.next),
        None => failure.into(),
    }
}

/// The access rule of a remote route has already required an administrator of the cluster.
fn admit(caller: &Caller, is_remote_route: bool) -> Result<(), ApiError> {
    match is_remote_route {
        true => Ok(()),
        false => require_local(caller),
    }
}

/// Directories and kits are read only for the socket.
fn admit_restore(caller: &Caller, is_remote_route: bool, source: &BackupSource) -> Result<(), ApiError> {
    admit(caller, is_remote_route && matches!(source, BackupSource::Target(_)))
}

fn done(result: Result<(), Failure>) -> Done {
    result.map(|()| StatusCode::NO_CONTENT).map_err(error)
}

async fn targets(Service(backups): Service<Backups>) -> Result<Json<Vec<BackupTarget>>, ApiError> {
    let running = backups.running_jobs().await;
    let members = backups.host.cluster().members();

    let targets = backups.targets().map_err(error)?.into_iter().map(|(name, target)| {
        let check = target.health(&name, backups.waiting(&name), backups.host.context().now());
        let owner = members.iter().find(|member| target.node.as_ref() == Some(&member.node));

        BackupTarget {
            node: owner
                .filter(|_| members.len() > 1)
                .map(|owner| backups.host.cluster().display_name(&owner.node)),
            location: backups
                .target(&name)
                .map_or_else(|failure| failure.message, |(_, kit)| kit.1.to_string()),
            schedule: target.schedule.explicit(),
            running: running.contains(&name),
            jobs: target.jobs,
            old_kit_snapshot: target.old_kits.last().map(|old| old.last_snapshot),
            problem: (check.verdict != Verdict::Ok).then(|| format!("{}; {}", check.message, check.next)),
            name,
        }
    });
    Ok(Json(targets.collect()))
}

async fn friends(Service(backups): Service<Backups>) -> Result<Json<Vec<Friend>>, ApiError> {
    let (host, mut friends) = (&backups.host, Vec::new());
    for (name, grant) in backups.grants().map_err(error)? {
        let usage = host.request_all(&FriendUsage(name.clone()), PEER_TIMEOUT).await;
        let state = grant
            .expires
            .map_or("active", |expires| if host.context().now() < expires { "invited" } else { "expired" });
        friends.push(Friend {
            name,
            node: host.cluster().display_name(&grant.node),
            state: state.into(),
            offer: Offer { quota_bytes: grant.quota, retention_secs: grant.retention_secs },
            used_bytes: usage.into_iter().find_map(|(_, used)| used.ok()?),
        });
    }
    Ok(Json(friends))
}

async fn add<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(options): JsonBody<TargetOptions>,
) -> Done {
    admit(&caller, REMOTE)?;
    let location = options
        .location
        .ok_or_else(|| invalid("a new target needs a location", "see `stead backup target add --help`"))?;
    done(backups.add_target(&caller, &name, Destination::Storage(location), options.schedule).await)
}

async fn change<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(options): JsonBody<TargetOptions>,
) -> Done {
    admit(&caller, REMOTE)?;
    let (_, old) = backups.target(&name).map_err(error)?;
    let mut kit = Kit(old.0, options.location.map_or_else(|| old.1.clone(), Destination::Storage));
    options.address.iter().for_each(|address| kit.1.set_address(address));

    backups.save_target(&caller, &name, &kit, options.schedule, options.resume).await.map_err(error)?;
    if options.free_now {
        backups.end_holds(&caller, &name).await.map_err(error)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(Service(backups): Service<Backups>, caller: Caller, Path(name): Path<String>) -> Done {
    done(backups.remove_target(&caller, &name).await)
}

async fn kit<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<KitRequest>,
) -> Result<Json<RecoveryKit>, ApiError> {
    admit(&caller, REMOTE)?;
    let (_, kit) = backups.target(&name).map_err(error)?;
    // A kit that leaves the machine is always recorded.
    if request.print || REMOTE {
        backups.append(&caller, &subject("kit", &name), None, &KitPrinted {}).await?;
    }
    Ok(Json(RecoveryKit { kit: kit.print(&name) }))
}

async fn run(
    Service(backups): Service<Backups>,
    Path((name, job)): Path<(String, Job)>,
) -> Result<Response, ApiError> {
    let (target, _) = backups.target(&name).map_err(error)?;
    if job == Job::Backup && backups.is_paused(&target) {
        let next = format!("if the original cluster is gone, run `stead backup target set {name} --resume`");
        return Err(invalid(
            format!("backups to {name} are paused, because this cluster was restored"),
            &next,
        )
        .into());
    }
    if job != Job::Backup && target.awaits_first_backup() {
        let next = format!("run `stead backup create --target {name}`");
        return Err(invalid(format!("target {name} has no snapshot for its new kit yet"), &next).into());
    }
    Ok(steps::respond(|progress| async move {
        let tasks = backups.host.tasks().clone();
        let task = tasks.spawn(TaskKind::Background, "backup-job", async move {
            backups.run(&name, job, progress).await
        });
        task.await.map_err(|_| Failure::new(codes::NOT_RUNNING, "the node is stopping"))?.map_err(error)
    }))
}

async fn open(
    backups: &Backups,
    caller: &Caller,
    source: BackupSource,
    snapshot: Option<u64>,
    progress: Progress,
) -> Result<(restore::Job, Repository), ApiError> {
    let (host, scope) = (backups.host.clone(), Scope::new(&backups.host, caller));
    let repository = match source {
        BackupSource::Directory(path) => {
            stead_runtime::blocking(move || Repository::open_read_only(&path)).await.map_err(error)?
        }
        BackupSource::Target(name) => {
            let kit = backups.kit_of(&name, snapshot)?;
            backups.connector(&name).await.map_err(error)?.read(&kit).await?
        }
        BackupSource::Kit(text) => Kit::parse(&text)?.read(Purpose::Recover, host.tasks()).await?,
    };
    let replay = move || {
        let snapshot = repository.snapshot(snapshot.map_or_else(|| repository.latest(), Ok)?)?;
        let replayed = Replayed::new(&host, &repository, &snapshot)?;
        Ok::<_, Failure>((restore::Job { scope, replayed, progress }, repository))
    };
    crate::jobs::THREADS.run(replay).await.map_err(error)
}

async fn restore<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    JsonBody(request): JsonBody<RestoreBucket>,
) -> Result<Response, ApiError> {
    admit_restore(&caller, REMOTE, &request.source)?;
    Ok(steps::respond(|progress| async move {
        let (job, _repository) = open(&backups, &caller, request.source, request.snapshot, progress).await?;
        job.merge_bucket(
            request.tenant.as_ref(),
            &request.bucket,
            request.into.as_ref().unwrap_or(&request.bucket),
        )
        .await
    }))
}

async fn restore_resource<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    JsonBody(request): JsonBody<RestoreResource>,
) -> Result<Response, ApiError> {
    admit_restore(&caller, REMOTE, &request.source)?;
    Ok(steps::respond(|progress| async move {
        let _turn = backups.restoring.lock().await;
        let (job, _repository) = open(&backups, &caller, request.source, request.snapshot, progress).await?;
        job.only(request.tenant.as_ref(), &request.resource, request.r#as.as_deref()).await
    }))
}

async fn promote(Service(backups): Service<Backups>) -> Done {
    let registry = backups.host.registry();
    let drill = registry.service::<Drill>().filter(|_| registry.is_drill());
    let drill =
        drill.ok_or_else(|| conflict("this cluster is not a restore drill", "nothing needs to be done"))?;
    done(stead_runtime::blocking(move || drill.promote()).await)
}

async fn invite<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(invite): JsonBody<Invite>,
) -> Result<Json<Invited>, ApiError> {
    admit(&caller, REMOTE)?;
    let (invitation, address) = backups.invite(&caller, &name, invite).await.map_err(error)?;
    let is_loopback =
        |host: &String| host.parse::<std::net::SocketAddr>().is_ok_and(|host| host.ip().is_loopback());
    Ok(Json(Invited {
        invitation,
        loopback_only: address.relay.is_none() && address.hosts.iter().all(is_loopback),
    }))
}

async fn accept<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<AcceptInvitation>,
) -> Result<Json<Offer>, ApiError> {
    admit(&caller, REMOTE)?;
    backups.accept(&caller, &name, request).await.map(Json).map_err(error)
}

async fn change_friend(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(options): JsonBody<FriendOptions>,
) -> Done {
    require_local(&caller)?;
    done(backups.set_friend(&caller, &name, options.quota_bytes, options.retention_secs).await)
}

async fn remove_friend<const REMOTE: bool>(
    Service(backups): Service<Backups>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<RemoveFriend>,
) -> Done {
    admit(&caller, REMOTE)?;
    done(backups.remove_friend(&caller, &name, query.force).await)
}
