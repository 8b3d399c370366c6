//! Remote access for the devices of users, over WireGuard.
//!
//! The log holds the devices' public keys and one sealed server key, so any node can serve any device. Each
//! node makes its interface and firewall match its own replica of the log, which needs no quorum. A device's
//! private key is never stored.

mod api;
mod cli;
mod client_config;
mod devices;
mod firewall;
mod interface;
mod monitor;
mod networks;
mod offboarding;
mod server;
mod settings;

use std::sync::Arc;
use stead_accounts::Accounts;
use stead_accounts::store::{Rows, Store};
use stead_cli::{Commands, Confirmation, Group};
use stead_module::codes::{Code, Page};
use stead_module::state::Schema;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait};

const NAME: &str = "vpn";
const UNAVAILABLE: Code = Code(855);
const PROGRAMS: [(&str, &str); 3] = [("ip", "iproute2"), ("nft", "nftables"), ("wg", "wireguard-tools")];

/// The `vpn` module. Register it after `identity`.
pub struct VpnModule;

/// The service behind the routes.
struct Vpn {
    host: Host,
    accounts: Arc<Accounts>,
    store: Store,
}

#[async_trait]
impl Module for VpnModule {
    fn manifest(&self) -> Manifest {
        let schema = Schema::new(1).rows::<devices::Device>().rows::<devices::ServerKey>();
        Manifest::new(NAME, "Gives the devices of users remote access over WireGuard")
            .outbound()
            .needs_keys()
            .declare(Requirement::Root)
            .declare(Requirement::Programs(PROGRAMS.into()))
            .settings::<settings::Settings>()
            .state(schema)
            .sentences("", devices::SENTENCES)
            .routes(api::routes())
            .offboarding(offboarding::Devices)
            .declare(Commands::new(cli::run).group(Group::Access))
            .declare(Confirmation::destroys(
                "vpn remove",
                "This permanently revokes the configuration of device {device}.",
            ))
            .declare(ConsolePage {
                title: "Remote access",
                icon: "globe",
                script: include_str!("../console.js"),
            })
            .error_page(Page {
                code: UNAVAILABLE,
                title: "Remote access is unavailable",
                meaning: "The VPN has no public address, its network is in use, or a node cannot run it.",
                next: "run `stead doctor`, and see docs/reference/networking.md",
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(Vpn {
            host: host.clone(),
            accounts: host.require()?,
            store: Store::new(host),
        }));
        server::Server::start(host)
    }

    async fn stop(&self, host: &Host) {
        if let Some(server) = host.registry().service::<server::Server>() {
            server.stop().await;
        }
    }
}
