//! The composition root. Starts the directory, membership, storage, consensus, core services and modules, in order.

use crate::config::{Listening, Live, repair_rate};
use crate::directory::binding::Binding;
use crate::directory::{self, Directory, node_id};
use crate::members::{self, Membership};
use crate::modules::Supervisor;
use crate::opening::{open_engine, open_store, start_raft};
use crate::shutdown::{Guard, Resources};
use crate::state::{NodeState, Running};
use crate::{Ambient, Builder, CORE, ClusterHandle, Node, Root};
use crate::{
    background, ballast, clock, health, machine, module_state, name, probe, quarantine, reach, reclaim,
    replication_policy, root, wal,
};
use ed25519_dalek::SigningKey;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::SecretBox;
use stead_block::BlockStore;
use stead_cluster::{Endpoint, FOUNDER, PeerOptions, RaftLog, Relay, SealingKey, Ticket};
use stead_module::machine::SleepInhibitor;
use stead_module::stores::MESH_PORT_FILE;
use stead_module::{Core, Failure, Registry, Witness, codes};
use stead_net::Listener;
use stead_objects::WriteContext;
use stead_objects::transfer::Budget;
use stead_placement::Facts;
use stead_runtime::{Adjustable, blocking};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

/// The inputs of all startup phases.
struct Startup {
    builder: Builder,
    registry: Registry,
    live: Arc<Live>,
    modules: Arc<Supervisor>,
    ambient: Ambient,
    key: SigningKey,
    name: String,
    facts: Adjustable<Facts>,
    directory: Arc<Directory>,
}

/// How this node connects to the other members.
struct Mesh {
    listen: SocketAddr,
    relay: Option<Relay>,
    membership: Option<Membership>,
    /// The endpoint that was opened to join.
    endpoint: Option<Endpoint>,
    hint: Option<Ticket>,
}

/// Boxed, so that programs that embed a node do not compile this future again.
pub(crate) fn start(builder: Builder) -> BoxFuture<'static, Result<Node, Failure>> {
    Box::pin(async move {
        require_multi_thread()?;
        // It outlasts an attempt, because only the second one of a joining node has the cluster's listen address.
        let mut is_new = false;
        loop {
            if let Some(node) = attempt(builder.clone(), &mut is_new).await? {
                return Ok(node);
            }
            tracing::info!("starting again with the cluster's shared settings");
        }
    })
}

/// Returns `None`, before serving any client, if the start used outdated shared settings.
async fn attempt(builder: Builder, is_new: &mut bool) -> Result<Option<Node>, Failure> {
    let (startup, binding) = Startup::open(builder).await?;
    let socket = startup.bind_socket().await?;
    *is_new |= !startup.directory.has_history() && startup.directory.root_credential()?.is_none();
    let mut mesh = startup.join().await?;
    if *is_new {
        startup.choose_transport().await?;
    }
    let (guard, raft, context) = startup.start_log(binding, &mut mesh).await?;

    let live = startup.live.clone();
    let views = context.views.clone();
    let mirror = startup.ambient.mirror.clone();
    if blocking(move || live.needs_restart(&views, &mirror)).await {
        return guard.stop().await.map(|()| None);
    }

    match startup.start_services(raft, context, &mesh, socket).await {
        Ok((core, state, root)) => Ok(Some(Node { core, state, root, guard })),
        Err(failure) => {
            if let Err(error) = guard.stop().await {
                tracing::warn!(%error, "cleanup after the failed start also failed");
            }
            Err(failure)
        }
    }
}

pub(crate) fn require_multi_thread() -> Result<(), Failure> {
    if !Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return Err(
            Failure::usage("a node requires a multi-threaded Tokio runtime").next("use #[tokio::main]")
        );
    }
    Ok(())
}

