//! `stead sso`.

use crate::api::{SsoProviderChange, SsoProviderList, SsoTestResult};
use crate::ldap::sync::SsoSyncResult;
use crate::provider::Config;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;
use std::path::PathBuf;
use stead_cli::client::{Needs, Url, find, json_request};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, Secret};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Let users sign in through an external OIDC or LDAP provider
    #[command(subcommand, after_help = "Examples:\n  stead sso list\n  stead sso test authentik")]
    Sso(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Add a provider
    #[command(after_help = "\
Examples:
  stead sso add authentik --url https://auth.example.org/application/o/stead/ \\
    --client-id stead --secret-stdin --map admins=admin --map family=member
  stead sso add office --url ldaps://dc.example.org --base dc=example,dc=org \\
    --bind-dn cn=stead,dc=example,dc=org --secret-stdin --map staff=member")]
    Add(Options),
    /// Change a provider; an option that is not given stays as it is
    #[command(after_help = "Example:\n  stead sso set authentik --map admins=admin --map family=member")]
    Set(Options),
    /// List providers, their mappings and the redirect URI
    #[command(after_help = "Example:\n  stead sso list")]
    List,
    /// Test the connection to a provider
    #[command(after_help = "Example:\n  stead sso test authentik")]
    Test {
        /// The provider
        name: String,
    },
    /// Update the accounts of an LDAP provider's users now
    #[command(after_help = "Example:\n  stead sso sync office")]
    Sync {
        /// The provider
        name: String,
        /// Apply a result that shows none of the users, or none in a mapped group
        #[arg(long)]
        force: bool,
    },
    /// Remove a provider; its users lose the roles that it granted
    #[command(visible_alias = "rm", after_help = "Example:\n  stead sso remove authentik")]
    Remove {
        /// The provider
        name: String,
    },
}

#[derive(Args)]
pub struct Options {
    /// A name for the provider, which the sign-in page shows
    name: String,
    /// The OIDC issuer, or ldap[s]://HOST[:PORT]
    #[arg(long)]
    url: Option<String>,
    /// Give a group's members a role, or everyone with '*=ROLE'; may be repeated, and replaces all mappings
    #[arg(long, value_name = "GROUP=ROLE")]
    map: Vec<String>,
    /// The tenant of its users [default: main]
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    /// Read the client secret, or the password for --bind-dn, from standard input
    #[arg(long)]
    secret_stdin: bool,
    /// CA certificates to trust for the provider, instead of the system's
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// Connect to another machine without TLS
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    allow_plaintext: Option<bool>,
    /// OIDC: the client id
    #[arg(long, value_name = "ID", conflicts_with = "bind_dn")]
    client_id: Option<String>,
    /// OIDC: a scope besides openid, profile and email; may be repeated
    #[arg(long)]
    scope: Vec<String>,
    /// OIDC: the claim that lists groups [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// OIDC: another audience that AssumeRoleWithWebIdentity accepts; may be repeated
    #[arg(long)]
    audience: Vec<String>,
    /// LDAP: the entry below which users and groups are searched
    #[arg(long, value_name = "DN")]
    base: Option<String>,
    /// LDAP: the account that searches [default: anonymous]
    #[arg(long, value_name = "DN")]
    bind_dn: Option<String>,
    /// LDAP: the attribute with the user name [default: uid]
    #[arg(long, value_name = "NAME")]
    user_attribute: Option<String>,
    /// LDAP: use sAMAccountName, and follow nested groups
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    active_directory: Option<bool>,
}

