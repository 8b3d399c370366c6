//! `stead netboot`.

pub mod approve;
mod image;

use crate::api::{NetbootMachine, NetbootStatus, NewNetbootMachine};
use clap::Subcommand;
use http::Method;
use serde_json::json;
use stead_cli::Global;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, escape_line};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Install blank machines from the network or a USB stick (needs --enable netboot)
    #[command(
        subcommand,
        after_help = "Examples:
  stead netboot image
  stead netboot add shed --mac 52:54:00:12:34:56
  stead netboot list
  stead approve 7QXK-MA2B-CD3E --disk S4EWNX0R123456"
    )]
    Netboot(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Build the installer, and store it in the cluster
    Image(image::Args),
    /// List a machine, so that it can boot the installer
    #[command(after_help = "Examples:
  stead netboot add shed --mac 52:54:00:12:34:56
  stead netboot add shed --mac 52:54:00:12:34:56 --enable apps,ingress

Nothing is erased until you run `stead approve CODE --disk SERIAL`.")]
    Add {
        /// The host name and node name
        name: String,
        /// The MAC address of the port that the machine boots from
        #[arg(long)]
        mac: String,
        /// Optional services for the new node; `stead module list` shows them
        #[arg(long, value_name = "NAME[,NAME]", value_delimiter = ',')]
        enable: Vec<String>,
    },
    /// Show the listed machines, with the codes and disks of those that wait
    #[command(after_help = "Example:\n  stead netboot list")]
    List,
    /// Remove a machine from the list; a node that has joined stays a member
    #[command(visible_alias = "rm", after_help = "Example:\n  stead netboot remove shed")]
    Remove {
        /// The machine
        name: String,
    },
    /// Install this machine; only the installer image runs this
    #[command(hide = true, after_help = "Example:\n  stead netboot installer")]
    Installer,
}

fn url() -> Url {
    Url::new("/api/v1/netboot")
}

async fn status(client: &Client) -> Result<NetbootStatus, Failure> {
    client.get(url()).await
}

pub async fn run(global: &Global, Command::Netboot(action): Command) -> Result<u8, Failure> {
    let client = async || find(global, Needs::Node).await;
    match action {
        Action::Installer => return crate::installer::run().await,
        Action::Image(args) if args.first_node => image::run(global, None, args).await?,
        Action::Image(args) => image::run(global, Some(&client().await?), args).await?,
        Action::List => output::report(global, status(&client().await?).await?, print),
        Action::Add { name, mac, enable } => {
            let (client, machine) = (client().await?, NewNetbootMachine { mac, enable });
            client.put(url().segment("machines").segment(&name), &machine).await?;
            let next = match status(&client).await?.image_bytes {
                Some(_) => "Boot it from the network or a USB stick, then run `stead netboot list`.",
                None => "Build the installer next, with `stead netboot image`.",
            };
            output::report(global, json!({ "added": name }), |_| {
                output::line(format_args!("Listed {name}. {next}"));
            });
        }
        Action::Remove { name } => {
            let machine = url().segment("machines").segment(&name);
            client().await?.call(Method::DELETE, machine).await?;
            output::report(global, json!({ "removed": name }), |_| {
                output::line(format_args!("Removed {name} from the list."));
            });
        }
    }
    Ok(failure::OK)
}

fn print(status: NetbootStatus) {
    let row = |machine: &NetbootMachine| {
        let state = match &machine.detail {
            Some(detail) => format!("{}: {detail}", machine.state),
            None => machine.state.clone(),
        };
        let disk = machine.disk.as_deref().unwrap_or("-");
        let encryption = machine.encryption.map_or("-", |encryption| encryption.name());
        vec![machine.name.clone(), machine.mac.clone(), disk.into(), encryption.into(), state]
    };
    output::table(
        &["Machine", "MAC", "Disk", "Encryption", "State"],
        "No machines. List one with `stead netboot add NAME --mac MAC`.",
        status.machines.iter().map(row),
    );
    for machine in &status.machines {
        if let (Some(code), "waiting" | "failed") = (&machine.code, machine.state.as_str()) {
            let tpm = if machine.tpm { "a TPM" } else { "no TPM" };
            output::line(format_args!("\n{} has {tpm}, and these disks:", machine.name));
            for disk in &machine.disks {
                output::line(format_args!("  {}", escape_line(&disk.to_string())));
            }
            output::line(format_args!("To erase one and install Stead: stead approve {code} --disk SERIAL"));
        }
    }
    if status.image_bytes.is_none() {
        output::notice("There is no installer image. Build one with `stead netboot image`.");
    }
}
