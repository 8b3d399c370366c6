//! The registered applications, and the routes that manage them.

use crate::{Provider, TAG};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use stead_accounts::errors::{conflict, denied, exists, not_found};
use stead_accounts::{Account, Group, Result, check_name, row};
use stead_event::Tenant;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{
    ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use subtle::ConstantTimeEq;
use url::Url;

pub const MAX_CLIENTS: usize = 200;
const MAX_CONFIG_BYTES: usize = 16 << 10;

#[derive(Clone, Serialize, Deserialize)]
pub struct Client {
    /// `NAME`, or `NAME~TENANT` outside the main tenant.
    pub id: String,
    pub tenant: Tenant,
    /// Distinguishes it from a deleted client of the same name.
    pub nonce: String,
    pub config: Config,
    pub secret_hash: Option<String>,
}

row!(Client, "client", |row| row.id.clone());

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "OidcClientConfig")]
pub struct Config {
    /// The exact URIs that may receive a code.
    pub redirect_uris: Vec<String>,
    /// The exact URIs that may follow a logout.
    pub post_logout_uris: Vec<String>,
    /// Receives a logout token when a user's session ends.
    pub backchannel_logout_uri: Option<String>,
    /// For forward authentication: the application's `https://HOST[:PORT]`.
    pub origin: Option<String>,
    /// The groups whose members may sign in. If empty, all users of the tenant may.
    pub groups: BTreeSet<String>,
    /// Whether it has no secret, like a mobile or browser application. It must then use PKCE.
    pub public: bool,
    /// Whether it admits nobody. It keeps its secret and its groups, so that its app can be rolled back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// A digest of the settings that an app's revision has last applied. Later edits stay until those change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OidcClient {
    pub client_id: String,
    pub config: Config,
    /// Present only when it is new.
    pub client_secret: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OidcClientList {
    pub issuer: String,
    pub clients: Vec<OidcClient>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OidcClientChange {
    pub config: Config,
    /// Replaces the secret.
    #[serde(default)]
    pub new_secret: bool,
}

/// Secrets are random, so a fast hash is enough.
fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

impl Client {
    pub fn has_secret(&self, secret: &str) -> bool {
        self.secret_hash
            .as_ref()
            .map_or(self.config.public, |stored| stored.as_bytes().ct_eq(hash(secret).as_bytes()).into())
    }

    pub fn admits(&self, account: &Account) -> bool {
        !self.config.disabled
            && account.tenant == self.tenant
            && (self.config.groups.is_empty() || !self.config.groups.is_disjoint(&account.groups))
    }
}

impl Config {
    /// Browsers send the console's cookie to every port of its host.
    pub fn check_host(&self, console: &str) -> Result<()> {
        let host = |uri: &str| Url::parse(uri).ok()?.host_str().map(str::to_owned);
        let Some(own) = host(console) else { return Ok(()) };
        // Programs on the user's own machine receive codes on loopback.
        let redirects = self
            .redirect_uris
            .iter()
            .filter(|_| !matches!(own.as_str(), "localhost" | "127.0.0.1" | "[::1]"));
        match redirects.chain(&self.origin).any(|uri| host(uri).as_ref() == Some(&own)) {
            true => Err(ApiError::invalid(format!(
                "an application on {own} would receive the console's session cookies"
            ))
            .next("give the application or the console a host name of its own")),
            false => Ok(()),
        }
    }

    pub fn validate(&mut self) -> Result<(), String> {
        if serde_json::json!(self).to_string().len() > MAX_CONFIG_BYTES {
            return Err("the application's settings exceed 16 KiB".into());
        }
        if self.redirect_uris.is_empty() && self.origin.is_none() {
            return Err("an application needs a redirect URI, or an origin for forward authentication".into());
        }
        // Native applications use schemes such as `app.immich:`.
        let is_valid = |url: Url, native: bool| {
            (matches!(url.scheme(), "http" | "https") || (native && url.scheme().contains('.')))
                && url.fragment().is_none()
        };
        let redirects = self.redirect_uris.iter().chain(&self.post_logout_uris).map(|uri| (uri, true));
        let mut all =
            redirects.chain(self.backchannel_logout_uri.iter().chain(&self.origin).map(|uri| (uri, false)));
        if let Some((uri, _)) = all.find(|(uri, native)| {
            uri.contains(['*', ' '])
                || !uri.is_ascii()
                || !Url::parse(uri).is_ok_and(|url| is_valid(url, *native))
        }) {
            return Err(format!(
                "{uri:?} must be an absolute http or https URI, without a wildcard or fragment"
            ));
        }
        if let Some(url) = self.origin.as_deref().and_then(|origin| Url::parse(origin).ok()) {
            if url.path() != "/" {
                return Err("the origin must not have a path".into());
            }
            self.origin = Some(url.origin().ascii_serialization());
        }
        Ok(())
    }
}

pub fn routes() -> [Endpoint; 4] {
    const CLIENT: &str = "/api/v1/oidc/clients/{name}";
    [
        get("/api/v1/oidc/clients", TAG, "Lists applications", list).json::<OidcClientList>(),
        post(CLIENT, TAG, "Registers an application", set::<true>)
            .takes::<OidcClientChange>()
            .json::<OidcClient>(),
        put(CLIENT, TAG, "Replaces an application's settings", set::<false>)
            .takes::<OidcClientChange>()
            .json::<OidcClient>(),
        delete(CLIENT, TAG, "Removes an application, and ends its tokens", remove).status(204),
    ]
    .map(|route| route.query::<TenantQuery>().for_tenants())
}

impl Provider {
    pub(crate) fn client(&self, id: &str) -> Result<Client> {
        self.store.rows()?.get(id)?.ok_or_else(|| {
            not_found("application", id).next("an administrator can register it with `stead oidc add`")
        })
    }

    /// The tenant and the client id that a request names.
    fn locate(&self, caller: &Caller, query: &TenantQuery, name: &str) -> Result<(Tenant, String)> {
        let tenant = self.accounts.manage(caller, query.tenant.as_ref())?;
        let suffix = if tenant == Tenant::main() { String::new() } else { format!("~{tenant}") };
        let name = name.strip_suffix(&suffix).unwrap_or(name);
        check_name("application", name).map(|()| (tenant, format!("{name}{suffix}")))
    }
}

async fn list(
    Service(provider): Service<Provider>,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<OidcClientList>> {
    let tenant = provider.accounts.manage(&caller, query.tenant.as_ref())?;
    let clients =
        provider.store.rows()?.list::<Client>("")?.into_iter().filter(|client| client.tenant == tenant);
    let clients = clients
        .map(|client| OidcClient { client_id: client.id, config: client.config, client_secret: None })
        .collect();
    Ok(Json(OidcClientList { issuer: provider.issuer()?, clients }))
}

async fn set<const NEW: bool>(
    Service(provider): Service<Provider>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(wanted): JsonBody<OidcClientChange>,
) -> Result<Json<OidcClient>> {
    let ((tenant, id), accounts, mut config) =
        (provider.locate(&caller, &query, &name)?, &provider.accounts, wanted.config);
    config.validate().map_err(|message| ApiError::invalid(message).next("see `stead oidc add --help`"))?;
    config.check_host(&provider.console()?)?;
    for group in &config.groups {
        accounts.rows()?.of_tenant::<Group>(&tenant, group)?.ok_or_else(|| not_found("group", group))?;
    }
    provider
        .store
        .change(&caller, |change| {
            let old = match (change.rows.get::<Client>(&id)?, NEW) {
                (Some(_), true) => {
                    return Err(exists("application", &id).next("use `stead oidc set` to change it"));
                }
                (None, false) => return Err(not_found("application", &id)),
                (None, true)
                    if change.rows.list::<Client>("")?.iter().filter(|own| own.tenant == tenant).count()
                        >= MAX_CLIENTS =>
                {
                    return Err(conflict(format!("the limit of {MAX_CLIENTS} applications is reached")));
                }
                (old, _) => old,
            };
            // It makes nodes open connections into their own network.
            let before = old.as_ref().and_then(|old| old.config.backchannel_logout_uri.as_ref());
            if !caller.identity.is_in_main_tenant()
                && config.backchannel_logout_uri.as_ref().is_some_and(|uri| Some(uri) != before)
            {
                return Err(denied(&caller, "set the back-channel logout URI of", &id)
                    .next("ask an administrator of the cluster"));
            }
            let (nonce, kept) =
                old.map_or_else(|| (accounts.random_token(), None), |old| (old.nonce, old.secret_hash));
            let needs_secret = !config.public && !config.redirect_uris.is_empty();
            let client_secret =
                (needs_secret && (kept.is_none() || wanted.new_secret)).then(|| accounts.random_token());
            let secret_hash = client_secret.as_deref().map(hash).or(kept).filter(|_| needs_secret);
            let client =
                Client { id: id.clone(), tenant: tenant.clone(), nonce, config: config.clone(), secret_hash };
            change.put(if NEW { "application.added" } else { "application.changed" }, &id, &client)?;
            Ok(Json(OidcClient { client_id: client.id, config: client.config, client_secret }))
        })
        .await
}

async fn remove(
    Service(provider): Service<Provider>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
) -> Result<StatusCode> {
    let (_, id) = provider.locate(&caller, &query, &name)?;
    provider
        .store
        .change(&caller, |change| change.remove("application.removed", &id, &provider.client(&id)?))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
