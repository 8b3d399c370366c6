//! The answer to `statfs`, which depends on the quotas above a file.

use crate::connection::Message;
use crate::mount::{Mount, Result, is_unsupported};
use bytes::Bytes;
use stead_files::UsageRequest;
use stead_files::wire::{self, Request};
use stead_files::{Node, Usage};

impl Message for UsageRequest {
    fn frames(&self) -> stead_files::Result<Vec<Bytes>> {
        Ok(vec![wire::encode(self)?])
    }
}

impl Mount {
    pub async fn usage_at(&self, node: Node) -> Result<Usage> {
        match self.retrying::<Usage>(&UsageRequest { usage_at: node }).await {
            Err(error) if is_unsupported(&error) => self.call(Request::Usage).await,
            result => result.map_err(|error| self.report(error)),
        }
    }
}
