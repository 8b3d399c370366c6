//! Looks blocks up in the local index and on peers, and classifies the result.

use super::verify::Verifier;
use crate::replication_policy::BucketPolicy;
use crate::state::{NodeState, Running};
use futures::future::join_all;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{Block, BlockError, BlockStore};
use stead_client::wire::Availability;
use stead_cluster::{BlockPlacement, MAX_COPIES, RaftLog, ReplicationPolicy, StoppedNode};
use stead_event::{Cid, NodeId, cids};
use stead_objects::ObjectError;
use stead_runtime::{Threads, blocking};

/// How long to wait for the views to reach the leader's position.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps a slow backup target from occupying the shared blocking threads.
static BACKUP_READS: Threads = Threads::new(2);

/// The places that one reference check can query.
pub(super) struct Locator {
    pub store: BlockStore,
    /// The backup from which lost blocks are fetched.
    pub backup: Option<BlockStore>,
    /// The number of blocks that the backup has supplied.
    pub fetched_blocks: u64,
    /// Their total size.
    pub fetched_bytes: u64,
    /// Replaces the lookups with reads on the members that remain after a removal.
    pub verifier: Option<Verifier>,
    /// Whether peers must read the blocks that this node lacks, instead of looking them up.
    pub reads_on_peers: bool,
    own: NodeId,
    /// `None` on a stopped directory.
    raft: Option<Arc<RaftLog>>,
    /// `None` on a single node.
    placement: Option<BlockPlacement>,
    /// Data nodes to query. A peer is dropped after its first failure.
    peers: Vec<NodeId>,
    asleep: Vec<NodeId>,
    wal_blocks: HashSet<Cid>,
    /// Whether a block that is not found is lost: every data node replied, and the views are current.
    conclusive: bool,
    /// Whether the placement of data blocks is known. It depends on tree blocks, which a stopped member may lack.
    leaves_placed: bool,
}

impl Locator {
    pub async fn new(node: &NodeState) -> Result<Self, ObjectError> {
        let mut locator = Self {
            verifier: None,
            reads_on_peers: false,
            fetched_blocks: 0,
            fetched_bytes: 0,
            store: node.read.store.clone(),
            own: node.read.node.clone(),
            raft: None,
            backup: None,
            placement: None,
            peers: Vec::new(),
            asleep: Vec::new(),
            wal_blocks: HashSet::new(),
            conclusive: true,
            leaves_placed: true,
        };
        match &node.running {
            Some(running) => locator.find_peers(running).await,
            None => locator.read_raft_directory(node).await?,
        }
        Ok(locator)
    }

