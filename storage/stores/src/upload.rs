//! Packs blocks and sends them to a store.

use crate::state::{Digest, PACKS_SUBJECT, Pack, PacksAdded, epoch_subject, store_subject};
use crate::store::Store;
use std::collections::VecDeque;
use std::sync::Arc;
use stead_block::{Block, BlockError};
use stead_event::body::Envelope;
use stead_event::{Body, Position, Via, cids};
use stead_module::async_trait;
use stead_module::state::EventKind;
use stead_objects::stores::DataUpload;
use stead_remote::{PackBuilder, PackId};
use stead_runtime::{Clock, Rng, TaskKind};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;

const PACK_BYTES: usize = 4 << 20;
/// Keeps the packs of one transaction within its size limit.
pub const PACK_BLOCKS: usize = 2000;
const CONCURRENT_PUTS: usize = 4;

/// The epoch of a pack, which its id starts with.
pub fn epoch_of(id: &PackId) -> u32 {
    u32::from_be_bytes(id.0.as_chunks().0[0])
}

/// The Unix time at which a pack was started, which follows the epoch in its id.
pub fn time_of(id: &PackId) -> u32 {
    u32::from_be_bytes(id.0.as_chunks().0[1])
}

pub struct Upload {
    clock: Clock,
    store: Arc<Store>,
    /// GC leaves the epoch open while this reference exists.
    epoch: Arc<u32>,
    /// Moves data that has another copy: packs are read back, and their buffer does not count against clients.
    is_move: bool,
    open: Option<OpenPack>,
    sending: VecDeque<(Pack, JoinHandle<Result<(), BlockError>>)>,
    stored: Vec<Pack>,
    /// Blocks written since the last [`Self::flush`].
    pub blocks: usize,
}

struct OpenPack {
    builder: PackBuilder,
    blocks: Vec<(Digest, u32)>,
    /// The size at which it is sent.
    limit: usize,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Upload {
    pub fn new(store: Arc<Store>, epoch: Arc<u32>, clock: Clock, is_move: bool) -> Self {
        Self {
            clock,
            store,
            epoch,
            is_move,
            open: None,
            sending: VecDeque::new(),
            stored: Vec::new(),
            blocks: 0,
        }
    }

    /// The revisions that the event of these packs must expect.
    pub fn expected(&self) -> Vec<(String, Position)> {
        vec![(epoch_subject(*self.epoch), 0), (store_subject(self.store.row.id), 0)]
    }

    /// Makes all blocks durable, and returns the packs that were stored since the last call.
    pub async fn flush(&mut self) -> Result<PacksAdded, BlockError> {
        self.send();
        self.wait(0).await?;
        self.blocks = 0;
        Ok(PacksAdded { store: self.store.row.id, packs: std::mem::take(&mut self.stored) })
    }

    fn send(&mut self) {
        let Some(OpenPack { builder, blocks, _permit, .. }) =
            self.open.take().filter(|pack| !pack.blocks.is_empty())
        else {
            return;
        };
        let (id, store, verify) = (builder.id, self.store.clone(), self.is_move);
        let task = self.store.tasks.spawn(TaskKind::Background, "store-upload", async move {
            let _permit = _permit;
            store.put(id, builder.finish(), verify).await
        });
        self.sending.push_back((Pack::new(id, &blocks), task));
    }

    async fn wait(&mut self, limit: usize) -> Result<(), BlockError> {
        while self.sending.len() > limit
            && let Some((pack, task)) = self.sending.pop_front()
        {
            task.await.map_err(|error| self.store.error(error))??;
            self.stored.push(pack);
        }
        Ok(())
    }
}

#[async_trait]
impl DataUpload for Upload {
    async fn ready(&mut self) -> Result<(), BlockError> {
        self.wait(CONCURRENT_PUTS - 1).await?;
        if self.open.is_some() {
            return Ok(());
        }
        // Slow clients can hold all whole packs. The others then send each block at once, and wait only for the store.
        let (limit, _permit) = match self.store.whole_packs.clone().try_acquire_owned() {
            _ if self.is_move => (PACK_BYTES, None),
            Ok(permit) => (PACK_BYTES, Some(permit)),
            Err(_) => (0, self.store.single_blocks.clone().acquire_owned().await.ok()),
        };
        let mut id = PackId(Rng::system().bytes());
        id.0[..4].copy_from_slice(&self.epoch.to_be_bytes());
        id.0[4..8].copy_from_slice(&((self.clock.now_micros() / 1_000_000) as u32).to_be_bytes());
        let builder = PackBuilder::new(&self.store.codec, id, self.store.buffers.take());
        self.open = Some(OpenPack { builder, blocks: Vec::new(), limit, _permit });
        Ok(())
    }

    fn write(&mut self, block: &Block) -> Result<(), BlockError> {
        let digest = cids::digest(&block.cid).ok_or(BlockError::Unsupported(block.cid))?;
        let pack = self.open.as_mut().ok_or_else(|| self.store.error("no buffer was reserved"))?;
        pack.builder.push(&digest, &block.bytes);
        pack.blocks.push((digest, block.bytes.len() as u32));
        self.blocks += 1;
        if pack.builder.size() >= pack.limit || pack.blocks.len() >= PACK_BLOCKS {
            self.send();
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<Body, BlockError> {
        let data = ipld_core::serde::to_ipld(self.flush().await?);
        let envelope = Envelope {
            data: data.map_err(|error| self.store.error(error))?,
            deletes: false,
            expect: self.expected(),
            kind: PacksAdded::KIND.into(),
            subject: PACKS_SUBJECT.into(),
            via: Via { protocol: crate::NAME.into(), ..Via::default() },
        };
        let event = envelope.into_ext(crate::NAME);
        Ok(event.map_err(|error| self.store.error(error))?.into())
    }
}
