//! Signs users in through external OpenID Connect and LDAP providers, and issues temporary S3 credentials.
//!
//! A provider is contacted only for its own users, so local accounts never depend on one.

mod api;
mod cli;
mod ldap;
mod oidc;
mod provider;
mod resource;
mod sts;
mod token;

use provider::Provider;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::errors::PROVIDER;
use stead_accounts::store::{Rows, Store};
use stead_accounts::{Accounts, PasswordProvider, Result};
use stead_module::accounts::SecurityTokens;
use stead_module::api::{ApiError, StatusCode};
use stead_module::state::Schema;
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait, health};
use tokio::sync::Semaphore;

const TIMEOUT: Duration = Duration::from_secs(8);
/// Anonymous requests cause calls to providers, so their number is limited.
const CONCURRENT_CALLS: usize = 32;
/// How long a failed call stays in the health checks.
const WARNING_PERIOD: Duration = Duration::from_secs(900);

/// The `sso` module.
pub struct SsoModule;

struct Sso {
    accounts: Arc<Accounts>,
    store: Store,
    metadata: oidc::Cache,
    calls: Semaphore,
    /// The last call to each provider, if it failed.
    failures: parking_lot::Mutex<std::collections::BTreeMap<String, (std::time::Instant, String)>>,
    sync: ldap::sync::Status,
}

#[async_trait]
impl Module for SsoModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("sso", "Sign-in through external OpenID Connect and LDAP providers"))
            .always_on()
            .needs_keys()
            .state(Schema::new(1).rows::<Provider>())
            .settings::<ldap::sync::Settings>()
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Access))
            .declare(ConsolePage {
                title: "Single sign-on",
                icon: "globe",
                script: include_str!("../console.js"),
            })
            .declare(ConsoleNeeds("may_manage_cluster"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let sso = Arc::new(Sso {
            accounts: host.require()?,
            store: Store::new(host),
            metadata: Default::default(),
            calls: Semaphore::new(CONCURRENT_CALLS),
            failures: Default::default(),
            sync: Default::default(),
        });
        ldap::sync::start(host, &sso)?;
        host.provide(Arc::<Box<dyn PasswordProvider>>::new(Box::new(ldap::Directories(sso.clone()))));
        host.provide(Arc::<Box<dyn SecurityTokens>>::new(Box::new(sts::TokenService(sso.clone()))));
        host.provide(sso.clone());
        host.health_check(move || {
            let (now, mut failures) = (sso.accounts.context().clock.instant(), sso.failures.lock());
            failures.retain(|_, (at, _)| now < *at + WARNING_PERIOD);
            let warn = |(name, (_, cause)): (&String, &(_, String))| {
                health::warn("single sign-on", cause.clone(), format!("run `stead sso test {name}`"))
            };
            failures.iter().map(|failure| (PROVIDER, warn(failure))).collect()
        });
        Ok(())
    }
}

impl Sso {
    /// Runs an exchange with a provider under the limits on time and concurrency.
    async fn call<T>(
        &self,
        provider: &Provider,
        exchange: impl Future<Output = Result<T, String>>,
    ) -> Result<T> {
        let limited = async {
            let _permit = self.calls.acquire().await;
            exchange.await
        };
        let result = with_timeout(limited).await;
        let (name, mut failures) = (&provider.name, self.failures.lock());
        failures.remove(name);
        result.map_err(|cause| {
            let message =
                format!("cannot use provider {name}: {}", String::from_iter(cause.chars().take(400)));
            failures.insert(name.clone(), (self.accounts.context().clock.instant(), message.clone()));
            ApiError::new(StatusCode::BAD_GATEWAY, PROVIDER, message)
                .next(format!("local accounts still work; an administrator can run `stead sso test {name}`"))
        })
    }

    /// The provider's CA certificates as a file, which the TLS client needs.
    fn ca_file(&self, provider: &Provider) -> Result<Option<PathBuf>, String> {
        let Some(pem) = &provider.config.ca_cert else {
            return Ok(None);
        };
        let path = self.accounts.host().data().join(format!("sso-{}.pem", provider.name));
        if std::fs::read(&path).ok().as_deref() != Some(pem.as_bytes()) {
            stead_module::files::write_private(self.accounts.host().mirror(), &path, pem.as_bytes())
                .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        }
        Ok(Some(path))
    }
}

async fn with_timeout<T>(exchange: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let result = tokio::time::timeout(TIMEOUT, exchange).await;
    result.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs())))
}

fn is_loopback(url: &url::Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}
