//! Named secrets.

use super::{Directory, no_content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::Result;
use stead_event::Timestamp;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{
    Access, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, put,
};
use stead_module::auth::Caller;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SecretName {
    pub name: String,
    #[schemars(with = "String")]
    pub updated: Timestamp,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    pub secrets: Vec<SecretName>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SecretValue {
    /// Text of at most 64 KiB.
    pub value: String,
}

pub fn routes() -> [Endpoint; 4] {
    const SECRET: &str = "/api/v1/secrets/{name}";
    [
        get("/api/v1/secrets", "secrets", "Lists the names of secrets", list).json::<SecretList>(),
        get(SECRET, "secrets", "A secret's value", show).json::<SecretValue>(),
        put(SECRET, "secrets", "Stores a secret", set).takes::<SecretValue>().status(204),
        delete(SECRET, "secrets", "Deletes a secret", remove).status(204),
    ]
    .map(|route| route.query::<TenantQuery>().access(Access::Authenticated).for_tenants())
}

async fn list(
    Service(accounts): Directory,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<SecretList>> {
    let secrets = accounts.secrets(&caller, query.tenant.as_ref())?.into_iter();
    Ok(Json(SecretList {
        secrets: secrets.map(|secret| SecretName { name: secret.name, updated: secret.updated }).collect(),
    }))
}

async fn show(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<Json<SecretValue>> {
    Ok(Json(SecretValue { value: accounts.secret(&caller, query.tenant.as_ref(), &name)? }))
}

async fn set(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(body): JsonBody<SecretValue>,
) -> Result<StatusCode> {
    accounts.set_secret(&caller, query.tenant.as_ref(), &name, &body.value).await.map(no_content)
}

async fn remove(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<StatusCode> {
    accounts.delete_secret(&caller, query.tenant.as_ref(), &name).await.map(no_content)
}
