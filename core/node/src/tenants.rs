//! Starts the per-tenant modules for every tenant, and cleans up after deleted ones.

use crate::state::NodeState;
use crate::{CORE, CORE_DRAIN, root};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::directory::{Directory, TenantRow};
use stead_event::Tenant;
use stead_module::api::ApiContext;
use stead_module::backup::CatchUp;
use stead_module::tenants::{TenantCores, directory};
use stead_module::{Core, Failure, Host, Module, async_trait, codes, health};
use stead_objects::{ObjectError, WriteContext};
use stead_runtime::{TaskKind, blocking};
use tokio::sync::{Mutex, watch};

/// Poll interval for leadership changes, and the least time between two passes over the tenants.
const INTERVAL: Duration = Duration::from_millis(250);

type Running = (Arc<Core>, Vec<(Arc<dyn Module>, Host)>);

#[derive(Clone)]
pub(crate) struct Tenants(Arc<Inner>);

struct Inner {
    main: Arc<Core>,
    node: Arc<NodeState>,
    modules: Vec<(&'static str, Arc<dyn Module>)>,
    running: RwLock<HashMap<Tenant, Running>>,
    /// Serializes starts and stops.
    changing: Mutex<()>,
    /// Serializes the removal of deleted tenants.
    removing: Mutex<()>,
    leads: watch::Sender<bool>,
    problems: RwLock<Vec<String>>,
}

impl Tenants {
    pub fn start(main: &Arc<Core>, node: &Arc<NodeState>, modules: &[Arc<dyn Module>]) {
        let modules =
            main.registry.manifests().iter().zip(modules).filter(|(manifest, _)| manifest.is_per_tenant());
        let this = Self(Arc::new(Inner {
            main: main.clone(),
            node: node.clone(),
            modules: modules.map(|(manifest, module)| (manifest.name, module.clone())).collect(),
            running: RwLock::default(),
            changing: Mutex::default(),
            removing: Mutex::default(),
            leads: watch::Sender::new(false),
            problems: RwLock::default(),
        }));
        let (host, checked) = (Host::new(CORE, main.clone(), None), this.clone());
        host.provide(Arc::new(this.clone()));
        host.provide::<Box<dyn TenantCores>>(Arc::new(Box::new(this.clone())));
        let tenants = this.clone();
        host.provide(Arc::new(CatchUp(Box::new(move || Box::pin(tenants.clone().catch_up())))));
        host.health_check(move || {
            let warn = |problem: &String| {
                health::warn("tenants", problem, "see the checks of keys, members and disk space")
            };
            checked.0.problems.read().iter().map(|problem| (codes::MODULE_STATE, warn(problem))).collect()
        });
        host.spawn("tenants", this.follow_log());
    }

    /// Waits until the modules of every committed tenant run.
    async fn catch_up(self) -> Result<(), Failure> {
        self.wait_until_ready().await?;
        let context = &self.0.main.context;
        context.caught_up().await?;
        let rows =
            Directory::open(&context.views).and_then(|rows| rows.list::<TenantRow>("")).map_err(|error| {
                Failure::new(codes::MODULE_STATE, format!("cannot list the tenants: {error}"))
            })?;
        let mut result = Ok(());
        for row in rows.into_iter().filter(|row| row.number > 0 && !row.deleted) {
            result = result.and(self.core(&row.name).await.map(drop));
        }
        result
    }

    /// Waits for the main tenant's modules, parts of which the other tenants share.
    async fn wait_until_ready(&self) -> Result<(), Failure> {
        let main = &self.0.main;
        let (mut shutdown, mut ready) = (main.context.tasks.shutdown_signal(), main.ready.subscribe());
        tokio::select! {
            biased;
            () = shutdown.wait() => Err(stopping()),
            _ = ready.wait_for(|ready| *ready) => Ok(()),
        }
    }

