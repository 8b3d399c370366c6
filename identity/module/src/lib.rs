//! The API, commands and console pages for users, roles, tenants, secrets and the audit view.
//!
//! `stead-accounts` holds the rules. Each console page is a module of its own; all need [`IdentityModule`].

mod api;
mod cli;
mod offboarding;

use stead_accounts::Accounts;
use stead_cli::{Commands, Confirmation, Group};
use stead_module::accounts::AccountKeys;
use stead_module::api::ApiContext;
use stead_module::{
    ConsoleNeeds, ConsolePage, ConsolePublic, Failure, Host, Manifest, Module, async_trait, codes, health,
};

/// Users, groups, roles and sign-ins.
pub struct IdentityModule;
/// A user's own password, second factors, keys and sessions.
pub struct AccountModule;
/// Tenants and their usage.
pub struct TenantsModule;
/// Named secrets.
pub struct SecretsModule;
/// The audit view.
pub struct AuditModule;

fn with_page(
    manifest: Manifest,
    (title, icon): (&'static str, &'static str),
    needs: &'static str,
    script: &'static str,
) -> Manifest {
    manifest
        .always_on()
        .needs_keys()
        .declare(ConsolePage { title, icon, script })
        .declare(ConsoleNeeds(needs))
}

#[async_trait]
impl Module for IdentityModule {
    fn manifest(&self) -> Manifest {
        let manifest = stead_accounts::declare(Manifest::new(
            stead_accounts::MODULE,
            "Users, groups, roles and sign-ins",
        ))
        .routes(api::users::routes())
        .routes(api::offboarding::routes())
        .declare(Confirmation::computed("user offboard", cli::offboarding::describe))
        .declare(Confirmation::destroys(
            "user delete",
            "This permanently deletes user {name}, with its password, second factors and keys.",
        ))
        .declare(Confirmation::destroys(
            "group delete",
            "This permanently deletes group {name}; its members lose its roles.",
        ))
        .declare(Confirmation::destroys("role delete", "This permanently deletes role {name}."))
        .routes(api::keys::routes())
        .routes(api::roles::routes())
        .routes(api::signin::routes())
        .declare(ConsolePublic { prefix: "/api/v1/signin/", any_host: false })
        .declare(Commands::new(cli::users::run).group(Group::Access))
        .declare(Commands::new(cli::roles::run).group(Group::Access));
        with_page(manifest, ("Users", "users"), "may_operate", include_str!("../console/users.js"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let keys: Box<dyn AccountKeys> = Box::new(api::keys::Keys(Accounts::start(host)?));
        host.provide(std::sync::Arc::new(keys));
        let registry = host.registry().clone();
        host.health_check(move || {
            let has_tls = registry.service::<ApiContext>().is_some_and(|api| {
                api.node().facts().endpoints.get("web").is_some_and(|url| url.starts_with("https:"))
            });
            let is_stale = has_tls && registry.console_url().is_some_and(|url| url.starts_with("http:"));
            let warning = || {
                health::warn(
                    "web.url",
                    "web.url uses http, but the console requires TLS",
                    "change it to https://",
                )
            };
            Vec::from_iter(is_stale.then(|| (codes::SETTINGS, warning())))
        });
        Ok(())
    }
}

impl Module for AccountModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("account", "A user's own password, second factors, keys and sessions")
            .routes(api::account::routes())
            .declare(Commands::new(cli::login::run).group(Group::Access));
        with_page(manifest, ("Account", "user"), "has_account", include_str!("../console/account.js"))
    }
}

impl Module for TenantsModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("tenants", "Separate organisations in one cluster")
            .routes(api::tenants::routes())
            .declare(Confirmation::computed("tenant delete", cli::tenants::describe_deletion))
            .declare(Commands::new(cli::tenants::run).group(Group::Access));
        with_page(manifest, ("Tenants", "cluster"), "may_operate", include_str!("../console/tenants.js"))
    }
}

impl Module for SecretsModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("secrets", "Encrypted values for modules and programs")
            .routes(api::secrets::routes())
            .declare(Confirmation::trashes("secret delete", "secret"))
            .declare(Confirmation::computed("secret set", cli::secrets::describe_replacement))
            .declare(Commands::new(cli::secrets::run).group(Group::Access));
        with_page(manifest, ("Secrets", "lock"), "may_operate", include_str!("../console/secrets.js"))
    }
}

impl Module for AuditModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("audit", "Sign-ins and changes to access")
            .routes(api::audit::routes())
            .declare(Commands::new(cli::audit::run).group(Group::Monitoring));
        with_page(manifest, ("Audit", "log"), "may_operate", include_str!("../console/audit.js"))
    }
}
