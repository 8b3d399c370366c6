//! Redirects plain HTTP to HTTPS, and answers ACME challenges on the same port.
//!
//! The port is open only while an app has a host name, and no workload publishes that port.

use crate::NAME;
use crate::proxy::{Proxy, authority, unknown_host};
use http::{Request, Response};
use parking_lot::Mutex;
use std::convert::identity;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::Body;
use stead_module::health;
use stead_module::net::listen::{self, AllowList, ListenOptions};
use stead_module::net::{Listener, Peer, Service};
use stead_module::standard_ports::{HTTP_PORT, HTTPS_PORT};
use stead_scheduler::{NO_NODE, Scheduler};
use stead_tls::SharedPort;
use stead_tls::{OptionalPort, redirect_to_https};
use stead_workload::{Protocol, Workload};

/// The interval between attempts to open a port that is in use.
const RETRY: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Redirect {
    proxy: Proxy,
    https_port: u16,
    /// Applies to redirects, but not to challenges.
    allowed: AllowList,
    challenges: Arc<SharedPort>,
}

impl Service for Redirect {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let (request, _) = request.into_parts();
        if let Some(response) = self.challenges.response(request.uri.path()) {
            return Response::new(Body::from(response));
        }
        let is_known =
            |name: &String| self.allowed.allows(peer) && self.proxy.0.routes.load().hosts.contains_key(name);
        let Some((name, _)) = authority(&request).filter(|(name, _)| is_known(name)) else {
            return unknown_host();
        };
        redirect_to_https(&name, self.https_port, &request.uri)
    }
}

impl Redirect {
    fn is_wanted(&self, scheduler: &Scheduler, port: u16) -> bool {
        let snapshot = scheduler.snapshot().unwrap_or_default();
        let mut ports =
            snapshot.active().flat_map(Workload::services).flat_map(|(_, service)| &service.ports);
        !self.proxy.0.routes.load().hosts.is_empty()
            && !ports.any(|other| (other.protocol, other.published) == (Protocol::Tcp, port))
    }

    async fn open(&self, address: SocketAddr) -> io::Result<OptionalPort> {
        let options = ListenOptions { drain: Duration::ZERO, ..ListenOptions::new("ingress-redirect") };
        OptionalPort::open(&self.proxy.0.host, address, options, identity, self.clone()).await
    }

    async fn run(
        self,
        scheduler: Arc<Scheduler>,
        address: SocketAddr,
        failure: Arc<Mutex<Option<io::Error>>>,
    ) {
        let (mut server, mut changed) = (None, self.proxy.0.changed.subscribe());
        loop {
            let mut error = None;
            match (self.is_wanted(&scheduler, address.port()), server.take()) {
                (true, None) => server = self.open(address).await.map_err(|own| error = Some(own)).ok(),
                (true, running) => server = running,
                (false, running) => drop(running),
            }
            *failure.lock() = error;
            self.challenges.set_port(server.is_some().then_some(address.port()));
            let _ = tokio::time::timeout(RETRY, changed.changed()).await;
        }
    }
}

/// Starts the redirect to `https`, if that requires TLS. A port that is in use causes only a warning.
pub fn start(proxy: &Proxy, scheduler: &Arc<Scheduler>, https: &Listener, port: Option<u16>) {
    let Some(address) = https.address().filter(|_| https.tls().is_some()) else {
        return;
    };
    // On loopback, the ingress is behind another proxy, which may need the port.
    let default = (address.port() == HTTPS_PORT && !address.ip().is_loopback()).then_some(HTTP_PORT);
    let Some(port) = port.or(default).filter(|port| *port != 0) else {
        return;
    };
    let redirect = Redirect {
        proxy: proxy.clone(),
        https_port: address.port(),
        allowed: https.allow_list().clone(),
        challenges: Arc::default(),
    };
    let (host, failure) = (&proxy.0.host, Arc::<Mutex<Option<io::Error>>>::default());
    host.provide(redirect.challenges.clone());
    host.spawn(
        "ingress redirect",
        redirect.run(scheduler.clone(), (address.ip(), port).into(), failure.clone()),
    );
    host.health_check(move || {
        let message =
            failure.lock().as_ref().map(|error| format!("cannot redirect port {port} to HTTPS: {error}"));
        let next = "stop the program that listens there, or set ingress.redirect_port = 0";
        Vec::from_iter(message.map(|message| (NO_NODE, health::warn(NAME, message, next))))
    });
}
