//! Walks the block trees of references. Tree blocks are read; data blocks are only looked up, in batches.

use super::locate::Locator;
use bytes::Bytes;
use std::collections::{BTreeSet, HashMap, HashSet};
use stead_block::stripe::Stripe;
use stead_block::{Block, BlockError, BlockStore, extents, ipld};
use stead_client::wire::Availability::{self, Degraded, Intact, Skipped, Unverified};
use stead_event::{Cid, cids};
use stead_runtime::blocking;
use stead_view::names::Reference;

/// Blocks per lookup request.
const BATCH_BLOCKS: usize = 2048;

/// A queued lookup.
enum Lookup {
    /// One block with this many replicas.
    Replicas(usize),
    /// All shards of a stripe.
    Shards(Stripe),
}

#[derive(Clone, Copy)]
enum Tree {
    Stripes,
    Whole,
    /// Skips the extent nodes that another reference with this stripe list has reached.
    Shared(Option<u64>),
}

pub(super) struct Walker {
    pub locator: Locator,
    /// The result for each reference of the current page.
    states: Vec<Availability>,
    /// Lookups with their index in `states`, and their blocks in the same order.
    lookups: Vec<(usize, Lookup)>,
    blocks: Vec<Cid>,
    /// Missing shards that parity can rebuild. Pins and publications link to them without naming the stripe.
    recoverable: HashSet<u64>,
    /// The first reference of the page to reach each extent node, by the node, replica count and stripe list. The
    /// versions of a file share most of their nodes.
    owners: HashMap<(u64, usize, Option<u64>), usize>,
    /// The references that skipped a subtree, each with that subtree's owner.
    skipped: BTreeSet<(usize, usize)>,
    /// The empty block, which reads never load.
    empty: Cid,
}

impl Walker {
    pub fn new(locator: Locator) -> Self {
        Self {
            locator,
            states: Vec::new(),
            lookups: Vec::new(),
            blocks: Vec::new(),
            recoverable: HashSet::new(),
            owners: HashMap::new(),
            skipped: BTreeSet::new(),
            empty: cids::raw(&[]),
        }
    }

    /// Checks references, each with the replica count of its policy.
    pub async fn check(&mut self, page: &[(Reference, usize)]) -> Result<Vec<Availability>, BlockError> {
        self.states = vec![Intact; page.len()];
        self.owners.clear();
        for (index, entry) in page.iter().enumerate() {
            self.check_reference(index, entry, true).await?;
        }
        self.flush().await?;
        // An owner precedes the references that depend on it. Data loss must be attributed exactly, so it is not inherited.
        let mut exact = None;
        for (index, owner) in std::mem::take(&mut self.skipped) {
            match self.states[owner] {
                _ if exact == Some(index) => {}
                state @ (Intact | Degraded) => self.record(index, state),
                _ => {
                    exact = Some(index);
                    self.check_reference(index, &page[index], false).await?;
                    self.flush().await?;
                }
            }
        }
        Ok(std::mem::take(&mut self.states))
    }

    async fn check_reference(
        &mut self,
        index: usize,
        (reference, replicas): &(Reference, usize),
        may_skip: bool,
    ) -> Result<(), BlockError> {
        if reference.partial {
            // The log does not record which blocks the import contained.
            self.record(index, Skipped);
            return Ok(());
        }
        // Stripes go first, so that the file's walk skips the blocks that they cover.
        let mut seen = HashSet::new();
        if let Some(list) = reference.stripes {
            self.walk(index, list, Tree::Stripes, *replicas, &mut seen).await?;
        }
        let tree = match may_skip {
            true => Tree::Shared(reference.stripes.as_ref().and_then(fingerprint)),
            false => Tree::Whole,
        };
        self.walk(index, reference.root, tree, *replicas, &mut seen).await
    }

    async fn walk(
        &mut self,
        index: usize,
        root: Cid,
        tree: Tree,
        replicas: usize,
        seen: &mut HashSet<u64>,
    ) -> Result<(), BlockError> {
        let is_stripe_list = matches!(tree, Tree::Stripes);
        let mut stack = vec![root];
        while let Some(cid) = stack.pop() {
            if self.blocks.len() >= BATCH_BLOCKS {
                self.flush().await?;
            }
            if let Some(bytes) = ipld::inline(&cid) {
                stack.extend(ipld::links(&cid, &bytes).unwrap_or_default());
                continue;
            }
            if cid == self.empty || !fingerprint(&cid).is_some_and(|id| seen.insert(id)) {
                continue;
            }
            if cid.codec() != cids::RAW {
                let key = match tree {
                    Tree::Shared(stripes) => fingerprint(&cid).map(|id| (id, replicas, stripes)),
                    _ => None,
                };
                if let Some(owner) = key.and_then(|key| self.owners.get(&key)) {
                    self.skipped.insert((index, *owner));
                    continue;
                }
                let bytes = match self.read(cid).await? {
                    Ok(bytes) => bytes,
                    Err(state) => {
                        // Without its stripes, a file is still readable from its data blocks.
                        self.record(index, if is_stripe_list { state.min(Degraded) } else { state });
                        continue;
                    }
                };
                self.owners.extend(key.filter(|_| extents::is_node(&cid, &bytes)).map(|key| (key, index)));
                if is_stripe_list && let Some(stripe) = Stripe::decode(&cid, &bytes) {
                    seen.extend(stripe.data.iter().filter_map(|(shard, _)| fingerprint(shard)));
                    self.blocks.extend(stripe.pieces().map(|(_, shard)| shard));
                    self.lookups.push((index, Lookup::Shards(stripe)));
                } else if let Ok(links) = ipld::links(&cid, &bytes) {
                    stack.extend(links);
                } else {
                    self.record(index, Unverified);
                }
            }
            self.blocks.push(cid);
            self.lookups.push((index, Lookup::Replicas(replicas)));
        }
        Ok(())
    }

