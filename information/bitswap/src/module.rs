//! Block exchange with IPFS peers.

use crate::node::Discovery;
use crate::{Bitswap, NAME, PublishedBlocks, announce, check_listen, check_peer, dht, fetch};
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
        /// The addresses that other peers reach this node at, if they differ from `ipfs.bitswap_listen`.
        local announce_addresses: Vec<String> = Vec::new(), format("list of multiaddresses");
        /// Announce published content in a Kademlia DHT, and look up providers there ([ipfs.md](ipfs.md#the-dht)).
        shared dht: String = "off".into(), format("`off`, `public` or `lan`");
        /// The peers through which the node joins the DHT.
        shared dht_peers: Vec<String> = Vec::new(), format("list of multiaddresses with `/p2p/ID`");
        /// The number of published blocks to announce in addition to all roots.
        shared dht_max_blocks: u64 = 10_000, range(0, 100_000);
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
        self.discovery().map(drop)
    }

    fn discovery(&self) -> Result<Discovery, String> {
        let protocol = match self.dht.as_str() {
            "off" => None,
            "public" => Some("/ipfs/kad/1.0.0"),
            "lan" => Some("/ipfs/lan/kad/1.0.0"),
            _ => return Err("ipfs.dht must be off, public or lan".into()),
        };
        let peers = self
            .dht_peers
            .iter()
            .map(|peer| fetch::parse(peer).map_err(|why| format!("ipfs.dht_peers: {why}")));
        let bootstrap = peers.collect::<Result<Vec<_>, _>>()?;
        if protocol.is_some() && bootstrap.is_empty() {
            return Err("ipfs.dht requires a bootstrap peer in ipfs.dht_peers".into());
        }
        let announce = self.announce_addresses.iter().map(|text| {
            text.parse().map_err(|_| format!("ipfs.announce_addresses: {text:?} is not a multiaddress"))
        });
        Ok(Discovery {
            dht: protocol.map(|protocol| dht::Options { protocol, bootstrap }),
            announce: announce.collect::<Result<_, _>>()?,
        })
    }
}

fn loopback(port: u16) -> Vec<String> {
    vec![format!("/ip4/127.0.0.1/tcp/{port}"), format!("/ip4/127.0.0.1/udp/{port}/quic-v1")]
}

/// Block exchange with IPFS peers.
pub struct BitswapModule;

#[async_trait]
impl Module for BitswapModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Block exchange with IPFS peers").per_machine().outbound()
            .settings::<Settings>()
            .enabled_by("ipfs.bitswap")
.error_page(codes::Page { code: announce::FAILING, title: "IPFS announcements are failing", meaning: "No DHT peer accepts this node's records, so others cannot find its published content.", next: "check that ipfs.dht_peers are reachable DHT servers of the kind in ipfs.dht" })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let mut settings = host.settings::<Settings>()?;
        if host.listen_base().is_some_and(|base| base.port() == 0) && !host.is_set("ipfs.bitswap_listen") {
            settings.bitswap_listen = loopback(0);
        }
        let blocks = host.require::<PublishedBlocks>()?;
        let discovery = settings.discovery().map_err(|why| Failure::new(codes::SETTINGS, why))?;
        let has_dht = discovery.dht.is_some();
        let peer = Bitswap::start(
            host.node_key(),
            &settings.bitswap_listen,
            blocks.clone(),
            host.runtime(),
            discovery,
        )
        .await
        .map_err(|why| Failure::new(codes::LISTEN, format!("bitswap: {why}")))?
        .with_usual(&settings.bitswap_peers);
        let addresses = peer.addresses();
        if let Some(first) = addresses.first() {
            host.add_endpoint(first.clone());
        }
        tracing::info!(?addresses, "bitswap");
        if has_dht {
            announce::start(host, peer.clone(), blocks, settings.dht_max_blocks as usize);
        }
        host.context().set_peers(Some(Arc::new(peer)));
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        host.context().set_peers(None);
    }
}
