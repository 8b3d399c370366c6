//! Serves the apps' requests that arrive on the console's ports 443 and 80.

use crate::proxy::{Proxy, plain};
use http::{Request, Response, StatusCode};
use stead_module::api::Body;
use stead_module::async_trait;
use stead_module::net::listen::{self, AllowList};
use stead_module::net::{Peer, Service};
use stead_module::standard_ports::AppProxy;

pub struct SharedProxy {
    pub proxy: Proxy,
    pub allowed: AllowList,
}

#[async_trait]
impl AppProxy for SharedProxy {
    fn has_host(&self, name: &str) -> bool {
        self.proxy.0.routes.load().hosts.contains_key(name)
    }

    async fn forward(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        match self.allowed.allows(peer) {
            true => self.proxy.call(peer, request).await,
            false => plain(StatusCode::FORBIDDEN, "This address may not connect."),
        }
    }
}
