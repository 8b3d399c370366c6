//! Summarizes the local blocks by partition, so that peers list only the partitions in which they differ.
//!
//! A summary is recomputed only after its partition or the placement has changed, so an idle node reads nothing. The
//! differences between summaries are the repair queue: they are derived from the blocks, and survive any restart.

use super::Replication;
use crate::placement::PlacementEpoch;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use stead_block::{BlockError, BlockStore, PARTITIONS, partition};
use stead_event::{Cid, NodeId, cids};
use stead_runtime::blocking;

/// The cached summary. The lock is held during a scan, so that concurrent requests share it.
#[derive(Default)]
pub(crate) struct Digests(Mutex<Option<Arc<Summary>>>);

/// Sums over the intact local blocks of each partition.
#[derive(Clone)]
pub(crate) struct Summary {
    epoch: Arc<PlacementEpoch>,
    /// The versions of the partitions before they were scanned.
    versions: Option<Vec<u64>>,
    peers: HashMap<NodeId, Vec<Sums>>,
    /// Whether a partition has blocks that this node does not own.
    surplus: Vec<bool>,
}

#[derive(Clone, Copy, Default)]
struct Sums {
    /// The blocks that the peer owns.
    offered: u64,
    /// Those that this node owns too.
    shared: u64,
}

impl Summary {
    fn new(epoch: Arc<PlacementEpoch>) -> Self {
        Self { epoch, versions: None, peers: HashMap::new(), surplus: vec![false; PARTITIONS] }
    }

    fn sums(&self, peer: &NodeId, pick: fn(&Sums) -> u64) -> Vec<u64> {
        let sums = self.peers.get(peer);
        sums.map_or_else(|| vec![0; PARTITIONS], |sums| sums.iter().map(pick).collect())
    }

    /// The digests of the local blocks that `peer` should have.
    pub fn offered(&self, peer: &NodeId) -> Vec<u64> {
        self.sums(peer, |sums| sums.offered)
    }

    /// The digests that `peer` offers if it has nothing that this node lacks, and no surplus.
    pub fn expected(&self, peer: &NodeId) -> Vec<u64> {
        self.sums(peer, |sums| sums.shared)
    }

    /// The partitions with surplus replicas.
    pub fn surplus(&self) -> Vec<u16> {
        select(|index| self.surplus[index])
    }

    fn rescan(&mut self, store: &BlockStore, own: &NodeId, partitions: &[u16]) -> Result<(), BlockError> {
        for index in partitions.iter().copied().map(usize::from) {
            self.surplus[index] = false;
            self.peers.values_mut().for_each(|sums| sums[index] = Sums::default());
        }
        let mut after = None;
        loop {
            let (names, next) = store.names_in(partitions, after)?;
            for (cid, intact) in names.iter().zip(store.has_each(&names)?) {
                self.add(cid, own, intact);
            }
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn add(&mut self, cid: &Cid, own: &NodeId, intact: bool) {
        let (index, owners) = (usize::from(partition(cid)), self.epoch.owners(cid));
        let (hash, is_owner) = (fingerprint(cid), owners.contains(own));
        self.surplus[index] |= !is_owner;
        for peer in owners.into_iter().filter(|owner| intact && owner != own) {
            let sums = self.peers.entry(peer).or_insert_with(|| vec![Sums::default(); PARTITIONS]);
            sums[index].offered = sums[index].offered.wrapping_add(hash);
            sums[index].shared = sums[index].shared.wrapping_add(if is_owner { hash } else { 0 });
        }
    }
}

impl Replication {
    /// Brings the summary up to date.
    pub(crate) async fn summary(&self, store: &BlockStore) -> Result<Arc<Summary>, BlockError> {
        let (digests, store, epoch) = (self.digests.clone(), store.clone(), self.epoch());
        let own = self.consensus.node.clone();
        blocking(move || {
            let mut cached = digests.0.lock();
            let versions = store.partition_versions();
            let old = cached.take().filter(|old| old.epoch.places_as(&epoch));
            let mut summary = old.unwrap_or_else(|| Arc::new(Summary::new(epoch)));
            let known = summary.versions.as_ref().zip(versions.as_ref());
            let changed = select(|index| known.is_none_or(|(old, new)| old[index] != new[index]));
            if !changed.is_empty() {
                let summary = Arc::make_mut(&mut summary);
                summary.rescan(&store, &own, &changed)?;
                summary.versions = versions;
            }
            Ok(cached.insert(summary).clone())
        })
        .await
    }

    /// Discards the summary, after damage that the index may not have counted.
    pub(super) async fn forget_summary(&self) {
        let digests = self.digests.clone();
        blocking(move || drop(digests.0.lock().take())).await;
    }
}

/// The partitions that satisfy a condition, in order.
pub(super) fn select(wanted: impl Fn(usize) -> bool) -> Vec<u16> {
    (0..PARTITIONS as u16).filter(|index| wanted(usize::from(*index))).collect()
}

/// One digest over all partitions.
pub(crate) fn root(digests: &[u64]) -> u64 {
    digests.iter().fold(0, |root, digest| root.wrapping_add(*digest))
}

fn fingerprint(cid: &Cid) -> u64 {
    let digest = cids::digest(cid).unwrap_or_default();
    u64::from_be_bytes(digest.as_chunks().0[1]) ^ cid.codec()
}