    /// Needs no timer while there are no tenants.
    async fn follow_log(self) {
        let (context, system) = (&self.0.main.context, Tenant::system());
        let mut done = None;
        loop {
            self.0.leads.send_if_modified(|known| std::mem::replace(known, context.is_leader()) != *known);
            let position = context.views.position(&system);
            if done != Some(position) {
                done = self.reconcile().await.then_some(position);
            }
            if done.is_some() && self.0.running.read().is_empty() {
                context.tail.wait_past(&system, position).await;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns whether nothing is left to retry.
    async fn reconcile(&self) -> bool {
        // Another check reports unreadable tables.
        let Ok(rows) =
            Directory::open(&self.0.main.context.views).and_then(|rows| rows.list::<TenantRow>(""))
        else {
            return false;
        };
        let mut problems = Vec::new();
        for row in rows.into_iter().filter(|row| row.number > 0) {
            let result =
                if row.deleted { self.remove(&row.name).await } else { self.core(&row.name).await.map(drop) };
            problems.extend(result.err().map(|failure| format!("tenant {}: {}", row.name, failure.message)));
        }
        let is_done = problems.is_empty();
        *self.0.problems.write() = problems;
        is_done
    }

    /// Removes deleted tenants now, so that GC can free their data. The background pass retries and reports failures.
    pub async fn remove_deleted(&self) {
        let rows = Directory::open(&self.0.main.context.views).and_then(|rows| rows.list::<TenantRow>(""));
        for row in rows.iter().flatten().filter(|row| row.number > 0 && row.deleted) {
            let _ = self.remove(&row.name).await;
        }
    }

    async fn remove(&self, tenant: &Tenant) -> Result<(), Failure> {
        let _removing = self.0.removing.lock().await;
        let (context, path) = (&self.0.main.context, directory(&self.0.main.data, tenant));
        self.stop(tenant).await;
        if path.exists() {
            let mirror = context.mirror.clone();
            blocking(move || {
                let removed = mirror.remove(&path, || std::fs::remove_dir_all(&path));
                removed.map_err(|error| Failure::io(path.display(), &error))
            })
            .await?;
        }
        let is_closed = || context.views.of(tenant).names()?.is_closed();
        if !is_closed().map_err(ObjectError::from)? {
            let closed =
                root::append(context, tenant.clone(), Vec::new(), stead_view::names::close_body()).await;
            // Every member tries, and the first one succeeds.
            closed.or_else(|error| {
                is_closed().ok().filter(|closed| *closed).map(drop).ok_or(ObjectError::from(error))
            })?;
        }
        Ok(())
    }

    async fn start_modules(&self, tenant: &Tenant) -> Result<Arc<Core>, Failure> {
        let main = &self.0.main;
        let read = main.context.for_tenant(tenant)?;
        let data = directory(&main.data, tenant);
        let path = data.clone();
        let create = move || {
            if !path.exists() {
                std::fs::create_dir_all(&path)?;
                // The journals in it must survive a power cut.
                path.ancestors()
                    .skip(1)
                    .take(2)
                    .try_for_each(|parent| std::fs::File::open(parent)?.sync_all())?;
            }
            Ok(())
        };
        blocking(create).await.map_err(|error| Failure::io(data.display(), &error))?;
        let core = Arc::new(Core {
            data,
            context: WriteContext::new(read.clone(), main.context.log().clone()),
            cluster: main.cluster.clone(),
            registry: main.registry.for_tenant(tenant),
            node_key: main.node_key,
            root_access_key: String::new(),
            drain: main.drain,
            ready: main.ready.clone(),
            socket: None.into(),
            stop_requested: main.stop_requested.clone(),
            leads: Some(self.0.leads.subscribe()),
        });
        let api = ApiContext::new(
            core.data.clone(),
            read,
            Some(core.context.clone()),
            core.registry.clone(),
            self.0.node.clone(),
        );
        core.registry.provide(CORE, Arc::new(api));
        core.registry.serve_role_offers(CORE);
        let mut hosts = Vec::new();
        for (name, module) in &self.0.modules {
            let host = Host::new(name, core.clone(), None);
            if let Err(failure) = module.start(&host).await {
                stop_modules((core, hosts)).await;
                return Err(failure);
            }
            hosts.push((module.clone(), host));
        }
        self.0.running.write().insert(tenant.clone(), (core.clone(), hosts));
        Ok(core)
    }

    async fn stop(&self, tenant: &Tenant) {
        let _changing = self.0.changing.lock().await;
        let running = self.0.running.write().remove(tenant);
        if let Some(running) = running {
            stop_modules(running).await;
        }
    }

    pub async fn stop_all(&self) {
        let running = std::mem::take(&mut *self.0.running.write());
        futures::future::join_all(running.into_values().map(stop_modules)).await;
    }

    fn find(&self, tenant: &Tenant) -> Option<Arc<Core>> {
        let own = self.0.running.read().get(tenant).map(|(core, _)| core.clone());
        own.or_else(|| (*tenant == self.0.main.context.tenant).then(|| self.0.main.clone()))
    }
}

fn stopping() -> Failure {
    Failure::new(codes::NOT_RUNNING, "the node is stopping")
}

async fn stop_modules((core, hosts): Running) {
    core.context.tasks.shutdown();
    for (module, host) in hosts.iter().rev() {
        if tokio::time::timeout(CORE_DRAIN, module.stop(host)).await.is_err() {
            tracing::warn!(module = host.name(), tenant = %core.context.tenant, "the module's stop timed out");
        }
    }
    core.context.tasks.drain(TaskKind::Background, CORE_DRAIN).await;
    core.registry.remove_tenant(&core.context.tenant);
}

#[async_trait]
impl TenantCores for Tenants {
    async fn core(&self, tenant: &Tenant) -> Result<Arc<Core>, Failure> {
        if let Some(core) = self.find(tenant) {
            return Ok(core);
        }
        let (this, tenant, tasks) = (self.clone(), tenant.clone(), &self.0.main.context.tasks);
        // A separate task, so that a cancelled request cannot leave a tenant half started.
        let start = tasks.spawn(TaskKind::Connection, "tenant-start", async move {
            this.wait_until_ready().await?;
            let _changing = this.0.changing.lock().await;
            match this.find(&tenant) {
                Some(core) => Ok(core),
                None => this.start_modules(&tenant).await,
            }
        });
        start.await.map_err(|_| stopping())?
    }
}
