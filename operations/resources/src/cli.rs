//! The arguments of `trash`, `du`, `resource`, `dump` and `apply`.

mod definitions;
pub mod history;
pub mod trash;
pub mod usage;

use crate::api::ResourceInfo;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::{Failure, failure};

#[derive(Args)]
pub struct TenantArg {
    /// Another tenant, for the cluster's administrator
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
}

impl TenantArg {
    fn url(&self, path: &str) -> Url {
        Url::new(path).maybe("tenant", self.tenant.as_deref())
    }
}

#[derive(Subcommand)]
pub enum Command {
    /// Restore or purge deleted buckets, databases, volumes, apps, VMs and secrets
    #[command(subcommand, after_help = "Examples:\n  stead trash list\n  stead trash restore db/shop")]
    Trash(trash::Action),
    /// Explain this node's disk usage, by resource
    #[command(after_help = "\
Examples:
  stead du
  stead du db              only databases
  stead du --exact --json

A block that is shared counts once: as live data, else for a snapshot, else as
history, else as trash. A large node shows its last measurement.")]
    Du {
        /// Only this KIND or KIND/NAME
        resource: Option<String>,
        /// Wait for a new measurement, also on a large node
        #[arg(long)]
        exact: bool,
        #[command(flatten)]
        tenant: TenantArg,
    },
    /// List the resources of all kinds
    #[command(subcommand, after_help = "Example:\n  stead resource list")]
    Resource(ResourceAction),
    /// Print the settings and resource definitions as TOML, without secret values
    #[command(
        after_help = "Examples:\n  stead dump > cluster.toml\n  stead dump --secrets secrets.toml > cluster.toml"
    )]
    Dump {
        /// Write the secret values to this new file, with mode 0600
        #[arg(long, value_name = "FILE")]
        secrets: Option<PathBuf>,
        #[command(flatten)]
        tenant: TenantArg,
    },
    /// Create and change resources to match a file
    #[command(after_help = "\
Examples:
  stead apply cluster.toml --dry-run
  stead apply cluster.toml --secrets secrets.toml
  stead apply cluster.toml --prune

It validates the whole file and shows the changes before it makes any.")]
    Apply(definitions::Apply),
}

#[derive(Subcommand)]
pub enum ResourceAction {
    /// List every KIND/NAME with its owner and size
    #[command(after_help = "Example:\n  stead resource list --tenant acme")]
    List(TenantArg),
}

fn size_or_dash(bytes: u64) -> String {
    if bytes == 0 { "-".to_owned() } else { output::size(bytes) }
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match command {
        Command::Trash(action) => trash::run(global, &client, action).await?,
        Command::Du { resource, exact, tenant } => {
            usage::run(global, &client, &tenant, resource, exact).await?
        }
        Command::Dump { secrets, tenant } => definitions::dump(global, &client, &tenant, secrets).await?,
        Command::Apply(arguments) => definitions::apply(global, &client, arguments).await?,
        Command::Resource(ResourceAction::List(tenant)) => output::report(
            global,
            client.get(tenant.url("/api/v1/resources")).await?,
            |all: Vec<ResourceInfo>| {
                let rows = all.into_iter().map(|own| {
                    vec![own.resource, own.owner.unwrap_or("-".into()), size_or_dash(own.size_bytes)]
                });
                output::table(&["RESOURCE", "OWNER", "SIZE"], "No resources.", rows);
            },
        ),
    }
    Ok(failure::OK)
}
