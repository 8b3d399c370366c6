//! Exporting: a DAG as a CAR, for somebody who may read it.

use super::car::{CarPieces, Scope};
use super::{BlockBody, IpfsError, PublishedBlocks, Walked};
use crate::IpfsService;
use std::collections::HashSet;
use stead_block::{BlockError, Pin, extents};
use stead_event::Cid;
use stead_objects::ObjectError;
use stead_runtime::blocking;

impl IpfsService {
    /// The whole DAG below a CID as a CAR. The caller has checked who asks: a CID says nothing of whose it is.
    pub async fn export(&self, cid: Cid, only_public: bool) -> Result<BlockBody, ObjectError> {
        let context = self.context().read_only().clone();
        let blocks = match (only_public, context.published()) {
            (false, _) => PublishedBlocks::all(context.clone(), HashSet::new()),
            (true, Some(index)) => PublishedBlocks::new(context.clone(), index.clone()),
            (true, None) => return Err(IpfsError::Missing(Box::new(cid)).into()),
        };
        blocks.wait_for_policy().await?;
        self.export_from(blocks, cid).await
    }

    /// Exports a DAG whether or not it is public, and fails on reaching a block in `denied` (version 1 CIDs).
    pub async fn export_except(&self, cid: Cid, denied: HashSet<Cid>) -> Result<BlockBody, ObjectError> {
        let blocks = PublishedBlocks::all(self.context().read_only().clone(), denied);
        self.export_from(blocks, cid).await
    }

    async fn export_from(&self, blocks: PublishedBlocks, cid: Cid) -> Result<BlockBody, ObjectError> {
        let context = self.context().read_only().clone();
        let (cid, pins) = as_unixfs(&blocks, cid).await?;
        let found = match blocks.walk(cid, &[]).await? {
            Walked::Found(found) => found,
            Walked::Absent | Walked::NoEntry(_) => return Err(IpfsError::Missing(Box::new(cid)).into()),
        };
        let pieces = CarPieces::new(blocks, &found, Scope::All, false).inspect(move |_| {
            // The stream owns the pins until it ends.
            let _pins = &pins;
        });
        BlockBody::stream(Box::new(pieces), None, &context).await
    }
}

/// Converts a file that is stored as extents, which IPFS clients cannot read. Other DAGs stay as they are. GC removes the
/// new blocks once the pins are dropped.
async fn as_unixfs(blocks: &PublishedBlocks, root: Cid) -> Result<(Cid, Vec<Pin>), ObjectError> {
    let node = match extents::is_tree(&root) && !blocks.is_public_only() {
        true => blocks.get(&root).await?,
        false => None,
    };
    let Some(size) = node.and_then(|node| extents::file_size(&root, &node)) else {
        return Ok((root, Vec::new()));
    };
    let blocks = blocks.clone();
    blocking(move || {
        let (store, mut pins) = (blocks.store(), Vec::new());
        pins.push(store.pin(&[root]));
        let read = |cid: &Cid| match blocks.is_denied(cid) {
            true => Err(BlockError::NotFound(*cid)),
            false => store.read(cid),
        };
        let file = extents::flatten(read, root, size, |block| {
            if !store.has_space_for(block.bytes.len() as u64) {
                return Err(ObjectError::Full);
            }
            pins.push(store.append_unsynced(&[(block.cid, block.bytes)])?);
            Ok(())
        })?;
        Ok((file.cid, pins))
    })
    .await
}
