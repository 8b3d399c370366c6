//! `stead netbox`.

mod client;
mod desired;
pub mod import;
mod ownership;
mod sync;

use crate::{NETBOX, machines};
use clap::Subcommand;
use client::{Connection, NetBox};
use std::path::{Path, PathBuf};
use stead_cli::client::{Needs, find};
use stead_cli::{Global, output, read_text};
use stead_module::{Failure, codes};
use stead_plan::lab::{Lab, MAX_BYTES, Resolved};

#[derive(Subcommand)]
pub enum Action {
    /// Create and update the cluster's sites, racks, devices, addresses, power feeds and virtual machines
    #[command(
        after_help = "Examples:\n  stead netbox sync --url https://netbox.example.org --dry-run\n  stead netbox sync --inventory lab.toml"
    )]
    Sync {
        #[command(flatten)]
        connection: Connection,
        /// A planner inventory, which adds power feeds and other devices
        #[arg(long, value_name = "FILE")]
        inventory: Option<PathBuf>,
        /// The cluster's name in NetBox; give each cluster its own
        #[arg(long, value_name = "NAME", default_value = "stead")]
        cluster: String,
        /// The site of machines that have none
        #[arg(long, value_name = "NAME", default_value = "default")]
        site: String,
        /// Print the changes without making them
        #[arg(long)]
        dry_run: bool,
    },
    /// Print a planner inventory of NetBox's devices
    #[command(
        after_help = "Example:\n  stead netbox import --url https://netbox.example.org --site home > lab.toml"
    )]
    Import {
        #[command(flatten)]
        connection: Connection,
        /// Only the site with this slug
        #[arg(long, value_name = "SLUG")]
        site: Option<String>,
    },
}

fn read_inventory(file: &Path) -> Result<Resolved, Failure> {
    let lab = Lab::read_or_all(&read_text(file, MAX_BYTES)?).and_then(|lab| lab.resolve());
    lab.map_err(|_| {
        Failure::new(codes::INVENTORY, format!("{} has errors", file.display()))
            .next("run `stead plan check` on it")
    })
}

pub async fn run(global: &Global, action: Action) -> Result<(), Failure> {
    let (connection, inventory, cluster, site, dry_run) = match action {
        Action::Import { connection, site } => {
            return import::run(global, &NetBox::new(connection)?, site.as_deref()).await;
        }
        Action::Sync { connection, inventory, cluster, site, dry_run } => {
            (connection, inventory, cluster, site, dry_run)
        }
    };
    if cluster.is_empty() || cluster.contains(':') {
        return Err(Failure::usage("--cluster must be a name without a colon"));
    }
    let (netbox, lab) = (NetBox::new(connection)?, inventory.as_deref().map(read_inventory).transpose()?);
    let client = find(global, Needs::Node).await?;
    let mut machines = machines::list(&client).await?;
    machines::add_networks(&client, &mut machines.all).await;
    let desired = desired::objects(&cluster, &site, &machines.all, lab.as_ref());
    let mut unknown = machines.unknown;
    unknown.extend(lab.is_none().then_some(desired::PLANNED));
    let changes = sync::run(&netbox, &cluster, desired, &unknown, dry_run, |change| {
        if !global.json {
            output::line(change);
        }
    })
    .await?;
    let failed = changes.iter().filter(|change| change.error.is_some()).count();
    let summary =
        output::count((changes.len() - failed) as u64, "change") + if dry_run { " to make" } else { " made" };
    output::report(global, serde_json::json!({ "changes": changes, "dry_run": dry_run }), |_| {
        output::line(summary)
    });
    match failed {
        0 => Ok(()),
        _ => Err(Failure::new(
            NETBOX,
            format!("{} could not be synced", output::count(failed as u64, "object")),
        )),
    }
}