impl Startup {
    /// An existing directory is locked before ports are bound, because "in use" is the more helpful error.
    /// A new one is created afterwards, so that a port conflict leaves nothing behind.
    async fn open(builder: Builder) -> Result<(Self, Binding), Failure> {
        let data = &builder.data;
        let registry = builder.registry()?;
        let existing = directory::is_stead(data)?.then(|| Directory::create_or_open(data)).transpose()?;
        let live = Live::load(data, &registry, &builder.settings)?;
        live.register(&registry, builder.addresses.base);
        let modules = Supervisor::bind(&builder, &registry, live.clone()).await?;
        crate::backend::validate(&builder, live.initial())?;
        let directory = existing.map_or_else(|| Directory::create_or_open(data), Ok)?;
        quarantine::ensure_absent(data)?;
        // Without its marker, a restored node would write to the original cluster's external stores.
        stead_module::stores::try_restored_at(data)?;
        let binding = Binding::acquire(data)?;
        wal::ensure_replayable(data)?;
        let ambient = Ambient::new(&directory, live.initial());
        let name = name::resolve(&directory, builder.name.clone());
        ballast::release_if_full(data, &ambient.space);
        let startup = Self {
            facts: Adjustable::new(members::facts(data, &live, &registry, &name)),
            key: directory.node_key(&ambient.rng)?,
            modules: Arc::new(modules),
            directory: Arc::new(directory),
            builder,
            registry,
            live,
            ambient,
            name,
        };
        if let Some(backend) = startup.builder.backend.clone() {
            let (directory, rng) = (startup.directory.clone(), startup.ambient.rng.clone());
            crate::backend::bind(backend, directory, node_id(&startup.key), rng).await?;
        }
        Ok((startup, binding))
    }

    fn data(&self) -> &Path {
        &self.builder.data
    }

    /// Binds the control socket early, so that commands wait for the node instead of failing.
    async fn bind_socket(&self) -> Result<Option<Listener>, Failure> {
        if !self.registry.manifests().iter().any(|module| module.control_socket) {
            return Ok(None);
        }
        let path = directory::socket(self.data());
        let failed =
            |error| Failure::new(codes::SOCKET, format!("cannot listen on {}: {error}", path.display()));
        Listener::unix(&path).await.map(Some).map_err(failed)
    }

    /// Chooses the mesh address, and joins a cluster if that was requested.
    async fn join(&self) -> Result<Mesh, Failure> {
        let (settings, joining) = (&self.live.initial().mesh, &self.builder.joining);
        let membership = members::read(self.data())?;
        let overridden = self.builder.addresses.mesh();
        let everywhere = self.live.initial().cluster.listen_address;
        let usual = everywhere.map_or(settings.listen, |ip| (ip, settings.listen.port()).into());
        let listen = match (overridden, &membership, joining) {
            (Some(address), ..) => address,
            _ if self.live.is_set("mesh.listen") => settings.listen,
            (_, Some(membership), _) => membership.listen(usual),
            (_, None, Some(joining)) => reach::listen(usual, &joining.target).await,
            (_, None, None) => usual,
        };
        let relay = self.builder.relay.clone().or_else(|| settings.relay.clone());
        let mut mesh = Mesh { listen, relay, membership, endpoint: None, hint: None };
        match (&mesh.membership, joining) {
            (None, Some(joining)) => {
                let own = (listen, mesh.relay.clone(), &*self.name, &self.facts.get());
                let with = (&self.ambient.rng, &self.ambient.tasks);
                let joined = members::join(
                    &self.directory,
                    &self.key,
                    own,
                    joining,
                    self.builder.witness,
                    module_state::features(&self.registry),
                    with,
                )
                .await?;
                let live = self.live.clone();
                let mirror = self.ambient.mirror.clone();
                blocking(move || live.take_cached(&mirror)).await;
                (mesh.membership, mesh.endpoint, mesh.hint) =
                    (Some(joined.0), Some(joined.1), Some(joined.2));
            }
            (Some(_), Some(joining)) => mesh.hint = joining.target.hint(listen.ip()).await,
            (_, None) => {}
        }
        // The other members and friends know the port that was picked before.
        if listen.port() == 0 {
            let for_friends =
                || crate::state_file::read_text(&self.data().join(MESH_PORT_FILE))?.trim().parse().ok();
            let port = mesh.membership.as_ref().map(|membership| membership.port);
            mesh.listen.set_port(port.or_else(for_friends).unwrap_or(0));
        }
        self.live.listens(Listening {
            setting: "mesh.listen".into(),
            at: mesh.listen,
            said: overridden.is_some(),
        });
        Ok(mesh)
    }

