//! The manifests of a node's modules, and the services, checks, RPC handlers and endpoints of those that run.

use crate::Manifest;
use crate::codes::Code;
use crate::health::{Check, Verdict};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::Tenant;

pub(crate) const NO_HANDLER: &str = "no running module handles this request";

type Entries = Arc<RwLock<Vec<Entry>>>;
pub(crate) type Response = BoxFuture<'static, Result<Bytes, String>>;
/// Returns `None` for a request of another type.
type HandlerFn = dyn Fn(&[u8]) -> Option<Response> + Send + Sync;
type CheckFn = dyn Fn() -> Vec<(Code, Check)> + Send + Sync;

struct RpcHandler(Box<HandlerFn>);
struct HealthCheck(Box<CheckFn>);
struct Endpoint(&'static str, String);

struct Started;

struct Entry {
    owner: &'static str,
    /// The type of `value`, so that a search makes no virtual calls.
    kind: TypeId,
    value: Arc<dyn Any + Send + Sync>,
}

/// The modules of one node, with the services of one tenant. Cheap to clone.
#[derive(Clone, Default)]
pub struct Registry {
    manifests: Arc<[Manifest]>,
    entries: Entries,
    /// The entries of `main`, if these are another tenant's.
    main: Option<Entries>,
    tenants: Arc<RwLock<BTreeMap<Tenant, Entries>>>,
}

impl Registry {
    /// A registry in which no module runs yet.
    pub fn new(manifests: Vec<Manifest>) -> Self {
        Self { manifests: manifests.into(), ..Self::default() }
    }

    /// The registry of a tenant other than `main`. It also finds the services of modules that run only once.
    #[must_use]
    pub fn for_tenant(&self, tenant: &Tenant) -> Self {
        let entries = self.tenants.write().entry(tenant.clone()).or_default().clone();
        Self { entries, main: Some(self.of_main().entries), ..self.clone() }
    }

    /// Drops all services of a tenant.
    pub fn remove_tenant(&self, tenant: &Tenant) {
        let entries = self.tenants.write().remove(tenant);
        drop(entries.map(|entries| std::mem::take(&mut *entries.write())));
    }

    /// The registry of the main tenant.
    #[must_use]
    pub fn of_main(&self) -> Self {
        Self { entries: self.main.as_ref().unwrap_or(&self.entries).clone(), main: None, ..self.clone() }
    }

    /// The services of a type in all tenants.
    pub fn all_services<T: Any + Send + Sync>(&self) -> Vec<Arc<T>> {
        self.services()
            .into_iter()
            .chain(self.tenant_services().into_iter().map(|(_, service)| service))
            .collect()
    }

    /// The services of a type that the other tenants' modules provide.
    pub(crate) fn tenant_services<T: Any + Send + Sync>(&self) -> Vec<(Tenant, Arc<T>)> {
        let tenants = self.tenants.read();
        let of = |(tenant, entries): (&Tenant, &Entries)| {
            Vec::from_iter(matching(entries, |_| true).into_iter().map(|service| (tenant.clone(), service)))
        };
        tenants.iter().flat_map(of).collect()
    }

    /// The manifests of all modules, enabled or not.
    pub fn manifests(&self) -> &[Manifest] {
        &self.manifests
    }

    /// All modules' declarations of one type, each with its module's name.
    pub fn declared<T: Any>(&self) -> impl Iterator<Item = (&'static str, &T)> {
        self.manifests.iter().flat_map(|manifest| manifest.declared().map(|item| (manifest.name, item)))
    }

    /// Makes a service available by its type until `owner` is [removed](Self::remove).
    pub fn provide<T: Any + Send + Sync>(&self, owner: &'static str, value: Arc<T>) {
        let kind = TypeId::of::<T>();
        self.entries.write().push(Entry { owner, kind, value });
    }

    /// The first service of a type, if its module runs.
    pub fn service<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        let runs_once =
            |owner: &str| !self.manifests.iter().any(|module| module.name == owner && module.is_per_tenant());
        self.services()
            .into_iter()
            .next()
            .or_else(|| matching(self.main.as_ref()?, runs_once).into_iter().next())
    }

    /// All services of a type, in registration order.
    pub fn services<T: Any + Send + Sync>(&self) -> Vec<Arc<T>> {
        matching(&self.entries, |_| true)
    }

    /// Removes everything that `owner` registered.
    pub fn remove(&self, owner: &str) {
        let removed: Vec<_> = self.entries.write().extract_if(.., |entry| entry.owner == owner).collect();
        // Destructors may use the registry, so they run after the lock is released.
        drop(removed);
    }

    /// Records that a module has started.
    pub fn set_running(&self, owner: &'static str) {
        self.provide(owner, Arc::new(Started));
    }

    /// Whether a module runs on this node.
    pub fn is_running(&self, name: &str) -> bool {
        self.main
            .as_ref()
            .unwrap_or(&self.entries)
            .read()
            .iter()
            .any(|entry| entry.owner == name && entry.value.is::<Started>())
    }

    /// Publishes the address of a module.
    pub fn add_endpoint(&self, owner: &'static str, address: String) {
        self.provide(owner, Arc::new(Endpoint(owner, address)));
    }

    /// The addresses of the running modules, by name.
    pub fn endpoints(&self) -> BTreeMap<String, String> {
        let endpoints = self.of_main().services::<Endpoint>().into_iter();
        endpoints.map(|endpoint| (endpoint.0.to_owned(), endpoint.1.clone())).collect()
    }

    /// See [`Host::health_check`](crate::Host::health_check).
    pub fn add_check(
        &self,
        owner: &'static str,
        check: impl Fn() -> Vec<(Code, Check)> + Send + Sync + 'static,
    ) {
        self.provide(owner, Arc::new(HealthCheck(Box::new(check))));
    }

    /// Runs the registered health checks.
    pub fn checks(&self) -> Vec<(Code, Check)> {
        let checks = self.services::<HealthCheck>();
        let mut results: Vec<_> = checks.iter().flat_map(|check| check.0()).collect();
        for (tenant, check) in self.tenant_services::<HealthCheck>() {
            let problems = check.0().into_iter().filter(|(_, check)| check.verdict != Verdict::Ok);
            results.extend(problems.map(|(code, check)| {
                (code, Check { message: format!("tenant {tenant}: {}", check.message), ..check })
            }));
        }
        results
    }

    /// Handles the binary requests that start with `prefix`, which must not be the start of a JSON document.
    pub fn add_binary_rpc(
        &self,
        owner: &'static str,
        prefix: Vec<u8>,
        handler: impl Fn(&[u8]) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync + 'static,
    ) {
        let handler = move |request: &[u8]| request.strip_prefix(&prefix[..]).map(&handler);
        self.provide(owner, Arc::new(RpcHandler(Box::new(handler))));
    }

    /// Passes a member's request to its handler.
    pub fn dispatch(&self, request: &[u8]) -> Response {
        if let Some((tenant, request)) = crate::tenants::addressee(request) {
            let (this, request) = (self.clone(), request.to_vec());
            return Box::pin(async move {
                let core = this.tenant_core(&tenant).await.map_err(|failure| failure.message)?;
                core.registry.dispatch(&request).await
            });
        }
        if let Some(response) = self.dispatch_by_name(request) {
            return response;
        }
        let handlers = self.services::<RpcHandler>();
        let response = handlers.iter().find_map(|handler| handler.0(request));
        response.unwrap_or_else(|| async { Err(NO_HANDLER.to_owned()) }.boxed())
    }
}

fn matching<T: Any + Send + Sync>(entries: &Entries, is_wanted: impl Fn(&str) -> bool) -> Vec<Arc<T>> {
    let entries = entries.read();
    let matching = entries.iter().filter(|entry| entry.kind == TypeId::of::<T>() && is_wanted(entry.owner));
    matching.filter_map(|entry| entry.value.clone().downcast().ok()).collect()
}
