//! A running module's handle to its node.

use crate::cluster::Cluster;
use crate::codes::{self, Code};
use crate::health::Check;
use crate::{Failure, Registry};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_net::Listener;
use stead_net::listen::{ListenOptions, Runtime};
use stead_objects::WriteContext;
use stead_runtime::{Mirror, Opaque, TaskKind, Tasks};
use tokio::sync::watch;

/// Poll interval for leadership changes.
const LEADER_POLL: Duration = Duration::from_millis(250);

/// The parts of a node that all modules share. Only `stead-node` builds it.
#[allow(missing_docs)] // the methods of `Host` document these fields
pub struct Core {
    pub data: PathBuf,
    pub context: WriteContext,
    pub cluster: Arc<dyn Cluster>,
    pub registry: Registry,
    pub node_key: [u8; 32],
    pub root_access_key: String,
    pub drain: Duration,
    pub ready: watch::Sender<bool>,
    pub socket: Mutex<Option<Listener>>,
    pub stop_requested: watch::Sender<bool>,
    /// Whether the node is the leader. All tenants share one poll.
    pub leads: Option<watch::Receiver<bool>>,
}

/// A service that exists on a witness that has none of the cluster's keys.
pub struct Witness;

/// Gives a module access to its node, and tracks what it starts. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    name: &'static str,
    core: Opaque<Core>,
    tasks: Tasks,
    listener: Arc<Mutex<Option<Listener>>>,
}

impl Host {
    /// Creates the host of one module. Only `stead-node` calls this.
    pub fn new(name: &'static str, core: Arc<Core>, listener: Option<Listener>) -> Self {
        Self {
            name,
            tasks: core.context.tasks.group(),
            core: core.into(),
            listener: Arc::new(Mutex::new(listener)),
        }
    }

    pub(crate) fn with_core(&self, core: Arc<Core>) -> Self {
        Self { core: core.into(), listener: Arc::default(), ..self.clone() }
    }

    /// A handle to another module's state, with this module's tasks.
    pub(crate) fn as_module(&self, name: &'static str) -> Self {
        Self { name, listener: Arc::default(), ..self.clone() }
    }

    /// Whether this node is a [`Witness`].
    pub fn is_witness(&self) -> bool {
        self.registry().service::<Witness>().is_some()
    }

    /// The module's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The data directory. Files that a module keeps there are neither replicated nor backed up.
    pub fn data(&self) -> &Path {
        &self.core.data
    }

    /// Copies changes to the essential files of the data directory to the other disks of a pool.
    pub fn mirror(&self) -> &Mirror {
        &self.context().mirror
    }

    /// The log, views, blocks, clock and metrics.
    pub fn context(&self) -> &WriteContext {
        &self.core.context
    }

    /// Cluster membership, and requests between members.
    pub fn cluster(&self) -> &Arc<dyn Cluster> {
        &self.core.cluster
    }

    /// The node's modules and their services.
    pub fn registry(&self) -> &Registry {
        &self.core.registry
    }

    /// The node's secret Ed25519 key, for protocols that need a stable peer identity.
    pub fn node_key(&self) -> [u8; 32] {
        self.core.node_key
    }

    /// The id of the root access key at startup. `Credentials::successor` follows later rotations.
    pub fn root_access_key(&self) -> &str {
        &self.core.root_access_key
    }

    /// The module's tasks. Their shutdown signal fires when the module or the node stops.
    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// Takes the listener that [`Manifest::listen`](crate::Manifest::listen) declared.
    pub fn listener(&self) -> Result<Listener, Failure> {
        self.listener.lock().take().ok_or_else(|| {
            let message = format!("module {} declares no listener, or has already taken it", self.name);
            Failure::new(codes::START, message)
        })
    }

    /// Takes the socket that [`Manifest::control_socket`](crate::Manifest::control_socket) declared.
    pub fn control_socket(&self) -> Option<Listener> {
        self.core.socket.lock().take()
    }