    /// A new node that other machines can reach uses TLS. Later starts keep the transport, so that clients keep working.
    async fn choose_transport(&self) -> Result<(), Failure> {
        if directory::is_witness(self.data()) || !self.modules.listens_beyond_loopback(&self.registry).await {
            return Ok(());
        }

        self.directory.default_to_tls()
    }

    /// Opens the blocks and views, and starts consensus.
    async fn start_log(
        &self,
        mut binding: Binding,
        mesh: &mut Mesh,
    ) -> Result<(Guard, Arc<RaftLog>, WriteContext), Failure> {
        let (data, settings, ambient) = (self.data(), self.live.initial(), &self.ambient);
        let secrets = SecretBox::new(self.directory.storage_key(&ambient.rng)?);
        let node = node_id(&self.key);
        let store = match &self.builder.backend {
            Some(backend) => BlockStore::new(backend.clone(), ambient.clock.clone()),
            None => open_store(data, settings, ambient, false).await?,
        };
        binding.advance(&ambient.mirror, true)?;
        if ambient.disks.is_active() && settings.storage.capacity_gib == 0 {
            // In whole GiB, and never 0, which would mean that the node stores nothing.
            let capacity = (store.space().1 >> 30).max(1) << 30;
            self.facts.set(Facts { capacity, ..self.facts.get() });
        }
        let (engine, views, tail) =
            open_engine(data, settings, ambient, &node, store.clone(), &self.registry).await?;
        let membership = mesh.membership.as_ref();
        let sealing_key = SealingKey(secrets.sign("blocks for witnesses", b""));
        let peers = PeerOptions {
            secret: self.key.to_bytes(),
            sealing_key: (!directory::is_witness(data)).then_some(sealing_key),
            listen: mesh.listen,
            relay: mesh.relay.clone(),
            member: membership.is_some(),
            tail: tail.clone(),
            store: store.clone(),
            label: self.name.clone(),
            facts: self.facts.clone(),
            repair: self.live.repair_options(),
            policy: Some(Arc::new(replication_policy::BucketPolicy::new(views.clone(), store.clone()))),
            endpoint: mesh.endpoint.take(),
            known: membership.map(|own| own.known.clone()).unwrap_or_default(),
            announce: settings.mesh.announce,
            hint: mesh.hint.take(),
        };
        let number = membership.map_or(FOUNDER, |own| own.number);
        let poll = repair_rate::poll(self.live.clone());
        let raft = start_raft(data, ambient, &node, engine, (number, peers), poll).await?;
        let guard = Guard::new(Resources {
            ambient: ambient.clone(),
            modules: self.modules.clone(),
            registry: self.registry.clone(),
            raft: raft.clone(),
            store: store.clone(),
            drain: Duration::from_secs(settings.drain.seconds),
            binding,
            directory: self.directory.clone(),
        });
        let read = ambient.context(node, store, views, tail, secrets, (&self.registry, data)).await?;
        let buffers = settings.storage.buffer_mib.saturating_mul(1 << 20);
        read.set_transfers(Budget::new(buffers, data, read.space.clone(), &read.metrics));
        Ok((guard, raft.clone(), WriteContext::new(read, raft)))
    }

    /// Creates the root key on the first start, and makes the node ready to admit members.
    async fn bootstrap(
        &self,
        raft: &Arc<RaftLog>,
        context: &WriteContext,
        mesh: &Mesh,
    ) -> Result<Root, Failure> {
        match (&mesh.membership, raft.mesh_port()) {
            (Some(membership), Some(port)) => {
                members::listens_at(self.data(), &self.ambient.mirror, membership, port)?
            }
            (Some(_), None) => {}
            (None, _) => root::first_event(context).await?,
        }
        let root = root::credential(&self.directory, context).await?;
        // A mesh on loopback is opened only when a ticket is requested.
        let announce = self.live.initial().mesh.announce && !mesh.listen.ip().is_loopback();
        if announce && let Err(error) = raft.announce().await {
            tracing::warn!(%error, "cannot announce this node on the local network");
        }
        self.set_join_secrets(raft)?;
        Ok(root)
    }

