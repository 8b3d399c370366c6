//! Makes a bucket equal to a snapshot. Besides the keys, that covers the root folder's attributes and all hard links.

use super::api::RestoreAction;
use super::scope::Scope;
use super::{Job, Mode, Phase, Restore};
use crate::compare::{Kind, SnapshotChange, SnapshotDiff};
use crate::service::{Result, Snapshots};
use stead_module::Failure;
use stead_module::auth::{Caller, Permission};
use stead_view::ListQuery;

/// Starts the cursor of a restore that has only hard links left to join.
const LINKS_CURSOR: &str = "\0links/";

impl Snapshots {
    /// Restores one part of a snapshot into `target`, and returns the changes that it undid.
    pub async fn restore(
        &self,
        caller: &Caller,
        (bucket, name): (&str, &str),
        target: &str,
        after: Option<String>,
    ) -> Result<SnapshotDiff> {
        let context = self.host.context();
        context.check_caller(&caller.identity)?;
        Permission::ManageSnapshots.require(&caller.identity)?;

        let position = self.find(bucket, name)?.position;
        let source = self.share(caller, bucket)?;
        let destination = self.share(caller, target)?;
        self.objects().list_at(&caller.identity, bucket, &ListQuery::default(), position)?;
        self.objects().list(&caller.identity, target, &ListQuery::default())?;

        // The root folder of a clone protects its files from the first page on.
        if after.is_none() && context.views.names()?.counts(target)?.objects == 0 {
            source.restore_root(position, &destination).await.map_err(Failure::from)?;
        }

        let links_after = after.as_ref().and_then(|cursor| cursor.strip_prefix(LINKS_CURSOR)?.parse().ok());
        let mut page = SnapshotDiff::default();
        if links_after.is_none() {
            let label = format!("restore {:?}", (bucket, position, target));
            let job = match &after {
                Some(cursor) => Job::unseal(context, &label, cursor)?,
                None => Job::new(Scope::whole_bucket(), position, context.views.names()?.position()?),
            };

            let mut restore = Restore::new(self, caller, (bucket, target), Mode::Snapshot(name), job);
            Box::pin(restore.run()).await?;
            page = restore.into_diff(&label)?;
        }

        if page.next.is_none() {
            source.restore_root(position, &destination).await.map_err(Failure::from)?;
            let last = source.restore_links(position, &destination, links_after.unwrap_or(0)).await;
            page.next = last.map_err(Failure::from)?.map(|inode| format!("{LINKS_CURSOR}{inode}"));
        }
        Ok(page)
    }
}

impl Restore<'_> {
    fn into_diff(self, label: &str) -> Result<SnapshotDiff> {
        let next =
            (self.job.phase != Phase::Done).then(|| self.job.seal(self.context(), label)).transpose()?;
        let mut diff = SnapshotDiff { next, unreadable: self.unreadable, ..SnapshotDiff::default() };

        for change in self.changes {
            let undone = match change.action {
                RestoreAction::Restore | RestoreAction::Rename => Kind::Deleted,
                RestoreAction::Revert => Kind::Modified,
                RestoreAction::Trash => Kind::Added,
                RestoreAction::Keep | RestoreAction::Fail => continue,
            };
            if change.closed {
                diff.closed.push(change.key.clone());
            }
            diff.changes.extend(change.from.map(|key| SnapshotChange { key, change: Kind::Added }));
            diff.changes.push(SnapshotChange { key: change.key, change: undone });
        }
        Ok(diff)
    }
}
