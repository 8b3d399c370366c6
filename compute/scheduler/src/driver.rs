//! The differences between containers, virtual machines and pipeline runs.

use std::io;
use std::path::{Path, PathBuf};
use stead_engine::{Container, Setup, programs};
use stead_module::async_trait;
use stead_workload::Task;

/// An instance that is about to start. Its network and volumes are ready.
pub struct Launch<'a> {
    /// Its container, whose root file system is mounted.
    pub container: &'a Container,
    /// The directory of the node's [`Engine`](stead_engine::Engine).
    pub engine: &'a Path,
    /// Its id. Further containers named `ID.SUFFIX` are removed with it.
    pub id: &'a str,
    /// The settings of a plain container.
    pub setup: Setup<'a>,
    /// For a machine: the NBD socket, and the export name of its disk.
    pub disk: Option<(PathBuf, String)>,
}

/// Runs the instances of one module. Register it with [`Scheduler::add_driver`](crate::Scheduler::add_driver).
#[async_trait]
pub trait Driver: Send + Sync {
    /// The [module](stead_workload::Kind::module) whose workloads it runs.
    fn module(&self) -> &'static str;

    /// The programs that it needs besides the OCI runtime, each with its Debian package.
    fn programs(&self) -> Vec<(&'static str, &'static str)>;

    /// The command that runs the instance in the foreground.
    async fn command(&self, launch: Launch<'_>) -> io::Result<tokio::process::Command> {
        launch.container.prepare(&launch.setup).await
    }

    /// Asks the instance to stop.
    async fn shut_down(&self, container: &Container, task: &Task) {
        container.signal(task.stop_signal.as_deref().unwrap_or("TERM")).await;
    }

    /// Connects to the instance's console, for a session without a command.
    async fn console(&self, _container: &Container) -> io::Result<tokio::net::UnixStream> {
        Err(io::Error::other("a command is required"))
    }

    /// Connects to the instance's screen, with the RFB protocol of VNC.
    async fn screen(&self, _container: &Container) -> io::Result<tokio::net::UnixStream> {
        Err(io::Error::other("only a virtual machine has a screen"))
    }
}

const NETWORK: [(&str, &str); 2] = [("ip", "iproute2"), ("nft", "nftables")];
const WIREGUARD: (&str, &str) = ("wg", "wireguard-tools");

/// The programs of the overlay network, and those of a module's [driver](Driver::programs) if it has one.
pub fn required_programs(driver: Option<Vec<(&'static str, &'static str)>>) -> stead_module::Requirement {
    let runtime = driver.is_some().then_some(("runc", "runc"));
    let own = driver.into_iter().flatten().chain(runtime);
    stead_module::Requirement::Programs(own.chain(NETWORK).chain([WIREGUARD]).collect())
}

/// Lists missing programs and prerequisites of the overlay network. Only a cluster needs WireGuard.
pub fn missing_programs(mut needed: Vec<(&'static str, &'static str)>, is_cluster: bool) -> Option<String> {
    needed.extend(NETWORK);
    needed.extend(is_cluster.then_some(WIREGUARD));
    programs::missing(&needed)
}
