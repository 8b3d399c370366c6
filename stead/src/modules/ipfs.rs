//! IPFS publishing and its HTTP gateway.

use std::sync::Arc;
use stead_gateway::Gateway;
use stead_gateway::ipfs::{self, PublishedBlocks};
use stead_gateway_ipfs::{Ipfs, IpfsGateway};
use stead_module::codes;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_runtime::{TaskKind, blocking};
use stead_view::published::Index;

/// How long a replaced root is still served, so that downloads in progress can finish.
const OLD_ROOTS_SECS: u32 = 600;

/// IPFS publishing and its HTTP gateway.
pub struct IpfsModule;

#[async_trait]
impl Module for IpfsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("ipfs", "IPFS publishing and HTTP gateway")
            .always_on()
            .listen("http", 7303)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let (context, state) = (host.context(), host.data().join("state"));
        let index = blocking(move || Index::open(&state, OLD_ROOTS_SECS))
            .await
            .map_err(|error| Failure::new(codes::START, format!("cannot open the IPFS index: {error}")))?;
        context.set_published(index.clone());
        let blocks = PublishedBlocks::new(context.read_only().clone(), index.clone());
        host.provide(Arc::new(blocks.clone()));
        let gateway = IpfsGateway::new(Ipfs::new(blocks), host.runtime(), host.listen_options());
        host.serve("ipfs", Arc::new(gateway).serve(host.listener()?));
        host.tasks().spawn(
            TaskKind::Background,
            "ipfs-follower",
            ipfs::follow(context.clone(), index),
        );
        Ok(())
    }
}
