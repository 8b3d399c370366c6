//! The manifests of a node's modules, and the services, checks, RPC handlers and endpoints of those that run.

use crate::Manifest;
use crate::codes::Code;
use crate::health::Check;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

type Response = BoxFuture<'static, Result<Bytes, String>>;
/// Returns `None` for a request of another type.
type HandlerFn = dyn Fn(&[u8]) -> Option<Response> + Send + Sync;
type CheckFn = dyn Fn() -> Vec<(Code, Check)> + Send + Sync;

struct RpcHandler(Box<HandlerFn>);
struct HealthCheck(Box<CheckFn>);
struct Endpoint(&'static str, String);

struct Started;

struct Entry {
    owner: &'static str,
    value: Arc<dyn Any + Send + Sync>,
}

/// The modules of one node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Registry {
    manifests: Arc<[Manifest]>,
    entries: Arc<RwLock<Vec<Entry>>>,
}

impl Registry {
    /// A registry in which no module runs yet.
    pub fn new(manifests: Vec<Manifest>) -> Self {
        Self {
            manifests: manifests.into(),
            entries: Arc::default(),
        }
    }

    /// The manifests of all modules, enabled or not.
    pub fn manifests(&self) -> &[Manifest] {
        &self.manifests
    }

    /// All modules' declarations of one type, each with its module's name.
    pub fn declared<T: Any>(&self) -> impl Iterator<Item = (&'static str, &T)> {
        self.manifests
            .iter()
            .flat_map(|manifest| manifest.declared().map(|item| (manifest.name, item)))
    }

    /// Makes a service available by its type until `owner` is [removed](Self::remove).
    pub fn provide<T: Any + Send + Sync>(&self, owner: &'static str, value: Arc<T>) {
        self.entries.write().push(Entry { owner, value });
    }

    /// The first service of a type, if its module runs.
    pub fn service<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.services().into_iter().next()
    }

    /// All services of a type, in registration order.
    pub fn services<T: Any + Send + Sync>(&self) -> Vec<Arc<T>> {
        let entries = self.entries.read();
        let matching = entries.iter().filter(|entry| entry.value.is::<T>());
        matching
            .filter_map(|entry| entry.value.clone().downcast().ok())
            .collect()
    }

    /// Removes everything that `owner` registered.
    pub fn remove(&self, owner: &str) {
        let removed: Vec<_> = self
            .entries
            .write()
            .extract_if(.., |entry| entry.owner == owner)
            .collect();
        // Destructors may use the registry, so they run after the lock is released.
        drop(removed);
    }

    /// Records that a module has started.
    pub fn set_running(&self, owner: &'static str) {
        self.provide(owner, Arc::new(Started));
    }

    /// Whether a module runs on this node.
    pub fn is_running(&self, name: &str) -> bool {
        self.entries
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
        let endpoints = self.services::<Endpoint>().into_iter();
        endpoints
            .map(|endpoint| (endpoint.0.to_owned(), endpoint.1.clone()))
            .collect()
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
        checks.iter().flat_map(|check| check.0()).collect()
    }

    /// See [`Host::on_rpc`](crate::Host::on_rpc).
    pub fn add_rpc<Q, R, F>(&self, owner: &'static str, handler: impl Fn(Q) -> F + Send + Sync + 'static)
    where
        Q: DeserializeOwned,
        R: Serialize,
        F: Future<Output = Result<R, String>> + Send + 'static,
    {
        let handler = RpcHandler(Box::new(move |request| {
            let response = handler(serde_json::from_slice(request).ok()?);
            Some(Box::pin(async move {
                let encoded = serde_json::to_vec(&response.await?);
                encoded.map(Bytes::from).map_err(|error| error.to_string())
            }))
        }));
        self.provide(owner, Arc::new(handler));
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

    /// Passes a member's request to the handler that can decode it.
    pub fn dispatch(&self, request: &[u8]) -> Response {
        let handlers = self.services::<RpcHandler>();
        let response = handlers.iter().find_map(|handler| handler.0(request));
        response.unwrap_or_else(|| async { Err("no running module handles this request".to_owned()) }.boxed())
    }
}
