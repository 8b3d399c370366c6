//! Where a node listens, and the gateways that are served there.
//!
//! Promises: every port is bound before anything else is begun, so that one that is taken leaves no trace.

use super::console;
use super::operations::NodeOperations;
use crate::codes;
use crate::config::Listening;
use crate::directory;
use crate::failure::Failure;
use crate::settings::Settings;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_gateway::ipfs::PublishedBlocks;
use stead_gateway::listen::{ListenOptions, Runtime};
use stead_gateway::transfer::Budget;
use stead_gateway::{Gateway, Listener, ReadContext, WriteContext};
use stead_gateway_api::{Api, ApiGateway, Components};
use stead_gateway_ipfs::{Ipfs, IpfsGateway};
use stead_gateway_s3::lifecycle::Day;
use stead_gateway_s3::logging::AccessLogs;
use stead_gateway_s3::notify::Webhooks;
use stead_gateway_s3::{S3, S3Options};
use stead_gateway_web::SignIn;
use stead_runtime::TaskKind;
use stead_view::published::Index;

/// Where to listen, where the command line says so.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listen {
    /// For S3.
    pub s3: Option<SocketAddr>,
    /// For the API.
    pub api: Option<SocketAddr>,
    /// For the web console.
    pub web: Option<SocketAddr>,
    /// For IPFS.
    pub ipfs: Option<SocketAddr>,
    /// For other nodes.
    pub mesh: Option<SocketAddr>,
}

impl Listen {
    /// Whether it says where the mesh is, too: S3's address does.
    pub(super) fn says_mesh(&self) -> bool {
        self.mesh.or(self.s3).is_some()
    }
}

/// Bound ports, before anybody is served.
pub(super) struct Ports {
    s3: Listener,
    api: Listener,
    web: Listener,
    ipfs: Listener,
}

impl Ports {
    /// Where the mesh listens, should there be one: it is bound when another node is to come.
    pub(super) fn mesh(settings: &Settings, listen: Listen) -> SocketAddr {
        match (listen.mesh, listen.s3) {
            (Some(mesh), _) => mesh,
            (None, Some(s3)) => beside(s3, 5),
            (None, None) => settings.mesh.listen,
        }
    }

    pub(super) async fn bind(settings: &Settings, listen: Listen) -> Result<Self, Failure> {
        let proxies = settings
            .proxy
            .networks()
            .map_err(|why| Failure::new(codes::SETTINGS, why))?;
        let s3_address = listen.s3.unwrap_or(settings.s3.listen);
        let s3 = bind("S3", s3_address).await?;
        let api_address = match (listen.api, listen.s3) {
            (Some(api), _) => api,
            (None, Some(s3)) => beside(s3, 1),
            (None, None) => settings.api.listen,
        };
        let api = bind("the API", api_address).await?;
        let web_address = match (listen.web, listen.s3) {
            (Some(web), _) => web,
            (None, Some(s3)) => beside(s3, 2),
            (None, None) => settings.web.listen,
        };
        let web = bind("the web console", web_address).await?;
        let ipfs_address = match (listen.ipfs, listen.s3) {
            (Some(ipfs), _) => ipfs,
            (None, Some(s3)) => beside(s3, 3),
            (None, None) => settings.ipfs.listen,
        };
        let ipfs = bind("IPFS", ipfs_address).await?;
        let [s3, api, web, ipfs] = [s3, api, web, ipfs].map(|listener| listener.behind(proxies.clone()));
        Ok(Self { s3, api, web, ipfs })
    }

    pub(super) async fn beside_socket(self, data: &Path) -> Result<Listeners, Failure> {
        let path = directory::socket(data);
        let socket = Listener::unix(&path)
            .await
            .map_err(|e| Failure::new(codes::SOCKET, format!("cannot listen on {}: {e}", path.display())))?;
        Ok(Listeners {
            s3: self.s3,
            api: self.api,
            web: self.web,
            ipfs: self.ipfs,
            socket,
        })
    }
}

/// What the console and IPFS are given besides what every gateway is.
pub(super) struct Front {
    pub(super) index: Index,
    pub(super) doors: SignIn,
    pub(super) owner_key: String,
    pub(super) webhooks: Webhooks,
    pub(super) access_logs: AccessLogs,
}

/// Everything that is listened on.
pub(super) struct Listeners {
    s3: Listener,
    api: Listener,
    web: Listener,
    ipfs: Listener,
    socket: Listener,
}

