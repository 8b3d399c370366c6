//! Gives every host name a certificate: the node's, if it has one for the name, or else one from the cluster CA.
//!
//! Only listeners for apps serve the latter, because the console accepts every name in the node's own certificates.

use crate::NAME;
use crate::proxy::Proxy;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_module::health;
use stead_module::net::Listener;
use stead_module::net::tls::Certificate;
use stead_runtime::blocking;
use stead_scheduler::NO_NODE;
use stead_tls::Issuer;

/// The interval at which changes of the node's certificates are adopted.
const POLL: Duration = Duration::from_secs(1);

/// The certificates from the cluster CA, by host name.
type Issued = BTreeMap<String, Certificate>;

fn update(proxy: &Proxy, issuer: &Issuer, mut previous: Issued) -> Issued {
    let (node, mut issued) = (issuer.node_certificates(), Issued::new());
    for name in proxy.0.routes.load().hosts.keys() {
        if !node.iter().any(|certificate| certificate.covers(name)) {
            // The health check reports a name without a certificate.
            let certificate = issuer.ensure(name, previous.remove(name)).unwrap_or_default();
            issued.extend(certificate.map(|certificate| (name.clone(), certificate)));
        }
    }
    issuer.set_app_certificates(issued.values().cloned().collect());
    issued
}

/// Replaces the certificates of a listener that requires TLS.
pub fn attach(proxy: &Proxy, listener: Listener) -> Listener {
    let host = &proxy.0.host;
    let Some(issuer) = listener.tls().and(host.registry().service::<Issuer>()) else {
        return listener;
    };
    let own = issuer.tls_with_apps();
    let (this, served) = (proxy.clone(), own.clone());
    host.health_check(move || {
        let routes = this.0.routes.load();
        let uncovered = routes.hosts.keys().filter(|name| served.certificate_for(name).is_none());
        let warn = |name| {
            health::warn(
                NAME,
                format!("no certificate covers {name}"),
                "add its domain to tls.names, or the name to acme.domains",
            )
        };
        uncovered.map(|name| (NO_NODE, warn(name))).collect()
    });
    let mut issued = update(proxy, &issuer, Issued::new());
    let (this, mut changed) = (proxy.clone(), proxy.0.changed.subscribe());
    host.spawn("ingress certificates", async move {
        loop {
            let _ = tokio::time::timeout(POLL, changed.changed()).await;
            let (this, issuer) = (this.clone(), issuer.clone());
            issued = blocking(move || update(&this, &issuer, issued)).await;
        }
    });
    listener.with_tls(own)
}
