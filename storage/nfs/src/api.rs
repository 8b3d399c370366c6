//! API routes for exports.

use crate::Server;
use crate::exports::{Export, Rule, Unexported};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, put,
};
use stead_module::auth::Permission;
use stead_module::auth::{Caller, ObjectError};
use stead_module::{Failure, codes};

pub const MAX_RULES: usize = 100;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ExportList {
    /// The address of this node's NFS server.
    pub endpoint: Option<String>,
    /// Whether clients can lock files. If not, they must mount with `nolock`.
    #[serde(default)]
    pub locks: bool,
    pub exports: Vec<Export>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewExport {
    /// Addresses or CIDR networks. An existing rule for the same network is replaced.
    pub allow: Vec<String>,
    /// The key whose rights the clients have. Defaults to the caller's.
    pub access_key: Option<String>,
    #[serde(default)]
    pub read_only: bool,
    #[serde(default)]
    pub no_root_squash: bool,
    /// Requires a source port below 1024.
    #[serde(default)]
    pub secure: bool,
}

#[derive(Deserialize, JsonSchema)]
struct Removal {
    /// Removes only the rule of this network.
    allow: Option<String>,
}

pub fn routes() -> [Endpoint; 3] {
    [
        get("/api/v1/exports", "files", "Lists the NFS exports", list)
            .access(Access::Monitor)
            .json::<ExportList>(),
        put("/api/v1/exports/{bucket}", "files", "Exports a bucket to networks", add)
            .takes::<NewExport>()
            .status(204),
        delete("/api/v1/exports/{bucket}", "files", "Removes an export or one of its rules", remove)
            .query::<Removal>()
            .status(204),
    ]
}

pub fn network(text: &str) -> Result<IpNet, ApiError> {
    let parsed =
        text.parse::<IpNet>().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.to_canonical().into()));
    parsed.map(|network| network.trunc()).ok_or_else(|| {
        ApiError::invalid(format!("{text:?} is not an IP address or a network"))
            .next("write a network as in 192.168.1.0/24; host names are not supported")
    })
}

async fn list(Service(server): Service<Server>) -> Result<Json<ExportList>, ApiError> {
    let mut exports = server.exports().map_err(Failure::from)?;
    exports.sort_by(|a, b| a.bucket.cmp(&b.bucket));
    Ok(Json(ExportList {
        endpoint: server.host.registry().reachable_endpoints().remove(crate::NAME),
        locks: server.serves_locks.load(std::sync::atomic::Ordering::Relaxed),
        exports,
    }))
}

async fn add(
    Service(server): Service<Server>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(new): JsonBody<NewExport>,
) -> Result<StatusCode, ApiError> {
    let own = Some(caller.identity.access_key.clone())
        .filter(|key| !key.is_empty() && caller.identity.expires().is_none());
    let access_key = new
        .access_key
        .or(own)
        .unwrap_or_else(|| server.host.context().credentials().successor(server.host.root_access_key()));
    // The error must not repeat the text, which could be a secret key.
    let identity = server.host.context().credentials().find(&access_key).map_err(|_| {
        ApiError::invalid("the access key does not exist or was revoked")
            .next("give --key an id from `stead key list`")
    })?;
    identity.check_read(&bucket)?;
    if !(1..=MAX_RULES).contains(&new.allow.len()) {
        return Err(ApiError::invalid(format!("an export needs 1 to {MAX_RULES} networks")));
    }
    change(&server, &caller, &bucket, |rules| {
        for text in &new.allow {
            let network = network(text)?;
            rules.retain(|rule| rule.network != network);
            rules.push(Rule {
                network,
                access_key: access_key.clone(),
                read_only: new.read_only,
                root_squash: !new.no_root_squash,
                secure: new.secure,
            });
        }
        Ok(())
    })
    .await
}

async fn remove(
    Service(server): Service<Server>,
    caller: Caller,
    Path(bucket): Path<String>,
    Query(removal): Query<Removal>,
) -> Result<StatusCode, ApiError> {
    let only = removal.allow.as_deref().map(network).transpose()?;
    change(&server, &caller, &bucket, |rules| {
        let before = rules.len();
        rules.retain(|rule| only.is_some_and(|network| rule.network != network));
        if rules.len() == before {
            let message = format!(
                "bucket {bucket} is not exported{}",
                only.map(|network| format!(" to {network}")).unwrap_or_default()
            );
            return Err(
                ApiError::new(StatusCode::NOT_FOUND, codes::INVALID, message).next("run `stead export list`")
            );
        }
        Ok(())
    })
    .await
}

async fn change(
    server: &Server,
    caller: &Caller,
    bucket: &str,
    change: impl FnOnce(&mut Vec<Rule>) -> Result<(), ApiError>,
) -> Result<StatusCode, ApiError> {
    let (context, state) = (server.host.context(), server.host.state());
    context.check_caller(&caller.identity)?;
    Permission::ManageExports.require(&caller.identity)?;
    let id = context
        .views
        .names()?
        .bucket(bucket)?
        .ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?
        .id;
    let mut transaction = state.transaction(caller);
    transaction.expect(
        bucket,
        state.read_local(caller).and_then(|tables| tables.revision(bucket)).map_err(Failure::from)?,
    );
    let mut rules = server.export(id).map_err(Failure::from)?.map(|export| export.rules).unwrap_or_default();
    change(&mut rules)?;
    match rules.len() {
        0 => transaction.append(bucket, &Unexported { id }),
        1..=MAX_RULES => transaction.append(bucket, &Export { bucket: bucket.to_owned(), id, rules }),
        _ => {
            return Err(ApiError::invalid(format!("an export is limited to {MAX_RULES} networks")));
        }
    }
    .map_err(Failure::from)?;
    transaction.commit().await.map_err(Failure::from)?;
    Ok(StatusCode::NO_CONTENT)
}
