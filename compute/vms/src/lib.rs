//! QEMU virtual machines. A machine is a workload with one instance, whose disk is the volume `vm-NAME`.

mod api;
mod cli;
mod devices;
mod lan;
mod qemu;
mod uefi;

pub use cli::Screen;

use stead_engine::Engine;
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait};
use stead_scheduler::{CONSOLE_SCRIPT, Scheduler};
use stead_workload::Kind;

/// The name of a machine's only service.
const SERVICE: &str = "vm";

stead_module::settings! {
    /// Virtual machines.
    struct Settings in "vms" {
        /// Whether to use KVM where `/dev/kvm` works. Otherwise QEMU emulates the CPU, which is much slower.
        local kvm: bool = true;
    }
}

/// The `vms` module. Register it after `compute`.
pub struct VmsModule;

#[async_trait]
impl Module for VmsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("vms", "Runs virtual machines")
            .outbound()
            .declare(stead_cli::Confirmation::trashes_along_with(
                "vm rm --disk",
                "vm",
                " and volume/vm-{name} with its snapshots",
            ))
            .declare(stead_cli::Confirmation::trashes("vm rm", "vm"))
            .declare(stead_cli::Confirmation::reversible(
                "vm restore",
                "This restores snapshot {snapshot} of {name}, and keeps the current state as a snapshot for the trash period.",
            ))
            .needs_keys()
            .declare(Requirement::Root)
            .declare(stead_scheduler::required_programs(Some(qemu::required_programs())))
            .settings::<Settings>()
            .routes(
                stead_scheduler::api::routes(Kind::Vm).into_iter().chain(api::routes()).chain(cli::routes()),
            )
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage { title: "Virtual machines", icon: "cluster", script: CONSOLE_SCRIPT })
            .declare(ConsoleNeeds("may_manage_cluster"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(std::sync::Arc::new(api::Machines { scheduler: host.require()?, host: host.clone() }));
        host.spawn("LAN leases", lan::renew_leases(Engine::new(host.data().join("compute"))));
        Scheduler::add_driver(
            host,
            qemu::Qemu { kvm: host.settings::<Settings>()?.kvm, volumes: host.require()? },
        )
    }
}

fn disk_of(machine: &str) -> String {
    format!("vm-{machine}")
}
