//! Arguments of `service`.

use super::Up;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// `service`
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Install, enable and start the systemd service
    #[command(after_help = "\
Examples:
  sudo stead service install
  sudo stead service install --listen :7300 --join 10.0.0.1
  sudo stead service install --data /srv/stead --writable /mnt/disk2/stead
  sudo stead service install --enable apps,ingress
  stead service install --dry-run

Creates the user `stead` and /etc/systemd/system/stead.service, and passes the
options of `stead up` to the node. Repeating the command replaces all options
except --data, and restarts the node. A binary in a home or temporary directory
is copied to /usr/local/bin.

A service that has had a cluster does not create another. To begin with an
empty one, run `stead service uninstall` first.

With apps, vms, ci, ingress, floating-ip, media, smb or vpn, it also installs
missing packages with apt, and runs the node as root without a sandbox from
then on. With --join, the cluster's services count too, after the approval.")]
    Install(Box<ServiceInstall>),
    /// Give the service what the cluster's enabled modules need
    #[command(after_help = "\
Example:
  sudo stead service update

Installs the missing packages of the modules in modules.enable. If one of them
requires root, restarts the node as root without a sandbox. The service keeps
its options, and never loses a privilege.")]
    Update {
        /// Run as the unit that `service install --join` leaves
        #[arg(long, hide = true)]
        after_join: bool,
    },
    /// Stop and remove the service, keeping its data and user
    #[command(after_help = "Example:\n  sudo stead service uninstall")]
    Uninstall,
}

/// `service install`
#[derive(Debug, Args)]
pub struct ServiceInstall {
    #[command(flatten)]
    pub up: Up,
    /// Another directory that the node may write to, such as a disk outside /mnt/stead; repeatable
    #[arg(long, value_name = "DIR")]
    pub writable: Vec<PathBuf>,
    /// Enable the service without starting it
    #[arg(long)]
    pub no_start: bool,
    /// Print the unit and change nothing
    #[arg(long)]
    pub dry_run: bool,
}
