//! Connects clients to servers: apps through a shared network, and all others through the `postgres` gateway.

use crate::server::{PORT, SERVICE, Settings, host_name};
use crate::service::{Choices, Servers, find, history_in};
use crate::state::Rewound;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_gateway_postgres::{Listening, Upstream, Upstreams};
use stead_log::Draft;
use stead_module::auth::Caller;
use stead_module::{Failure, async_trait, codes};
use stead_scheduler::managed::Databases;
use stead_workload::{Deployment, Instance, Phase, Task, Workload};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// A client waits this long for a failover or a restart.
const WAIT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's PostgreSQL port.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PostgresAddress")]
pub struct Address {
    pub host: String,
    pub port: u16,
    pub tls: bool,
}

stead_module::requests! {
    /// Asks where a node forwards connections to servers.
    PostgresAddress -> Option<Address>;
}

pub fn register(servers: &Arc<Servers>) {
    let host = &servers.host;
    host.provide::<Arc<dyn Databases>>(Arc::new(Arc::new(Clients(servers.clone()))));
    host.provide::<Arc<dyn Upstreams>>(Arc::new(Arc::new(Clients(servers.clone()))));
    host.handle(servers, |this, PostgresAddress| async move { Ok(this.own_address().await) });
}

impl Servers {
    async fn own_address(&self) -> Option<Address> {
        let listening = self.host.registry().service::<Listening>();
        let listening = listening.filter(|_| self.scheduler.is_on_overlay())?;
        let mut host = listening.address.ip();
        if host.is_unspecified() {
            host = self.scheduler.node_ip().await.unwrap_or(IpAddr::from([127, 0, 0, 1]));
        }
        Some(Address { host: host.to_string(), port: listening.address.port(), tls: listening.has_tls })
    }

    /// The ports of the online nodes, starting with this one.
    pub async fn addresses(&self) -> Vec<Address> {
        let mut responses = self.host.request_members(&PostgresAddress, REQUEST_TIMEOUT).await;
        responses.sort_by_key(|(node, _)| *node != self.host.context().node);
        responses.into_iter().filter_map(|(_, response)| response.ok()?).collect()
    }
}

/// The instance that clients may use. One that fails its health check under load still serves them.
fn serving(workload: &Workload) -> Option<&Instance> {
    let is_stable = |one: &&Instance| {
        one.is_live() && one.started && !one.stopping && workload.status.stable == Some(one.revision)
    };
    workload.instances.iter().find(is_stable)
}

/// The parts of a connection: the name in a placeholder, the variable, and the value.
fn connection(Settings { name, password, .. }: &Settings) -> [(&'static str, &'static str, String); 6] {
    let host = host_name(name);
    [
        (
            "url",
            "DATABASE_URL",
            format!("postgresql://{name}:{password}@{host}:{PORT}/{name}?sslmode=disable"),
        ),
        ("host", "PGHOST", host),
        ("port", "PGPORT", PORT.to_string()),
        ("user", "PGUSER", name.clone()),
        ("password", "PGPASSWORD", password.clone()),
        ("database", "PGDATABASE", name.clone()),
    ]
}

struct Clients(Arc<Servers>);

#[async_trait]
impl Databases for Clients {
    async fn provide(&self, caller: &Caller, name: &str, dry_run: bool) -> Result<(), Failure> {
        let (servers, defaults) = (&self.0, Choices::default());
        match find(&*servers.scheduler.current().await?, name) {
            Ok(_) => Ok(()),
            Err(_) if dry_run => servers.plan(caller, name, &defaults).await.map(drop),
            Err(_) => servers.create(caller, name, &defaults).await,
        }
    }

    async fn configure_client(&self, name: &str, task: &mut Task) -> Result<(), Failure> {
        let server = self.0.load(find(&*self.0.scheduler.snapshot()?, name)?).await?;
        let (workload, status) = (&server.workload, &server.workload.status);
        if workload.ready(SERVICE).next().is_none() || status.stable != Some(status.current) {
            return Err(Failure::new(codes::UNAVAILABLE, format!("waiting for database {name}")));
        }
        for (part, variable, value) in connection(&server.settings) {
            let placeholder = format!("{{postgres.{part}}}");
            task.environment.values_mut().for_each(|text| *text = text.replace(&placeholder, &value));
            task.environment.entry(variable.to_owned()).or_insert(value);
        }
        Ok(())
    }

