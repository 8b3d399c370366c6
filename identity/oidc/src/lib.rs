//! An OpenID Connect provider, and forward authentication for reverse proxies.
//!
//! Codes, access tokens and refresh tokens are sealed values that any member can open. Each names a [`grant::Grant`] in the
//! log, which makes it single-use on all nodes and ends with the user's session.

mod authorize;
mod cli;
mod clients;
mod forward;
mod grant;
mod keys;
mod logout;
mod protocol;
mod resource;
mod token;

use std::sync::Arc;
use stead_accounts::store::{Rows, Store};
use stead_accounts::{Accounts, Result};
use stead_module::api::ApiError;
use stead_module::state::Schema;
use stead_module::{
    ConsoleNeeds, ConsolePage, ConsolePublic, Failure, Host, Manifest, Module, async_trait, health,
};

/// The OpenAPI tag of the routes that manage applications.
const TAG: &str = "access";

/// The `oidc` module.
pub struct OidcModule;

struct Provider {
    accounts: Arc<Accounts>,
    store: Store,
    /// Keeps concurrent requests from each generating a signing key.
    key: tokio::sync::Mutex<Option<Arc<keys::SigningKey>>>,
}

#[async_trait]
impl Module for OidcModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("oidc", "Signs users in to other applications with OpenID Connect"))
            .outbound()
            .needs_keys()
            .state(Schema::new(1).rows::<clients::Client>().rows::<grant::Grant>().rows::<keys::StoredKey>())
            .routes(clients::routes())
            .routes(authorize::routes())
            .routes(protocol::routes())
            .declare(ConsolePublic { prefix: "/oidc/", any_host: true })
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Access))
            .declare(ConsolePage {
                title: "App sign-in",
                icon: "share",
                script: include_str!("../console.js"),
            })
            .declare(ConsoleNeeds("may_operate"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let provider = Arc::new(Provider {
            accounts: host.require()?,
            store: Store::new(host),
            key: Default::default(),
        });
        host.provide(provider.clone());
        host.spawn("logouts", provider.clone().follow_sessions());
        let node = host.clone();
        host.health_check(move || {
            let warning = health::warn(
                "oidc",
                "neither cluster.name nor web.url is set, so the issuer is this node's own address",
                "set cluster.name, for example with `stead setup`",
            );
            let has_address = node.is_set("web.url") || node.registry().cluster_name().is_some();
            Vec::from_iter((!has_address).then_some((stead_module::codes::SETTINGS, warning)))
        });
        Ok(())
    }
}

impl Provider {
    fn console(&self) -> Result<String> {
        self.accounts
            .host()
            .registry()
            .console_url()
            .ok_or_else(|| ApiError::invalid("the provider has no address").next("set web.url"))
    }

    fn issuer(&self) -> Result<String> {
        Ok(self.console()? + "/oidc")
    }
}
