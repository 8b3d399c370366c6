//! A user's sign-in to one application.

use crate::Provider;
use crate::clients::Client;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stead_accounts::errors::refused;
use stead_accounts::{Account, Credential, Result, actor, row};
use stead_event::{Tenant, Timestamp, Via};

pub const LIFETIME_SECONDS: i64 = 30 * 86_400;
/// A new grant ends the session's oldest one beyond this.
const MAX_PER_SESSION: usize = 200;

#[derive(Clone, Serialize, Deserialize)]
pub struct Grant {
    /// The `sid` claim.
    pub id: String,
    pub tenant: Tenant,
    /// The account's id.
    pub user: String,
    /// The access key of the user's session.
    pub session: String,
    pub client: String,
    pub client_nonce: String,
    pub scope: String,
    /// Refresh tokens below this number are used up. The members' counters know of later uses.
    pub generation: u64,
    /// The row stays until `expires`, so that its code cannot be used again.
    pub revoked: bool,
    pub expires: Timestamp,
}

row!(Grant, "grant", |row| row.id.clone(), vec![format!("{}/{}", row.session, row.id)]);

/// A grant whose user is still signed in and may use its application.
pub struct Active {
    pub grant: Grant,
    pub account: Account,
    pub session: Credential,
}

impl Grant {
    /// It stays while its code is valid.
    pub fn into_revoked(self, now: Timestamp) -> Self {
        Self { revoked: true, expires: now.plus_secs(600), ..self }
    }
}

impl Provider {
    pub(crate) fn activate(&self, grant: Grant) -> Result<Active> {
        let client = self
            .store
            .rows()?
            .get::<Client>(&grant.client)?
            .filter(|client| client.nonce == grant.client_nonce);
        let signed_in = self.accounts.session_account(&self.accounts.rows()?, &grant.session)?;
        match (client, signed_in) {
            _ if grant.revoked || grant.expires <= self.accounts.context().now() => {
                Err(refused("the sign-in has expired or was revoked"))
            }
            (Some(client), Some((account, session))) if client.admits(&account) => {
                Ok(Active { grant, account, session })
            }
            _ => Err(refused("the user has signed out, or may no longer use the application")),
        }
    }

    pub(crate) fn active(&self, id: &str) -> Result<Active> {
        self.activate(
            self.store.rows()?.get(id)?.ok_or_else(|| refused("the sign-in has expired or was revoked"))?,
        )
    }

    /// Stores the grant of a code. A second use of the code revokes the grant.
    pub(crate) async fn redeem(&self, grant: Grant, via: &Via) -> Result<Active> {
        let (active, now) = (self.activate(grant)?, self.accounts.context().now());
        let (grant, name) = (&active.grant, &active.account.name);
        let is_first = self
            .store
            .change(&actor(name, via), |change| match change.rows.get::<Grant>(&grant.id)? {
                Some(used) if used.revoked => Ok(false),
                Some(used) => change
                    .put("application.code-reused", &grant.client, &used.into_revoked(now))
                    .map(|()| false),
                None => {
                    let mut others = change.rows.find_all::<Grant>(&format!("{}/", grant.session))?;
                    others.retain(|other| !other.revoked);
                    if let Some(oldest) = others
                        .iter()
                        .min_by_key(|other| other.expires)
                        .filter(|_| others.len() >= MAX_PER_SESSION)
                    {
                        change.put("", "", &oldest.clone().into_revoked(now))?;
                    }
                    change.put("application.signin", &grant.client, grant).map(|()| true)
                }
            })
            .await?;
        is_first.then_some(active).ok_or_else(|| refused("the code has already been used"))
    }

    /// Replaces a refresh token. The use of an older one revokes the grant, because one of its users is a thief.
    pub(crate) async fn rotate(&self, mut active: Active, generation: u64, via: &Via) -> Result<Active> {
        let now = self.accounts.context().now();
        let is_first = self.accounts.is_first_use(&active.grant.id, generation, active.grant.expires).await;
        if is_first == Some(true) && generation >= active.grant.generation {
            active.grant.generation = generation + 1;
            return Ok(active);
        }
        let rotated = self
            .store
            .change(&actor(&active.account.name, via), |change| {
                match change.rows.get::<Grant>(&active.grant.id)? {
                    Some(grant) if grant.revoked => Ok(None),
                    Some(grant) if is_first.is_none() && generation >= grant.generation => {
                        let grant = Grant { generation: generation + 1, ..grant };
                        change.put("", "", &grant).map(|()| Some(grant))
                    }
                    Some(grant) => change
                        .put("application.token-reused", &active.grant.client, &grant.into_revoked(now))
                        .map(|()| None),
                    None => Ok(None),
                }
            })
            .await?;
        active.grant = rotated.ok_or_else(|| refused("the refresh token has already been used"))?;
        Ok(active)
    }

    /// The claims about the user that the grant's scope allows.
    pub(crate) fn claims(&self, Active { grant, account, .. }: &Active) -> Result<Value> {
        let (rows, has) = (self.accounts.rows()?, |scope| grant.scope.split(' ').any(|own| own == scope));
        let (profile, mut claims) = (self.accounts.profile(&rows, account)?, json!({ "sub": account.id }));
        if has("profile") {
            claims["preferred_username"] = json!(account.name);
            claims["name"] =
                json!(if profile.display_name.is_empty() { &account.name } else { &profile.display_name });
            claims["nickname"] = json!(account.name);
            if let Some((given, family)) = profile.display_name.rsplit_once(' ') {
                (claims["given_name"], claims["family_name"]) = (json!(given), json!(family));
            }
        }
        if has("profile") || has("groups") {
            claims["groups"] = json!(account.groups);
            let roles = rows.roles(account)?;
            // Some applications, such as Immich, need one of these two words instead of a list.
            claims["role"] = json!(if roles.contains("admin") { "admin" } else { "user" });
            claims["roles"] = json!(roles);
        }
        if has("email") && !profile.email.is_empty() {
            claims["email"] = json!(profile.email);
            claims["email_verified"] = json!(true);
        }
        Ok(claims)
    }
}
