//! Users and invitations.

use super::{Directory, TAG, console_url, no_content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_accounts::{Account, Accounts, Result, UserChange};
use stead_event::{Tenant, Timestamp};
use stead_module::api::queries::TenantQuery;
use stead_module::api::{Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put};
use stead_module::auth::Caller;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct User {
    pub name: String,
    /// The canonical id, as in S3.
    pub id: String,
    /// The Unix id that owns the user's files.
    #[serde(default)]
    pub uid: Option<u64>,
    pub tenant: String,
    pub display_name: String,
    pub email: String,
    /// All roles, and how each was granted.
    pub roles: Vec<RoleGrant>,
    pub groups: BTreeSet<String>,
    /// The external provider that authenticates the user.
    pub provider: Option<String>,
    pub has_password: bool,
    pub has_totp: bool,
    pub passkeys: usize,
    pub disabled: bool,
    /// Whether it is disabled only until its provider admits the user again.
    #[serde(default)]
    pub suspended: bool,
    #[schemars(with = "String")]
    pub created: Timestamp,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RoleGrant {
    pub role: String,
    /// `directly`, `through group NAME` or `through provider NAME`.
    pub granted: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UserList {
    pub users: Vec<User>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UserInvitation {
    /// A single-use link that sets the user's password.
    pub url: String,
    #[schemars(with = "String")]
    pub expires: Timestamp,
}

#[derive(Deserialize, JsonSchema)]
struct DeleteUserQuery {
    /// The tenant. Defaults to the caller's.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Lets another administrator of the cluster delete a tenant's last administrator.
    #[serde(default)]
    force: bool,
}

pub fn routes() -> impl Iterator<Item = Endpoint> {
    const USER: &str = "/api/v1/users/{user}";
    [
        get("/api/v1/users", TAG, "Lists users", list).json::<UserList>(),
        get(USER, TAG, "A user", show).json::<User>(),
        post(USER, TAG, "Creates a user", create).takes::<UserChange>().created::<User>(),
        put(USER, TAG, "Changes a user", change).takes::<UserChange>().json::<User>(),
        post("/api/v1/users/{user}/invitation", TAG, "Creates a link that sets a user's password", invite)
            .created::<UserInvitation>(),
    ]
    .map(Endpoint::query::<TenantQuery>)
    .into_iter()
    .chain([delete(USER, TAG, "Deletes a user and destroys its keys", remove)
        .query::<DeleteUserQuery>()
        .status(204)])
    .map(Endpoint::for_tenants)
}

pub fn describe(accounts: &Accounts, rows: &stead_accounts::Directory, account: Account) -> Result<User> {
    // A user whose key is lost must still be listed, so that it can be deleted.
    let profile = accounts.profile(rows, &account).unwrap_or_default();
    Ok(User {
        roles: rows
            .grants(&account)?
            .into_iter()
            .map(|(role, granted)| RoleGrant { role, granted })
            .collect(),
        suspended: accounts.is_suspended(rows, &account)?,
        name: account.name,
        id: account.id,
        uid: Some(account.number),
        tenant: account.tenant.to_string(),
        groups: account.groups,
        provider: account.external.map(|external| external.provider),
        has_password: profile.has_password(),
        has_totp: profile.has_totp(),
        passkeys: profile.passkeys.len(),
        display_name: profile.display_name,
        email: profile.email,
        disabled: account.disabled,
        created: account.created,
    })
}

async fn list(
    Service(accounts): Directory,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<UserList>> {
    let (tenant, rows) = (accounts.manage(&caller, query.tenant.as_ref())?, accounts.rows()?);
    let users = rows.accounts(&tenant)?.into_iter().filter(|account| !account.keys_only);
    Ok(Json(UserList {
        users: users.map(|account| describe(&accounts, &rows, account)).collect::<Result<_>>()?,
    }))
}

async fn show(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<Json<User>> {
    let (tenant, rows) = (accounts.manage(&caller, query.tenant.as_ref())?, accounts.rows()?);
    describe(&accounts, &rows, accounts.account(&rows, &tenant, &name)?).map(Json)
}

async fn create(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(wanted): JsonBody<UserChange>,
) -> Result<(StatusCode, Json<User>)> {
    let account = accounts.create_user(&caller, query.tenant.as_ref(), &name, &wanted).await?;
    Ok((StatusCode::CREATED, Json(describe(&accounts, &accounts.rows()?, account)?)))
}

async fn change(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(wanted): JsonBody<UserChange>,
) -> Result<Json<User>> {
    let account = accounts.change_user(&caller, query.tenant.as_ref(), &name, &wanted).await?;
    describe(&accounts, &accounts.rows()?, account).map(Json)
}

async fn invite(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<(StatusCode, Json<UserInvitation>)> {
    let console = console_url(&accounts)?;
    let (token, expires) = accounts.invite(&caller, query.tenant.as_ref(), &name).await?;
    // Browsers do not send the fragment, so the token stays out of a proxy's log.
    Ok((
        StatusCode::CREATED,
        Json(UserInvitation { url: format!("{console}/signin#invite={token}"), expires }),
    ))
}

async fn remove(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<DeleteUserQuery>,
) -> Result<StatusCode> {
    accounts.delete_user(&caller, query.tenant.as_ref(), &name, query.force).await.map(no_content)
}
