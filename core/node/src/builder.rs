//! Options for starting a node.

use crate::listen::{Addresses, MESH};
use crate::members::Joining;
use crate::{CORE, JoinTarget, Node, cluster_record};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use stead_block::Backend;
use stead_cluster::Relay;
use stead_module::{Failure, Module, Registry};

/// Configures and starts a [`Node`]. Without modules, the node opens no port or socket.
#[must_use]
#[derive(Clone)]
pub struct Builder {
    pub(crate) data: PathBuf,
    pub(crate) modules: Vec<Arc<dyn Module>>,
    pub(crate) enabled: BTreeSet<String>,
    pub(crate) shares_options: bool,
    pub(crate) addresses: Addresses,
    pub(crate) relay: Option<Relay>,
    pub(crate) name: Option<String>,
    pub(crate) joining: Option<Joining>,
    pub(crate) witness: bool,
    pub(crate) settings: Vec<String>,
    pub(crate) backend: Option<Arc<dyn Backend>>,
    cluster_record: Option<PathBuf>,
}

impl Builder {
    pub(crate) fn new(data: PathBuf) -> Self {
        Self {
            data,
            modules: Vec::new(),
            enabled: BTreeSet::new(),
            shares_options: false,
            addresses: Addresses::default(),
            relay: None,
            name: None,
            joining: None,
            witness: false,
            settings: Vec::new(),
            backend: None,
            cluster_record: None,
        }
    }

    /// Registers a module. The node maintains its state whether or not it is enabled.
    pub fn module(mut self, module: impl Module) -> Self {
        self.modules.push(Arc::new(module));
        self
    }

    /// Runs an optional module, in addition to those in the `modules.enable` setting.
    pub fn enable(mut self, name: impl Into<String>) -> Self {
        self.enabled.insert(name.into());
        self
    }

    /// If this node founds a cluster, passes [`Self::enable`] and an unspecified [`Self::listen`] address on to the
    /// nodes that join, through the shared settings. Use it if all nodes run the same program.
    pub fn share_options(mut self) -> Self {
        self.shares_options = true;
        self
    }

    /// Adds local settings as TOML text. They override `stead.toml` and earlier calls, and are validated at the start.
    ///
    /// They are not saved, so backups, restores and offline commands do not see them.
    pub fn settings(mut self, toml: impl Into<String>) -> Self {
        self.settings.push(toml.into());
        self
    }

    /// Sets the base address of all listeners. With port 0, each picks a free port.
    ///
    /// Otherwise default ports from 7300 to 7399 are shifted so that 7300 becomes this port.
    pub fn listen(mut self, base: SocketAddr) -> Self {
        self.addresses.base = Some(base);
        self
    }

    /// Sets the address of one module's listener, or of `mesh`, where other members connect.
    pub fn listen_on(mut self, name: impl Into<String>, address: SocketAddr) -> Self {
        self.addresses.by_name.insert(name.into(), address);
        self
    }

    /// Sets the node's display name. The default is the previous name, or the host name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the relay server for members that cannot connect directly.
    pub fn relay(mut self, relay: Relay) -> Self {
        self.relay = Some(relay);
        self
    }

    /// Joins a cluster, unless the node is already a member. `on_code` receives the code that a member must approve.
    pub fn join(mut self, target: JoinTarget, on_code: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.joining = Some(Joining { target, on_code: Arc::new(on_code) });
        self
    }

    /// Joins as a witness, which votes but stores no replicas.
    pub fn witness(mut self, witness: bool) -> Self {
        self.witness = witness;
        self
    }

    /// Stores blocks in `backend` instead of pack files. The log and the views stay in the data directory.
    ///
    /// The first start requires a new directory and an empty backend, and binds them to each other. Later starts
    /// refuse any other pairing. Never start a copy of the directory on the same backend: its GC would delete newer
    /// blocks. Offline commands cannot open the directory, and a node whose backend provides its own redundancy
    /// cannot join a cluster.
    pub fn backend(mut self, backend: Arc<dyn Backend>) -> Self {
        self.backend = Some(backend);
        self
    }

    /// Records in `file` that this node has had a cluster. While the file exists, a start refuses to create another.
    ///
    /// Keep it outside the data directory, so that it outlives the loss of that directory or its disk.
    pub fn cluster_record(mut self, file: impl Into<PathBuf>) -> Self {
        self.cluster_record = Some(file.into());
        self
    }

    /// Opens or creates the data directory, and returns when the node serves requests.
    ///
    /// Requires a multi-threaded Tokio runtime.
    pub async fn start(self) -> Result<Node, Failure> {
        let Some(record) = self.cluster_record.clone() else {
            return crate::startup::start(self).await;
        };

        // A node that joins creates no cluster.
        if self.joining.is_none() {
            cluster_record::check(&record, &self.data)?;
        }
        let node = crate::startup::start(self).await?;

        // A full or read-only system disk must not keep the node from serving. The next start tries again.
        if let Err(error) = cluster_record::write(&record) {
            let file = record.display();
            tracing::warn!(%file, %error, "cannot record that this service has a cluster");
        }
        Ok(node)
    }

    /// Collects the manifests and validates all module names.
    pub fn registry(&self) -> Result<Registry, Failure> {
        let manifests: Vec<_> = self.modules.iter().map(|module| module.manifest()).collect();
        let mut names = BTreeSet::new();
        for name in manifests.iter().map(|manifest| manifest.name) {
            let valid = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
            if !valid || !(1..=32).contains(&name.len()) {
                let rule = "use 1 to 32 lowercase letters, digits or hyphens";
                return Err(Failure::usage(format!("invalid module name {name:?}")).next(rule));
            }
            if [CORE, MESH].contains(&name) || !names.insert(name) {
                return Err(Failure::usage(format!("the module name {name} is already in use"))
                    .next("rename the module"));
            }
        }
        let listeners = self.addresses.by_name.keys().filter(|name| *name != MESH);
        if let Some(unknown) =
            self.enabled.iter().chain(listeners).find(|name| !names.contains(name.as_str()))
        {
            let known = Vec::from_iter(names).join(", ");
            return Err(
                Failure::usage(format!("unknown module {unknown:?}")).next(format!("choose from: {known}"))
            );
        }
        let registry = Registry::new(manifests);
        crate::module_state::schemas(&registry)?;
        Ok(registry)
    }
}
