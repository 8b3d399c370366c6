//! Distributes and rebuilds erasure-coded shards.
//!
//! A write is acknowledged once peers hold enough shards to decode each stripe, so it survives the loss of any one
//! node. Full parity protection applies once every shard is on its owner. Shards for offline owners go to other nodes
//! temporarily.

use super::{REQUEST_TIMEOUT, Replication, keep, others};
use crate::mesh::{Reply, Request};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::Duration;
use stead_block::stripe::Stripe;
use stead_block::{BlockError, BlockStore};
use stead_event::{Cid, NodeId, cids};
use stead_placement::rules;
use stead_runtime::blocking;
use tokio::time::Instant;

/// CIDs per listing page.
const NAMES: usize = 4096;
/// Stripe descriptors per read batch.
const SOME: usize = 256;
/// Minimum interval between full scans.
const SEARCH_EVERY: Duration = Duration::from_secs(5);

/// The shards to send to each peer.
pub(super) fn batches(replication: &Replication, stripes: &[(Cid, Stripe)]) -> BTreeMap<NodeId, Vec<Cid>> {
    let epoch = replication.epoch();
    let mut batches: BTreeMap<NodeId, Vec<Cid>> = BTreeMap::new();
    for (cid, stripe) in stripes {
        let holders = epoch.placement.holders(cid, stripe.scheme);
        for (number, piece) in stripe.pieces() {
            if let Some(node) = holders.get(number).filter(|node| **node != replication.consensus.node) {
                batches.entry(node.clone()).or_default().push(piece);
            }
        }
    }
    batches
}

/// For each incomplete stripe: the number of shards that peers still need, and the unsent shards.
fn lacking<'a>(
    stripes: &'a [(Cid, Stripe)],
    have: &BTreeMap<NodeId, BTreeSet<Cid>>,
) -> impl Iterator<Item = (usize, Vec<Cid>)> + 'a {
    let there: BTreeSet<Cid> = have.values().flatten().copied().collect();
    stripes.iter().filter_map(move |(_, stripe)| {
        let (had, rest): (Vec<Cid>, Vec<Cid>) =
            stripe.pieces().map(|(_, cid)| cid).partition(|cid| there.contains(cid));
        let lacks = rules::missing_pieces(stripe.needed(), had.len());
        (lacks > 0).then_some((lacks, rest))
    })
}

/// Whether peers have enough shards of every stripe.
pub(super) fn are_met(stripes: &[(Cid, Stripe)], have: &BTreeMap<NodeId, BTreeSet<Cid>>) -> bool {
    lacking(stripes, have).next().is_none()
}

/// Sends the shards of offline owners to other peers, round-robin. `have` tracks the delivered shards.
pub(super) async fn hand_over(
    replication: &Replication,
    store: &BlockStore,
    stripes: &[(Cid, Stripe)],
    have: &mut BTreeMap<NodeId, BTreeSet<Cid>>,
    away: &BTreeSet<NodeId>,
) -> Result<(), BlockError> {
    let willing: Vec<NodeId> = others(replication).into_iter().filter(|node| !away.contains(node)).collect();
    let mut turn = 0;
    let mut sending: BTreeMap<NodeId, Vec<Cid>> = BTreeMap::new();
    for (lacks, pieces) in lacking(stripes, have) {
        for piece in pieces.into_iter().take(lacks) {
            let Some(node) = willing.get(turn % willing.len().max(1)) else {
                break;
            };
            turn += 1;
            sending.entry(node.clone()).or_default().push(piece);
        }
    }
    let sent =
        join_all(sending.iter().map(|(node, names)| super::send(replication, store, node, names))).await;
    for ((node, names), sent) in sending.into_iter().zip(sent) {
        if matches!(sent, Ok(0)) {
            have.entry(node).or_default().extend(names);
        }
    }
    match lacking(stripes, have).next() {
        None => Ok(()),
        Some((lacks, _)) => {
            Err(BlockError::TooFewReplicas(format!("{lacks} shards of a stripe are missing on other nodes")))
        }
    }
}

