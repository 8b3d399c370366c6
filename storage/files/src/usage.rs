//! The size and free space that file protocols report.

use crate::{ErrorKind, Node, Result, Share, Usage};
use stead_objects::Quota;
use stead_objects::folder_quota;
use stead_view::names::{folder_counts, quotas_above};

impl Share {
    /// The size of the innermost folder with a quota above a node, or of the bucket, and the least space that any limit leaves.
    pub async fn usage_at(&self, node: Node) -> Result<Usage> {
        let tree = self.tree(0).await?;
        tree.authorize_browse("")?;
        let bucket = &self.bucket;
        // Snapshots, and files that are deleted but still open, report the same as the root.
        let is_current = node.at == 0 && node != Node::ROOT && node != Node::SNAPSHOTS;
        let entry = if is_current {
            match tree.inode(node.inode) {
                Err(error) if error.kind == ErrorKind::Stale => None,
                found => Some(found?),
            }
        } else {
            None
        };
        let key = match entry {
            Some(entry) if tree.authorize_stat(&entry).is_ok() => entry.key,
            // Windows and macOS ask only about the root, where a member expects the space of the home.
            _ => {
                let mut folders = self.caller.identity.folders().iter();
                let home = folders.find(|folder| folder.share.is_none() && folder.bucket == *bucket);
                home.map(|home| home.prefix.clone()).unwrap_or_default()
            }
        };

        let mut limits = vec![("", self.files.objects.quota(bucket)?, tree.names.counts(bucket)?)];
        for folder in quotas_above(&tree.names, bucket, &key)? {
            let quota = folder_quota(&tree.names, bucket, folder)?;
            limits.push((folder, quota, folder_counts(&tree.names, bucket, folder)?));
        }
        let space = &self.files.host.context().space;
        let mut usage = Usage {
            bytes: 0,
            free_bytes: space.free().unwrap_or(0).saturating_sub(space.reserve()),
            files: 0,
            free_files: u32::MAX.into(),
        };
        for (prefix, quota, counts) in limits {
            usage.bytes = Quota::used_bytes(&counts);
            usage.files = counts.objects;
            if let Some(limit) = quota.bytes {
                usage.bytes += tree.names.upload_bytes(bucket, prefix)?;
                usage.free_bytes = usage.free_bytes.min(limit.saturating_sub(usage.bytes));
            }
            if let Some(limit) = quota.objects {
                usage.free_files = usage.free_files.min(limit.saturating_sub(usage.files));
            }
        }
        Ok(usage)
    }
}
