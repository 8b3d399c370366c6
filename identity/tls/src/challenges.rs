//! Serves HTTP-01 challenges on every node, because a name may resolve to any of them.

use crate::settings::AcmeSettings;
use bytes::Bytes;
use http::{Response, StatusCode};
use http_body_util::Full;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_acme::{Challenge, ChallengeKind, Solver};
use stead_module::Host;
use stead_module::MemberError;
use stead_net::listen::{self, Body, ListenOptions, Listener, Peer, Runtime, Service};
use stead_runtime::{TaskKind, Tasks};
use tokio::sync::Mutex;

pub(crate) const RPC_TIMEOUT: Duration = Duration::from_secs(5);
/// Closes the port if the ordering node fails before it cleans up.
const LISTENER_LIFETIME: Duration = Duration::from_secs(600);

stead_module::requests! {
    /// Replaces the responses, by path. An empty map closes the port.
    TlsChallenges(BTreeMap<String, String>) -> ();
}

/// Provided by a module that serves plain HTTP, and answers the challenges while it has their port.
#[derive(Default)]
pub struct SharedPort {
    port: parking_lot::Mutex<Option<u16>>,
    responses: parking_lot::Mutex<BTreeMap<String, String>>,
}

impl SharedPort {
    /// Records the port that the module listens on.
    pub fn set_port(&self, port: Option<u16>) {
        *self.port.lock() = port;
    }

    /// The response body for a request path, if it belongs to a pending challenge.
    pub fn response(&self, path: &str) -> Option<String> {
        self.responses.lock().get(path).cloned()
    }
}

/// Publishes challenges on all online nodes.
pub(crate) struct AllNodes(pub Host);

impl Solver for AllNodes {
    fn kind(&self) -> ChallengeKind {
        ChallengeKind::Http01
    }

    /// Succeeds if any node listens, because the names may not resolve to the others.
    async fn present(&self, challenges: &[Challenge]) -> Result<(), String> {
        let responses =
            challenges.iter().map(|challenge| (challenge.location.clone(), challenge.value.clone()));
        let request = TlsChallenges(responses.collect());
        let mut outcome = Err("no node responded".to_owned());
        for (node, result) in self.0.request_all(&request, RPC_TIMEOUT).await {
            if result.as_ref().is_err_and(MemberError::is_absent) {
                continue;
            }
            let result = result.map_err(|error| error.to_string());
            if let Err(error) = &result {
                tracing::warn!(node = %node.short(), error, "a node cannot serve ACME challenges");
            }
            outcome = outcome.or(result);
        }
        outcome
    }

    async fn cleanup(&self, _: &[Challenge]) {
        self.0.request_all(&TlsChallenges(BTreeMap::new()), RPC_TIMEOUT).await;
    }
}

pub(crate) fn serve_peers(host: &Host) {
    let state = (host.clone(), Arc::new(Mutex::new(None::<Tasks>)));
    host.handle(&state, |(host, server), TlsChallenges(responses)| async move {
        let mut server = server.lock().await;
        if let Some(previous) = server.take() {
            previous.shutdown();
            previous.drain(TaskKind::Listener, RPC_TIMEOUT).await;
        }
        let shared = host.registry().services::<SharedPort>();
        for port in &shared {
            port.responses.lock().clone_from(&responses);
        }
        if responses.is_empty() {
            return Ok(());
        }
        let settings = host.settings::<AcmeSettings>();
        let address = settings.map_err(|failure| failure.message)?.http_listen;
        match listen(&host, address, Responses(Arc::new(responses))).await {
            Err(_) if shared.iter().any(|other| *other.port.lock() == Some(address.port())) => {}
            result => *server = Some(result?),
        }
        Ok(())
    });
}

async fn listen(host: &Host, address: SocketAddr, responses: Responses) -> Result<Tasks, String> {
    let listener = match Listener::bind(address).await {
        // IPv6 may be disabled.
        Err(_) if address.ip().is_unspecified() => {
            Listener::bind((Ipv4Addr::UNSPECIFIED, address.port()).into()).await
        }
        result => result,
    };
    let listener =
        listener.map_err(|error| format!("cannot listen on {address} (acme.http_listen): {error}"))?;
    let tasks = host.tasks().group();
    let runtime = Runtime { tasks: tasks.clone(), ..host.runtime() };
    let options = ListenOptions { drain: Duration::ZERO, ..ListenOptions::new("acme") };
    let server =
        tasks.spawn(TaskKind::Listener, "acme", listen::serve(listener, responses, options, runtime));
    let group = tasks.clone();
    host.spawn("acme listener timeout", async move {
        let _ = tokio::time::timeout(LISTENER_LIFETIME, server).await;
        group.shutdown();
    });
    Ok(tasks)
}

#[derive(Clone)]
struct Responses(Arc<BTreeMap<String, String>>);

impl Service for Responses {
    type Body = Full<Bytes>;

    async fn call(&self, _: Peer, request: http::Request<Body>) -> Response<Self::Body> {
        let mut response = Response::default();
        match self.0.get(request.uri().path()) {
            Some(value) => *response.body_mut() = Full::from(value.clone()),
            None => *response.status_mut() = StatusCode::NOT_FOUND,
        }
        response
    }
}
