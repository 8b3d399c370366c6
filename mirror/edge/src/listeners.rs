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
        Self {
            site,
            bind,
            certificates,
            servers: Default::default(),
            renewal: None,
        }
    }

    /// Restarts only the tasks whose configuration changed.
    pub fn apply(&mut self, assignment: &Assignment) {
        let Self {
            site, certificates, ..
        } = self;
        let (node, tasks) = (&assignment.node, &site.runtime.tasks);
        let https = node.https_port != 0 && (assignment.acme.is_some() || certificates.files.is_some());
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
        let wanted = https.then(|| (node.hostname.clone(), assignment.acme.clone()));
        reconcile(&mut self.renewal, wanted, |(hostname, acme)| {
            let maintain = certificates.clone().maintain(site.clone(), hostname, acme);
            tasks.spawn(TaskKind::Background, "certificate", maintain)
        });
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
    let options = ListenOptions {
        drain: DRAIN,
        ..ListenOptions::new(name)
    };
    match protocol {
        Protocol::Http => {
            site.serve_http(listener, options, Some(certificates.hook()))
                .await
        }
        Protocol::Https => {
            site.serve_http(listener.with_tls(certificates.tls), options, None)
                .await
        }
        Protocol::Rsync => site.serve_rsync(listener).await,
    }
}