/// A fallback index from shard to stripe, built by scanning descriptors.
#[derive(Default)]
pub(crate) struct StripeIndex {
    found: Mutex<Found>,
    /// Time of the last scan. Locked during a scan.
    searched: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Found {
    /// Keyed by the shard's digest prefix.
    stripes: HashMap<u64, Cid>,
    seen: BTreeSet<Cid>,
}

fn prefix(cid: &Cid) -> Option<u64> {
    let digest = cids::digest(cid)?;
    digest.first_chunk().map(|first| u64::from_be_bytes(*first))
}

impl StripeIndex {
    fn get(&self, store: &BlockStore, piece: &Cid) -> Option<(Cid, Stripe)> {
        let cid = *self.found.lock().stripes.get(&prefix(piece)?)?;
        read(store, cid).filter(|(_, stripe)| stripe.pieces().any(|(_, cid)| cid == *piece))
    }

    /// Scans for new descriptors, which every node stores. Blocking; concurrent callers share one scan.
    fn search(&self, store: &BlockStore) -> Result<(), BlockError> {
        let mut searched = self.searched.lock();
        if searched.is_some_and(|at| at.elapsed() < SEARCH_EVERY) {
            return Ok(());
        }
        let mut after = None;
        loop {
            let mut names = store.names(after, NAMES)?;
            after = names.last().copied();
            if after.is_none() {
                *searched = Some(Instant::now());
                return Ok(());
            }
            names.retain(|cid| cid.codec() == cids::DAG_CBOR && !self.found.lock().seen.contains(cid));
            let stripes: Vec<_> = names.iter().filter_map(|cid| read(store, *cid)).collect();
            let mut found = self.found.lock();
            found.seen.extend(names);
            for (cid, stripe) in stripes {
                let pieces = stripe.pieces().filter_map(|(_, piece)| prefix(&piece));
                found.stripes.extend(pieces.map(|piece| (piece, cid)));
            }
        }
    }
}

fn read(store: &BlockStore, cid: Cid) -> Option<(Cid, Stripe)> {
    let bytes = store.read_local(&cid).ok()?;
    Stripe::decode(&cid, &bytes).map(|stripe| (cid, stripe))
}

/// Reconstructs a block from its stripe. Blocks the calling thread, so that it needs no other pool thread.
pub(super) async fn fetch(replication: &Replication, wanted: Cid) -> Option<Bytes> {
    let store = &replication.consensus.peer_options.as_ref()?.store;
    let known: Vec<Cid> = {
        let epoch = replication.epoch();
        epoch.classes.stripes_of(&wanted).map(|(cid, ..)| *cid).collect()
    };
    for cid in known {
        let Some(stripe) = read(store, cid) else { continue };
        let pieces = others_of(replication, store, &stripe, &wanted).await;
        if let Some(bytes) = restore(&stripe, &wanted, &pieces) {
            return Some(bytes);
        }
    }
    if replication.stripes.get(store, &wanted).is_none() {
        replication.stripes.search(store).ok()?;
    }
    let stripe = replication.stripes.get(store, &wanted)?;
    let pieces = others_of(replication, store, &stripe, &wanted).await;
    restore(&stripe, &wanted, &pieces)
}

/// Collects enough shards to decode: locally, then from their owners, then from any peer.
async fn others_of(
    replication: &Replication,
    store: &BlockStore,
    (cid, stripe): &(Cid, Stripe),
    wanted: &Cid,
) -> Vec<(usize, Bytes)> {
    let mut missing: BTreeMap<Cid, usize> = BTreeMap::new();
    let mut pieces: Vec<(usize, Bytes)> = Vec::new();
    for (number, piece) in stripe.pieces().filter(|(_, piece)| piece != wanted) {
        match store.read_local(&piece) {
            Ok(bytes) => pieces.push((number, bytes)),
            Err(_) => drop(missing.insert(piece, number)),
        }
    }
    let holders = replication.epoch().placement.holders(cid, stripe.scheme);
    let mut asked: BTreeMap<NodeId, Vec<Cid>> = BTreeMap::new();
    for (piece, number) in &missing {
        if let Some(node) = holders.get(*number).filter(|node| **node != replication.consensus.node) {
            asked.entry(node.clone()).or_default().push(*piece);
        }
    }
    for round in 0..2 {
        if pieces.len() >= stripe.needed() {
            break;
        }
        if round > 0 {
            let rest: Vec<Cid> = missing.keys().copied().collect();
            asked = others(replication).into_iter().map(|node| (node, rest.clone())).collect();
        }
        let asking = asked.iter().map(|(node, names)| get(replication, node, names.clone()));
        for (cid, bytes) in join_all(asking).await.into_iter().flatten() {
            if let Some(number) = missing.remove(&cid) {
                pieces.push((number, bytes));
            }
        }
    }
    pieces
}

/// Decodes one shard. CPU-intensive.
fn restore((cid, stripe): &(Cid, Stripe), wanted: &Cid, pieces: &[(usize, Bytes)]) -> Option<Bytes> {
    match stripe.restore(wanted, pieces) {
        Ok(bytes) => {
            tracing::info!(block = %wanted, stripe = %cid, "rebuilt a block from its stripe");
            Some(bytes)
        }
        Err(error) => {
            tracing::warn!(block = %wanted, stripe = %cid, %error, "cannot rebuild a block now");
            None
        }
    }
}

/// Fetches and verifies blocks from a peer.
async fn get(replication: &Replication, node: &NodeId, mut names: Vec<Cid>) -> Vec<(Cid, Bytes)> {
    let Some(mesh) = replication.consensus.link.get() else {
        return Vec::new();
    };
    let mut had = Vec::new();
    while !names.is_empty() {
        let Ok(Reply::Blocks(blocks)) =
            mesh.request(node, &Request::Get(names.clone()), REQUEST_TIMEOUT).await
        else {
            break;
        };
        let came: BTreeSet<Cid> = blocks.iter().map(|(cid, _)| *cid).collect();
        if came.is_empty() {
            break;
        }
        names.retain(|cid| !came.contains(cid));
        had.extend(blocks.into_iter().filter(|(cid, bytes)| cids::verify(cid, bytes)));
    }
    had
}

/// Rebuilds this node's missing shards. Returns the numbers of successes and failures.
pub(super) async fn rebuild(
    replication: &Replication,
    store: &BlockStore,
    bytes_per_second: u64,
) -> io::Result<(u64, u64)> {
    let epoch = replication.epoch();
    let (begun, mut bytes, mut made, mut failed) = (Instant::now(), 0, 0, 0);
    for some in epoch.classes.stripes().chunks(SOME) {
        let (reading, names) = (store.clone(), some.iter().map(|(cid, _)| *cid).collect::<Vec<_>>());
        let stripes =
            blocking(move || names.into_iter().filter_map(|cid| read(&reading, cid)).collect::<Vec<_>>());
        for described in stripes.await {
            let (cid, stripe) = &described;
            let holders = epoch.placement.holders(cid, stripe.scheme);
            for (number, piece) in stripe.pieces() {
                if holders.get(number) != Some(&replication.consensus.node) || store.contains(&piece) {
                    continue;
                }
                replication.progress.found(1);
                let (pieces, of) =
                    (others_of(replication, store, &described, &piece).await, described.clone());
                let restored = blocking(move || restore(&of, &piece, &pieces)).await;
                let size = restored.as_ref().map_or(0, |restored| restored.len() as u64);
                replication.progress.asked(1, u64::from(restored.is_some()), size);
                let Some(restored) = restored else {
                    failed += 1;
                    continue;
                };
                let keeping = store.clone();
                let kept = blocking(move || keep(keeping.local_writer(), vec![(piece, restored)])).await;
                kept.map_err(io::Error::other)?;
                made += 1;
                // The source shards count towards the rate limit.
                bytes += size * stripe.needed() as u64;
                let due = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
                tokio::time::sleep_until(begun + due).await;
            }
        }
    }
    Ok((made, failed))
}
