//! Starts and stops modules, at startup and when `modules.enable` changes.
//!
//! A module that this node's operator asked for must start, or the node does not. A module that `modules.enable`
//! names only raises a warning if it fails: the node must run for a shared setting to be corrected.

use crate::config::{FounderOptions, Live};
use crate::listen::{self, Addresses};
use crate::{CORE, CORE_DRAIN};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::{Core, Failure, Host, Module, Registry, Witness};
use stead_net::Listener;
use stead_net::listen::AllowList;
use stead_net::tls::ServerTls;
use stead_runtime::TaskKind;
use tokio::sync::Mutex;

/// Delay before a module that failed to start is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// Time limit of [`Module::start`] for a module that a setting enables.
const START_TIMEOUT: Duration = Duration::from_secs(30);

struct Slot {
    module: Arc<dyn Module>,
    /// Whether it runs regardless of `modules.enable`.
    required: bool,
    listener: Option<Listener>,
    /// The allow list of the running listener.
    allowed: AllowList,
    host: Option<Host>,
}

/// Owns the lifecycle of a node's modules.
pub(crate) struct Supervisor {
    /// In the order of the registry's manifests.
    slots: Mutex<Vec<Slot>>,
    addresses: Addresses,
    live: Arc<Live>,
    failures: Arc<parking_lot::Mutex<Vec<(Code, Check)>>>,
}

impl Supervisor {
    /// Binds the listeners of the required modules, so that a port conflict fails before anything is written.
    pub async fn bind(
        builder: &crate::Builder,
        registry: &Registry,
        live: Arc<Live>,
    ) -> Result<Self, Failure> {
        if builder.shares_options {
            registry.provide(CORE, Arc::new(FounderOptions::new(builder, registry, &live)));
        }

        let mut slots = Vec::new();
        for (module, manifest) in builder.modules.iter().zip(registry.manifests()) {
            let required = manifest.always_on
                || builder.enabled.contains(manifest.name)
                || manifest.enabled_by.and_then(|setting| live.value(setting)) == Some(true);
            let listener = match required {
                true => builder.addresses.bind(manifest, &live).await?,
                false => None,
            };
            slots.push(Slot {
                module: module.clone(),
                required,
                listener,
                allowed: AllowList::default(),
                host: None,
            });
        }
        Ok(Self {
            slots: Mutex::new(slots),
            addresses: builder.addresses.clone(),
            live,
            failures: Arc::default(),
        })
    }

    /// Whether other machines can reach an enabled module that supports TLS.
    pub async fn listens_beyond_loopback(&self, registry: &Registry) -> bool {
        let enabled: BTreeSet<String> = self.live.value("modules.enable").unwrap_or_default();
        let slots = self.slots.lock().await;

        slots.iter().zip(registry.manifests()).any(|(slot, manifest)| {
            let is_enabled = slot.required || enabled.contains(manifest.name);
            manifest.port.filter(|port| is_enabled && port.tls).is_some_and(|port| {
                let (address, _) = self.addresses.of(manifest, port, &self.live);
                !address.ip().to_canonical().is_loopback()
            })
        })
    }

    /// Starts the enabled modules, and follows `modules.enable` from then on.
    pub async fn start(self: &Arc<Self>, core: &Arc<Core>) -> Result<(), Failure> {
        let failures = self.failures.clone();
        core.registry.add_check(CORE, move || failures.lock().clone());
        let (mut changes, mut is_drill) = (self.live.changes(), core.registry.is_drill());
        self.reconcile(core).await?;
        core.ready.send_replace(true);
        let (this, shared) = (self.clone(), core.clone());
        Host::new(CORE, core.clone(), None).spawn("modules", async move {
            loop {
                let retry = !this.failures.lock().is_empty();
                tokio::select! {
                    _ = changes.next() => {}
                    () = shared.registry.promoted(), if is_drill => is_drill = false,
                    () = tokio::time::sleep(RETRY), if retry => {}
                }
                // It returns errors only at startup.
                let _ = this.reconcile(&shared).await;
            }
        });
        Ok(())
    }