    async fn find_peers(&mut self, running: &Running) {
        self.raft = Some(running.raft.clone());
        self.placement = running.raft.block_placement();
        if self.placement.is_none() {
            return;
        }
        // Stale views may still list objects whose blocks the peers have collected.
        let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, running.write.caught_up()).await;
        self.conclusive = matches!(caught_up, Ok(Ok(())));
        for member in running.raft.nodes().await {
            if member.witness || member.node == self.own {
                continue;
            }
            if member.up.unwrap_or(!member.asleep) {
                self.peers.push(member.node);
            } else {
                self.conclusive = false;
                self.asleep.extend(member.asleep.then_some(member.node));
            }
        }
    }

    async fn read_raft_directory(&mut self, node: &NodeState) -> Result<(), ObjectError> {
        let (dir, read) = (node.data.join("raft"), node.read.clone());
        let (stopped, leaves_placed) = blocking(move || {
            let mut placed = true;
            let policy = BucketPolicy::new(read.views.clone(), read.store.clone());
            let classes =
                || ReplicationPolicy::classes(&policy).inspect_err(|_| placed = false).unwrap_or_default();
            (StoppedNode::read(&dir, &read.node, read.views.applied(), classes), placed)
        })
        .await;
        let is_single = matches!(crate::members::read(&node.data), Ok(None));
        match stopped {
            Ok(stopped) => (self.placement, self.wal_blocks) = (stopped.placement, stopped.wal_blocks),
            // A single node needs no placement, so its packs can still be checked.
            Err(error) if is_single => tracing::warn!(%error, "cannot read the write-ahead log"),
            Err(error) => {
                return Err(ObjectError::Internal(format!("cannot read the membership: {error}")));
            }
        }
        self.leaves_placed = leaves_placed;
        self.conclusive = self.placement.is_none();
        Ok(())
    }

    pub fn is_conclusive(&self) -> bool {
        self.conclusive
    }

    pub fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    pub fn is_running_alone(&self) -> bool {
        self.raft.is_some() && self.placement.is_none()
    }

    /// Counts the nodes that store each block. A lost block that the backup supplies counts as one replica.
    pub async fn count(&mut self, cids: &[Cid]) -> Result<Vec<usize>, BlockError> {
        if self.verifier.is_some() {
            return self.count_verified(cids).await;
        }

        let mut counts = self.count_replicas(cids).await?;
        // Blocks on an offline node are not lost, and could be too many for the other nodes.
        let has_losses = self.conclusive && counts.contains(&0);
        let Some(backup) = self.backup.clone().filter(|_| has_losses) else {
            return Ok(counts);
        };
        let mut writer = self.store.writer();
        // The walk lists the leaves of a file from last to first, but a backup reads ahead.
        for index in (0..cids.len()).rev() {
            if counts[index] > 0 {
                continue;
            }
            if let Some(block) = read_backup(backup.clone(), cids[index]).await? {
                self.fetched_blocks += 1;
                self.fetched_bytes += block.bytes.len() as u64;
                writer.write(block).await?;
                counts[index] = 1;
            }
        }
        // The blocks are already referenced, so they need no pin afterwards.
        writer.finish().await?;
        Ok(counts)
    }

    async fn count_verified(&mut self, cids: &[Cid]) -> Result<Vec<usize>, BlockError> {
        let store = self.store.clone();
        let batch = cids.to_vec();
        let external: Vec<Option<_>> = blocking(move || {
            batch.iter().map(|cid| store.external_size(cid)).collect::<Result<_, BlockError>>()
        })
        .await?;

        // An external store does not depend on any member.
        let mut counts = vec![usize::from(MAX_COPIES); cids.len()];
        let indices = Vec::from_iter((0..cids.len()).filter(|index| external[*index].is_none()));
        let on_members = Vec::from_iter(indices.iter().map(|index| cids[*index]));

        if let Some(verifier) = &mut self.verifier {
            for (index, found) in indices.into_iter().zip(verifier.count(&on_members).await) {
                counts[index] = found;
            }
        }
        Ok(counts)
    }

    async fn count_replicas(&mut self, cids: &[Cid]) -> Result<Vec<usize>, BlockError> {
        let (store, batch) = (self.store.clone(), cids.to_vec());
        let (local, external) = blocking(move || {
            let external: Result<Vec<_>, _> = batch.iter().map(|cid| store.external_size(cid)).collect();
            Ok::<_, BlockError>((store.has_each(&batch)?, external?))
        })
        .await?;
        let mut counts: Vec<usize> = (cids.iter().zip(local).zip(external))
            .map(|((cid, found), external)| match external {
                // An external store provides its own redundancy.
                Some(_) => MAX_COPIES.into(),
                None => usize::from(found || self.wal_blocks.contains(cid)),
            })
            .collect();
        let Some(raft) = self.raft.as_ref().filter(|_| !cids.is_empty()) else {
            return Ok(counts);
        };
        let lacking = Vec::from_iter((0..cids.len()).filter(|index| counts[*index] == 0));
        let to_read = if self.reads_on_peers { lacking.as_slice() } else { &[] };
        let replies = join_all(self.peers.iter().map(|peer| ask_peer(raft, peer, cids, to_read))).await;
        for (peer, reply) in std::mem::take(&mut self.peers).into_iter().zip(replies) {
            let Some(found) = reply else {
                self.conclusive = false;
                continue;
            };
            self.peers.push(peer);
            for (count, found) in counts.iter_mut().zip(found) {
                *count += usize::from(found);
            }
        }
        Ok(counts)
    }

    /// Classifies a block that is on `found` nodes and whose policy requires `replicas`.
    pub fn classify(&self, cid: &Cid, found: usize, replicas: usize) -> Availability {
        if found >= replicas {
            return Availability::Intact;
        }
        match &self.verifier {
            Some(verifier) if found == 0 && verifier.is_complete() => return Availability::Lost,
            // Only another offline member can have it. A tree block is different: it hides the blocks below it.
            Some(verifier) if found == 0 && verifier.is_unaffected(cid) && cid.codec() == cids::RAW => {
                return Availability::Skipped;
            }
            Some(_) if found == 0 => return Availability::Unverified,
            None if found == 0 && self.conclusive => return Availability::Lost,
            _ => {}
        }

        let owners = self.placement.iter().flat_map(|placement| placement.owners(cid));
        let is_expected = |owner: &NodeId| match self.raft {
            Some(_) if self.verifier.as_ref().is_some_and(|verifier| verifier.is_retired(owner)) => false,
            Some(_) => !self.asleep.contains(owner),
            None => *owner == self.own && (self.leaves_placed || cid.codec() != cids::RAW),
        };
        match (found, owners.filter(is_expected).count()) {
            (0, 0) => Availability::Skipped,
            (0, _) => Availability::Unverified,
            (found, expected) if found < expected => Availability::Degraded,
            _ => Availability::Intact,
        }
    }
}

/// Whether a peer has each block. It also reads those at the indices `to_read`. `None` if it gives no valid reply.
async fn ask_peer(raft: &RaftLog, peer: &NodeId, cids: &[Cid], to_read: &[usize]) -> Option<Vec<bool>> {
    let mut found = raft.peer_has(peer, cids).await?;

    let names = Vec::from_iter(to_read.iter().map(|index| cids[*index]));
    let intact = raft.read_back(peer, &names).await;
    let intact =
        intact.inspect_err(|error| tracing::warn!(%peer, %error, "cannot verify a peer's replicas")).ok()?;
    for (index, is_intact) in to_read.iter().zip(intact) {
        found[*index] = is_intact;
    }
    Some(found)
}

/// Reads a block and verifies its hash. Returns `None` if the backup has no intact copy.
async fn read_backup(backup: BlockStore, cid: Cid) -> Result<Option<Block>, BlockError> {
    let read = move || match backup.read_local(&cid) {
        Ok(bytes) if cids::verify(&cid, &bytes) => Ok(Some(Block { cid, bytes })),
        Err(error) if error.is_unavailable() => Err(error),
        _ => Ok(None),
    };
    BACKUP_READS.run(read).await
}
