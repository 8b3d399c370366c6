//! The HTTP API, on a TCP port and on the control socket.

use crate::{Api, Vouched};
use http::Request;
use std::sync::Arc;
use stead_auth::Identity;
use stead_module::api::{ApiContext, Body, InProcessApi, Response};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_net::listen::{self, Peer};

/// Serves the routes of the node and of all its modules. Register it to manage a node with the `stead` command.
pub struct ApiModule;

#[async_trait]
impl Module for ApiModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("api", "HTTP API and metrics").always_on().listen("http", 7301).control_socket()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let api = Api::open(ApiContext::clone(&*host.require()?))?;
        host.provide(Arc::new(api.clone()));
        host.provide::<Box<dyn InProcessApi>>(Arc::new(Box::new(api.clone())));

        let serve = |listener| listen::serve(listener, api.clone(), host.listen_options(), host.runtime());
        host.serve("api", serve(host.listener()?));
        if let Some(socket) = host.control_socket() {
            host.serve("socket", serve(socket));
        }
        Ok(())
    }
}

#[async_trait]
impl InProcessApi for Api {
    async fn call(&self, identity: Arc<Identity>, peer: Peer, mut request: Request<Body>) -> Response {
        request.extensions_mut().insert(Vouched(identity));
        self.answer(peer, request).await.map(Body::new)
    }
}