    async fn save_passwords(&self, name: &str) -> Result<(), Failure> {
        if let Ok(workload) = find(&*self.0.scheduler.snapshot()?, name) {
            self.0.save_passwords(workload).await;
        }
        Ok(())
    }

    async fn stage_restore(
        &self,
        server: &Workload,
        volume: &str,
        snapshot: &str,
    ) -> Result<(Deployment, Vec<Draft>), Failure> {
        let servers = &self.0;
        let settings = servers.next_lineage(&servers.load(server).await?.settings)?;

        let history = history_in(&servers.view(), &settings.lineage)?;
        let source = history.lineages.iter().find(|stored| stored.volume.name == volume);
        let found =
            source.and_then(|stored| stored.volume.snapshots.iter().find(|(name, _)| name == snapshot));
        let to = found.map(|(_, time)| *time).ok_or_else(|| {
            Failure::new(crate::NOT_FOUND, format!("database {} has no snapshot {snapshot}", settings.name))
        })?;

        let target = settings.lineage.volume();
        let clone = servers.volumes.prepare_clone(&servers.system, volume, Some(snapshot), &target).await?;
        let mut events = clone.into_events().await?;
        let description = servers.describe(&servers.system, &settings, &Rewound { to }, None)?;
        events.extend(description.into_events().await?);
        Ok((settings.deployment(), events))
    }
}

#[async_trait]
impl Upstreams for Clients {
    fn exists(&self, name: &str) -> bool {
        self.0.scheduler.snapshot().is_ok_and(|snapshot| find(&snapshot, name).is_ok())
    }

    async fn connect(&self, name: &str) -> Result<Upstream, String> {
        let (scheduler, deadline) = (self.0.scheduler.clone(), Instant::now() + WAIT);
        if !scheduler.is_on_overlay() {
            return Err("this node cannot reach managed databases; start it with `--enable apps`".into());
        }
        scheduler.record_outside_client(name).await.map_err(|failure| failure.message)?;

        loop {
            let snapshot = scheduler.snapshot().map_err(|failure| failure.message)?;
            let workload = find(&snapshot, name).map_err(|failure| failure.message)?;
            if let Some(instance) = serving(workload).filter(|_| !snapshot.is_restoring(name)) {
                let address = SocketAddr::from((scheduler.addresses.instance(workload, instance), PORT));
                // Until the instance is ready, an open port may only mean that the server is recovering.
                let may_connect = instance.ready || Instant::now() + CONNECT_TIMEOUT >= deadline;
                if may_connect
                    && let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await
                {
                    let (app, serial) = (workload.id, instance.serial);
                    let name = name.to_owned();
                    return Ok((
                        stream,
                        Box::pin(async move { wait_until_gone(&scheduler, &name, app, serial).await }),
                    ));
                }
            }
            if workload.status.phase == Phase::Stopped {
                return Err(format!("database {name} is stopped"));
            }
            if Instant::now() >= deadline {
                return Err(format!("database {name} is not ready"));
            }
            sleep(RETRY).await;
        }
    }
}

/// If an instance's node has failed, nothing else would end its connections.
async fn wait_until_gone(scheduler: &stead_scheduler::Scheduler, name: &str, app: u64, serial: u32) {
    while let Ok(snapshot) = scheduler.snapshot() {
        let mut instances = snapshot.active().filter(|one| one.id == app).flat_map(|one| &one.instances);
        if !instances.any(|one| one.serial == serial && one.is_live()) {
            return;
        }

        // A connection that began during a rolling upgrade could not be recorded then.
        if let Err(failure) = scheduler.record_outside_client(name).await {
            tracing::warn!(
                database = name,
                error = failure.message,
                "cannot record a client, so its connection ends"
            );
            return;
        }
        scheduler.changed(snapshot.revision).await;
    }
    std::future::pending().await
}
