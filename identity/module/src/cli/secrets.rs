//! `stead secret`.

use super::{InTenant, changed, report};
use crate::api::secrets::{SecretList, SecretValue};
use clap::Subcommand;
use http::Method;
use std::io::IsTerminal;
use std::path::PathBuf;
use stead_cli::client::{Needs, Url, find};
use stead_cli::confirm::{Description, argument};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, Secret};
use stead_module::Failure;

#[derive(Subcommand)]
pub enum Command {
    /// Store encrypted values for modules and programs
    #[command(
        after_help = "Examples:\n  stead secret set smtp-password < password.txt\n  stead secret get smtp-password"
    )]
    Secret {
        #[command(flatten)]
        tenant: InTenant,
        #[command(subcommand)]
        action: Action,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Store text of up to 64 KiB; a single line loses its line ending
    #[command(
        after_help = "Examples:\n  stead secret set smtp-password\n  stead secret set deploy-key --file id_ed25519"
    )]
    Set {
        /// The secret
        name: String,
        /// Read the value from a file instead of standard input
        #[arg(long)]
        file: Option<PathBuf>,
    },
    /// Print a secret's value
    #[command(after_help = "Example:\n  stead secret get smtp-password")]
    Get {
        /// The secret
        name: String,
    },
    /// List the names of secrets
    #[command(after_help = "Example:\n  stead secret list")]
    List,
    /// Move a secret to the trash
    #[command(visible_alias = "rm", after_help = "Example:\n  stead secret delete smtp-password")]
    Delete {
        /// The secret
        name: String,
    },
}

pub async fn run(global: &Global, Command::Secret { tenant, action }: Command) -> Result<u8, Failure> {
    let (client, url) = tenant.connect(global, "/api/v1/secrets").await?;
    match action {
        Action::Set { name, file } => {
            let text = match file {
                None if std::io::stdin().is_terminal() => Secret::from_stdin("value")?.0,
                file => stead_cli::read_text(&file.unwrap_or_else(|| "-".into()), 64 << 10)?,
            };
            let value = if text.lines().count() == 1 { text.lines().collect() } else { text };
            client.put(url.segment(&name), &SecretValue { value }).await?;
            changed(global, "secret", &name, "stored")
        }
        Action::Get { name } => {
            report(global, client.get(url.segment(&name)).await?, |secret: SecretValue| {
                let ending = if output::is_terminal() && !secret.value.ends_with('\n') { "\n" } else { "" };
                output::document(&(secret.value + ending));
            })
        }
        Action::List => report(global, client.get(url).await?, |list: SecretList| {
            let mut table = Table::new(&[("Name", Align::Left), ("Updated", Align::Left)]).or("No secrets.");
            list.secrets
                .into_iter()
                .for_each(|secret| table.row([secret.name, output::moment(secret.updated)]));
            table.print();
        }),
        Action::Delete { name } => {
            client.call(Method::DELETE, url.segment(&name)).await?;
            changed(global, "secret", &name, "deleted")
        }
    }
}

/// Asks before `secret set` replaces a value.
pub fn describe_replacement<'a>(global: &'a Global, arguments: &'a clap::ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let (name, tenant) = (argument(arguments, "name"), argument(arguments, "tenant"));
        let url = Url::new("/api/v1/secrets")
            .maybe("tenant", Some(tenant.as_str()).filter(|tenant| !tenant.is_empty()));
        let list = find(global, Needs::Node).await?.get::<SecretList>(url).await;
        let Ok(list) = list else {
            // A role may allow writing a secret without listing it, so this asks instead of failing.
            return Ok(Some(format!("This destroys the current value of secret {name}, if it has one.")));
        };
        let exists = list.secrets.iter().any(|secret| secret.name == name);
        Ok(exists.then(|| format!("This destroys the current value of secret {name}.")))
    })
}