    /// Reads a tree block from this node or a peer. The inner error classifies a block that cannot be read.
    async fn read(&mut self, cid: Cid) -> Result<Result<Bytes, Availability>, BlockError> {
        let store = self.locator.store.clone();
        let mut local = match blocking(move || store.read_local(&cid)).await {
            Ok(bytes) => return Ok(Ok(bytes)),
            failed => failed,
        };
        // Look it up first: fetching a block that no peer has takes seconds and wakes sleeping nodes.
        if self.locator.count(&[cid]).await? == [0] {
            return Ok(Err(self.locator.classify(&cid, 0, 1)));
        }
        if self.locator.backup.is_some() {
            // The lookup may have fetched the block.
            let store = self.locator.store.clone();
            local = blocking(move || store.read_local(&cid)).await;
        }
        Ok(self.locator.store.or_fetch(&cid, local).await.map_err(|_| Unverified))
    }

    async fn flush(&mut self) -> Result<(), BlockError> {
        let blocks = std::mem::take(&mut self.blocks);
        let counts = self.locator.count(&blocks).await?;
        let mut results = blocks.into_iter().zip(counts);
        for (index, lookup) in std::mem::take(&mut self.lookups) {
            let state = match lookup {
                Lookup::Replicas(replicas) => results.next().map_or(Unverified, |(cid, found)| {
                    let state = self.locator.classify(&cid, found, replicas);
                    let has_parity = fingerprint(&cid).is_some_and(|id| self.recoverable.contains(&id));
                    if has_parity { state.min(Degraded) } else { state }
                }),
                Lookup::Shards(stripe) => {
                    let shards = results.by_ref().take(stripe.pieces().count()).collect();
                    self.check_stripe(stripe, shards).await
                }
            };
            self.record(index, state);
        }
        Ok(())
    }

    async fn check_stripe(&mut self, stripe: Stripe, shards: Vec<(Cid, usize)>) -> Availability {
        let states: Vec<_> =
            shards.iter().map(|(cid, found)| self.locator.classify(cid, *found, 1)).collect();
        let state = stripe_state(&states, stripe.needed());
        if state != Degraded {
            return state;
        }
        let missing = shards.iter().filter(|(_, found)| *found == 0);
        self.recoverable.extend(missing.filter_map(|(cid, _)| fingerprint(cid)));
        if !self.locator.is_running_alone() {
            return Degraded;
        }
        // A single node has no repair worker, and its reads do not use parity.
        let store = self.locator.store.clone();
        match blocking(move || rebuild(&store, &stripe)).await {
            Ok(()) => Intact,
            Err(error) => {
                tracing::warn!(%error, "cannot rebuild a shard from parity");
                Unverified
            }
        }
    }

    fn record(&mut self, index: usize, state: Availability) {
        self.states[index] = self.states[index].max(state);
    }
}

/// The state of a stripe that any `needed` of its shards can rebuild.
fn stripe_state(shards: &[Availability], needed: usize) -> Availability {
    let worst = shards.iter().copied().max().unwrap_or(Intact);
    let found = shards.iter().filter(|state| **state == Intact).count();
    if found >= needed { worst.min(Degraded) } else { worst }
}

/// Rebuilds the missing shards of a stripe from the local ones. Blocking.
fn rebuild(store: &BlockStore, stripe: &Stripe) -> Result<(), BlockError> {
    let read = |(number, cid): (usize, Cid)| Some((number, store.read_local(&cid).ok()?));
    let shards: Vec<_> = stripe.pieces().filter_map(read).collect();
    let mut writer = store.local_writer();
    for (_, cid) in stripe.pieces().filter(|(_, cid)| !store.contains(cid)) {
        let bytes = stripe.restore(&cid, &shards)?;
        writer.write_blocking(&Block { cid, bytes })?;
    }
    writer.finish_blocking().map(drop)
}

/// A compact set key for a block; `None` for a CID that the store cannot hold.
fn fingerprint(cid: &Cid) -> Option<u64> {
    let codec = u16::try_from(cid.codec()).ok()?;
    Some(u64::from_be_bytes(*cids::digest(cid)?.first_chunk()?) ^ u64::from(codec))
}
