//! The gateway as a module.

use crate::{Ipfs, IpfsGateway};
use std::sync::Arc;
use stead_ipfs::PublishedBlocks;
use stead_module::net::Gateway;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// Serves published content over HTTP. Register it after [`stead_ipfs::IpfsModule`].
pub struct IpfsGatewayModule;

#[async_trait]
impl Module for IpfsGatewayModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("ipfs", "IPFS HTTP gateway").always_on().listen("http", 7303)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let blocks = PublishedBlocks::clone(&*host.require()?);
        let gateway = IpfsGateway::new(Ipfs::new(blocks), host.runtime(), host.listen_options());
        host.serve("ipfs", Arc::new(gateway).serve(host.listener()?));
        Ok(())
    }
}
