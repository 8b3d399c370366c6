//! The composition root: the one place where a node is put together from its rooms.
//!
//! Owns: the order in which things start and stop. Directory, block store, engine, consensus, context,
//! listeners, background work; and back.
//! Promises: when [`Node::start`] returns, requests are answered; when [`Node::stop`] returns, everything
//! acknowledged is durable and nothing of it is left to replay.
//! Never: decides anything about data.

mod address;
mod background;
mod ballast;
mod bitswap;
mod clock;
mod collect;
mod console;
pub mod disks;
mod doctor;
mod drill;
mod due;
mod heal;
mod health;
mod history_size;
mod key_files;
mod last_backup;
mod listeners;
pub mod members;
mod name;
pub mod offline;
mod opening;
mod operations;
mod overview;
pub(crate) mod planner;
mod power;
mod probe;
mod quarantine;
mod reach;
mod reclaim;
pub mod recovery;
mod removal;
pub mod restore;
mod root;
mod scrub;
mod seal;
pub mod selector;
mod settings;
mod wal;
mod wants;
mod whom;

pub use listeners::Listen;
pub use members::Joining;
pub use root::Root;
pub use whom::Whom;

use crate::codes;
use crate::directory::binding::Binding;
use crate::directory::{self, Directory, node_id};
use crate::failure::Failure;
use crate::settings::{Settings, Webhook};
use listeners::{Front, Ports};
use opening::{open, open_engine, open_index, open_store, reserve, start_raft};
use operations::{NodeOperations, Running};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_block::LocalStore;
use stead_cluster::{FOUNDER, RaftLog, Relay, Together};
use stead_event::Tenant;
use stead_gateway::context::{Limits, Parts};
use stead_gateway::locks::LeaseKeeper;
use stead_gateway::{Identity, Metrics, Objects, ReadContext, SecretBox, WriteContext, ipfs};
use stead_gateway_s3::S3Options;
use stead_gateway_s3::logging::AccessLogs;
use stead_gateway_s3::notify::Webhooks;
use stead_gateway_web::SignIn;
use stead_log::Log;
use stead_runtime::{Adjustable, Clock, Rng, Space, TaskKind, Tasks, blocking};

/// How long what is not a request may take to end.
const CORE_DRAIN: Duration = Duration::from_secs(5);

/// What a node is told about itself and others when it starts.
#[derive(Default)]
pub struct Start<'a> {
    /// Where to listen.
    pub listen: Listen,
    /// The relay server where nodes meet, where the command line says one.
    pub relay: Option<Relay>,
    /// What people call it; the machine's name where nobody says.
    pub name: Option<String>,
    /// The cluster that it is to join.
    pub joining: Option<Joining<'a>>,
}

/// A node that runs.
pub struct Node {
    /// URLs by gateway.
    pub endpoints: BTreeMap<String, String>,
    /// The root access key.
    pub root: Root,
    /// Signs a browser in to the console, once.
    pub console_link: String,
    tasks: Tasks,
    raft: Arc<RaftLog>,
    store: LocalStore,
    drain: Duration,
    access_logs: AccessLogs,
    clock: Arc<clock::ClusterClock>,
    write: WriteContext,
    binding: Binding,
    // Last, so that the lock goes when all else has.
    directory: Directory,
}

/// What every part is given.
#[derive(Clone)]
struct Ambient {
    clock: Clock,
    /// The source of `clock`.
    cluster_clock: Arc<clock::ClusterClock>,
    rng: Rng,
    tasks: Tasks,
    space: Space,
}

impl Ambient {
    fn new(data: &Path, settings: &Settings) -> Self {
        let space = Space::new(data, reserve(data, settings));
        let cluster_clock = clock::ClusterClock::open(data, Clock::system());
        Self {
            clock: Clock::from_source(cluster_clock.clone()),
            cluster_clock,
            rng: Rng::system(),
            tasks: Tasks::new(),
            space,
        }
    }

    /// Runs `work` in the background. At shutdown it is dropped wherever it waits.
    fn until_stopped(&self, name: &str, work: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.tasks.shutdown_signal();
        self.tasks.spawn(TaskKind::Background, name, async move {
            tokio::select! {
                () = work => {}
                () = stop.wait() => {}
            }
        });
    }
}

