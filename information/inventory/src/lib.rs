//! Projects the cluster's machines to other tools: an Ansible inventory, and NetBox.

mod addresses;
mod ansible;
mod machines;
mod netbox;

pub use netbox::import::print_netbox_import;

use clap::Subcommand;
use stead_cli::client::{Needs, find};
use stead_cli::{Commands, Global, Group, output};
use stead_module::codes::{Code, Page};
use stead_module::failure::{self, Failure};
use stead_module::{Host, Manifest, Module, async_trait};

const NETBOX: Code = Code(874);

#[derive(Subcommand)]
enum Command {
    /// Print an Ansible inventory of members, edges and virtual machines
    #[command(
        after_help = "Example:\n  stead inventory --list\n\nGive Ansible an executable file with:\n  #!/bin/sh\n  exec stead inventory \"$@\""
    )]
    Inventory {
        /// Print all groups and hosts; this is the default
        #[arg(long)]
        list: bool,
        /// Print one host's variables
        #[arg(long, conflicts_with = "list")]
        host: Option<String>,
    },
    /// Record the cluster in NetBox, or plan from NetBox's devices
    #[command(
        subcommand,
        after_help = "Example:\n  NETBOX_TOKEN=... stead netbox sync --url https://netbox.example.org --dry-run"
    )]
    Netbox(netbox::Action),
}

/// The `inventory` module: its commands, and the route that reports the members' addresses.
pub struct InventoryModule;

#[async_trait]
impl Module for InventoryModule {
    fn manifest(&self) -> Manifest {
        let page = Page {
            code: NETBOX,
            title: "A NetBox request has failed",
            meaning: "NetBox was unreachable, or refused a request. Earlier changes remain.",
            next: "correct the cause and repeat the command, which completes the rest",
        };
        Manifest::new("inventory", "The Ansible inventory and NetBox")
            .always_on()
            .routes(addresses::routes())
            .declare(Commands::new(run).group(Group::Planning))
            .error_page(page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        addresses::start(host);
        Ok(())
    }
}

async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    match command {
        Command::Inventory { host, .. } => {
            let inventory = ansible::inventory(machines::list(&find(global, Needs::Node).await?).await?);
            match host {
                None => output::json(&inventory),
                Some(host) => output::json(
                    inventory["_meta"]["hostvars"]
                        .get(&host)
                        .ok_or_else(|| Failure::usage(format!("the inventory has no host {host}")))?,
                ),
            }
        }
        Command::Netbox(action) => netbox::run(global, action).await?,
    }
    Ok(failure::OK)
}
