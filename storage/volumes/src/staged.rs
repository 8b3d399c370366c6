//! Prepares changes to volumes as events, which the scheduler commits in one append with an app's own.
//!
//! The calling module authorizes its user. If a volume changes meanwhile, the append fails with a conflict.

use crate::admin::{check_size, replace};
use crate::attach::require_detached;
use crate::overlay::{Extent, Overlay};
use crate::service::{Current, Volumes, block_failure};
use crate::state::{Created, Image, SnapshotDeleted};
use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_log::Draft;
use stead_module::Failure;
use stead_module::auth::Caller;
use stead_module::state::Transaction;

/// Starts the names of the snapshots for app rollbacks. They are pruned automatically, and are deleted with their volume.
pub const ROLLBACK_SNAPSHOT_PREFIX: &str = "app-revision-";

/// The stored content of a volume that does not exist yet. GC may free it once this value is dropped.
pub struct StagedVolume {
    pub(crate) image: Image,
    _pins: stead_block::Written,
}

impl Current {
    /// Adds a rollback snapshot, and deletes those that are not in `kept`.
    fn rotate_snapshots(
        &self,
        transaction: &mut Transaction,
        new: &str,
        kept: &[String],
    ) -> Result<(), Failure> {
        let mut expired = self.snapshots()?;
        expired.retain(|(name, _)| name.starts_with(ROLLBACK_SNAPSHOT_PREFIX) && !kept.contains(name));
        transaction.expect(&self.name, self.revision);
        self.add_snapshot(transaction, new, false, expired.len())?;
        for (name, _) in expired {
            transaction.append(&self.name, &SnapshotDeleted { name })?;
        }
        Ok(())
    }
}

impl Volumes {
    /// Stores data at offsets.
    pub async fn stage_sparse(
        &self,
        size: u64,
        parts: impl Iterator<Item = Result<(u64, Bytes), Failure>>,
    ) -> Result<StagedVolume, Failure> {
        check_size(size)?;
        let tree = self.tree();
        let mut writer = self.host.context().store.writer();
        let mut root = None;
        for part in parts {
            let ((offset, data), mut overlay) = (part?, Overlay::default());
            overlay.insert(Extent::new(offset..offset + data.len() as u64, Some(data)));
            (root, writer) = tree.clone().merge(root, overlay, writer).await.map_err(block_failure)?;
        }
        let _pins = writer.finish().await.map_err(block_failure)?;
        Ok(StagedVolume { image: Image { size, root }, _pins })
    }

    /// The events that create a staged volume.
    pub async fn stage_creation(
        &self,
        caller: &Caller,
        name: &str,
        staged: &StagedVolume,
    ) -> Result<Vec<Draft>, Failure> {
        self.check_new(name).await?;
        let image = staged.image;
        let mut transaction = self.host.state().transaction(caller);
        transaction.reuse(name, 0, image.root.map(|root| root.cid));
        transaction.append(name, &Created { image, write_back: false, rbd: None })?;
        Ok(transaction.into_events().await?)
    }

    /// Moves the recent writes of volumes into their images. Returns those that exist and support snapshots.
    pub fn sync_for_snapshots<'a>(
        self: &'a Arc<Self>,
        names: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<BTreeSet<String>, Failure>> {
        Box::pin(async move {
            self.host.context().caught_up().await?;
            let usable = self
                .list()?
                .into_iter()
                .filter(|(name, volume)| names.contains(name) && volume.rbd.is_none());
            let usable = BTreeSet::from_iter(usable.map(|(name, _)| name));
            try_join_all(Vec::from_iter(usable.iter().map(|name| self.sync(name)))).await?;
            Ok(usable)
        })
    }

    /// The events that take the rollback snapshot `new`, delete those that are not `kept`, and then restore one.
    pub async fn stage_snapshot(
        &self,
        name: &str,
        new: &str,
        kept: &[String],
        restore: Option<&str>,
    ) -> Result<Vec<Draft>, Failure> {
        let current = self.current(name).await?;
        let mut transaction = self.host.state().transaction(&self.system);
        let restored = restore.map(|snapshot| current.image(Some(snapshot))).transpose()?;
        current.rotate_snapshots(&mut transaction, new, kept)?;
        if let Some(image) = restored {
            require_detached(&current)?;
            replace(&current, &mut transaction, image)?;
        }
        drop(current);
        Ok(transaction.into_events().await?)
    }

    /// Fails unless a snapshot exists.
    pub async fn require_snapshot(&self, name: &str, snapshot: &str) -> Result<(), Failure> {
        self.current(name).await?.image(Some(snapshot)).map(drop)
    }

    /// The names of the volumes that start with a prefix, as this node knows them.
    pub fn names_with_prefix(&self, prefix: &str) -> Result<BTreeSet<String>, Failure> {
        let names = self.list()?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    }
}
