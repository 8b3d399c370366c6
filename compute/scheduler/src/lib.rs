//! Schedules workloads across the cluster, and runs them on each node.
//!
//! The log holds the workloads and their instances. The leader's *coordinator* polls the nodes and commits the
//! decisions of [`stead_workload::plan`]. Each node's *agent* makes its containers, volumes and network match the log.
//! The modules for apps, virtual machines and pipelines each add a [`Driver`].

mod agent;
pub mod api;
pub mod app_api;
mod assess;
mod auto_update;
mod bypass;
pub mod cli;
mod compare;
mod control;
mod coordinator;
pub mod copy;
mod data_steps;
mod devices;
mod dns_transport;
pub mod download;
mod driver;
mod hold;
mod homes;
mod image_origins;
mod image_volumes;
mod imports;
mod ingress;
mod launcher;
mod machine;
pub mod managed;
pub mod model_servers;
mod monitor;
mod moves;
mod owned_volumes;
mod procedure;
pub mod repositories;
mod resource;
mod rollback;
mod rpc;
mod service;
mod sources;
mod state;
mod submit;
mod terminal;

pub use agent::addresses::Addresses;
pub use agent::mounts::system_mounts;
pub use assess::is_new_directory;
pub use auto_update::schedule_updates;
pub use devices::{Attachment, DEVICE_IN_USE, DEVICE_NOT_FOUND, DeviceProvider};
pub use dns_transport::{Transport, exchange, read_message, write_message};
pub use driver::{Driver, Launch, missing_programs, required_programs};
pub use hold::access as hold_access;
pub use homes::mount_points;
pub use ingress::{LanRoutes, node_label};
pub use moves::{AppMove, move_app};
pub use service::{Scheduler, Snapshot};
pub use sources::api::{CurrentInstallation, client_id};
pub use sources::{Installation, SignInClient, SourceChange};
pub use submit::Submission;

use std::net::{IpAddr, Ipv4Addr};
use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// The workload does not exist.
pub const NOT_FOUND: Code = Code(830);
/// No node can run the workload.
pub const NO_NODE: Code = Code(831);
/// A workload has failed or is degraded.
pub const FAILED: Code = Code(832);

const PAGES: [Page; 5] = [
    Page {
        code: NOT_FOUND,
        title: "Workload not found",
        meaning: "No app, job, virtual machine or pipeline has this name, or it has no running instance.",
        next: "list them with `stead app ls`, `stead job ls`, `stead vm ls` or `stead ci ls`",
    },
    Page {
        code: NO_NODE,
        title: "No node can run the workload",
        meaning: "Each node lacks a module, a program, a device or capacity, or its network setup failed.",
        next: "run `stead compute nodes`, and see docs/reference/apps.md",
    },
    Page {
        code: FAILED,
        title: "A workload has failed",
        meaning: "An instance crashes, fails its health check or fits on no node.",
        next: "run `stead app show NAME` and `stead app logs NAME`, or the same with `job` or `vm`",
    },
    Page {
        code: DEVICE_IN_USE,
        title: "Device in use",
        meaning: "Another app, job or virtual machine holds the device. A stopped one keeps its lease.",
        next: "run `stead device list`, and remove the device from its holder",
    },
    Page {
        code: DEVICE_NOT_FOUND,
        title: "Device not found",
        meaning: "The id or path matches no device of an online node, or it matches several.",
        next: "use an id from `stead device list`",
    },
];

/// The console page of all kinds of workloads. It tells them apart by its path.
pub const CONSOLE_SCRIPT: &str = include_str!("../console.js");

stead_module::settings! {
    /// Scheduling and the overlay network.
    pub(crate) struct Settings in "compute" {
        /// How long a node may be unavailable before its workloads move ([apps.md](apps.md#failures)).
        live failover_seconds: u64 = 10, range(3, 86_400);
        /// The /16 of the overlay network. Change it only while nothing is deployed.
        shared network: Ipv4Addr = Ipv4Addr::new(10, 213, 0, 0), format("`A.B.0.0`");
        /// The UDP port of the overlay's WireGuard interface.
        local overlay_port: u16 = 7310, range(1, 65_535);
        /// The address at which other nodes reach that port. Defaults to one of the node's cluster addresses.
        local overlay_address: Option<IpAddr> = None, format("IP address");
        /// Apps see the addresses of clients that contact another node
        /// ([networking.md](networking.md#client-addresses)).
        local preserve_client_address: bool = true;
        /// The cores that workloads may reserve. Defaults to all.
        local cpus: Option<u64> = None;
        /// The memory that workloads may reserve. Defaults to all but 512 MiB.
        local memory_mib: Option<u64> = None;
        /// The power that this node's workloads may draw together. Unlimited by default.
        local budget_watts: Option<u64> = None;
        /// The estimated draw of one reserved core.
        local watts_per_cpu: u64 = 5;
        /// How this node mounts the volumes of apps ([apps.md](apps.md#front-ends)).
        local volume_front_end: String = "auto".to_owned(), format("`auto`, `nbd` or `fuse`");
    }
    check |settings: &Self| {
        if !["auto", "nbd", "fuse"].contains(&settings.volume_front_end.as_str()) {
            return Err("compute.volume_front_end must be auto, nbd or fuse".to_owned());
        }
        match settings.network.octets() {
            [_, _, 0, 0] => Ok(()),
            _ => Err("compute.network must end in .0.0".to_owned()),
        }
    };
}

/// The `compute` module. It runs on every node, because any of them may become the leader, and is idle without
/// workloads. Register it after `volumes` and `images`.
pub struct ComputeModule;

#[async_trait]
impl Module for ComputeModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new(
            "compute",
            "The scheduler of apps, jobs, virtual machines and pipelines",
        ))
        .outbound()
        .always_on()
        .settings::<Settings>()
        .settings::<auto_update::Settings>()
        .state(hold::with_holds(repositories::add_events(state::schema())))
        .declare(stead_module::log_archive::RoutineKinds(&[
            "database-used",
            "deleted",
            "peers-changed",
            "planned",
            "updates-checked",
            "volume-used",
        ]))
        .declare(stead_module::log_archive::UnattendedKinds(&[
            "deployed",
            "options-used",
            "removing",
            "revision-rejected",
            "source-sealed",
            "stopping",
        ]))
        .routes([api::nodes_route(), assess::risks_route(), launcher::route()])
        .declare(stead_module::accounts::PolicyActions(&[ingress::CLAIM_NAME]))
        .declare(stead_module::loss::Assessor(assess::losses))
        .declare(stead_cli::Commands::new(cli::run));
        PAGES.into_iter().fold(repositories::declare(manifest), Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        Scheduler::start(host)
    }

    async fn stop(&self, host: &Host) {
        if let Some(scheduler) = host.registry().service::<Scheduler>()
            && let Some(agent) = scheduler.agent.get()
        {
            agent.close_tunnel().await;
        }
    }
}

/// A request that is not valid.
pub fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(stead_module::codes::INVALID, message).next("correct it, and repeat the command")
}