impl Options {
    fn apply(self, old: Config) -> Result<SsoProviderChange, Failure> {
        let mut roles = if self.map.is_empty() { old.roles } else { Default::default() };
        for mapping in &self.map {
            let (group, role) = mapping
                .rsplit_once('=')
                .ok_or_else(|| Failure::usage(format!("--map {mapping} is not GROUP=ROLE")))?;
            roles.entry(group.into()).or_default().insert(role.into());
        }
        let ca_cert = self.provider_ca.map(|file| stead_module::net::tls::read_pem(&file)).transpose();
        let or_old = |new: Vec<String>, old| if new.is_empty() { old } else { new };
        let config = Config {
            url: self.url.unwrap_or(old.url),
            client: self.client_id.or(self.bind_dn).unwrap_or(old.client),
            roles,
            ca_cert: ca_cert
                .map_err(|error| Failure::new(stead_module::codes::FILE, error.to_string()))?
                .or(old.ca_cert),
            allow_plaintext: self.allow_plaintext.unwrap_or(old.allow_plaintext),
            scopes: or_old(self.scope, old.scopes),
            groups_claim: self.groups_claim.or(old.groups_claim),
            audiences: or_old(self.audience, old.audiences),
            base: self.base.unwrap_or(old.base),
            user_attribute: self.user_attribute.or(old.user_attribute),
            active_directory: self.active_directory.unwrap_or(old.active_directory),
        };
        Ok(SsoProviderChange {
            config,
            secret: self
                .secret_stdin
                .then(|| Secret::from_stdin("secret"))
                .transpose()?
                .map(|secret| secret.0),
        })
    }
}

fn print_sync(SsoSyncResult { checked, changes }: SsoSyncResult) {
    output::line(format_args!("Checked {}.", output::count(checked as u64, "account")));
    let rows = changes.into_iter().map(|own| vec![own.user, own.change, own.reason]);
    output::table(&["User", "Change", "Reason"], "No account changed.", rows);
}

pub async fn run(global: &Global, Command::Sso(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/sso"));
    let method = if matches!(action, Action::Add(_)) { Method::POST } else { Method::PUT };
    let list = async || client.get::<SsoProviderList>(url.clone()).await;
    match action {
        Action::List => {}
        Action::Remove { name } => client.call(Method::DELETE, url.clone().segment(&name)).await?,
        Action::Add(options) | Action::Set(options) => {
            let old = list().await?.providers.into_iter().find(|provider| provider.name == options.name);
            if old.is_some() && !options.map.is_empty() {
                output::notice(
                    "Changed mappings apply at each user's next sign-in or sync. A role that no group has any more ends now.",
                );
            }
            let url = url.clone().segment(&options.name).maybe("tenant", options.tenant.as_deref());
            client
                .send(json_request(
                    method,
                    url,
                    &options.apply(old.map(|provider| provider.config).unwrap_or_default())?,
                )?)
                .await?;
        }
        Action::Sync { name, force } => {
            let url = url.clone().segment(&name).segment("sync");
            output::report(global, client.post(url, &json!({ "force": force })).await?, print_sync);
            return Ok(failure::OK);
        }
        Action::Test { name } => {
            let result: SsoTestResult =
                client.post(url.clone().segment(&name).segment("test"), &json!({})).await?;
            match global.json {
                true => output::json(&result),
                false => {
                    result.passed.iter().for_each(|check| output::line(format_args!("ok  {check}")));
                    output::line("Only a real sign-in tests the group mappings and an OIDC redirect URI.");
                }
            }
            return Ok(failure::OK);
        }
    }
    let list = list().await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let mut table = Table::new(&["Name", "Tenant", "URL", "Mappings"].map(|name| (name, Align::Left)))
        .or("No providers.");
    for provider in list.providers {
        let mappings = provider
            .config
            .roles
            .iter()
            .flat_map(|(group, roles)| roles.iter().map(move |role| format!("{group}={role}")));
        table.row([
            provider.name,
            provider.tenant.to_string(),
            provider.config.url,
            Vec::from_iter(mappings).join(" "),
        ]);
    }
    table.print();
    list.redirect_uri
        .iter()
        .for_each(|uri| output::line(format_args!("\nRedirect URI for OIDC providers: {uri}")));
    Ok(failure::OK)
}
