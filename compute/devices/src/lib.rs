//! Lists the devices of all nodes, and gives workloads those that they have leased.
//!
//! The scheduler decides the leases, and this crate stores nothing in the log. A USB device reaches another
//! node through the kernel's USB/IP drivers. Each gets one end of a socket pair, and a tunnel carries the
//! bytes between the other ends in requests between members.

mod api;
mod cli;
mod export;
mod id;
mod import;
mod monitor;
mod service;
mod sysfs;
mod tunnel;
mod usbip;

use std::path::PathBuf;
use stead_module::codes::{Code, Page};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "devices";
const UNAVAILABLE: Code = Code(922);

stead_module::settings! {
    /// The devices of this node.
    struct Settings in "devices" {
        /// The ids of devices that this node neither lists nor leases
        /// ([containers.md](containers.md#devices)).
        local exclude: Vec<String> = Vec::new(), format("list of device ids");
        /// The directory that has the machine's `sys` and `dev`. Defaults to `/`.
        local root: Option<PathBuf> = None, format("absolute path");
    }
    check |settings: &Self| match settings.exclude.iter().find(|id| !stead_workload::is_device_id(id)) {
        Some(id) => Err(format!("devices.exclude has {id:?}, which is not an id from `stead device list`")),
        None if settings.root.iter().any(|root| root.is_relative()) => {
            Err("devices.root must be an absolute path".to_owned())
        }
        None => Ok(()),
    };
}

/// The `devices` module. It runs on every node, and is idle without leases. Register it after `compute`.
pub struct DevicesModule;

#[async_trait]
impl Module for DevicesModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Lists devices, and carries USB devices between nodes")
            .always_on()
            .settings::<Settings>()
            .routes([api::route()])
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage { title: "Devices", icon: "cluster", script: include_str!("../console.js") })
            .declare(ConsoleNeeds("may_manage_cluster"))
            .error_page(Page {
                code: UNAVAILABLE,
                title: "A leased device is unavailable",
                meaning: "The device is unplugged, its node is offline, or USB/IP cannot attach it.",
                next: "run `stead device list`, and see docs/reference/containers.md",
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        service::Devices::start(host).await
    }

    async fn stop(&self, host: &Host) {
        if let Some(devices) = host.registry().service::<service::Devices>() {
            devices.release_recorded().await;
        }
    }
}
