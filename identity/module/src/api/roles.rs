//! Groups, roles, access checks and the lifting of blocks.

use super::{Directory, TAG, no_content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use stead_accounts::{Decision, Group, Result, Role, UnblockSignIns};
use stead_event::Tenant;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put};
use stead_module::auth::Caller;
use stead_module::auth::access::policy::{BUILT_IN_ROLES, RolePolicy};
use stead_module::auth::access::{Folder, MEMBER};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UserGroup {
    pub name: String,
    /// The Unix id of the group.
    #[serde(default)]
    pub gid: Option<u64>,
    pub roles: BTreeSet<String>,
    pub members: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct GroupList {
    pub groups: Vec<UserGroup>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GroupChange {
    pub add_roles: Vec<String>,
    pub remove_roles: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RoleDefinition {
    pub name: String,
    /// Present for a built-in role.
    pub description: Option<String>,
    /// The policy, as JSON text.
    pub policy: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RoleList {
    pub roles: Vec<RoleDefinition>,
    /// The actions that a policy can name, besides those of S3.
    pub actions: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleChange {
    /// The policy, as JSON text.
    pub policy: String,
}

#[derive(Deserialize, JsonSchema)]
struct AccessQuery {
    /// The tenant. Defaults to the caller's.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// A user name or an access key id.
    user: String,
    /// Such as `s3:GetObject` or `databases:Write`.
    action: String,
    /// `BUCKET[/KEY]`, a name or an ARN.
    #[serde(default)]
    resource: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Unblocked {
    /// The number of nodes that lifted their blocks.
    pub nodes: usize,
}

pub fn routes() -> impl Iterator<Item = Endpoint> {
    const GROUP: &str = "/api/v1/groups/{group}";
    const ROLE: &str = "/api/v1/roles/{role}";
    [
        get("/api/v1/groups", TAG, "Lists groups and their members", groups).json::<GroupList>(),
        post(GROUP, TAG, "Creates a group", put_group::<true>).takes::<GroupChange>().status(204),
        put(GROUP, TAG, "Changes a group's roles", put_group::<false>).takes::<GroupChange>().status(204),
        delete(GROUP, TAG, "Deletes a group", delete_group).status(204),
        get("/api/v1/roles", TAG, "Lists roles and their policies", roles).json::<RoleList>(),
        post(ROLE, TAG, "Creates a role", put_role::<true>).takes::<RoleChange>().status(204),
        put(ROLE, TAG, "Replaces a role's policy", put_role::<false>).takes::<RoleChange>().status(204),
        delete(ROLE, TAG, "Deletes a role", delete_role).status(204),
    ]
    .map(|route| route.query::<TenantQuery>().for_tenants())
    .into_iter()
    .chain([
        get("/api/v1/access/check", TAG, "Explains whether a user may perform an action", check)
            .query::<AccessQuery>()
            .json::<Decision>()
            .for_tenants(),
        post("/api/v1/access/unblock", TAG, "Lifts all blocks on sign-ins", unblock)
            .json::<Unblocked>()
            .allow_stale(),
    ])
}

async fn groups(
    Service(accounts): Directory,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<GroupList>> {
    let (tenant, rows) = (accounts.manage(&caller, query.tenant.as_ref())?, accounts.rows()?);
    let users = rows.accounts(&tenant)?;
    let describe = |Group { name, number, roles, .. }| {
        let members =
            users.iter().filter(|user| user.groups.contains(&name)).map(|user| user.name.clone()).collect();
        UserGroup { name, gid: Some(number), roles, members }
    };
    Ok(Json(GroupList { groups: rows.list(&format!("{tenant}/"))?.into_iter().map(describe).collect() }))
}

async fn put_group<const NEW: bool>(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(change): JsonBody<GroupChange>,
) -> Result<StatusCode> {
    accounts
        .put_group(&caller, query.tenant.as_ref(), &name, NEW, (&change.add_roles, &change.remove_roles))
        .await
        .map(no_content)
}

async fn delete_group(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<StatusCode> {
    accounts.delete_group(&caller, query.tenant.as_ref(), &name).await.map(no_content)
}

async fn roles(
    Service(accounts): Directory,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<RoleList>> {
    let tenant = accounts.manage(&caller, query.tenant.as_ref())?;
    let built_in = BUILT_IN_ROLES.iter().filter_map(|&(name, description, _)| {
        Some(RoleDefinition {
            name: name.into(),
            description: Some(description.into()),
            policy: RolePolicy::built_in(name)?.text().into(),
        })
    });
    let member = (!accounts.rows()?.replaces_member(&tenant)?).then(|| RoleDefinition {
        name: MEMBER.into(),
        description: Some("Has a private folder, and can share it".into()),
        policy: Folder::member_policy().text().into(),
    });
    let custom = accounts.rows()?.list(&format!("{tenant}/"))?.into_iter();
    let custom = custom.map(|Role { name, policy, .. }| RoleDefinition { name, description: None, policy });
    Ok(Json(RoleList {
        roles: built_in.chain(member).chain(custom).collect(),
        actions: accounts.known_actions(),
    }))
}

async fn put_role<const NEW: bool>(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(change): JsonBody<RoleChange>,
) -> Result<StatusCode> {
    accounts.put_role(&caller, query.tenant.as_ref(), &name, NEW, &change.policy).await.map(no_content)
}

async fn delete_role(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<StatusCode> {
    accounts.delete_role(&caller, query.tenant.as_ref(), &name).await.map(no_content)
}

async fn check(
    Service(accounts): Directory,
    caller: Caller,
    Query(query): Query<AccessQuery>,
) -> Result<Json<Decision>> {
    accounts
        .explain(&caller, query.tenant.as_ref(), &query.user, &query.action, &query.resource)
        .await
        .map(Json)
}

async fn unblock(Service(accounts): Directory) -> Json<Unblocked> {
    let responses = accounts.host().request_all(&UnblockSignIns, Duration::from_secs(3)).await;
    Json(Unblocked { nodes: responses.iter().filter(|(_, response)| response.is_ok()).count() })
}
