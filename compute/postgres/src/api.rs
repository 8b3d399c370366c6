//! API routes. A role needs `postgres:Read` or `postgres:Write` on the database's name.

use crate::NOT_FOUND;
use crate::archive::Archive;
use crate::clients::Address;
use crate::server::Program;
use crate::service::{Choices, Server, Servers, history_in, history_secs_in};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{NodeId, Timestamp};
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;
use stead_scheduler::invalid;
use stead_workload::{Kind, Phase, State, database_of};

/// A managed PostgreSQL database.
#[derive(Serialize, JsonSchema)]
struct PostgresInfo {
    name: String,
    /// Always `postgres`.
    engine: &'static str,
    #[schemars(with = "String")]
    created: Timestamp,
    /// The state of its app.
    phase: Phase,
    /// Whether the latest change has finished, and the history covers its result.
    ready: bool,
    /// The reason for a pending or failed state.
    message: String,
    /// Why the latest change was undone.
    rollback: Option<String>,
    /// The app that runs it.
    app: String,
    /// The name of its node.
    node: Option<String>,
    /// Its image, unless it runs from a package.
    image: Option<String>,
    /// The major version of its package.
    major: Option<u32>,
    memory_bytes: Option<u64>,
    /// The data in its volume, as of the last checkpoint.
    size_bytes: u64,
    /// How long past states are kept.
    history_secs: u64,
    /// The earliest time that can be recovered.
    #[schemars(with = "String")]
    oldest: Timestamp,
    /// The size of its archived WAL.
    history_bytes: u64,
    /// The bucket with that WAL.
    bucket: String,
    /// The apps that use it.
    clients: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CreatePostgres {
    /// Runs this image instead of the nodes' package.
    image: Option<String>,
    /// The major version of the package. Defaults to the one that the most nodes have.
    major: Option<u32>,
    memory_bytes: Option<u64>,
    /// Makes it a branch of this database, whose settings it gets.
    from: Option<String>,
    /// The RFC 3339 time to branch from. Defaults to now.
    at: Option<String>,
}

/// All but `history_secs` restart the server.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ChangePostgres {
    history_secs: Option<u64>,
    /// Zero removes the limit.
    memory_bytes: Option<u64>,
    #[serde(default)]
    new_password: bool,
    /// Discards the settings of `ALTER SYSTEM`.
    #[serde(default)]
    reset_settings: bool,
    /// Starts the installed package, or the image that its name means now.
    #[serde(default)]
    upgrade: bool,
    /// Another image of the same major version.
    image: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RewindPostgres {
    /// The RFC 3339 time to return to.
    at: String,
}

#[derive(Serialize, JsonSchema)]
struct PostgresRewound {
    /// Rewinding to this time brings the replaced state back, while the history keeps it.
    undo_at: String,
}

#[derive(Serialize, JsonSchema)]
struct PostgresCredentials {
    user: String,
    password: String,
    database: String,
    /// The online nodes that forward connections, starting with the one that responded.
    addresses: Vec<Address>,
}

type Reply<T> = Result<Json<T>, ApiError>;
type Name = Path<String>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, database) = ("postgres", "/api/v1/postgres/{name}");
    vec![
        get("/api/v1/postgres", tag, "Lists the caller's PostgreSQL databases", list)
            .access(Access::Authenticated).json::<Vec<PostgresInfo>>(),
        get(database, tag, "Describes a PostgreSQL database", show).json::<PostgresInfo>(),
        post(database, tag, "Creates a PostgreSQL database or a branch, which starts in the background", create)
            .takes::<CreatePostgres>().json::<PostgresInfo>(),
        put(database, tag, "Changes or upgrades a PostgreSQL database", change)
            .takes::<ChangePostgres>().json::<PostgresInfo>(),
        delete(database, tag, "Deletes a PostgreSQL database", remove).status(204),
        post("/api/v1/postgres/{name}/rewind", tag, "Starts to return a PostgreSQL database to an earlier state", rewind)
            .takes::<RewindPostgres>().json::<PostgresRewound>(),
        post("/api/v1/postgres/{name}/credentials", tag, "The password and addresses of a PostgreSQL database", credentials)
            .json::<PostgresCredentials>(),
    ]
}

/// Gives a failure its HTTP status.
pub fn refusal(failure: Failure) -> ApiError {
    match failure.is(NOT_FOUND) {
        true => ApiError::from(failure).status(StatusCode::NOT_FOUND),
        false => stead_scheduler::api::refusal(failure),
    }
}

fn time(text: &str) -> Result<Timestamp, Failure> {
    text.parse().map_err(|_| invalid(format!("{text:?} is not a time such as 2026-11-20T09:00:00Z")))
}

