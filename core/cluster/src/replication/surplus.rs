//! Evicts replicas that this node no longer owns. See [`stead_placement::rules`] for the safety argument.

use super::{REQUEST_TIMEOUT, Replication};
use crate::mesh::{Reply, Request};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockError, BlockStore, Evicted};
use stead_event::{Cid, NodeId, cids};
use stead_placement::rules;
use stead_runtime::blocking;

/// CIDs per batch.
const NAMES: usize = 256;

/// Evicts old surplus replicas that are durable on every owner. Returns their count.
pub(super) async fn evict(
    replication: &Arc<Replication>,
    store: &BlockStore,
    older: Duration,
) -> io::Result<u64> {
    let partitions = replication.summary(store).await.map_err(io::Error::other)?.surplus();
    let (mut after, mut given) = (None, 0);
    while !partitions.is_empty() {
        let (reading, partitions) = (store.clone(), partitions.clone());
        let page = blocking(move || reading.names_in(&partitions, after)).await;
        let (names, next) = page.map_err(io::Error::other)?;
        for names in names.chunks(NAMES) {
            given += evict_some(replication, store, older, names.to_vec()).await?;
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    Ok(given)
}

async fn evict_some(
    replication: &Arc<Replication>,
    store: &BlockStore,
    older: Duration,
    names: Vec<Cid>,
) -> io::Result<u64> {
    let epoch = replication.epoch();
    let mut owners: HashMap<Cid, Vec<NodeId>> = HashMap::new();
    for cid in names.into_iter().filter(|cid| cid.codec() == cids::RAW) {
        let of = epoch.owners(&cid);
        if rules::is_surplus(&of, &replication.consensus.node) {
            owners.insert(cid, of);
        }
    }
    if owners.is_empty() {
        return Ok(0);
    }
    let (asked, reading) = (owners.keys().copied().collect::<Vec<_>>(), store.clone());
    let old = blocking(move || reading.older_than(&asked, older)).await;
    let old = BTreeSet::from_iter(old.map_err(io::Error::other)?);
    owners.retain(|cid, _| old.contains(cid));
    let sure = held_by_all(replication, owners).await?;
    if sure.is_empty() {
        return Ok(0);
    }
    let (shared, store) = (replication.clone(), store.clone());
    let given = blocking(move || {
        // Only the index changes under the lock, because async tasks also wait for it. The disk is updated
        // afterwards. This is safe: confirmations read the index under the same lock, and a block stored again gets
        // a new record. A crash in between leaves an extra replica.
        let given = shared.with_epoch(|now| {
            // The epoch must be unchanged since the owners were asked.
            rules::may_evict(epoch.number, now.number).then(|| store.evict(&sure))
        });
        given.transpose()?.map_or(Ok(0), Evicted::settle)
    });
    given.await.map_err(io::Error::other)
}

/// The blocks that every owner confirms.
async fn held_by_all(replication: &Replication, owners: HashMap<Cid, Vec<NodeId>>) -> io::Result<Vec<Cid>> {
    let mesh = replication.consensus.mesh().map_err(io::Error::other)?;
    let mut by_node: BTreeMap<NodeId, Vec<Cid>> = BTreeMap::new();
    for (cid, nodes) in &owners {
        for node in nodes {
            by_node.entry(node.clone()).or_default().push(*cid);
        }
    }
    let mut had: BTreeMap<NodeId, BTreeSet<Cid>> = BTreeMap::new();
    for (node, names) in by_node {
        // The blocks of an unreachable owner are kept.
        if let Ok(Reply::Promised(promised)) =
            mesh.request(&node, &Request::Promise(names), REQUEST_TIMEOUT).await
        {
            had.insert(node, BTreeSet::from_iter(promised));
        }
    }
    let has = |cid: &Cid, node: &NodeId| had.get(node).is_some_and(|had| had.contains(cid));
    let sure = owners.into_iter().filter(|(cid, nodes)| rules::all_owners_have(nodes, |node| has(cid, node)));
    Ok(sure.map(|(cid, _)| cid).collect())
}

/// Confirms the blocks that this node owns and stores durably.
pub(crate) async fn promise(
    replication: &Arc<Replication>,
    store: &BlockStore,
    names: Vec<Cid>,
) -> Result<Vec<Cid>, BlockError> {
    let (replication, store) = (replication.clone(), store.clone());
    blocking(move || {
        // Read each block, because a corrupt replica must not count.
        let whole: Vec<Cid> = names.into_iter().filter(|cid| store.read_verified(cid).is_ok()).collect();
        store.sync()?;
        Ok(replication.with_epoch(|epoch| {
            let mine = |cid: &Cid| {
                rules::may_confirm(&epoch.owners(cid), &replication.consensus.node, store.contains(cid))
            };
            whole.into_iter().filter(mine).collect()
        }))
    })
    .await
}
