//! API routes. The database service authorizes each of them.

use crate::query::{self, SqlRequest, SqlResponse};
use crate::{export, import};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_database::{Databases, Error, Info, Session};
use stead_event::Timestamp;
use stead_module::api::{
    Access, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateDatabase {
    /// Makes it a branch of this database.
    pub from: Option<String>,
    /// The RFC 3339 time to branch from. Defaults to now.
    pub at: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigureDatabase {
    /// How long past states are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_secs: Option<u64>,
    /// The space that they may take. Zero selects the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_max_bytes: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverDatabase {
    /// Discards transactions whose journal replicas are lost.
    #[serde(default)]
    pub force: bool,
    /// The database's tenant. Only the cluster's administrator may name another than its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RewindDatabase {
    /// The RFC 3339 time to return to.
    pub at: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DatabaseRewound {
    /// Rewinding to this time brings the replaced state back, while the history keeps it.
    pub undo_at: String,
}

type Reply = Result<Json<Info>, Error>;
pub type Name = Path<String>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, database) = ("databases", "/api/v1/databases/{name}");
    let (file, table) = ("/api/v1/databases/{name}/file", "/api/v1/databases/{name}/tables/{table}");
    let routes = [
        get("/api/v1/databases", tag, "Lists the databases", list).json::<Vec<Info>>(),
        get(database, tag, "Describes a database", show).json::<Info>(),
        post(database, tag, "Creates a database or a branch", create).takes::<CreateDatabase>().json::<Info>(),
        put(database, tag, "Sets a database's history", configure).takes::<ConfigureDatabase>().json::<Info>(),
        delete(database, tag, "Deletes a database", remove).status(204),
        post("/api/v1/databases/{name}/recover", tag, "Recovers a database's journal", recover)
            .takes::<RecoverDatabase>().json::<Info>(),
        post("/api/v1/databases/{name}/rewind", tag, "Returns a database to an earlier state", rewind)
            .takes::<RewindDatabase>().json::<DatabaseRewound>(),
        post("/api/v1/databases/{name}/sql", tag, "Runs SQL statements", query::run)
            .takes::<SqlRequest>().json::<SqlResponse>(),
        put(file, tag, "Creates a database from a SQLite file", import::file).takes_bytes().json::<Info>(),
        get(file, tag, "A database as a SQLite file", export::file)
            .query::<export::FileQuery>().bytes("application/vnd.sqlite3"),
        post(table, tag, "Adds rows from CSV or JSON", import::rows)
            .query::<import::RowsQuery>().takes_bytes().json::<import::ImportedRows>(),
        get(table, tag, "A table as CSV or JSON", export::rows)
            .query::<export::RowsQuery>().bytes("application/octet-stream"),
    ];
    routes.map(|route| route.access(Access::Authenticated).label("Database")).into()
}

pub fn time(text: Option<&str>) -> Result<Option<Timestamp>, Error> {
    let invalid = |text| Error::invalid(format!("{text:?} is not a time such as 2026-11-20T09:00:00Z"));
    text.map(|text| text.parse().map_err(|_| invalid(text))).transpose()
}

pub async fn connect(
    databases: &Arc<Databases>,
    caller: Caller,
    name: &str,
    at: Option<&str>,
) -> Result<Session, Error> {
    match time(at)? {
        Some(at) => databases.connect_at(caller, name, at).await,
        None => databases.connect(caller, name).await,
    }
}

async fn list(Service(databases): Service<Databases>, caller: Caller) -> Result<Json<Vec<Info>>, Error> {
    databases.list(&caller).await.map(Json)
}

async fn show(Service(databases): Service<Databases>, caller: Caller, Path(name): Name) -> Reply {
    databases.show(&caller, &name).await.map(Json)
}

async fn create(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<CreateDatabase>,
) -> Reply {
    match (request.from, time(request.at.as_deref())?) {
        (Some(source), at) => databases.branch(&caller, &source, &name, at).await?,
        (None, None) => databases.create(&caller, &name).await?,
        (None, Some(_)) => return Err(Error::invalid("`at` requires `from`")),
    }
    databases.show(&caller, &name).await.map(Json)
}

async fn configure(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<ConfigureDatabase>,
) -> Reply {
    if request.history_secs.or(request.history_max_bytes).is_none() {
        return Err(Error::invalid("give `history_secs` or `history_max_bytes`"));
    }
    databases.limit_history(&caller, &name, request.history_secs, request.history_max_bytes).await?;
    databases.show(&caller, &name).await.map(Json)
}

async fn recover(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<RecoverDatabase>,
) -> Reply {
    if let Some(tenant) = &request.tenant
        && caller.identity.tenant().is_none_or(|own| own.as_str() != tenant)
    {
        return databases.recover_for_tenant(&caller, tenant, &name, request.force).await.map(Json);
    }
    databases.recover_journal(&caller, &name, request.force).await?;
    databases.show(&caller, &name).await.map(Json)
}

async fn rewind(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<RewindDatabase>,
) -> Result<Json<DatabaseRewound>, Error> {
    let undo_at =
        databases.rewind(&caller, &name, time(Some(&request.at))?.unwrap_or_default()).await?.to_string();
    Ok(Json(DatabaseRewound { undo_at }))
}

async fn remove(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
) -> Result<StatusCode, Error> {
    databases.delete(&caller, &name).await.map(|()| StatusCode::NO_CONTENT)
}
