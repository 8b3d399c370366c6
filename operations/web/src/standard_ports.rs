//! Serves the console and the apps on port 443 and redirects from port 80, or serves them on port 80 without TLS.

use crate::{Answer, Web, boxed, guard};
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::IntoResponse;
use stead_module::settings::Watch;
use stead_module::standard_ports::{AppProxy, HTTP_PORT, HTTPS_PORT, StandardPorts, port_of};
use stead_module::{Failure, Host, Registry, codes, health};
use stead_net::Listener;
use stead_net::listen::{AllowList, Body, ListenOptions, Peer, Service, TrustedProxies, is_secure};
use stead_net::tls::ServerTls;
use stead_tls::{Issuer, OptionalPort, SharedPort, redirect_to_https};

/// The interval between attempts to open a port that is in use.
const RETRY: Duration = Duration::from_secs(5);
const CHECK: &str = "standard-ports";

/// The outcome of the last attempt to open each wanted port.
#[derive(Default)]
pub(crate) struct PortStatus(Mutex<BTreeMap<u16, io::Result<()>>>);

impl PortStatus {
    /// Whether this node answers at the console's standard port.
    pub(crate) fn is_serving(&self, registry: &Registry) -> bool {
        port_of(registry, "web").is_some_and(|port| matches!(self.0.lock().get(&port), Some(Ok(()))))
    }

    fn checks(&self) -> Vec<(codes::Code, health::Check)> {
        let check = |(port, outcome): (&u16, &io::Result<()>)| {
            let Err(error) = outcome else {
                return health::ok(CHECK, format!("listening on port {port}"));
            };
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied => "run Stead as the service, which may use that port",
                _ => "stop the program that `sudo ss -ltnp` shows for that port",
            };
            let next = format!("{remedy}, or run `stead config set web.standard_ports false`");
            health::warn(CHECK, format!("cannot serve the console and apps on port {port}: {error}"), next)
        };
        self.0.lock().iter().map(|port| (codes::LISTEN, check(port))).collect()
    }
}

/// Passes each request to the console or the ingress, by its host name.
#[derive(Clone)]
struct Router(Arc<Inner>);

struct Inner {
    host: Host,
    web: Web,
    /// These four are the same as for the console's own listener.
    address: IpAddr,
    allowed: AllowList,
    proxies: TrustedProxies,
    tls: Option<ServerTls>,
    challenges: Arc<SharedPort>,
}

impl Service for Router {
    type Body = Answer;

    async fn call(&self, peer: Peer, request: Request<Body>) -> Response<Answer> {
        let (parts, body) = request.into_parts();
        let authority = guard::host(&parts).and_then(|host| host.parse::<http::uri::Authority>().ok());
        let name = authority.map(|authority| authority.host().trim_end_matches('.').to_ascii_lowercase());
        let name = name.unwrap_or_default();
        let app = self.app(&name);
        if self.0.tls.is_some() && !is_secure(&parts.headers) {
            if let Some(response) = self.0.challenges.response(parts.uri.path()) {
                return response.into_response().map(boxed);
            }
            return match app.is_some() || self.0.web.accepts_host(&name) {
                true => redirect_to_https(&name, HTTPS_PORT, &parts.uri).map(boxed),
                false => refuse(StatusCode::NOT_FOUND, "Nothing has this host name.\n"),
            };
        }
        let request = Request::from_parts(parts, body);
        match app {
            Some(ingress) => ingress.forward(peer, request).await.map(boxed),
            None if self.0.allowed.allows(peer) => self.0.web.answer(peer, request).await,
            None => refuse(StatusCode::FORBIDDEN, "This address may not connect.\n"),
        }
    }
}

fn refuse(status: StatusCode, message: &'static str) -> Response<Answer> {
    (status, message).into_response().map(boxed)
}

impl Router {
    /// The ingress, if an app has this host name. An app cannot take a name of the console, whose origin it would share.
    fn app(&self, name: &str) -> Option<Arc<Box<dyn AppProxy>>> {
        let registry = self.0.host.registry();
        let ingress = registry.service::<Box<dyn AppProxy>>()?;
        let is_app = ingress.has_host(name) && !self.0.web.is_reserved(name);
        (is_app && port_of(registry, "ingress").is_some()).then_some(ingress)
    }

    async fn open(&self, port: u16) -> io::Result<OptionalPort> {
        let Inner { host, address, proxies, tls, .. } = &*self.0;
        let configure = |listener: Listener| match tls.clone().filter(|_| port == HTTPS_PORT) {
            Some(tls) => listener.behind(proxies.clone()).with_tls(tls),
            None => listener.behind(proxies.clone()),
        };
        let options = ListenOptions {
            name: if port == HTTPS_PORT { "web-443" } else { "web-80" },
            ..host.listen_options()
        };
        OptionalPort::open(host, (*address, port).into(), options, configure, self.clone()).await
    }

    /// Opens the wanted ports, closes the others, and returns whether an attempt has failed.
    async fn update(&self, open: &mut BTreeMap<u16, OptionalPort>, status: &PortStatus) -> bool {
        let wanted = match port_of(self.0.host.registry(), "web") {
            Some(HTTPS_PORT) => &[HTTPS_PORT, HTTP_PORT][..],
            Some(_) => &[HTTP_PORT],
            None => &[],
        };
        open.retain(|port, _| wanted.contains(port));
        let mut outcomes = BTreeMap::new();
        for &port in wanted {
            let outcome = match open.contains_key(&port) {
                true => Ok(()),
                false => self.open(port).await.map(|server| _ = open.insert(port, server)),
            };
            outcomes.insert(port, outcome);
        }
        self.0.challenges.set_port(open.contains_key(&HTTP_PORT).then_some(HTTP_PORT));
        *status.0.lock() = outcomes;
        open.len() < wanted.len()
    }

    async fn run(self, mut settings: Watch<StandardPorts>, status: Arc<PortStatus>) {
        let (mut open, mut shutdown) = (BTreeMap::new(), self.0.host.tasks().shutdown_signal());
        loop {
            let has_failed = self.update(&mut open, &status).await;
            tokio::select! {
                _ = settings.changed() => {}
                () = tokio::time::sleep(RETRY), if has_failed => {}
                () = shutdown.wait() => break,
            }
        }
        for port in open.into_values() {
            port.close(self.0.host.listen_options().drain).await;
        }
    }
}

/// The ports open after all modules have started, so a module that is configured for one of them keeps it.
pub(crate) fn start(host: &Host, web: Web, console: &Listener) -> Result<(), Failure> {
    let Some(address) = console.address() else {
        return Ok(());
    };
    let issuer = host.registry().service::<Issuer>();
    let router = Router(Arc::new(Inner {
        host: host.clone(),
        web,
        address: address.ip(),
        allowed: console.allow_list().clone(),
        proxies: console.proxies().clone(),
        tls: issuer.as_deref().map(Issuer::tls_with_apps),
        challenges: Arc::default(),
    }));
    let status = Arc::new(PortStatus::default());
    host.provide(router.0.challenges.clone());
    host.provide(status.clone());
    host.serve(CHECK, router.run(host.watch_settings()?, status.clone()));
    host.health_check(move || status.checks());
    Ok(())
}
