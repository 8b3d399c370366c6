//! Stores share links. The log has each link's token and password hash only in sealed form.

use crate::api::{LinkInfo, NewLink};
use crate::target::{is_folder, may_share};
use crate::{Sharing, owner_id, tenant_of, visit};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use stead_accounts::errors::conflict;
use stead_accounts::{Result, row};
use stead_event::{Tenant, Timestamp};
use stead_module::api::ApiError;
use stead_module::auth::access::ADMINISTRATOR;
use stead_module::auth::{Caller, Identity};

const DAY_SECS: u64 = 86_400;
const DEFAULT_SECS: u64 = 7 * DAY_SECS;
const MAX_SECS: u64 = 366 * DAY_SECS;
/// The limit for one owner.
const MAX_LINKS: usize = 1000;
/// The expired links that one new link removes.
const EXPIRED_BATCH: usize = 20;

#[derive(Clone, Serialize, Deserialize)]
pub struct Link {
    pub id: String,
    pub tenant: Tenant,
    /// The id of the account that created it; none for the root user.
    pub owner: Option<String>,
    pub bucket: String,
    pub key: String,
    /// The SHA-256 of the token.
    digest: String,
    sealed_token: String,
    sealed_password: Option<String>,
    pub created: Timestamp,
    pub expires: Timestamp,
    /// Whether visitors may add files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uploads: bool,
}

row!(Link, "link", |link| format!("{}/{}", link.tenant, link.id), vec![link.digest.clone()]);

impl Link {
    pub fn path(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    pub fn has_password(&self) -> bool {
        self.sealed_password.is_some()
    }
}

fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

impl Sharing {
    /// Seals text under the owner's key, which is destroyed with the account.
    fn seal(&self, link: &Link, text: &str) -> Result<String> {
        let context = self.host.context();
        match self.account(&link.tenant, link.owner.as_ref())? {
            Some(owner) => owner
                .seal((&context.secrets, context.keyring()), &link.id, text, &context.rng)
                .map_err(|error| ApiError::internal(error.to_string())),
            None => Ok(context.secrets.seal(&link.id, text, &context.rng)),
        }
    }

    fn unseal(&self, link: &Link, sealed: &str) -> Result<String> {
        let context = self.host.context();
        let text = match self.account(&link.tenant, link.owner.as_ref())? {
            Some(owner) => owner.unseal((&context.secrets, context.keyring()), &link.id, sealed),
            None => context.secrets.unseal(&link.id, sealed),
        };
        text.map_err(|error| ApiError::internal(error.to_string()))
    }

    pub(crate) async fn create_link(&self, caller: &Caller, wanted: &NewLink) -> Result<LinkInfo> {
        let seconds = wanted.expires_s.unwrap_or(DEFAULT_SECS);
        if !(1..=MAX_SECS).contains(&seconds) {
            return Err(ApiError::invalid("a link must expire in 1 second to 366 days"));
        }
        let (target, context) =
            (self.target(caller, &wanted.path, wanted.uploads).await?, self.host.context());
        if wanted.uploads && !is_folder(&target.key) {
            return Err(ApiError::invalid("only a link to a folder can accept uploads"));
        }
        self.check_open_to_visitors(caller, &target).await?;

        let (token, now) = (hex::encode(context.rng.bytes::<16>()), context.now());
        let mut link = Link {
            id: self.new_id(),
            tenant: tenant_of(caller),
            owner: owner_id(caller),
            bucket: target.bucket,
            key: target.key,
            digest: digest(&token),
            sealed_token: String::new(),
            sealed_password: None,
            created: now,
            expires: now.plus_secs(seconds as i64),
            uploads: wanted.uploads,
        };
        link.sealed_token = self.seal(&link, &token)?;
        if let Some(password) = &wanted.password {
            link.sealed_password =
                Some(self.seal(&link, &self.accounts.hash_secret(caller, password).await?)?);
        }
        self.store
            .change(caller, |change| {
                let all = change.rows.list::<Link>(&format!("{}/", link.tenant))?;
                let (valid, expired): (Vec<_>, Vec<_>) = all.iter().partition(|other| now < other.expires);
                if valid.iter().filter(|other| other.owner == link.owner).count() >= MAX_LINKS {
                    return Err(
                        conflict(format!("the limit of {MAX_LINKS} links is reached")).next("revoke a link")
                    );
                }
                for other in expired.into_iter().take(EXPIRED_BATCH) {
                    change.remove("", "", other)?;
                }
                change.put("link.created", &link.path(), &link)
            })
            .await?;
        self.describe_link(caller, &link)
    }

    /// The links that have not expired, oldest first.
    pub(crate) fn links(&self, tenant: &Tenant) -> Result<Vec<Link>> {
        let (mut links, now) =
            (self.store.rows()?.list::<Link>(&format!("{tenant}/"))?, self.host.context().now());
        links.retain(|link| now < link.expires);
        links.sort_by_key(|link| link.created);
        Ok(links)
    }

    pub(crate) fn describe_link(&self, caller: &Caller, link: &Link) -> Result<LinkInfo> {
        let is_own = link.owner == owner_id(caller) && !caller.identity.is_restricted();
        let token = is_own.then(|| self.unseal(link, &link.sealed_token)).transpose()?;
        let console = self.host.registry().console_url().unwrap_or_default();
        Ok(LinkInfo {
            id: link.id.clone(),
            path: link.path(),
            owner: self.owner_name(&link.tenant, link.owner.as_ref())?,
            url: token.map(|token| format!("{console}{}{token}", visit::PREFIX)),
            has_password: link.has_password(),
            active: self.link_identity(link)?.is_some(),
            created: link.created,
            expires: link.expires,
            uploads: link.uploads,
        })
    }

    /// The owner's identity, while it is active and may share the link's target.
    pub(crate) fn link_identity(&self, link: &Link) -> Result<Option<Arc<Identity>>> {
        let (rows, credentials) = (self.accounts.rows()?, self.host.context().credentials());
        let owner = match &link.owner {
            None if link.tenant == Tenant::main() => {
                return Ok(credentials.find(&credentials.successor(self.host.root_access_key())).ok());
            }
            None => rows.account_named(&link.tenant, ADMINISTRATOR)?,
            Some(id) => rows.of_tenant(&link.tenant, id)?,
        };
        match owner {
            Some(owner) if rows.is_active(&owner)? => {
                let who = credentials.of_account(&rows, &owner, None)?;
                Ok(may_share(&who, &link.bucket, &link.key, false).then(|| Arc::new(who)))
            }
            _ => Ok(None),
        }
    }

    /// The link that a token opens now, and the identity that reads its files.
    pub(crate) fn open_link(&self, token: &str) -> Result<Option<(Link, Arc<Identity>)>> {
        match self.store.rows()?.find::<Link>(&digest(token))? {
            Some(link) if self.host.context().now() < link.expires => {
                Ok(self.link_identity(&link)?.map(|who| (link, who)))
            }
            _ => Ok(None),
        }
    }

    pub(crate) async fn is_password(&self, link: &Link, password: &str) -> Result<bool> {
        match &link.sealed_password {
            Some(sealed) => self.accounts.matches_secret(&self.unseal(link, sealed)?, password).await,
            None => Ok(true),
        }
    }
}
