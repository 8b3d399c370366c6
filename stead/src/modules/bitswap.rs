//! Block exchange with IPFS peers.

use std::sync::Arc;
use stead_gateway::ipfs::PublishedBlocks;
use stead_gateway_bitswap::{Bitswap, NAME};
use stead_module::codes;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::config::Live;

/// Block exchange with IPFS peers.
pub struct BitswapModule;

#[async_trait]
impl Module for BitswapModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Block exchange with IPFS peers").enabled_by("ipfs.bitswap")
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let settings = host.require::<Live>()?.now().ipfs;
        let blocks = host.require::<PublishedBlocks>()?;
        let peer = Bitswap::start(host.node_key(), &settings.bitswap_listen, blocks, host.runtime())
            .await
            .map_err(|why| Failure::new(codes::LISTEN, format!("bitswap: {why}")))?
            .with_usual(&settings.bitswap_peers);
        let addresses = peer.addresses();
        if let Some(first) = addresses.first() {
            host.add_endpoint(first.clone());
        }
        tracing::info!(?addresses, "bitswap");
        host.context().set_peers(Arc::new(peer));
        Ok(())
    }
}
