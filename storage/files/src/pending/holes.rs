//! Punches and finds holes.

use super::MAX_DIRTY_LEAVES;
use crate::{ErrorKind, Node, Result, Share, Stat};

impl Share {
    /// Replaces a range with zeros and frees its space, without changing the file's size. Otherwise like [`Self::write`].
    pub async fn punch(&self, node: Node, offset: u64, len: u64) -> Result<(Stat, u64)> {
        if len == 0 {
            return Err(ErrorKind::Invalid.with("a hole must have at least 1 byte"));
        }
        let slot = self.write_slot(node, true).await?;
        let mut slot = slot.pending.lock().await;
        let (mut pending, mut stat) = self.begin(node, &mut slot, |size| size).await?;
        let verifier = self.files.writes.verifiers.get(node.inode);
        let len = len.min(pending.editor.size().saturating_sub(offset));
        pending.editor.punch(offset, len).await?;
        pending.punched.push((offset, len));
        pending.overlay(&mut stat);
        pending.put_back(&mut slot, MAX_DIRTY_LEAVES).await?;
        Ok((stat, verifier))
    }

    /// `SEEK_DATA` or `SEEK_HOLE`, with `None` for `ENXIO`. Commits the file's pending writes first.
    pub async fn seek(&self, node: Node, offset: u64, for_data: bool) -> Result<Option<u64>> {
        let mut download = self.download(node).await?;
        if self.pending(node).await?.is_some() {
            self.sync(node).await?;
            download = self.download(node).await?;
        }
        Ok(self.files.objects.seek(&download.record, offset, for_data).await?)
    }
}
