//! The HTTP API, on a TCP port and on the control socket.

use std::sync::Arc;
use stead_gateway::Gateway;
use stead_gateway_api::{Api, ApiGateway, Components};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::operations::NodeOperations;

/// The HTTP API, on a TCP port and on the control socket.
pub struct ApiModule;

#[async_trait]
impl Module for ApiModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("api", "HTTP API and metrics")
            .always_on()
            .listen("http", 7301)
            .control_socket()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let api = Api::new(Components {
            read: host.context().read_only().clone(),
            write: Some(host.context().clone()),
            operations: host.require::<NodeOperations>()?,
        });
        host.provide(Arc::new(api.clone()));
        let gateway = Arc::new(ApiGateway::new(api, host.runtime(), host.listen_options().drain));
        host.serve("api", gateway.clone().serve(host.listener()?));
        if let Some(socket) = host.control_socket() {
            host.serve("socket", gateway.serve(socket));
        }
        Ok(())
    }
}
