//! Certificates from the cluster CA for the host names of other modules.

use crate::authority::Requirements;
use crate::manager::Manager;
use std::sync::Arc;
use stead_module::Failure;
use stead_net::tls::{Certificate, ServerTls};

/// The cluster CA, as a service. It exists on nodes that use TLS, and needs no quorum.
pub struct Issuer(pub(crate) Arc<Manager>);

impl Issuer {
    /// The certificates of the node's listeners, in order of preference.
    pub fn node_certificates(&self) -> Vec<Certificate> {
        let served = self.0.served().into_iter();
        served.map(|(_, certificate)| certificate).collect()
    }

    /// The node's certificates and those of the apps, for listeners that serve apps.
    pub fn tls_with_apps(&self) -> ServerTls {
        self.0.with_apps.clone()
    }

    /// Replaces the certificates of the apps.
    pub fn set_app_certificates(&self, certificates: Vec<Certificate>) {
        self.0.set_app_certificates(certificates);
    }

    /// Returns `current` if it is still good for the name, or else a new certificate. `None` if the name is not a
    /// valid host name, or the cluster has no CA that permits it.
    pub fn ensure(&self, name: &str, current: Option<Certificate>) -> Result<Option<Certificate>, Failure> {
        let required = Requirements::for_names(&self.0.host, &[name.to_owned()]);
        // A certificate from before a replacement of the CA is not good any more.
        let ca = self.0.ca();
        match current.filter(|current| current.private_ca() == ca.as_deref()) {
            _ if required.names.is_empty() => Ok(None),
            Some(current) if required.are_met_by(&current) => Ok(Some(current)),
            _ => self.0.issue_for(&required),
        }
    }
}
