//! `stead vm`.

mod create;
mod screen;
mod set;
mod volumes;

pub use create::routes;
pub use screen::Screen;

use crate::{SERVICE, disk_of};
use clap::{Args, Subcommand};
use serde_json::json;
use stead_cli::Global;
use stead_cli::output::{self, report};
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote};
use stead_workload::{Kind, MachineVolume};

#[derive(Subcommand)]
pub enum Command {
    /// Run virtual machines on the cluster
    #[command(
        subcommand,
        after_help = "Example:\n  stead vm create web --image debian.qcow2 --ssh-key key.pub -p 2222:22\n\nMachines run on the nodes that were started with `--enable vms`."
    )]
    Vm(Action),
}

#[derive(Args)]
pub struct Name {
    /// The machine
    name: String,
}

#[derive(Args)]
pub struct Snapshot {
    /// The machine
    name: String,
    /// The snapshot
    snapshot: String,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create and start a machine, or several clones
    #[command(
        after_help = "Examples:\n  stead vm create web --image debian.qcow2 --disk 20G --cloud-init user-data\n  stead vm create desk --iso installer.iso --disk 20G --uefi --bridge br0\n  stead vm create worker --from web@base --count 3"
    )]
    Create(Box<create::CreateOptions>),
    /// List the machines
    #[command(visible_alias = "list", after_help = "Example:\n  stead vm ls")]
    Ls,
    /// Show a machine's node and state
    #[command(after_help = "Example:\n  stead vm show web")]
    Show(Name),
    /// Start a stopped machine
    #[command(after_help = "Example:\n  stead vm start web")]
    Start(Name),
    /// Shut a machine down; after a minute, it is switched off
    #[command(after_help = "Example:\n  stead vm stop web")]
    Stop(Name),
    /// Connect to the serial console; Ctrl-] leaves it
    #[command(after_help = "Example:\n  stead vm console web")]
    Console(Name),
    /// Offer a machine's screen to a VNC viewer on this computer, until Ctrl-C
    #[command(
        after_help = "Example:\n  stead vm screen web --port 5900\n  vncviewer 127.0.0.1::5900\n\nOnly your own user can connect."
    )]
    Screen(screen::ScreenOptions),
    /// Change the CPUs, memory or hardware of a stopped machine
    #[command(
        after_help = "Examples:\n  stead vm set web --cpus 4 --memory 8G --disk 50G\n  stead vm set web --bridge br0"
    )]
    Set(set::SetOptions),
    /// Remove the CD-ROM of a stopped machine, and move its volume to the trash
    #[command(after_help = "Example:\n  stead vm eject web")]
    Eject(Name),
    /// Print the output of the serial console
    #[command(after_help = "Example:\n  stead vm logs web --follow")]
    Logs {
        /// The machine
        name: String,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Take a snapshot of a machine's disk, also while it runs
    #[command(
        after_help = "Example:\n  stead vm snapshot web base\n\nList and delete them with `stead volume snapshot`, on the volume vm-NAME."
    )]
    Snapshot(Snapshot),
    /// Roll a stopped machine's disk back to a snapshot, after taking a snapshot of its current state
    #[command(after_help = "Example:\n  stead vm restore web base")]
    Restore(Snapshot),
    /// Shut down and remove a machine; its disk stays
    #[command(after_help = "Example:\n  stead vm rm web")]
    Rm {
        /// The machine
        name: String,
        /// Also delete its disk, snapshots, UEFI variables and ISO image
        #[arg(long)]
        disk: bool,
    },
}

/// Returns the deleted volumes.
async fn remove(remote: &Remote<'_>, name: &str, with_volumes: bool) -> Result<Vec<String>, Failure> {
    match remote.remove(name).await {
        // An interrupted command may have removed the machine, but not its disk.
        Err(failure) if with_volumes && failure.is(stead_scheduler::NOT_FOUND) => {}
        result => result?,
    }
    let mut deleted = Vec::new();
    if with_volumes {
        let disk = disk_of(name);
        for volume in MachineVolume::ALL.iter().map(|volume| volume.name(&disk)) {
            deleted.extend(volumes::delete_if_present(remote, &volume).await?.then_some(volume));
        }
        volumes::delete(remote, &disk).await?;
        deleted.insert(0, disk);
    }
    Ok(deleted)
}

pub async fn run(global: &Global, Command::Vm(action): Command) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::Vm).await?;
    let switch = async |name: &str, replicas| {
        remote.finish(remote.scale(name, &[(SERVICE.to_owned(), replicas)].into()).await?, false).await
    };
    match action {
        Action::Create(options) => create::create(&remote, &options).await?,
        Action::Ls => remote.list().await?,
        Action::Show(Name { name }) => remote.show(&name).await?,
        Action::Start(Name { name }) => switch(&name, 1).await?,
        Action::Stop(Name { name }) => switch(&name, 0).await?,
        Action::Console(Name { name }) => {
            output::notice("press Ctrl-] to leave the console");
            return remote.attach(&name, String::new(), Vec::new(), true).await;
        }
        Action::Logs { name, options } => remote.logs(&name, None, &options).await?,
        Action::Screen(options) => screen::offer(&remote, &options).await?,
        Action::Set(options) => set::set(&remote, &options).await?,
        Action::Eject(Name { name }) => set::eject(&remote, &name).await?,
        Action::Snapshot(Snapshot { name, snapshot }) => {
            volumes::snapshot(&remote, &name, &snapshot).await?;
            report(global, json!({ "name": name, "snapshot": snapshot }), |_| {
                output::line(format_args!("created snapshot {name}@{snapshot}"))
            });
        }
        Action::Restore(Snapshot { name, snapshot }) => {
            let previous = volumes::restore(&remote, &name, &snapshot).await?;
            report(global, json!({ "name": name, "snapshot": snapshot, "previous": previous }), |_| {
                output::line(format_args!("restored snapshot {name}@{snapshot}"));
                if let Some(previous) = &previous {
                    output::line(format_args!("to undo it, run `stead vm restore {name} {previous}`"));
                }
            });
        }
        Action::Rm { name, disk } => remote.removed(&name, &remove(&remote, &name, disk).await?),
    }
    Ok(failure::OK)
}