impl Node {
    /// Starts a node on `data`, which is made where it does not exist.
    /// With `joining`, a directory without data becomes another node of a cluster; returns when it is one.
    pub async fn start(data: &Path, start: Start<'_>) -> Result<Self, Failure> {
        let Start {
            listen,
            relay,
            name,
            joining,
        } = start;
        let (directory, live, ports) = open(data, listen).await?;
        quarantine::ensure_absent(data)?;
        let settings = live.begun();
        let mut binding = Binding::acquire(data, &settings.storage.blocks)?;
        wal::ensure_replayable(data)?;
        let relay = relay.or_else(|| settings.mesh.relay.clone());
        let ambient = Ambient::new(data, settings);
        let name = name::resolve(data, name);
        let facts = members::facts(data, settings, &name);
        ballast::give_up(data, &ambient.space);
        let listeners = ports.beside_socket(data).await?;
        let mut endpoints = listeners.endpoints();

        let key = directory.node_key(&ambient.rng)?;
        let (mut membership, mut door, mut told) = (members::read(data)?, None, None);
        let mesh_listen = match (Ports::mesh(settings, listen), &membership, &joining) {
            (said, _, _) if listen.says_mesh() || live.is_set("mesh.listen") => said,
            (usual, Some(own), _) => own.listen(usual),
            (usual, None, Some(joining)) => reach::listen(usual, &joining.whom).await,
            (usual, None, None) => usual,
        };
        match (&membership, &joining) {
            (None, Some(joining)) => {
                let own = (mesh_listen, relay.clone(), &*name, &facts);
                let with = (&ambient.rng, &ambient.tasks);
                let joined = members::join(&directory, &key, own, joining, with).await?;
                (membership, door, told) = (Some(joined.0), Some(joined.1), Some(joined.2));
            }
            (Some(_), Some(joining)) => told = joining.whom.hint(mesh_listen.ip()).await,
            (_, None) => {}
        }
        let storage_key = directory.storage_key(&ambient.rng)?;
        let secrets = SecretBox::new(storage_key);
        let node = node_id(&key);
        let store = open_store(data, settings, &ambient, false).await?;
        binding.advance(true)?;
        let (engine, views, tail) = open_engine(data, settings, &ambient, &node, store.clone()).await?;
        let facts = Adjustable::new(facts);
        let mesh_at = match &membership {
            // One that was picked is kept: the others know it.
            Some(known) if mesh_listen.port() == 0 => SocketAddr::new(mesh_listen.ip(), known.port),
            _ => mesh_listen,
        };
        live.listens(listeners.listening(listen, mesh_at));
        let together = Together {
            secret: key.to_bytes(),
            listen: mesh_at,
            relay,
            member: membership.is_some(),
            tail: tail.clone(),
            store: store.clone(),
            label: name.clone(),
            facts: facts.clone(),
            level: live.level(),
            wants: Some(Arc::new(wants::BucketWants::new(views.clone(), store.clone()))),
            door,
            known: membership
                .as_ref()
                .map(|known| known.known.clone())
                .unwrap_or_default(),
            announce: settings.mesh.announce,
            told,
        };
        // What only this machine reaches is opened when a ticket is asked for.
        let announce = together.announce && !mesh_listen.ip().is_loopback();
        let number = membership.as_ref().map_or(FOUNDER, |known| known.number);
        let raft = start_raft(data, &ambient, &node, engine, (number, together)).await?;
        let log: Arc<dyn Log> = raft.clone();
        if let (Some(known), Some(port)) = (&membership, raft.mesh_port()) {
            members::listens_at(data, known, port)?;
        }

        ambient.cluster_clock.recover(&tail).await;
        let read = ReadContext::new(Parts {
            tenant: Tenant::main(),
            node: node.clone(),
            views,
            tail,
            store: store.clone(),
            clock: ambient.clock.clone(),
            rng: ambient.rng.clone(),
            tasks: ambient.tasks.clone(),
            space: ambient.space.clone(),
            metrics: Metrics::new(),
            secrets,
            limits: Limits::default(),
        });
        listeners::set_transfer_budget(&read, data, settings);
        let write = WriteContext::new(read.clone(), log);
        let leases = LeaseKeeper::new(write.clone());
        background::leases(&ambient, &raft, leases);
        // Who was let in has the others' log, which begins with whoever founded it.
        if membership.is_none() {
            root::first_event(&write).await?;
        }
        let root = root::credential(&directory, &write).await?;
        raft.on_call(power::call(&raft));
        if announce && let Err(error) = raft.announce().await {
            tracing::warn!(%error, "others do not find this one by themselves");
        }
        raft.share(members::shared(&storage_key, &root.credential).into());

        let index = open_index(data, &read).await?;
        bitswap::start(settings, key.to_bytes(), &read, &index, &mut endpoints).await?;

        let drain = Duration::from_secs(settings.drain.seconds);
        let doors = SignIn::new(read.clone());
        let public = settings.proxy.public_endpoints(&endpoints);
        let console_link = console::link(&doors, public.get("web"), &Identity::local("owner"))
            .map(|link| link.url)
            .unwrap_or_default();
        let declared = settings.webhook.iter().map(Webhook::declared);
        let webhooks = Webhooks::new(declared.collect());
        let running = Running {
            raft: raft.clone(),
            endpoints: public,
            write: write.clone(),
            doors: doors.clone(),
            key,
            webhooks: webhooks.clone(),
        };
        let operations = Arc::new(
            NodeOperations::new(data, &ambient, read.clone(), live.clone(), Some(running))
                .rooted(&root.credential.access_key),
        );
        let wake_to = settings.power.wake_to.clone();
        let handler = power::errands(wake_to, operations.power.clone());
        let handler = health::serve_peers(&operations, handler);
        let handler = reclaim::handler(&operations, handler);
        raft.on_errand(clock::rpc_handler(ambient.cluster_clock.clone(), handler));
        clock::start(&ambient, &raft, &write).await;
        probe::set_probe(&read, &raft);
        let access_logs = AccessLogs::default();
        let front = Front {
            index: index.clone(),
            doors,
            owner_key: root.credential.access_key.clone(),
            webhooks: webhooks.clone(),
            access_logs: access_logs.clone(),
        };
        // Before the first write can take the room.
        ballast::look_after(data, &ambient.space).await;
        listeners.serve(&write, operations.clone(), settings, front);
        let follower = ipfs::follow(write.clone(), index);
        ambient
            .tasks
            .spawn(TaskKind::Background, "ipfs-follower", follower);
        background::spawn(&ambient, settings, operations);
        background::lifecycle(&ambient, settings, &write);
        background::restriping(&ambient, &live, &write);
        background::places(&ambient, (live.clone(), raft.clone()), (name, facts));
        webhooks.spawn(&write, &S3Options::default().region);
        access_logs.spawn(&write, Duration::from_secs(settings.s3.access_log_seconds));
        let position = read.views.position(&read.tenant);
        tracing::info!(data = %data.display(), ?endpoints, position, "ready");
        // Last: a signal before would end the start as one that was given up.
        raft.on_cluster_stop(Box::new(crate::process::terminate));
        Ok(Self {
            endpoints,
            root,
            console_link,
            tasks: ambient.tasks,
            raft,
            store,
            drain,
            access_logs,
            clock: ambient.cluster_clock,
            write,
            binding,
            directory,
        })
    }

