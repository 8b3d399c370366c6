//! SMB shares, served by a supervised Samba.
//!
//! Samba runs in private mount and PID namespaces, with generated users and configuration. It reaches a bucket through one
//! `stead mount` for each share, and the node authorizes every operation for its user. One node serves at a
//! time, because share modes and leases are local. The node's program must have the `stead` commands, which Samba's hook runs.

mod api;
mod cli;
mod config;
mod discovery;
mod feed;
mod hook;
mod leases;
mod logins;
mod messaging;
mod mount;
mod notify;
mod nt_hash;
mod passwords;
mod placement;
mod process;
mod resource;
mod samba;
mod sessions;
mod settings;
mod share_modes;
mod shares;
mod short_paths;
mod supervisor;

use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use stead_files::{FileProtocol, Files, has_bucket_row};
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, Requirement, async_trait, health};
use tokio::net::TcpSocket;
use tokio::sync::{mpsc, oneshot};

const NAME: &str = "smb";
const UNAVAILABLE: Code = Code(620);

struct Server {
    host: Host,
    files: Arc<Files>,
    placement: placement::Placement,
    /// The address of `smb.listen`.
    address: SocketAddr,
    /// Keeps the port while Samba is not running. It never listens.
    _reservation: TcpSocket,
    /// The supervisor applies the current state, and then drops the sender.
    refreshes: mpsc::Sender<oneshot::Sender<()>>,
    /// The outcome of the supervisor's last pass.
    status: Mutex<Result<String, Failure>>,
    sessions: Mutex<Vec<sessions::Session>>,
    /// Set while Samba runs on this node.
    router: Mutex<Weak<notify::Router>>,
    metrics: Metrics,
}

#[derive(Default)]
struct Metrics {
    serving: Gauge,
    sessions: Gauge,
    mounts: Gauge,
    failures: Counter,
}

/// Serves shared buckets over SMB.
pub struct SmbModule;

#[async_trait]
impl Module for SmbModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new(NAME, "Shared buckets over SMB"))
            .listen_without_tls("smb", 445)
            .settings::<settings::Settings>()
            .state(placement::declare(passwords::declare(shares::schema())))
            .declare(stead_module::log_archive::RoutineKinds(&["assigned"]))
            .sentences(
                "",
                &[
                    ("password_set", "set the SMB password of user {audit.target}"),
                    ("password_removed", "removed the SMB password of user {audit.target}"),
                    ("assigned", "~assigned the SMB server to node {node}"),
                ],
            )
            .routes(api::routes())
            .declare(FileProtocol::Smb(|context, bucket| has_bucket_row(context, NAME, &shares::SHARES, bucket)))
            .declare(Requirement::Root)
            .declare(Requirement::Programs(samba::packages()))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .error_page(Page {
                code: UNAVAILABLE,
                title: "The SMB server is not running",
                meaning: "Samba is missing or has failed, the node does not run as root, or no node is chosen to serve SMB.",
                next: "install the packages samba and samba-vfs-modules, run the node as root, and read `stead smb list`",
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        // Samba cannot inherit a socket, so the node's listener is closed here.
        let address = host.listener()?.address();
        let address = address.ok_or_else(|| unavailable("smb.listen must be a TCP address"))?;
        let (refreshes, requests) = mpsc::channel(16);
        let server = Arc::new(Server {
            host: host.clone(),
            files: host.require()?,
            placement: placement::Placement::start(host),
            address,
            _reservation: reserve(address)
                .map_err(|error| Failure::io(format_args!("cannot bind {address}"), &error))?,
            refreshes,
            status: Mutex::new(Ok("starting".into())),
            sessions: Mutex::default(),
            router: Mutex::default(),
            metrics: Metrics::default(),
        });
        server.register_metrics();
        host.provide(server.clone());
        host.handle(&server, |server, api::SmbSessions| async move { Ok(server.sessions.lock().clone()) });
        share_modes::start(&server);
        discovery::share_host_name(&server);
        let checked = server.clone();
        host.health_check(move || {
            let check = match &*checked.status.lock() {
                Ok(text) => health::ok(NAME, text),
                Err(failure) => health::warn(NAME, &failure.message, &failure.next),
            };
            let setting = placement::preferred(&checked.host).err();
            let setting = setting.map(|failure| health::warn(NAME, &failure.message, &failure.next));
            setting.into_iter().chain([check]).map(|check| (UNAVAILABLE, check)).collect()
        });
        host.serve(NAME, supervisor::run(server, requests));
        Ok(())
    }
}

impl Server {
    /// Returns once this node's Samba has the current shares and users, or has failed.
    async fn refresh(&self) {
        self.placement.refresh().await;

        let (sender, done) = oneshot::channel();
        if self.refreshes.send(sender).await.is_ok() {
            let _ = done.await;
        }
    }

    fn register_metrics(&self) {
        let Metrics { serving, sessions, mounts, failures } = &self.metrics;
        self.host.context().metrics.register(NAME, |registry| {
            registry.register("serving", "Whether this node runs Samba", serving.clone());
            registry.register("sessions", "Connections to shares", sessions.clone());
            registry.register("mounts", "Mounts of shares", mounts.clone());
            registry.register("failures", "Failed starts and unexpected exits of Samba", failures.clone());
        });
    }
}

fn reserve(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn unavailable(message: impl Into<String>) -> Failure {
    Failure::new(UNAVAILABLE, message)
}

/// The caller of the module's own reads and events.
fn node() -> Caller {
    Caller::new(Identity::local("node"), Default::default())
}