impl Listeners {
    pub(super) fn endpoints(&self) -> BTreeMap<String, String> {
        let all = [
            ("s3", &self.s3),
            ("api", &self.api),
            ("web", &self.web),
            ("ipfs", &self.ipfs),
        ];
        all.into_iter()
            .filter_map(|(name, listener)| Some((name.to_owned(), url(listener.address()?))))
            .collect()
    }

    /// Where everything listens, by its setting.
    pub(super) fn listening(&self, said: Listen, mesh: SocketAddr) -> Vec<Listening> {
        let all = [
            ("s3.listen", self.s3.address(), said.s3),
            ("api.listen", self.api.address(), said.api),
            ("web.listen", self.web.address(), said.web),
            ("ipfs.listen", self.ipfs.address(), said.ipfs),
            ("mesh.listen", Some(mesh), said.mesh),
        ];
        all.into_iter()
            .filter_map(|(setting, at, own)| {
                // Where S3's address is said, the others are beside it.
                let said = own.or(said.s3).is_some();
                Some(Listening {
                    setting,
                    at: at?,
                    said,
                })
            })
            .collect()
    }

    pub(super) fn serve(
        self,
        write: &WriteContext,
        operations: Arc<NodeOperations>,
        settings: &Settings,
        front: Front,
    ) {
        let drain = Duration::from_secs(settings.drain.seconds);
        let tasks = write.tasks.clone();
        let runtime = Runtime {
            clock: write.clock.clone(),
            tasks: tasks.clone(),
            metrics: write.metrics.clone(),
        };
        let limits = ListenOptions {
            drain,
            ..ListenOptions::new("s3")
        };
        let s3 = Arc::new(S3::new(
            write.clone(),
            s3_options(settings, front.webhooks, front.access_logs),
            limits,
        ));
        let components = Components {
            read: write.read_only().clone(),
            write: Some(write.clone()),
            operations,
        };
        let api = Api::new(components);
        let web = console::gateway(write, api.clone(), front.doors, settings, front.owner_key, drain);
        tasks.spawn(TaskKind::Listener, "web", web.serve(self.web));
        let api = Arc::new(ApiGateway::new(api, runtime.clone(), drain));
        let blocks = PublishedBlocks::new(write.read_only().clone(), front.index);
        let limits = ListenOptions {
            drain,
            ..ListenOptions::new("ipfs")
        };
        let ipfs = Arc::new(IpfsGateway::new(Ipfs::new(blocks), runtime, limits));
        tasks.spawn(TaskKind::Listener, "s3", s3.serve(self.s3));
        tasks.spawn(TaskKind::Listener, "ipfs", ipfs.serve(self.ipfs));
        tasks.spawn(TaskKind::Listener, "api", api.clone().serve(self.api));
        tasks.spawn(TaskKind::Listener, "socket", api.serve(self.socket));
    }
}

/// Gives all gateways one buffer budget, with its temporary files in the data directory.
pub(super) fn set_transfer_budget(context: &ReadContext, data: &Path, settings: &Settings) {
    let bytes = settings.storage.buffer_mib.saturating_mul(1 << 20);
    context.set_transfers(Budget::new(bytes, data, context.space.clone(), &context.metrics));
}

fn s3_options(settings: &Settings, webhooks: Webhooks, access_logs: AccessLogs) -> S3Options {
    S3Options {
        webhooks,
        access_logs,
        domains: settings.s3.domains.clone(),
        lifecycle_day: Day::of_seconds(settings.s3.lifecycle_day_seconds),
        ..S3Options::default()
    }
}

async fn bind(what: &str, address: SocketAddr) -> Result<Listener, Failure> {
    Listener::bind(address).await.map_err(|e| {
        Failure::new(
            codes::LISTEN,
            format!("cannot listen on {address} for {what}: {e}"),
        )
    })
}

/// Another gateway's address where only S3's is given: so many ports on, or a free one.
fn beside(s3: SocketAddr, on: u16) -> SocketAddr {
    let port = match s3.port() {
        0 => 0,
        port => port.checked_add(on).unwrap_or(0),
    };
    SocketAddr::new(s3.ip(), port)
}

/// A URL that works on this machine: an unspecified address is reached by loopback.
fn url(address: SocketAddr) -> String {
    let mut shown = address;
    if address.ip().is_unspecified() {
        match address {
            SocketAddr::V4(_) => shown.set_ip(std::net::Ipv4Addr::LOCALHOST.into()),
            SocketAddr::V6(_) => shown.set_ip(std::net::Ipv6Addr::LOCALHOST.into()),
        }
    }
    format!("http://{shown}")
}