    /// Runs a server loop once all modules have started. It must drain and return on the shutdown signal.
    pub fn serve(&self, name: &str, server: impl Future<Output = ()> + Send + 'static) {
        self.serve_boxed(name, Box::pin(server));
    }

    fn serve_boxed(&self, name: &str, server: BoxFuture<'static, ()>) {
        let mut ready = self.core.ready.subscribe();
        let mut stop = self.tasks.shutdown_signal();
        self.tasks.spawn(TaskKind::Listener, name, async move {
            tokio::select! {
                _ = ready.wait_for(|ready| *ready) => {}
                () = stop.wait() => return,
            }
            server.await;
        });
    }

    /// The clock, tasks and metrics for a server loop.
    pub fn runtime(&self) -> Runtime {
        Runtime {
            clock: self.context().clock.clone(),
            tasks: self.tasks.clone(),
            metrics: self.context().metrics.clone(),
        }
    }

    /// The default connection limits, with the node's drain time.
    pub fn listen_options(&self) -> ListenOptions {
        ListenOptions { drain: self.core.drain, ..ListenOptions::new(self.name) }
    }

    /// Publishes the address of a listener that the module bound itself.
    pub fn add_endpoint(&self, address: String) {
        self.registry().add_endpoint(self.name, address);
    }

    /// Runs a worker on this node. When the module stops, the worker is cancelled at its next await.
    pub fn spawn(&self, name: &str, worker: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(name, Box::pin(worker));
    }

    fn spawn_boxed(&self, name: &str, mut worker: BoxFuture<'static, ()>) {
        if self.is_outbound() && self.registry().is_drill() {
            let registry = self.registry().clone();
            worker = Box::pin(async move {
                registry.promoted().await;
                worker.await;
            });
        }
        let mut stop = self.tasks.shutdown_signal();
        self.tasks.spawn(TaskKind::Background, name, async move {
            tokio::select! {
                () = worker => {}
                () = stop.wait() => {}
            }
        });
    }

    /// Starts a worker each time this node becomes the leader, and cancels it when leadership ends.
    ///
    /// Two workers can overlap during an election, so guard their writes with preconditions.
    pub fn spawn_on_leader<F>(&self, name: &str, worker: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let core = self.core.clone();
        self.spawn(name, async move {
            loop {
                wait_for_role(&core, true).await;
                tokio::select! {
                    () = Box::pin(worker()) => wait_for_role(&core, false).await,
                    () = wait_for_role(&core, false) => {}
                }
            }
        });
    }

    /// Makes a service available to API routes, other modules and the embedding program.
    pub fn provide<T: Any + Send + Sync>(&self, service: Arc<T>) {
        self.registry().provide(self.name, service);
    }

    /// A service of the node or of a module that was registered earlier.
    pub fn require<T: Any + Send + Sync>(&self) -> Result<Arc<T>, Failure> {
        self.registry().service().ok_or_else(|| {
            let service = std::any::type_name::<T>();
            Failure::new(codes::START, format!("module {} requires {service}", self.name))
                .next("register and enable the module that provides it first")
        })
    }

    /// Adds checks to `status`, `doctor`, the metrics and the console. They run every few seconds and must not block.
    pub fn health_check(&self, check: impl Fn() -> Vec<(Code, Check)> + Send + Sync + 'static) {
        self.registry().add_check(self.name, check);
    }

    /// Asks the program that owns the node to stop it.
    pub fn request_stop(&self) {
        self.core.stop_requested.send_replace(true);
    }
}

async fn wait_for_role(core: &Core, leader: bool) {
    if let Some(mut leads) = core.leads.clone()
        && leads.wait_for(|leads| *leads == leader).await.is_ok()
    {
        return;
    }
    while core.context.is_leader() != leader {
        tokio::time::sleep(LEADER_POLL).await;
    }
}
