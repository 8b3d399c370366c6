//! Copies the data blocks of trees to the stores where they belong.

use crate::placement::{Placement, locate};
use crate::state::{Digest, LOCAL, PACKS_SUBJECT};
use crate::upload::{PACK_BLOCKS, Upload};
use crate::worker::Worker;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;
use stead_block::extents::is_tree;
use stead_block::{Block, BlockError, BlockWriter, ipld};
use stead_event::{Cid, cids};
use stead_module::state::{Position, StateError};
use stead_objects::stores::DataUpload;
use stead_runtime::blocking;
use tokio::time::Instant;

/// Larger blocks are read and encoded off the async threads.
const SMALL_BYTES: u64 = 64 << 10;

/// The destination of a tree's data.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Target {
    Store(u64),
    /// Anywhere but in draining stores. A partial tree may lack nodes.
    Anywhere {
        partial: bool,
    },
}

pub struct Transfer<'a> {
    worker: &'a Worker,
    placement: &'a Placement,
    /// The placement revision that new packs expect.
    pub revision: Position,
    uploads: BTreeMap<u64, Upload>,
    local: Option<BlockWriter>,
    /// Blocks that were copied after the placement was read.
    copied: HashSet<(u64, Digest)>,
    /// The extent nodes of complete trees. The versions of a file share most of them.
    finished: HashSet<(Target, Digest)>,
    pub bytes: u64,
    /// When the rate limit allows the next block.
    due: Instant,
    bytes_per_second: f64,
}

/// Whether a store failed a request.
pub fn is_outage(error: &StateError) -> bool {
    matches!(error, StateError::Block(error) if error.is_unavailable())
}

impl<'a> Transfer<'a> {
    pub fn new(worker: &'a Worker, placement: &'a Placement) -> Self {
        let settings = worker.host.settings::<crate::Settings>().unwrap_or_default();
        Self {
            worker,
            placement,
            revision: placement.revision,
            uploads: BTreeMap::new(),
            local: None,
            copied: HashSet::new(),
            finished: HashSet::new(),
            bytes: 0,
            due: Instant::now(),
            bytes_per_second: (settings.mib_per_second << 20) as f64,
        }
    }

    /// Copies what the target lacks. Returns false if a block is lost or damaged everywhere.
    pub async fn copy_tree(&mut self, root: Cid, target: Target) -> Result<bool, StateError> {
        let (mut pending, mut visited, mut complete) = (vec![root], HashSet::new(), true);
        while let Some(cid) = pending.pop() {
            tokio::task::consume_budget().await;
            let result = match (ipld::inline(&cid), cids::digest(&cid)) {
                (Some(bytes), _) => ipld::links(&cid, &bytes).map_err(StateError::from),
                (_, Some(digest)) if cid.codec() == cids::RAW => {
                    self.copy_block(cid, digest, target).await.map(|()| Vec::new())
                }
                (_, Some(digest)) if is_tree(&cid) && self.finished.contains(&(target, digest)) => continue,
                (_, Some(_)) if visited.insert(cid) => {
                    self.links(cid, target).await.map_err(StateError::from)
                }
                _ => continue,
            };
            match result {
                Ok(links) => pending.extend(links.into_iter().rev()),
                Err(StateError::Block(error))
                    if matches!(
                        *error,
                        BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::NotAFile { .. }
                    ) =>
                {
                    tracing::warn!(%error, "cannot move a block");
                    complete = false;
                }
                Err(error) => return Err(error),
            }
        }
        if complete {
            let nodes = visited.iter().filter(|cid| is_tree(cid)).filter_map(cids::digest);
            self.finished.extend(nodes.map(|digest| (target, digest)));
        }
        Ok(complete)
    }

    async fn links(&self, cid: Cid, target: Target) -> Result<Vec<Cid>, BlockError> {
        let store = &self.worker.host.context().store;
        if matches!(target, Target::Anywhere { partial: true }) && !store.contains(&cid) {
            return Ok(Vec::new());
        }
        ipld::links(&cid, &self.read(cid).await?.bytes)
    }

