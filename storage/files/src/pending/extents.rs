//! Holes, and the switch to extents once every member can read them.

use super::MAX_DIRTY_LEAVES;
use crate::state::{EXTENTS, ExtentsUsed};
use crate::{ErrorKind, Files, Node, Result, Share, Stat};
use stead_module::auth::Caller;
use stead_module::state::StateError;
use stead_objects::{Content, Editor};
use stead_view::ObjectRecord;

impl Share {
    /// Replaces a range with zeros and frees its space, without changing the file's size. Otherwise like [`Self::write`].
    pub async fn punch(&self, node: Node, offset: u64, len: u64) -> Result<(Stat, u64)> {
        if len == 0 {
            return Err(ErrorKind::Invalid.with("a hole must have at least 1 byte"));
        }
        let slot = self.write_slot(node).await?;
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
        Ok(self
            .files
            .objects
            .seek(&download.record, offset, for_data)
            .await?)
    }

    /// An editor that writes whole leaves while any member runs a release without extents.
    pub(super) async fn editor(&self, base: &ObjectRecord) -> Result<Editor> {
        let objects = &self.files.objects;
        let is_supported = || self.files.member_lacking::<ExtentsUsed>().is_none();
        Ok(match self.files.uses_extents(&self.caller)? || is_supported() {
            true => objects.extent_editor(&self.bucket, Some(base)).await?,
            false => objects.editor(&self.bucket, Some(base)).await?,
        })
    }

    pub(super) async fn allow_extents(&self, content: &Content) -> Result<()> {
        if content.has_extents() {
            self.files.allow_extents(&self.bucket, &self.caller).await?;
        }
        Ok(())
    }
}

impl Files {
    /// Call this before committing an extent tree. The first time, it commits the event that keeps older releases out of
    /// the cluster, which fails while a member runs one.
    pub async fn allow_extents(&self, bucket: &str, caller: &Caller) -> std::result::Result<(), StateError> {
        if !self.uses_extents(caller)? {
            let mut transaction = self.host.state().transaction(caller);
            transaction.append(bucket, &ExtentsUsed {})?;
            transaction.commit().await?;
        }
        Ok(())
    }

    fn uses_extents(&self, caller: &Caller) -> std::result::Result<bool, StateError> {
        Ok(self
            .host
            .state()
            .read_local(caller)?
            .get(&EXTENTS, b"")?
            .is_some())
    }
}