async fn describe(
    servers: &Servers,
    Server { workload, settings }: Server,
) -> Result<PostgresInfo, ApiError> {
    let (lineage, mut status) = (&settings.lineage, workload.status);
    // Without a quorum or disk space, only the node's report shows that a server is down.
    let reported = servers.scheduler.info(Kind::App, &workload.name).await?.0.instances;
    if let Some(down) = reported.into_iter().find(|one| one.ready && one.state != Some(State::Ready))
        && status.phase == Phase::Running
    {
        let fallback = || "its node does not respond".to_owned();
        (status.phase, status.message) =
            (Phase::Degraded, down.state.map_or_else(fallback, |_| down.message));
    }
    let view = servers.view();
    let history = history_in(&view, lineage)?;
    let first = history.lineages.first().map(|stored| stored.volume.created);
    let created = first.unwrap_or(Timestamp::from_micros(lineage.millis * 1000));
    let (image, major) = match settings.program {
        Program::Package(major) => (None, Some(major)),
        Program::Image(name, _) => (Some(name), None),
    };
    let instance = workload.instances.iter().find(|instance| instance.is_live());
    // The health check reports a missing bucket.
    let wal = Archive::new(&servers.host, lineage).list().unwrap_or_default();
    let clients =
        servers.scheduler.snapshot()?.clients_of(&settings.name).into_iter().map(str::to_owned).collect();
    Ok(PostgresInfo {
        engine: "postgres",
        created,
        phase: status.phase,
        ready: status.phase == Phase::Running
            && history.current().is_some_and(|stored| !stored.bases.is_empty()),
        message: status.message,
        rollback: status.rollback,
        node: instance.map(|one| servers.host.cluster().display_name(&NodeId(one.node.clone()))),
        app: workload.name,
        image,
        major,
        memory_bytes: settings.memory_bytes,
        size_bytes: history.current().map_or(0, |stored| stored.volume.allocated_bytes),
        history_secs: history_secs_in(&view, lineage)?,
        oldest: history.bases().next().map_or(created, |(_, base)| base.at),
        history_bytes: wal.iter().map(|entry| entry.bytes).sum(),
        bucket: lineage.bucket(),
        clients,
        name: settings.name,
    })
}

async fn info(servers: &Servers, name: &str) -> Reply<PostgresInfo> {
    describe(servers, servers.open(name).await.map_err(refusal)?).await.map(Json)
}

async fn list(Service(servers): Service<Servers>, caller: Caller) -> Reply<Vec<PostgresInfo>> {
    let (snapshot, who, mut all) = (servers.scheduler.snapshot()?, &caller.identity, Vec::new());
    let is_visible = |name: &str| Permission::Action("postgres:Read", name).allows(who);
    for workload in &snapshot.workloads {
        if database_of(&workload.name).is_some_and(is_visible) && workload.status.phase != Phase::Removing {
            all.push(describe(&servers, servers.load(workload).await?).await?);
        }
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(all))
}

async fn show(Service(servers): Service<Servers>, Path(name): Name) -> Reply<PostgresInfo> {
    info(&servers, &name).await
}

async fn create(
    Service(servers): Service<Servers>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<CreatePostgres>,
) -> Reply<PostgresInfo> {
    let CreatePostgres { image, major, memory_bytes, from, at } = request;
    let has_settings = image.is_some() || major.is_some() || memory_bytes.is_some();
    let created = match (from, at.as_deref().map(time).transpose()?) {
        (None, Some(_)) => Err(invalid("`at` requires `from`")),
        (Some(_), _) if has_settings => Err(invalid("a branch gets the settings of its source")),
        (Some(from), at) => {
            // The route has checked only the new name, and a branch reveals all of its source.
            Permission::Action("postgres:Write", &from).require(&caller.identity)?;
            Box::pin(servers.branch(&caller, &from, &name, at)).await
        }
        (None, None) => {
            let choices = Choices { image, major, memory_bytes, ..Choices::default() };
            Box::pin(servers.create(&caller, &name, &choices)).await
        }
    };
    created.map_err(refusal)?;
    info(&servers, &name).await
}

async fn change(
    Service(servers): Service<Servers>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<ChangePostgres>,
) -> Reply<PostgresInfo> {
    let ChangePostgres { history_secs, memory_bytes, new_password, reset_settings, upgrade, image } = request;
    let choices =
        Choices { image, major: None, memory_bytes, history_secs, new_password, reset_settings, upgrade };
    Box::pin(servers.change(&caller, &name, &choices)).await.map_err(refusal)?;
    info(&servers, &name).await
}

async fn rewind(
    Service(servers): Service<Servers>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<RewindPostgres>,
) -> Reply<PostgresRewound> {
    let undo_at = Box::pin(servers.rewind(&caller, &name, time(&request.at)?)).await;
    Ok(Json(PostgresRewound { undo_at: undo_at.map_err(refusal)?.to_string() }))
}

async fn remove(
    Service(servers): Service<Servers>,
    caller: Caller,
    Path(name): Name,
) -> Result<StatusCode, ApiError> {
    // A task of its own, so that a client that disconnects does not leave the volumes behind.
    let tasks = servers.host.tasks().clone();
    let deletion = Box::pin(async move { servers.delete(&caller, &name).await });
    let result = tasks.spawn(TaskKind::Background, "delete a PostgreSQL database", deletion).await;
    result.map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))?.map_err(refusal)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn credentials(
    Service(servers): Service<Servers>,
    caller: Caller,
    Path(name): Name,
) -> Reply<PostgresCredentials> {
    let Server { workload, settings } = servers.open(&name).await.map_err(refusal)?;
    servers.check_password(&workload, &name).await.map_err(refusal)?;

    tracing::info!(user = caller.identity.principal.0, database = name, "read the password of a database");
    Ok(Json(PostgresCredentials {
        user: name.clone(),
        password: settings.password,
        database: name,
        addresses: servers.addresses().await,
    }))
}
