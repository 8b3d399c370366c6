//! Follows the local adapters, exchanges addresses with peers, and reconnects links.

use super::connect::Listener;
use super::pairing::{pair, subnet};
use super::{Adapter, AdapterSource, Link, LinkOffer, LinkState, MAX_ADAPTERS, Peer};
use crate::mesh::{CONNECT, Incarnation, Mesh, Reply, Request, close_endpoint};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::time::Instant;

/// The interval between connection attempts.
const TICK: Duration = Duration::from_millis(500);
/// The interval between scans for adapters.
const SCAN: Duration = Duration::from_secs(5);
/// The interval between offers while one is refused or a link is disconnected.
const OFFER_RETRY: Duration = Duration::from_secs(10);

/// One address for each interface. An adapter in use is kept after it disappears, so that its links show as down.
pub(super) fn select(in_use: &[Adapter], found: &[Adapter]) -> Vec<Adapter> {
    let current = in_use.iter().filter(|adapter| found.contains(adapter));
    let mut selected: Vec<Adapter> = Vec::new();
    for adapter in current.chain(found).chain(in_use) {
        if selected.iter().all(|other| other.name != adapter.name && other.address != adapter.address) {
            selected.push(adapter.clone());
        }
    }
    selected.truncate(if selected.len() < 2 { 0 } else { MAX_ADAPTERS });
    selected
}

impl Mesh {
    /// Starts using the adapters that `source` lists. Only the first call has an effect.
    pub fn start_links(self: &Arc<Self>, source: AdapterSource) {
        if self.links.started.swap(true, Ordering::AcqRel) {
            return;
        }
        let mesh = self.clone();
        self.tasks.spawn(TaskKind::Core, "links", async move {
            let mut failed = Vec::new();
            while !mesh.finding.shutdown_signal().is_set() {
                mesh.bind_adapters(&source(), &mut failed).await;
                let next_scan = Instant::now() + SCAN;
                while Instant::now() < next_scan && !mesh.links.listeners.lock().is_empty() {
                    mesh.maintain_links();
                    tokio::time::sleep(TICK).await;
                }
                tokio::time::sleep_until(next_scan).await;
            }
        });
    }

    /// `failed` holds the adapters whose error is already logged.
    async fn bind_adapters(self: &Arc<Self>, found: &[Adapter], failed: &mut Vec<Adapter>) {
        let mut old = self.links.listeners.lock().clone();
        let in_use = Vec::from_iter(old.iter().map(|listener| listener.adapter.clone()));
        let (adapters, mut listeners) = (select(&in_use, found), Vec::new());
        failed.retain(|adapter| adapters.contains(adapter));
        for adapter in &adapters {
            let network = |adapter: &Adapter| subnet(adapter.address, adapter.prefix);
            let shares_subnet =
                adapters.iter().filter(|other| network(other) == network(adapter)).count() > 1;
            let is_current =
                |old: &Arc<Listener>| old.adapter == *adapter && old.shares_subnet == shares_subnet;
            if let Some(index) = old.iter().position(is_current) {
                listeners.push(old.swap_remove(index));
                continue;
            }
            match self.listen_on(adapter, shares_subnet).await {
                Ok(listener) => listeners.push(listener),
                Err(_) if failed.contains(adapter) => {}
                Err(error) => {
                    tracing::warn!(interface = adapter.name, error, "cannot use an adapter for links");
                    failed.push(adapter.clone());
                }
            }
        }
        listeners.sort_by_key(|listener| listener.address.address);
        *self.links.listeners.lock() = listeners;
        for listener in old {
            close_endpoint(&listener.endpoint).await;
        }
    }

    fn maintain_links(self: &Arc<Self>) {
        let Some(service) = self.service.get() else {
            return;
        };
        let addresses = self.links.addresses();
        for node in self.known_peers() {
            if !service.is_member(&node) {
                self.links.peers.lock().remove(&node);
                continue;
            }
            let Some(process) = self.process(&node) else {
                continue;
            };
            let name = self.name(&node);
            self.links.with_peer(&node, process, |peer| {
                log_changes(peer, &name);
                let disconnected = peer.links.iter().filter(|link| peer.bond.status(link).is_none());
                let disconnected = Vec::from_iter(disconnected.cloned());
                let offer = LinkOffer { epoch: peer.epoch, addresses: addresses.clone() };
                let is_outdated = peer.offered.take_if(|offered| *offered != offer).is_some();
                let needs_retry = peer.offered.is_none() || !disconnected.is_empty();
                if is_outdated || (needs_retry && Instant::now() >= peer.next_offer) {
                    peer.next_offer = Instant::now() + OFFER_RETRY;
                    let offering = self.clone().send_offer(node.clone(), process, offer);
                    self.tasks.spawn(TaskKind::Core, "link-offer", offering);
                }
                for link in disconnected.into_iter().filter(|_| peer.agreed) {
                    self.dial(&node, peer, link);
                }
            });
        }
    }

    async fn send_offer(self: Arc<Self>, node: NodeId, process: Incarnation, offer: LinkOffer) {
        let reply = self.request(&node, &Request::Links(offer.clone()), CONNECT).await;
        if let Ok(Reply::Links(remote)) = reply
            && self.is_current(&node, process)
        {
            self.accept_offer(&node, process, remote);
            self.links.with_peer(&node, process, |peer| peer.offered = Some(offer));
        }
    }

    /// Updates the links to a peer from its addresses, and returns this node's.
    pub(in crate::mesh) fn accept_offer(
        &self,
        node: &NodeId,
        process: Incarnation,
        offer: LinkOffer,
    ) -> LinkOffer {
        let addresses = self.links.addresses();
        if addresses.is_empty() {
            return LinkOffer { epoch: offer.epoch, addresses };
        }
        let pairs = pair(&addresses, &offer.addresses[..offer.addresses.len().min(MAX_ADAPTERS)]);
        self.links.with_peer(node, process, |peer| {
            if offer.epoch > peer.epoch {
                peer.begin_epoch(offer.epoch);
            }
            peer.agreed = true;
            let mut old = std::mem::take(&mut peer.links);
            // One link is no better than the main connection, unless it is the survivor of several.
            if pairs.len() >= 2 || !old.is_empty() {
                for (local, remote) in pairs {
                    let known = old.iter().position(|link| link.local == local && link.remote == remote);
                    peer.links.push(match known {
                        Some(index) => old.swap_remove(index),
                        None => Arc::new(Link {
                            local,
                            remote,
                            created: Instant::now(),
                            logged: Mutex::new(LinkState::Connecting),
                            dialing: false.into(),
                            sent_bytes: 0.into(),
                            received_bytes: 0.into(),
                        }),
                    });
                }
            }
            old.iter().for_each(|link| peer.bond.remove(link));
            LinkOffer { epoch: peer.epoch, addresses }
        })
    }
}

fn log_changes(peer: &Peer, name: &str) {
    for link in &peer.links {
        let (state, ..) = peer.status(link);
        let (interface, peer_address) = (&link.local.interface, link.remote.address);
        if std::mem::replace(&mut *link.logged.lock(), state) == state {
            continue;
        }
        match state {
            LinkState::Down => tracing::warn!(name, interface, %peer_address, "link is down"),
            _ => tracing::info!(name, interface, %peer_address, "link is up"),
        }
    }
}
