//! Creates, compares and clones snapshots. None of these copies data.

use crate::admin::check_name;
use crate::disk::READERS;
use crate::service::{Current, Volumes, block_failure, invalid};
use crate::state::{Created, SNAPSHOTS, Snapshot, SnapshotCreated, SnapshotDeleted, snapshot_key};
use std::ops::Range;
use std::sync::Arc;
use stead_module::auth::Caller;
use stead_module::state::{StateError, Transaction};
use stead_module::{Failure, codes};

/// Per volume.
pub const MAX_SNAPSHOTS: u32 = 1000;
/// Ranges per page of a diff.
pub const DIFF_PAGE: usize = 10_000;

impl Current {
    /// Oldest first.
    pub fn snapshots(&self) -> Result<Vec<(String, Snapshot)>, Failure> {
        let prefix = snapshot_key(&self.name, "");
        let rows = self.tables.scan(&SNAPSHOTS, prefix.as_bytes(), None, usize::MAX)?.into_iter();
        let name = |key: Vec<u8>| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        let mut snapshots: Vec<_> = rows.map(|(key, snapshot)| (name(key), snapshot)).collect();
        snapshots.sort_by_key(|(_, snapshot)| snapshot.position);
        Ok(snapshots)
    }

    /// Adds a snapshot to a transaction that deletes `deleted` others.
    pub fn add_snapshot(
        &self,
        transaction: &mut Transaction,
        name: &str,
        scheduled: bool,
        deleted: usize,
    ) -> Result<(), Failure> {
        self.volume.require_blocks("snapshots")?;
        if self.image(Some(name)).is_ok() {
            let message = format!("snapshot {} already exists", snapshot_key(&self.name, name));
            return Err(Failure::new(codes::CONFLICT, message).next("choose another name"));
        }

        // Scheduled and undo snapshots expire by themselves, and the limit must stop neither a schedule nor a restore.
        let expires = scheduled || name.starts_with(crate::undo::PREFIX);
        if !expires && self.volume.snapshots - deleted as u32 >= MAX_SNAPSHOTS {
            return Err(invalid(format!("the limit of {MAX_SNAPSHOTS} snapshots is reached"))
                .next("delete a snapshot"));
        }
        Ok(transaction.append(&self.name, &SnapshotCreated { name: name.to_owned(), scheduled })?)
    }
}

impl Volumes {
    /// Takes a snapshot with every acknowledged write. The calling module authorizes its user.
    pub async fn snapshot(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        snapshot: &str,
    ) -> Result<(), Failure> {
        check_name(snapshot)?;
        self.sync(name).await?;
        self.change(caller, name, |current, transaction| {
            current.add_snapshot(transaction, snapshot, false, 0)
        })
        .await
    }

    /// Deletes a snapshot. The calling module authorizes its user.
    pub async fn delete_snapshot(&self, caller: &Caller, name: &str, snapshot: &str) -> Result<(), Failure> {
        let change = self.change(caller, name, |current, transaction| {
            current.image(Some(snapshot))?;
            Ok(transaction.append(name, &SnapshotDeleted { name: snapshot.to_owned() })?)
        });
        change.await
    }

    pub(crate) async fn clone_snapshot(
        &self,
        caller: &Caller,
        name: &str,
        snapshot: &str,
        target: &str,
    ) -> Result<(), Failure> {
        loop {
            let transaction = self.prepare_clone(caller, name, Some(snapshot), target).await?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }

    /// The transaction that clones a snapshot, or the volume's last checkpoint. It conflicts with the next checkpoint.
    pub async fn prepare_clone(
        &self,
        caller: &Caller,
        name: &str,
        snapshot: Option<&str>,
        target: &str,
    ) -> Result<Transaction, Failure> {
        self.check_new(target).await?;
        let source = self.current(name).await?;
        let mut transaction = self.host.state().transaction(caller);
        let image = source.image(snapshot)?;
        source.reuse(&mut transaction, image.root);
        transaction.expect(target, 0);
        transaction.append(target, &Created { image, write_back: source.volume.write_back, rbd: None })?;
        Ok(transaction)
    }

    /// One page of the ranges that differ between a snapshot and another one, or the volume.
    pub(crate) async fn diff(
        self: &Arc<Self>,
        name: &str,
        from: &str,
        to: Option<&str>,
        offset: u64,
    ) -> Result<Vec<Range<u64>>, Failure> {
        if to.is_none() {
            self.sync(name).await?;
        }
        let current = self.current(name).await?;
        let tree = self.tree();
        let images = [current.image(Some(from))?, current.image(to)?];
        drop(current);
        let size = images[0].size.max(images[1].size);
        let diff = move || tree.diff(images.map(|image| image.root), offset, DIFF_PAGE);
        let ranges = READERS.run(diff).await.map_err(block_failure)?.into_iter();
        Ok(ranges.map(|range| range.start..range.end.min(size)).collect())
    }
}
