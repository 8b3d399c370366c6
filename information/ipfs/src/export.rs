//! Exporting: a DAG as a CAR, for somebody who may read it.

use super::car::{CarPieces, Scope};
use super::{BlockBody, IpfsError, PublishedBlocks, Walked};
use crate::IpfsService;
use std::collections::HashSet;
use stead_event::Cid;
use stead_objects::ObjectError;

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
        let found = match blocks.walk(cid, &[]).await? {
            Walked::Found(found) => found,
            Walked::Absent | Walked::NoEntry(_) => return Err(IpfsError::Missing(Box::new(cid)).into()),
        };
        let pieces = CarPieces::new(blocks, &found, Scope::All, false);
        BlockBody::stream(Box::new(pieces), None, &context).await
    }
}