    async fn read(&self, cid: Cid) -> Result<Block, BlockError> {
        let store = &self.worker.host.context().store;
        let local = match store.size_of(&cid) {
            Some(size) if size > SMALL_BYTES => {
                let store = store.clone();
                blocking(move || store.read_local(&cid)).await
            }
            _ => store.read_local(&cid),
        };
        Ok(Block { cid, bytes: store.or_fetch(&cid, local).await? })
    }

    async fn copy_block(&mut self, cid: Cid, digest: Digest, target: Target) -> Result<(), StateError> {
        // The object may be newer than the placement, whose index would then lack its only copy.
        let copies = locate(&self.worker.catalog.tables()?, &digest)?;
        let is_in = |wanted: &dyn Fn(u64) -> bool| {
            copies.iter().any(|(store, place)| wanted(*store) && !place.damaged)
        };
        let is_staying = |store| self.placement.stores.get(&store).is_some_and(|store| !store.row.draining);
        let store = match target {
            // A block that no store has is on the members. Any other is written again, even if this node has it: that
            // restores its replicas, and protects it from GC runs that still regard it as moved.
            Target::Store(LOCAL) | Target::Anywhere { .. } if copies.is_empty() => return Ok(()),
            Target::Store(store) if is_in(&|other| other == store) => return Ok(()),
            Target::Anywhere { .. } if is_in(&is_staying) => return Ok(()),
            Target::Anywhere { .. } => LOCAL,
            Target::Store(store) => store,
        };
        // Reads never load the empty block.
        if cid == cids::raw(&[]) || self.copied.contains(&(store, digest)) {
            return Ok(());
        }
        if let Some(target) = self.placement.stores.get(&store) {
            target.check_writable()?;
        }
        let block = self.read(cid).await?;
        self.write(store, block).await?;
        self.copied.insert((store, digest));
        Ok(())
    }

    /// Writes a block to a store, within the rate limit.
    pub async fn write(&mut self, store: u64, block: Block) -> Result<(), StateError> {
        let size = block.bytes.len() as u64;
        self.bytes += size;
        self.due += Duration::from_secs_f64(size as f64 / self.bytes_per_second);
        if self.due > Instant::now() + Duration::from_millis(10) {
            tokio::time::sleep_until(self.due).await;
        }
        let Some(target) = self.placement.stores.get(&store) else {
            let writer = self.local.get_or_insert_with(|| self.worker.host.context().store.writer());
            return Ok(writer.write(block).await?);
        };
        let new = || self.worker.catalog.start_upload(target.clone(), true);
        let mut upload = self.uploads.remove(&store).unwrap_or_else(new);
        upload.ready().await?;
        if size > SMALL_BYTES {
            upload = blocking(move || upload.write(&block).map(|()| upload)).await?;
        } else {
            upload.write(&block)?;
        }
        if upload.blocks >= PACK_BLOCKS {
            self.record(&mut upload).await?;
        }
        self.uploads.insert(store, upload);
        Ok(())
    }

    /// Makes every copy durable, and records it in the log. If a store fails, the others are still flushed.
    pub async fn flush(&mut self) -> Result<(), StateError> {
        let mut result = Ok(());
        for mut upload in std::mem::take(&mut self.uploads).into_values() {
            match self.record(&mut upload).await {
                Err(error) if is_outage(&error) => result = Err(error),
                other => other?,
            }
        }
        if let Some(writer) = self.local.take() {
            drop(writer.finish().await?);
        }
        result
    }

    async fn record(&self, upload: &mut Upload) -> Result<(), StateError> {
        let added = upload.flush().await?;
        if added.packs.is_empty() {
            return Ok(());
        }
        let mut transaction = self.worker.fenced(self.revision);
        upload.expected().iter().for_each(|(subject, revision)| transaction.expect(subject, *revision));
        transaction.append(PACKS_SUBJECT, &added)?;
        transaction.commit().await.map(drop)
    }
}
