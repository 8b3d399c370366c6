//! The declarations of a module.

use std::any::Any;

/// A module's TCP listener.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Port {
    /// The URL scheme of the endpoint, such as `http`.
    pub scheme: &'static str,
    /// The default port, on loopback.
    pub number: u16,
    /// Whether the listener uses the node's TLS settings.
    pub tls: bool,
}

/// Everything that the node must know about a module before it starts.
pub struct Manifest {
    /// The name in `--enable`, settings, endpoints and events: lowercase letters, digits and hyphens.
    pub name: &'static str,
    /// A one-line description.
    pub summary: &'static str,
    /// Whether the module runs without being enabled.
    pub always_on: bool,
    /// The listener that the node binds for the module.
    pub port: Option<Port>,
    /// Whether the module serves the Unix socket in the data directory.
    pub control_socket: bool,
    /// A boolean setting that also enables the module at startup.
    pub enabled_by: Option<&'static str>,
    declarations: Vec<Box<dyn Any + Send + Sync>>,
}

struct NeedsKeys;
struct PerMachine;

impl Manifest {
    /// A module that is off until enabled.
    pub fn new(name: &'static str, summary: &'static str) -> Self {
        Self {
            name,
            summary,
            always_on: false,
            port: None,
            control_socket: false,
            enabled_by: None,
            declarations: Vec::new(),
        }
    }

    /// Runs the module on every node that registers it.
    #[must_use]
    pub fn always_on(mut self) -> Self {
        self.always_on = true;
        self
    }

    /// Declares a TCP listener and its setting, `NAME.listen`. Get it with [`Host::listener`](crate::Host::listener).
    #[must_use]
    pub fn listen(mut self, scheme: &'static str, default_port: u16) -> Self {
        self.port = Some(Port { scheme, number: default_port, tls: true });
        self
    }

    /// Like [`Self::listen`], for a protocol whose clients cannot use TLS.
    #[must_use]
    pub fn listen_without_tls(mut self, scheme: &'static str, default_port: u16) -> Self {
        self.port = Some(Port { scheme, number: default_port, tls: false });
        self
    }

    /// Keeps the module off on a witness, which has none of the cluster's keys. A listener implies this.
    #[must_use]
    pub fn needs_keys(self) -> Self {
        self.declare(NeedsKeys)
    }

    /// Whether a witness runs the module.
    pub fn runs_on_witness(&self) -> bool {
        self.control_socket || (self.port.is_none() && self.declared::<NeedsKeys>().next().is_none())
    }

    /// Declares that the module serves one machine's devices, disks or network. The first node of a cluster does not
    /// pass its `--enable` of such a module on to the nodes that join.
    #[must_use]
    pub fn per_machine(self) -> Self {
        self.declare(PerMachine)
    }

    /// See [`Self::per_machine`].
    pub fn is_per_machine(&self) -> bool {
        self.declared::<PerMachine>().next().is_some()
    }

    /// Declares that the module serves the Unix socket that the `stead` command connects to.
    #[must_use]
    pub fn control_socket(mut self) -> Self {
        self.control_socket = true;
        self
    }

    /// Also enables the module at startup if this setting is true.
    #[must_use]
    pub fn enabled_by(mut self, setting: &'static str) -> Self {
        self.enabled_by = Some(setting);
        self
    }

    /// Adds a declaration for whichever component reads its type. Modules extend each other this way.
    #[must_use]
    pub fn declare<T: Any + Send + Sync>(mut self, declaration: T) -> Self {
        self.declarations.push(Box::new(declaration));
        self
    }

    /// The declarations of one type, in order.
    pub fn declared<T: Any>(&self) -> impl Iterator<Item = &T> {
        self.declarations.iter().filter_map(|item| item.downcast_ref())
    }
}
