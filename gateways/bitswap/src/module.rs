//! Block exchange with IPFS peers.

use crate::{Bitswap, NAME, PublishedBlocks, check_listen, check_peer};
use std::sync::Arc;
use stead_module::codes;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

stead_module::settings! {
    struct Settings in "ipfs" {
        /// Exchange blocks with IPFS peers over Bitswap ([ipfs.md](ipfs.md)). To do so without a restart, add `bitswap`
        /// to `modules.enable` instead.
        shared bitswap: bool = false;
        /// TCP and QUIC addresses for Bitswap. Port 0 picks a free port. If this is unset and `--listen` has port 0,
        /// Bitswap picks free ports on loopback.
        local bitswap_listen: Vec<String> = loopback(7304), format("list of multiaddresses");
        /// Peers to fetch blocks from when a request names none.
        shared bitswap_peers: Vec<String> = Vec::new(), format("list of multiaddresses with `/p2p/ID`");
    }
    check Self::validate;
}

impl Settings {
    fn validate(&self) -> Result<(), String> {
        for address in &self.bitswap_listen {
            check_listen(address).map_err(|why| format!("ipfs.bitswap_listen: {why}"))?;
        }
        for peer in &self.bitswap_peers {
            check_peer(peer).map_err(|why| format!("ipfs.bitswap_peers: {why}"))?;
        }
        Ok(())
    }
}

fn loopback(port: u16) -> Vec<String> {
    vec![
        format!("/ip4/127.0.0.1/tcp/{port}"),
        format!("/ip4/127.0.0.1/udp/{port}/quic-v1"),
    ]
}

/// Block exchange with IPFS peers.
pub struct BitswapModule;

#[async_trait]
impl Module for BitswapModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Block exchange with IPFS peers")
            .settings::<Settings>()
            .enabled_by("ipfs.bitswap")
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let mut settings = host.settings::<Settings>()?;
        if host.listen_base().is_some_and(|base| base.port() == 0) && !host.is_set("ipfs.bitswap_listen") {
            settings.bitswap_listen = loopback(0);
        }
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
        host.context().replace_peers(Some(Arc::new(peer)));
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        host.context().replace_peers(None);
    }
}
