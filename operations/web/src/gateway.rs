//! The gateway: what it is made of, and its listener.

use crate::assets::Assets;
use crate::one_time::OneTimeTokens;
use crate::sessions::Sessions;
use crate::{Answer, Backend};
use async_trait::async_trait;
use http::Request;
use std::sync::Arc;
use std::time::Duration;
use stead_module::{Failure, Host};
use stead_net::listen::{self, Body, ListenOptions, Peer, Runtime, Service};
use stead_net::{Gateway, Listener};
use stead_objects::ReadContext;

/// The console. Cheap to clone.
#[derive(Clone)]
pub struct Web(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) context: ReadContext,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) tokens: Arc<OneTimeTokens>,
    /// The host names that the console accepts, besides `localhost` and IP addresses.
    pub(crate) hosts: Vec<String>,
    pub(crate) assets: Assets,
    /// The cookie's name. Cookies ignore ports, so two clusters on one machine need different names.
    pub(crate) cookie: String,
}

impl Web {
    /// Creates a console that calls `backend`, and shows the pages of the node's modules.
    pub fn start(host: &Host, backend: Arc<dyn Backend>, hosts: Vec<String>) -> Result<Self, Failure> {
        let context = host.context().read_only().clone();
        let cluster = context.secrets.sign("console cookie name", b"");

        Ok(Self(Arc::new(Inner {
            context,
            backend,
            sessions: Sessions::start(host)?,
            tokens: OneTimeTokens::start(host),
            hosts,
            assets: Assets::new(host.registry().clone()),
            cookie: format!("stead-{}", hex::encode(&cluster[..6])),
        })))
    }
}

impl Service for Web {
    type Body = Answer;

    async fn call(&self, peer: Peer, request: Request<Body>) -> http::Response<Answer> {
        self.answer(peer, request).await
    }
}

/// The console as a gateway: serves a listener.
pub struct WebGateway {
    web: Web,
    runtime: Runtime,
    drain: Duration,
}

impl WebGateway {
    /// Serves `web`; at shutdown, requests in flight get `drain`.
    pub fn new(web: Web, runtime: Runtime, drain: Duration) -> Self {
        Self { web, runtime, drain }
    }
}

#[async_trait]
impl Gateway for WebGateway {
    fn name(&self) -> &'static str {
        "web"
    }

    fn describe(&self) -> &'static str {
        "Web console: pages, sign-in, and the HTTP API for browser sessions"
    }

    async fn serve(self: Arc<Self>, listener: Listener) {
        let options = ListenOptions { drain: self.drain, ..ListenOptions::new("web") };
        listen::serve(listener, self.web.clone(), options, self.runtime.clone()).await;
    }
}
