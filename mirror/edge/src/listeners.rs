//! Runs the listeners and the certificate renewal that an assignment requires.

use crate::Site;
use crate::certificates::Certificates;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use stead_mirror_fleet::{Acme, Assignment, Certificate};
use stead_net::{ListenOptions, Listener};
use stead_runtime::TaskKind;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// Short, because the port is closed meanwhile and clients can resume downloads.
pub(crate) const DRAIN: Duration = Duration::from_secs(5);
const BIND_RETRY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Protocol {
    Http,
    Https,
    Rsync,
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Rsync => "rsync",
        }
    }
}

/// A task, and the configuration that it was started with.
type Running<C> = Option<(C, AbortOnDropHandle<()>)>;

pub(crate) struct Listeners {
    site: Site,
    bind: Option<IpAddr>,
    certificates: Certificates,
    servers: [Running<SocketAddr>; 3],
    renewal: Running<(String, Option<Acme>)>,
}

impl Listeners {
    pub fn new(site: Site, bind: Option<IpAddr>, certificates: Certificates) -> Self {
        Self { site, bind, certificates, servers: Default::default(), renewal: None }
    }

    /// Restarts only the tasks whose configuration changed.
    pub fn apply(&mut self, assignment: &Assignment) {
        let Self { site, certificates, .. } = self;
        let (node, tasks) = (&assignment.node, &site.runtime.tasks);
        let https = node.https_port != 0 && (assignment.acme.is_some() || certificates.files.is_some());
        let wanted = https.then(|| (node.hostname.clone(), assignment.acme.clone()));
        reconcile(&mut self.renewal, wanted, |(hostname, acme)| {
            // The first handshake and the first report after a restart need the saved certificate.
            let state = certificates.load_saved(site);
            let maintain = certificates.clone().maintain(site.clone(), hostname, acme, state);
            tasks.spawn(TaskKind::Background, "certificate", maintain)
        });
        let ip = self.bind.unwrap_or_else(|| default_address(&node.hostname));
        let ports = [
            (Protocol::Http, node.http_port),
            (Protocol::Https, if https { node.https_port } else { 0 }),
            (Protocol::Rsync, node.rsync_port),
        ];
        for (server, (protocol, port)) in self.servers.iter_mut().zip(ports) {
            reconcile(server, (port != 0).then_some((ip, port).into()), |address| {
                let serve = serve(site.clone(), protocol, address, certificates.clone());
                tasks.spawn(TaskKind::Listener, protocol.name(), serve)
            });
            if port == 0 {
                site.set_error(protocol.name(), None);
            }
        }
    }

    /// `None` while HTTPS is off.
    pub fn certificate(&self) -> Option<Certificate> {
        let ((hostname, _), _) = self.renewal.as_ref()?;
        Some(self.certificates.report(hostname))
    }
}

fn reconcile<C: Clone + PartialEq>(
    running: &mut Running<C>,
    wanted: Option<C>,
    start: impl FnOnce(C) -> tokio::task::JoinHandle<()>,
) {
    if running.as_ref().map(|(config, _)| config) != wanted.as_ref() {
        *running = wanted.map(|config| (config.clone(), AbortOnDropHandle::new(start(config))));
    }
}

/// All addresses, unless the fleet file gives the node a loopback name.
fn default_address(hostname: &str) -> IpAddr {
    match hostname.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => address,
        _ if hostname == "localhost" => Ipv4Addr::LOCALHOST.into(),
        // An IPv6 socket also accepts IPv4 clients.
        _ if tokio::net::TcpSocket::new_v6().is_ok() => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Reports and retries a failure to bind, so that the operator can correct the port remotely.
async fn serve(site: Site, protocol: Protocol, address: SocketAddr, certificates: Certificates) {
    let (name, mut shutdown) = (protocol.name(), site.runtime.tasks.shutdown_signal());
    let listener = loop {
        let error = match Listener::bind(address).await {
            Ok(listener) => break listener,
            Err(error) => error,
        };
        let remedy = match error.kind() {
            ErrorKind::PermissionDenied => "grant CAP_NET_BIND_SERVICE",
            ErrorKind::AddrInUse => "free the port",
            _ => "check --bind",
        };
        let message =
            format!("cannot listen on {address}: {error}; {remedy} or set {name}_port in the fleet file");
        site.set_error(name, Some(message));
        if timeout(BIND_RETRY, shutdown.wait()).await.is_ok() {
            return;
        }
    };
    site.set_error(name, None);
    tracing::info!("listening on {name}://{address}");
    let options = ListenOptions { drain: DRAIN, ..ListenOptions::new(name) };
    match protocol {
        Protocol::Http => site.serve_http(listener, options, Some(certificates.hook())).await,
        Protocol::Https => site.serve_http(listener.with_tls(certificates.tls), options, None).await,
        Protocol::Rsync => site.serve_rsync(listener).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use stead_metrics::Metrics;
    use stead_net::Runtime;
    use stead_runtime::{Clock, Tasks};

    /// The test never yields, so no spawned task can have loaded the certificate.
    #[tokio::test]
    async fn the_saved_certificate_is_loaded_before_a_listener_runs() {
        let dir = tempfile::tempdir().unwrap();
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let saved = json!({
            "directory": "https://localhost/acme",
            "chain": issued.cert.pem(),
            "key": issued.signing_key.serialize_pem(),
        });
        std::fs::write(dir.path().join("acme.json"), saved.to_string()).unwrap();
        let assignment = json!({
            "node": {"hostname": "localhost"},
            "acme": {"directory": saved["directory"]},
        });
        let runtime = Runtime { clock: Clock::system(), tasks: Tasks::new(), metrics: Metrics::new() };
        let site = Site::open(dir.path(), runtime).unwrap();
        let mut listeners = Listeners::new(site, None, Certificates::default());

        listeners.apply(&serde_json::from_value(assignment).unwrap());

        assert!(listeners.certificate().unwrap().not_after.is_some());
    }
}
