//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub use crate::optional_port::{OptionalPort, redirect_to_https};

use crate::Issuer;
use parking_lot::Mutex;
use stead_net::tls::{Certificate, ServerTls};

/// Provided by a module that announces host names of this node, which its certificate must then have.
#[derive(Default)]
pub struct AnnouncedNames(pub Mutex<Vec<String>>);

/// The node's certificates and those of the apps, for listeners that serve apps.
pub fn tls_with_apps(issuer: &Issuer) -> ServerTls {
    issuer.0.with_apps.clone()
}

/// Replaces the certificates of the apps.
pub fn set_app_certificates(issuer: &Issuer, certificates: Vec<Certificate>) {
    issuer.0.set_app_certificates(certificates);
}