    /// Where the data is.
    pub fn data(&self) -> &Path {
        self.directory.path()
    }

    /// Stops: no new requests, the running ones get their time, then everything is made durable. The other nodes are
    /// answered until the end.
    ///
    /// # Errors
    /// Where something is not durable, or consensus had failed: why the node stops, then.
    pub async fn stop(mut self) -> Result<(), Failure> {
        self.raft.hand_over().await;
        self.tasks.shutdown();
        self.tasks
            .drain(TaskKind::Listener, self.drain + CORE_DRAIN)
            .await;
        // Listeners have waited for their connections; what is left now is being cut off.
        let left = self.tasks.drain(TaskKind::Connection, CORE_DRAIN).await;
        if left > 0 {
            tracing::warn!(
                connections = left,
                "the time to drain is over; what still runs is cut off"
            );
        }
        // Nobody asks any more, so that these are the last lines.
        let objects = Objects::new(self.write.clone());
        let _ = tokio::time::timeout(CORE_DRAIN, self.access_logs.deliver(&objects)).await;
        self.tasks.drain(TaskKind::Background, CORE_DRAIN).await;
        self.clock.save().await;
        // It may have been given the lead back meanwhile.
        self.raft.hand_over().await;
        let failed = self.raft.failed();
        let stopped = self.raft.stop().await;
        let store = self.store.clone();
        let closed = blocking(move || store.close()).await;
        // The name must not outlive the listener: a command that finds it would wait for nobody.
        let _ = std::fs::remove_file(directory::socket(self.directory.path()));
        self.binding.advance(false)?;
        if let Some(why) = failed {
            let message = format!("consensus failed, without which nothing can be written: {why}");
            return Err(Failure::new(codes::START, message));
        }
        if let Some(reason) = self.raft.quarantine() {
            return Err(quarantine::failure(self.directory.path(), reason));
        }
        stopped.map_err(|e| Failure::new(codes::START, format!("the node did not stop cleanly: {e}")))?;
        closed.map_err(|e| {
            Failure::new(
                codes::START,
                format!("the block store did not close cleanly: {e}"),
            )
        })
    }
}