    async fn reconcile(&self, core: &Arc<Core>) -> Result<(), Failure> {
        let mut enabled: BTreeSet<String> = self.live.value("modules.enable").unwrap_or_default();
        let mut failures = Vec::new();
        let mut slots = self.slots.lock().await;
        let is_witness = core.registry.service::<Witness>().is_some();
        for (slot, manifest) in slots.iter_mut().zip(core.registry.manifests()) {
            self.update_allow_list(slot, manifest.name);
            let is_wanted = enabled.remove(manifest.name) || slot.required;
            let is_held = !manifest.always_on && manifest.is_outbound() && core.registry.is_drill();
            if !is_wanted || is_held || (is_witness && !manifest.runs_on_witness()) {
                slot.stop().await;
            } else if slot.host.is_none()
                && let Err(failure) = self.start_one(slot, manifest, core).await
            {
                slot.stop().await;
                if slot.required && !*core.ready.borrow() {
                    return Err(failure);
                }
                failures.push(warning(manifest.name, &failure.message, &failure.next));
            }
        }
        for name in enabled {
            let next = "upgrade this node, or remove the name from modules.enable";
            failures.push(warning(&name, "this program has no such module", next));
        }
        let known = self.failures.lock().clone();
        for (_, check) in &failures {
            if !known.iter().any(|(_, old)| old.message == check.message) {
                tracing::warn!("{}", check.message);
            }
        }
        *self.failures.lock() = failures;
        Ok(())
    }

    async fn start_one(
        &self,
        slot: &mut Slot,
        manifest: &stead_module::Manifest,
        core: &Arc<Core>,
    ) -> Result<(), Failure> {
        let listener = match slot.listener.take() {
            Some(listener) => Some(listener),
            None => self.addresses.bind(manifest, &self.live).await?,
        };
        let tls = core.registry.service::<ServerTls>().filter(|_| manifest.port.is_none_or(|port| port.tls));
        let listener = match tls.as_deref() {
            Some(tls) => listener.map(|listener| listener.with_tls(tls.clone())),
            None => listener,
        };
        slot.allowed = listener.as_ref().map(|listener| listener.allow_list().clone()).unwrap_or_default();
        self.update_allow_list(slot, manifest.name);
        let address = listener.as_ref().and_then(Listener::address);
        let host = slot.host.insert(Host::new(manifest.name, core.clone(), listener));
        tokio::select! {
            started = slot.module.start(host) => started?,
            () = tokio::time::sleep(START_TIMEOUT), if !slot.required => {
                return Err(Failure::new(codes::START, "its start timed out"));
            }
        }
        if let Some((port, address)) = manifest.port.zip(address) {
            core.registry.add_listener(manifest.name, address);
            host.add_endpoint(listen::url(port.scheme, address, tls.as_deref()));
        }
        core.registry.set_running(manifest.name);
        if !manifest.always_on {
            tracing::info!(module = manifest.name, "module started");
        }
        Ok(())
    }

    fn update_allow_list(&self, slot: &Slot, module: &str) {
        // The settings have been validated.
        let _ =
            slot.allowed.set(&self.live.value::<Vec<String>>(&format!("{module}.allow")).unwrap_or_default());
    }

    /// Stops all modules in reverse order. The node has already drained their connections.
    pub async fn stop(&self) {
        for slot in self.slots.lock().await.iter_mut().rev() {
            slot.finish().await;
        }
    }
}

impl Slot {
    async fn stop(&mut self) {
        self.listener = None;
        let Some(host) = &self.host else { return };
        host.tasks().shutdown();
        host.tasks().drain(TaskKind::Listener, host.listen_options().drain + CORE_DRAIN).await;
        host.tasks().drain(TaskKind::Connection, CORE_DRAIN).await;
        self.finish().await;
    }

    async fn finish(&mut self) {
        self.listener = None;
        let Some(host) = &self.host else { return };
        if tokio::time::timeout(CORE_DRAIN, self.module.stop(host)).await.is_err() {
            tracing::warn!(module = host.name(), "the module's stop timed out");
        }
        host.tasks().drain(TaskKind::Background, CORE_DRAIN).await;
        host.context().metrics.unregister(host.name());
        host.registry().remove(host.name());
        self.host = None;
    }
}

fn warning(name: &str, cause: &str, next: &str) -> (Code, Check) {
    let message = format!("module {name} is enabled but not running: {cause}");
    (codes::SETTINGS, health::warn("modules", message, next))
}
