//! The routes that manage app repositories.

use super::fetch::Address;
use super::{REPOSITORIES, Repository, RepositoryRemoved, all, check_name, find, subject};
use crate::Scheduler;
use crate::api::refusal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{
    ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::resources::conflict;

/// An app repository.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AppRepository")]
pub struct RepositoryInfo {
    /// The prefix of its templates' names.
    pub name: String,
    /// Without its query, which may hold an access token.
    pub url: String,
    /// The time of the last successful fetch.
    pub fetched: String,
    /// The number of its templates.
    pub templates: usize,
    /// The number of those that cannot be installed.
    pub refused: usize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewAppRepository {
    /// The address of a file in the format of Coolify's `service-templates.json`.
    url: String,
}

fn describe(name: String, repository: Repository) -> RepositoryInfo {
    let Repository { url, fetched, templates, refused, .. } = repository;
    RepositoryInfo { name, url, fetched: fetched.to_string(), templates, refused }
}

/// The routes. Changes are reserved, because a repository supplies code that administrators install.
pub fn routes() -> [Endpoint; 4] {
    let tag = "apps";
    let one = "/api/v1/app-repositories/{name}";
    [
        get("/api/v1/app-repositories", tag, "Lists the app repositories", list)
            .json::<Vec<RepositoryInfo>>(),
        put(one, tag, "Adds an app repository, and fetches its catalogue", add)
            .reserved()
            .takes::<NewAppRepository>()
            .json::<RepositoryInfo>(),
        post("/api/v1/app-repositories/{name}/update", tag, "Fetches an app repository again", update)
            .reserved()
            .json::<RepositoryInfo>(),
        delete(one, tag, "Removes an app repository; installed apps stay", remove).reserved().status(204),
    ]
}

async fn list(Service(scheduler): Service<Scheduler>) -> Result<Json<Vec<RepositoryInfo>>, ApiError> {
    let repositories = all(&scheduler.repository_tables()?)?.into_iter();
    Ok(Json(repositories.map(|(name, repository)| describe(name, repository)).collect()))
}

async fn add(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<NewAppRepository>,
) -> Result<Json<RepositoryInfo>, ApiError> {
    let address = Address::parse(&request.url)?;
    let revision = {
        let tables = scheduler.repository_tables()?;
        check_name(&tables, &name)?;
        if tables.get(&REPOSITORIES, &name)?.is_some_and(|existing| existing.url != address.url) {
            let problem = format!("app repository {name} already exists, with another URL");
            return Err(conflict(problem, "choose another name with --name, or remove it first"));
        }
        tables.revision(&subject(&name))?
    };

    let repository = scheduler.fetch_repository(&caller, &name, &address, revision).await?;
    Ok(Json(describe(name, repository)))
}

async fn update(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<RepositoryInfo>, ApiError> {
    let (previous, revision) = {
        let tables = scheduler.repository_tables()?;
        (find(&tables, &name).map_err(refusal)?, tables.revision(&subject(&name))?)
    };

    let address = scheduler.repository_address(&previous)?;
    let repository = scheduler.fetch_repository(&caller, &name, &address, revision).await?;
    Ok(Json(describe(name, repository)))
}

async fn remove(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    find(&scheduler.repository_tables()?, &name).map_err(refusal)?;

    let mut transaction = scheduler.host.state().transaction(&caller);
    transaction.append(&subject(&name), &RepositoryRemoved { name })?;
    transaction.commit().await?;
    Ok(StatusCode::NO_CONTENT)
}
