//! API routes for shares, passwords and sessions.

use crate::config::Global;
use crate::passwords::{self, Password};
use crate::sessions::Session;
use crate::shares::{self, Options, Share};
use crate::{NAME, Server};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;
use stead_event::{Tenant, Timestamp};
use stead_module::api::{
    Access, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::auth::directory::Directory;
use stead_module::resources::{Result, not_found};

const RPC_TIMEOUT: Duration = Duration::from_secs(3);

stead_module::requests! {
    pub SmbSessions -> Vec<Session>;
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbShareList")]
pub struct ShareList {
    /// The floating address, or this node's.
    pub endpoint: Option<String>,
    /// Whether this node runs Samba.
    pub serving: bool,
    /// This node's state, in words.
    pub status: String,
    /// The next step, if the state is a problem.
    pub next: Option<String>,
    pub shares: Vec<Share>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbSessionList")]
pub struct SessionList {
    pub sessions: Vec<Session>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbUserList")]
pub struct UserList {
    pub users: Vec<User>,
}

/// A user who has an SMB password.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbUser")]
pub struct User {
    pub user: String,
    /// The password of an external provider's user expires.
    #[schemars(with = "Option<String>")]
    pub expires: Option<Timestamp>,
    /// A generated password. It is not shown again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewSmbPassword")]
pub struct NewPassword {
    /// If it is absent, one is generated.
    pub password: Option<String>,
}

pub fn routes() -> [Endpoint; 7] {
    let (share, password) = ("/api/v1/smb/shares/{bucket}", "/api/v1/smb/passwords/{user}");
    [
        get("/api/v1/smb/shares", "files", "Lists the SMB shares", list_shares)
            .access(Access::Monitor)
            .allow_stale()
            .json::<ShareList>(),
        put(share, "files", "Shares a bucket over SMB", add_share).takes::<Options>().status(204),
        delete(share, "files", "Removes an SMB share", remove_share).status(204),
        get("/api/v1/smb/sessions", "files", "Lists the SMB sessions", list_sessions).json::<SessionList>(),
        get("/api/v1/smb/passwords", "access", "Lists the users who have an SMB password", list_users)
            .json::<UserList>(),
        post(password, "access", "Sets a user's SMB password", set_password)
            .access(Access::Authenticated)
            .takes::<NewPassword>()
            .json::<User>(),
        delete(password, "access", "Removes a user's SMB password", remove_password)
            .access(Access::Authenticated)
            .status(204),
    ]
}

async fn list_shares(Service(server): Service<Server>) -> Result<Json<ShareList>> {
    let (mut shares, global) = (shares::all(&server.host)?, Global::read(&server)?);
    shares.sort_by(|a, b| a.name.cmp(&b.name));
    let endpoint = match global.public_address() {
        own if own == global.listen.ip() => server.host.registry().reachable_endpoints().remove(NAME),
        floating => Some(format!("smb://{}", SocketAddr::new(floating, global.listen.port()))),
    };
    let (status, next) = match server.status.lock().clone() {
        Ok(text) => (text, None),
        Err(failure) => (failure.message, Some(failure.next)),
    };
    let serving = server.metrics.serving.get() == 1;
    Ok(Json(ShareList { endpoint, serving, status, next, shares }))
}

async fn add_share(
    Service(server): Service<Server>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(options): JsonBody<Options>,
) -> Result<StatusCode> {
    server.host.context().check_caller(&caller.identity)?;
    Permission::ManageExports.require(&caller.identity)?;
    shares::add(&server.host, &caller, &bucket, &options).await?;
    server.refresh().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove_share(
    Service(server): Service<Server>,
    caller: Caller,
    Path(bucket): Path<String>,
) -> Result<StatusCode> {
    server.host.context().check_caller(&caller.identity)?;
    Permission::ManageExports.require(&caller.identity)?;
    if !shares::all(&server.host)?.iter().any(|share| share.bucket == bucket) {
        return Err(
            not_found(format!("bucket {bucket:.80} is not shared over SMB")).next("run `stead smb list`")
        );
    }
    shares::remove(&server.host, &caller, &bucket).await?;
    server.refresh().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn list_sessions(Service(server): Service<Server>) -> Json<SessionList> {
    let responses = server.host.request_all(&SmbSessions, RPC_TIMEOUT).await;
    let sessions = responses.into_iter().flat_map(|(_, sessions)| sessions.unwrap_or_default());
    Json(SessionList { sessions: sessions.collect() })
}

async fn list_users(Service(server): Service<Server>) -> Result<Json<UserList>> {
    let mut users = Vec::new();
    for account in Directory::open(&server.host.context().views)?.accounts(&Tenant::main())? {
        if let Some(Password { expires, .. }) = Password::of(&server.host, &account)? {
            users.push(User { user: account.name, expires, password: None });
        }
    }
    Ok(Json(UserList { users }))
}

async fn set_password(
    Service(server): Service<Server>,
    caller: Caller,
    Path(user): Path<String>,
    JsonBody(NewPassword { password: chosen }): JsonBody<NewPassword>,
) -> Result<Json<User>> {
    if chosen.is_some() {
        server.host.context().plaintext().check(&caller.via, caller.is_secure())?;
    }

    let generated = passwords::generate(&server.host.context().rng);
    let expires = passwords::set(&server.host, &caller, &user, chosen.as_ref().unwrap_or(&generated)).await?;
    server.refresh().await;
    let password = chosen.is_none().then_some(generated);
    Ok(Json(User { user, expires, password }))
}

async fn remove_password(
    Service(server): Service<Server>,
    caller: Caller,
    Path(user): Path<String>,
) -> Result<StatusCode> {
    passwords::remove(&server.host, &caller, &user).await?;
    server.refresh().await;
    Ok(StatusCode::NO_CONTENT)
}
