//! The async [`Store`] interface of the block store.

use super::BlockStore;
use crate::key::Key;
use crate::{Block, BlockError, Stat, Store};
use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;
use stead_event::Cid;
use stead_runtime::blocking;

#[async_trait]
impl Store for BlockStore {
    async fn put(&self, blocks: Vec<Block>) -> Result<(), BlockError> {
        let mut writer = self.writer();
        for block in blocks {
            writer.write(block).await?;
        }
        writer.finish().await.map(drop)
    }

    async fn get(&self, cid: &Cid, range: Option<Range<u64>>) -> Result<Bytes, BlockError> {
        let (store, cid) = (self.clone(), *cid);
        blocking(move || {
            let bytes = store.read(&cid)?;
            let Some(range) = range else { return Ok(bytes) };
            let len = bytes.len() as u64;
            if range.start > range.end || range.end > len {
                return Err(BlockError::Range {
                    cid: Box::new(cid),
                    start: range.start,
                    end: range.end,
                    len,
                });
            }
            Ok(bytes.slice(range.start as usize..range.end as usize))
        })
        .await
    }

    async fn has(&self, cid: &Cid) -> Result<bool, BlockError> {
        let (store, cid) = (self.clone(), *cid);
        blocking(move || store.has_local(&cid)).await
    }

    async fn delete(&self, cid: &Cid) -> Result<bool, BlockError> {
        let (store, cid) = (self.clone(), *cid);
        blocking(move || store.0.backend.delete(&Key::of(&cid)?)).await
    }

    async fn list(&self, after: Option<Cid>, max: usize) -> Result<Vec<Cid>, BlockError> {
        let store = self.clone();
        blocking(move || store.names(after, max)).await
    }

    async fn stat(&self) -> Result<Stat, BlockError> {
        let store = self.clone();
        Ok(blocking(move || BlockStore::stat(&store)).await)
    }
}
