//! The routes that list and manage folders, shares and links.

use crate::{Sharing, grants, manages, tenant_of};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::errors::denied;
use stead_accounts::{FolderShare, Group, Result};
use stead_event::Timestamp;
use stead_module::api::{
    Access, Endpoint, Extension, Json, JsonBody, Path, Query, Service, StatusCode, TokenExpiry, delete, get,
    post,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;

const TAG: &str = "sharing";

#[derive(Serialize, JsonSchema)]
struct UserFolder {
    bucket: String,
    /// Empty for a whole bucket; otherwise it ends with a slash.
    prefix: String,
    writable: bool,
    /// The user who has shared it.
    owner: Option<String>,
}

#[derive(Default, Serialize, JsonSchema)]
struct UserFolders {
    home: Option<UserFolder>,
    shared: Vec<UserFolder>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewShare {
    /// The folder, as `BUCKET[/PREFIX]`.
    pub path: String,
    /// The user who gets access.
    pub user: Option<String>,
    /// The group that gets access, instead of a user.
    pub group: Option<String>,
    /// Whether the recipient may change the contents.
    #[serde(default)]
    pub writable: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SharedFolder")]
pub struct ShareInfo {
    pub id: String,
    pub path: String,
    pub owner: String,
    pub user: Option<String>,
    pub group: Option<String>,
    pub writable: bool,
    /// False if the recipient was deleted, or while the owner is disabled or lacks the access itself.
    pub active: bool,
    /// Whether the caller is only a recipient, who cannot end the share for others.
    pub received: bool,
    #[schemars(with = "String")]
    pub created: Timestamp,
}

impl ShareInfo {
    pub fn recipient(&self) -> String {
        match (&self.user, &self.group) {
            (Some(user), _) => user.clone(),
            (_, Some(group)) => format!("group {group}"),
            _ => "a deleted group".into(),
        }
    }

    pub fn summary(&self) -> String {
        let access = if self.writable { "read and write" } else { "read" };
        format!("{} with {} ({access})", self.path, self.recipient())
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewShareLink")]
pub struct NewLink {
    /// The file or folder, as `BUCKET[/KEY]`.
    pub path: String,
    /// The lifetime in seconds: 7 days by default, and at most 366.
    pub expires_s: Option<u64>,
    /// A password of at least 10 characters that visitors must enter.
    pub password: Option<String>,
    /// Lets visitors add files to the folder. They cannot replace or delete any.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uploads: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ShareLink")]
pub struct LinkInfo {
    pub id: String,
    pub path: String,
    pub owner: String,
    /// Only the link's owner gets it.
    pub url: Option<String>,
    pub has_password: bool,
    /// False while the owner is disabled or lacks the access itself.
    pub active: bool,
    #[schemars(with = "String")]
    pub created: Timestamp,
    #[schemars(with = "String")]
    pub expires: Timestamp,
    /// Whether visitors may add files.
    #[serde(default)]
    pub uploads: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SharingList {
    /// The shares that the caller has created or received, and those of its home. An administrator gets all.
    pub shares: Vec<ShareInfo>,
    /// The unexpired links of the caller and of its home. An administrator gets all.
    pub links: Vec<LinkInfo>,
}

#[derive(Serialize, JsonSchema)]
struct ShareRecipients {
    users: Vec<String>,
    groups: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
struct SharingQuery {
    /// List the shares and links of deleted files and folders instead. They return with a restore.
    #[serde(default)]
    deleted: bool,
}

pub fn routes() -> [Endpoint; 6] {
    [
        get("/api/v1/folders", TAG, "The caller's home and the folders shared with it", folders)
            .json::<UserFolders>(),
        get("/api/v1/shares", TAG, "Lists shared folders and share links", list)
            .query::<SharingQuery>()
            .json::<SharingList>(),
        post("/api/v1/shares", TAG, "Shares a folder with a user or group", share)
            .takes::<NewShare>()
            .created::<ShareInfo>(),
        post("/api/v1/shares/links", TAG, "Creates a link to a file or folder", link)
            .takes::<NewLink>()
            .created::<LinkInfo>(),
        get("/api/v1/shares/recipients", TAG, "The users and groups to share with", recipients)
            .json::<ShareRecipients>(),
        delete("/api/v1/shares/{id}", TAG, "Removes a share, or revokes a link", remove).status(204),
    ]
    .map(|route| route.access(Access::Authenticated).for_tenants())
}

async fn folders(Service(sharing): Service<Sharing>, caller: Caller) -> Result<Json<UserFolders>> {
    let (who, tenant, mut folders) = (&caller.identity, tenant_of(&caller), UserFolders::default());
    for folder in who.folders().iter().filter(|folder| who.may_read(&folder.bucket)) {
        let mut described = UserFolder {
            bucket: folder.bucket.clone(),
            prefix: folder.prefix.clone(),
            writable: folder.writable && who.may_write(&folder.bucket),
            owner: None,
        };
        let Some(id) = &folder.share else {
            folders.home = Some(described);
            continue;
        };
        let owner =
            sharing.store.rows()?.of_tenant::<FolderShare>(&tenant, id)?.and_then(|share| share.owner);
        described.owner = Some(sharing.owner_name(&tenant, owner.as_ref())?);
        folders.shared.push(described);
    }
    // A folder can be shared both with the user and with its groups.
    folders.shared.sort_by_key(|folder| (folder.bucket.clone(), folder.prefix.clone(), !folder.writable));
    folders.shared.dedup_by(|a, b| (&a.bucket, &a.prefix) == (&b.bucket, &b.prefix));
    Ok(Json(folders))
}

async fn list(
    Service(sharing): Service<Sharing>,
    caller: Caller,
    Query(query): Query<SharingQuery>,
) -> Result<Json<SharingList>> {
    let (who, tenant) = (&caller.identity, tenant_of(&caller));
    let is_managed =
        |share: &FolderShare| manages(&caller, share.owner.as_ref(), &share.bucket, &share.prefix);
    let receives = |share: &FolderShare| {
        who.may_read(&share.bucket)
            && who.folders().iter().any(|folder| folder.share.as_ref() == Some(&share.id))
    };
    let (shares, links) = if query.deleted {
        grants::suspended(&sharing.store.rows()?, &tenant)?
    } else {
        (sharing.shares(&tenant)?, sharing.links(&tenant)?)
    };
    let shares = shares.iter().filter(|share| is_managed(share) || receives(share));
    let links = links.iter().filter(|link| manages(&caller, link.owner.as_ref(), &link.bucket, &link.key));
    Ok(Json(SharingList {
        shares: shares
            .map(|share| {
                let mut info = sharing.describe_share(share)?;
                info.received = !is_managed(share);
                info.active &= !query.deleted;
                Ok(info)
            })
            .collect::<Result<_>>()?,
        links: links
            .map(|link| {
                let mut info = sharing.describe_link(&caller, link)?;
                info.active &= !query.deleted;
                Ok(info)
            })
            .collect::<Result<_>>()?,
    }))
}

/// A share or link would outlast the token.
fn refuse_token(caller: &Caller, token: Option<Extension<TokenExpiry>>) -> Result<()> {
    token.map_or(Ok(()), |_| Err(denied(caller, "share files with", "a token")))
}

async fn share(
    Service(sharing): Service<Sharing>,
    caller: Caller,
    token: Option<Extension<TokenExpiry>>,
    JsonBody(wanted): JsonBody<NewShare>,
) -> Result<(StatusCode, Json<ShareInfo>)> {
    refuse_token(&caller, token)?;
    Ok((StatusCode::CREATED, Json(sharing.share(&caller, &wanted).await?)))
}

async fn link(
    Service(sharing): Service<Sharing>,
    caller: Caller,
    token: Option<Extension<TokenExpiry>>,
    JsonBody(wanted): JsonBody<NewLink>,
) -> Result<(StatusCode, Json<LinkInfo>)> {
    refuse_token(&caller, token)?;
    Ok((StatusCode::CREATED, Json(sharing.create_link(&caller, &wanted).await?)))
}

async fn recipients(Service(sharing): Service<Sharing>, caller: Caller) -> Result<Json<ShareRecipients>> {
    let (who, tenant, rows) = (&caller.identity, tenant_of(&caller), sharing.accounts.rows()?);
    if !Permission::Share.allows(who) {
        return Err(denied(&caller, "list", "users and groups"));
    }
    let others = rows.accounts(&tenant)?.into_iter();
    let users =
        others.filter(|account| !account.keys_only && !account.disabled && account.id != who.canonical_id);
    Ok(Json(ShareRecipients {
        users: users.map(|account| account.name).collect(),
        groups: rows.list::<Group>(&format!("{tenant}/"))?.into_iter().map(|group| group.name).collect(),
    }))
}

async fn remove(
    Service(sharing): Service<Sharing>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<StatusCode> {
    sharing.remove(&caller, &tenant_of(&caller), &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
