//! The stored providers, and the mapping of their groups to roles.

use crate::{Sso, is_loopback};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_accounts::errors::{NOT_FOUND, conflict, exists, has_code, not_found};
use stead_accounts::{Result, actor, check_name, row};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use url::Url;

const MAX_PROVIDERS: usize = 100;
const MAX_CONFIG_BYTES: usize = 64 << 10;

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SsoProvider")]
pub struct Provider {
    pub name: String,
    /// The tenant of its users.
    #[schemars(with = "String")]
    pub tenant: Tenant,
    pub config: Config,
}

row!(Provider, "provider", |row| row.name.clone());

#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "SsoConfig")]
pub struct Config {
    /// The issuer of an OIDC provider, or `ldap[s]://HOST[:PORT]`.
    pub url: String,
    /// OIDC: the client id. LDAP: the name that searches for users, or empty for anonymous searches.
    pub client: String,
    /// The roles of each group. The group `*` has every user.
    pub roles: BTreeMap<String, BTreeSet<String>>,
    /// Certificates in PEM that replace the system's authorities.
    pub ca_cert: Option<String>,
    /// Allows connections to other machines without TLS.
    pub allow_plaintext: bool,
    /// OIDC: scopes besides `openid`, `profile` and `email`.
    pub scopes: Vec<String>,
    /// OIDC: the claim that lists groups. Dots select nested claims. Defaults to `groups`.
    pub groups_claim: Option<String>,
    /// OIDC: further audiences that `AssumeRoleWithWebIdentity` accepts.
    pub audiences: Vec<String>,
    /// LDAP: the entry below which users and groups are searched.
    pub base: String,
    /// LDAP: the attribute with the user name. Defaults to `uid`, or to `sAMAccountName` for Active Directory.
    pub user_attribute: Option<String>,
    /// LDAP: whether the server is Active Directory, whose nested groups are then followed.
    pub active_directory: bool,
}

impl Config {
    pub fn is_ldap(&self) -> bool {
        self.url.starts_with("ldap")
    }

    pub fn user_attribute(&self) -> &str {
        self.user_attribute.as_deref().unwrap_or(if self.active_directory { "sAMAccountName" } else { "uid" })
    }

    fn validate(&self) -> Result<(), &'static str> {
        let url = Url::parse(&self.url)
            .ok()
            .filter(|url| url.has_host() && url.username().is_empty() && url.query().is_none());
        let url = url.ok_or("the URL must be an issuer such as https://auth.example.org/application/o/stead/, or ldap[s]://HOST[:PORT]")?;
        match url.scheme() {
            _ if serde_json::json!(self).to_string().len() > MAX_CONFIG_BYTES => {
                Err("the provider's settings exceed 64 KiB")
            }
            _ if self.roles.is_empty() => Err("map at least one group to a role, such as --map admins=admin"),
            "ldap" | "ldaps" if self.base.is_empty() => {
                Err("an LDAP provider needs a base, such as --base dc=example,dc=org")
            }
            "ldap" | "ldaps" => Ok(()),
            "http" | "https" if self.client.is_empty() => Err("an OIDC provider needs a client id"),
            "http" if !self.allow_plaintext && !is_loopback(&url) => {
                Err("the issuer must use https, unless you add --allow-plaintext")
            }
            "http" | "https" => Ok(()),
            _ => Err("the URL must start with https://, ldaps:// or ldap://"),
        }
    }
}

impl Provider {
    /// The roles of a user who is in the groups that `is_member` accepts.
    pub fn roles(&self, is_member: impl Fn(&str) -> bool) -> BTreeSet<String> {
        self.config
            .roles
            .iter()
            .filter(|(group, _)| *group == "*" || is_member(group))
            .flat_map(|(_, roles)| roles.clone())
            .collect()
    }

    fn secret_name(&self) -> String {
        format!("sso.{}", self.name)
    }
}

impl Sso {
    pub(crate) fn providers(&self) -> Result<Vec<Provider>> {
        Ok(self.store.rows()?.list("")?)
    }

    pub(crate) fn provider(&self, name: &str) -> Result<Provider> {
        self.store.rows()?.get(name)?.ok_or_else(|| not_found("provider", name).next("see `stead sso list`"))
    }

    /// The client secret or the password for searches.
    pub(crate) fn secret(&self, provider: &Provider) -> Result<Option<String>> {
        match self.accounts.secret(&actor("sso", &Default::default()), None, &provider.secret_name()) {
            Err(error) if has_code(&error, NOT_FOUND) => Ok(None),
            secret => secret.map(Some),
        }
    }

    /// Adds or replaces a provider. Without `secret`, it keeps the stored one.
    pub(crate) async fn put(
        &self,
        caller: &Caller,
        provider: &Provider,
        secret: Option<&str>,
        is_new: bool,
    ) -> Result<()> {
        let Provider { name, tenant, config } = provider;
        check_name("provider", name)?;
        self.accounts.manage(caller, Some(tenant))?;
        config.validate().map_err(|message| ApiError::invalid(message).next("see `stead sso add --help`"))?;
        let roles = provider.roles(|_| true);
        roles.iter().try_for_each(|role| self.accounts.require_role(tenant, role))?;
        let check = |all: Vec<Provider>| match all.iter().find(|own| own.name == *name) {
            Some(_) if is_new => Err(exists("provider", name).next("use `stead sso set` to change it")),
            Some(own) if own.tenant != *tenant => {
                Err(conflict(format!("provider {name} belongs to tenant {}", own.tenant)))
            }
            None if !is_new => Err(not_found("provider", name)),
            None if all.len() >= MAX_PROVIDERS => {
                Err(conflict(format!("the limit of {MAX_PROVIDERS} providers is reached")))
            }
            _ => Ok(()),
        };
        check(self.providers()?)?;
        self.accounts.limit_provider(caller, tenant, name, &roles).await?;
        if let Some(secret) = secret {
            self.accounts.set_secret(caller, None, &provider.secret_name(), secret).await?;
        }
        self.store
            .change(caller, |change| {
                check(change.rows.list("")?)?;
                change.put(
                    if is_new { "provider.added" } else { "provider.changed" },
                    &format!("{name} ({})", config.url),
                    provider,
                )
            })
            .await
    }

    /// Removes a provider. Its users keep their accounts, and lose the roles that it granted.
    pub(crate) async fn remove(&self, caller: &Caller, name: &str) -> Result<()> {
        let provider = self.provider(name)?;
        self.accounts.limit_provider(caller, &provider.tenant, name, &BTreeSet::new()).await?;
        self.store.change(caller, |change| change.remove("provider.removed", name, &provider)).await?;
        self.failures.lock().remove(name);
        self.sync.errors.lock().remove(name);
        match self.accounts.delete_secret(caller, None, &provider.secret_name()).await {
            Err(error) if has_code(&error, NOT_FOUND) => Ok(()),
            result => result,
        }
    }
}
