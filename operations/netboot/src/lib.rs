//! Installs blank machines from the network or a USB stick, and joins them to the cluster.
//!
//! A listed machine boots the installer into memory and reports its disks. Only an approval that names the installer's
//! code and a disk's serial number erases anything. A stick for a first node asks on the machine instead.
//! `docs/how-to/install.md` is the manual.

mod api;
mod boot;
mod channel;
mod cli;
mod image;
mod installer;
mod installers;
mod joining;
mod mac;
mod protocol;
mod state;

pub use boot::dhcp::check as fuzz_dhcp;
pub use cli::approve::InstallArgs;

use boot::Status;
use parking_lot::Mutex;
use protocol::Phase;
use std::net::SocketAddr;
use std::sync::Arc;
use stead_cli::{Commands, Confirmation, Group};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::codes::{Code, Page};
use stead_module::health::{self, Check};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait, net};

const NAME: &str = "netboot";
const PORT: u16 = 7369;
const FAILED: Code = Code(900);
const NOT_LISTED: Code = Code(901);

/// The `netboot` module.
pub struct NetbootModule;

struct Netboot {
    host: Host,
    listener: SocketAddr,
    installers: Mutex<installers::Installers>,
    refusals: Mutex<boot::refusals::Refusals>,
    status: Mutex<Status>,
    offers: Counter,
    ignored: Counter,
}

#[async_trait]
impl Module for NetbootModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Installs blank machines from the network or a USB stick").per_machine()
            .listen_without_tls("http", PORT)
            .outbound()
            .state(state::schema())
            .sentences("", state::SENTENCES)
            .routes(api::routes())
            .declare(Commands::new(cli::run).group(Group::Cluster))
            .declare(Confirmation::computed("approve --disk", cli::approve::describe))
            .declare(ConsoleNeeds("may_manage_cluster"))
            .declare(ConsolePage {
                title: "New machines",
                icon: "cluster",
                script: include_str!("../console.js"),
            })
            .error_page(Page {
                code: FAILED,
                title: "Network boot or an installation failed",
                meaning: "The image cannot be built or served, or the installer stopped. Only an approved disk can have changed.",
                next: "run `stead netboot list` and `stead doctor`, and see docs/how-to/install.md",
            })
            .error_page(Page {
                code: NOT_LISTED,
                title: "No such machine",
                meaning: "No listed machine has this name, or no running installer has this code.",
                next: "run `stead netboot list`",
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let listener = host.listener()?;
        let address = listener.address();
        let netboot = Arc::new(Netboot {
            host: host.clone(),
            listener: address.ok_or_else(|| Failure::new(FAILED, "netboot needs a TCP listener"))?,
            installers: Mutex::default(),
            refusals: Mutex::default(),
            status: Mutex::default(),
            offers: Counter::default(),
            ignored: Counter::default(),
        });
        host.context().metrics.register(NAME, |registry| {
            registry.register("offers", "Boot offers sent to listed machines", netboot.offers.clone());
            registry.register(
                "ignored_requests",
                "Boot requests of machines that are unlisted or installed",
                netboot.ignored.clone(),
            );
        });
        installers::start(&netboot);
        boot::refusals::start(&netboot);
        let http = boot::http::Http(netboot.clone());
        host.serve(NAME, net::serve(listener, http, host.listen_options(), host.runtime()));
        host.spawn("netboot-udp", boot::run(netboot.clone()));
        host.spawn("netboot-joins", joining::run(host.clone()));
        host.provide(netboot.clone());
        host.health_check(move || vec![(FAILED, netboot.check())]);
        Ok(())
    }
}

impl Netboot {
    fn check(&self) -> Check {
        let mut installers = self.local_installers().into_iter();
        if let Some(failed) = installers.find(|installer| matches!(installer.report.phase, Phase::Failed(_)))
        {
            let message = format!("the installation of {} failed", failed.machine);
            return health::warn(NAME, message, "run `stead netboot list`");
        }
        if let Some((mac, reason)) = self.local_refusals().first_key_value() {
            let message = format!("the listed machine {mac} cannot boot the installer: {reason}");
            return health::warn(NAME, message, "install it that way, or run `stead netboot remove NAME`");
        }
        match self.status.lock().clone() {
            Status::Idle => health::ok(NAME, "idle: there is no image, or no machine to install"),
            Status::Serving(address) => health::ok(NAME, format!("offers the installer at {}", address.ip())),
            Status::Failed(error) => health::warn(
                NAME,
                format!("cannot offer the installer: {error}"),
                "use a node that listens on the LAN and runs no DHCP or TFTP server, or boot from a USB stick",
            ),
        }
    }
}