    fn set_join_secrets(&self, raft: &RaftLog) -> Result<(), Failure> {
        let (storage_key, data, rng) = (
            self.directory.storage_key(&self.ambient.rng)?,
            self.data().to_owned(),
            self.ambient.rng.clone(),
        );
        raft.set_join_secrets(Box::new(move |witness| {
            members::shared((!witness).then_some(&storage_key), &data, &rng)
        }));
        Ok(())
    }

    async fn start_services(
        &self,
        raft: Arc<RaftLog>,
        context: WriteContext,
        mesh: &Mesh,
        socket: Option<Listener>,
    ) -> Result<(Arc<Core>, Arc<NodeState>, Root), Failure> {
        let (data, live, ambient) = (self.data(), &self.live, &self.ambient);
        module_state::attach(&self.registry, &raft, &context.views);
        let root = self.bootstrap(&raft, &context, mesh).await?;
        let cluster = ClusterHandle::new(raft.clone());
        let core = Arc::new(Core {
            data: data.to_owned(),
            context: context.clone(),
            cluster: cluster.clone(),
            registry: self.registry.clone(),
            node_key: self.key.to_bytes(),
            root_access_key: root.credential.access_key.clone(),
            drain: Duration::from_secs(live.initial().drain.seconds),
            ready: watch::Sender::new(false),
            socket: socket.into(),
            stop_requested: watch::Sender::new(false),
            leads: None,
        });
        let running = Running {
            raft: raft.clone(),
            write: context.clone(),
            key: self.key.clone(),
            host: stead_module::Host::new(CORE, core.clone(), None),
        };
        let read = context.read_only().clone();
        let state = NodeState::new(data, ambient, read, live.clone(), self.registry.clone(), Some(running));
        let state = Arc::new(state.with_root_key(&root.credential.access_key));
        let registry = self.registry.clone();
        registry.provide(CORE, state.clone());
        registry.provide(CORE, Arc::new(crate::api::context(state.clone())));
        registry.provide(CORE, live.clone());
        registry.provide(CORE, cluster);
        registry.provide(CORE, Arc::new(crate::losses::assessor()));
        registry.provide(CORE, Arc::new(crate::backup::Backups(state.clone())));

        if let Some(drill) = stead_module::drill::Drill::open(data, &ambient.mirror) {
            registry.provide(CORE, Arc::new(drill));
        }
        match directory::is_witness(data) {
            true => registry.provide(CORE, Arc::new(Witness)),
            false => crate::tenants::Tenants::start(&core, &state, &self.builder.modules),
        }
        health::serve_peers(&state);
        reclaim::serve_peers(&state);
        clock::serve_peers(&state);
        machine::serve_peers(&registry);
        registry.serve_role_offers(CORE);
        repair_rate::serve_peers(&registry, live);
        crate::links::start(&state, &raft, mesh.listen.ip());
        raft.on_peer_request(Box::new(move |request| registry.dispatch(&request)));
        clock::start(ambient, stead_module::Host::new(CORE, core.clone(), None)).await;
        probe::set_probe(&context, &raft);

        let (scrubs, read) = (state.scrubs.clone(), state.read.clone());
        let scrubbing = SleepInhibitor(Box::new(move || scrubs.is_running_or_due(read.now())));
        self.registry.provide(CORE, Arc::new(scrubbing));

        // Reserve the ballast before the first write can fill the disk.
        ballast::maintain(data, &ambient.space).await;
        self.modules.start(&core).await?;

        background::spawn(ambient, state.clone());
        if !context.store.properties().redundant {
            background::restriping(ambient, live, &context);
        }
        background::places(ambient, (live.clone(), raft.clone()), (self.name.clone(), self.facts.clone()));
        let (endpoints, position) = (core.registry.endpoints(), context.views.position(&context.tenant));
        tracing::info!(data = %data.display(), ?endpoints, position, "ready");
        let stop_requested = core.stop_requested.clone();
        raft.on_cluster_stop(Box::new(move || _ = stop_requested.send_replace(true)));
        Ok((core, state, root))
    }
}
