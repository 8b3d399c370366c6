//! Repairs existing files by copying their lost blocks from the backup. No event is appended, so a file keeps its
//! version and attributes, and a concurrent write is never overwritten.

use super::content::Content;
use super::{BucketRestore, BucketRestored, MAX_LISTED};
use std::collections::HashSet;
use stead_block::{BlockWriter, ipld};
use stead_event::cids;
use stead_module::resources::Result;
use stead_objects::ObjectError;
use stead_objects::restore::{local_links, remote_links};
use stead_view::ObjectRecord;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Condition {
    Readable,
    /// The backup had all lost blocks.
    Repaired,
    /// The snapshot has this version, but it is damaged there too.
    DamagedInBackup,
    /// The file is unreadable, and the snapshot has another version.
    NotInBackup,
}

impl BucketRestored {
    /// Records the outcome of a repair.
    pub(super) fn add_repair(&mut self, key: &str, size: u64, condition: Condition) {
        match condition {
            Condition::Readable => {}
            Condition::Repaired => {
                self.restored += 1;
                self.bytes += size;
            }
            Condition::DamagedInBackup => self.add_failure(key),
            Condition::NotInBackup => {
                if self.notes.len() < MAX_LISTED {
                    self.notes.push(format!(
                        "{key:?} is unreadable, and the snapshot has another version; delete the file to restore that version"
                    ));
                }
            }
        }
    }
}

impl BucketRestore<'_> {
    /// Reads the `current` version of a file, and stores the blocks that the cluster has lost.
    /// A dry run stops at the first lost block, and only predicts the outcome.
    pub(super) async fn repair(
        &self,
        current: &ObjectRecord,
        saved: &ObjectRecord,
        dry_run: bool,
    ) -> Result<Condition> {
        let context = self.scope.host.context().read_only();
        let is_saved = current.cid == saved.cid;
        let mut writer: Option<BlockWriter> = None;
        let mut stack = Vec::from_iter(current.cid);
        // Reads never load the empty block.
        let mut seen = HashSet::from([cids::raw(&[]).to_bytes()]);
        while let Some(cid) = stack.pop() {
            if !seen.insert(cid.to_bytes()) {
                continue;
            }
            let mut links = local_links(context, cid, dry_run).await?;
            // Asking the peers for a lost block takes seconds, so the backup goes first after one loss.
            let peers_first = writer.is_none();
            if links.is_none() && peers_first {
                links = remote_links(context, cid).await?;
            }
            if links.is_none() && dry_run {
                return Ok(if is_saved { Condition::Repaired } else { Condition::NotInBackup });
            }
            if links.is_none() {
                let block = Content::read(&self.backup, cid).await?;
                if let Some(block) = block {
                    links = Some(ipld::links(&cid, &block.bytes).map_err(ObjectError::from)?);
                    self.restore.count(block.bytes.len() as u64);
                    let writer = writer.get_or_insert_with(|| context.store.writer());
                    writer.write(block).await.map_err(ObjectError::from)?;
                } else if !peers_first {
                    links = remote_links(context, cid).await?;
                }
            }
            match links {
                Some(links) => stack.extend(links.into_iter().rev()),
                None if is_saved => return Ok(Condition::DamagedInBackup),
                None => return Ok(Condition::NotInBackup),
            }
        }
        let Some(writer) = writer else {
            return Ok(Condition::Readable);
        };
        writer.finish().await.map_err(ObjectError::from)?;
        Ok(Condition::Repaired)
    }
}
