//! Repairs existing files by copying their lost blocks from the backup. No event is appended, so a file keeps its
//! version and attributes, and a concurrent write is never overwritten.

use super::content::Content;
use super::{BucketRestore, BucketRestored, MAX_LISTED};
use std::collections::HashSet;
use stead_block::{BlockError, BlockWriter, ipld};
use stead_event::{Cid, cids};
use stead_module::resources::Result;
use stead_objects::ObjectError;
use stead_runtime::blocking;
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
        let store = &self.scope.host.context().store;
        let is_saved = current.cid == saved.cid;
        let mut writer: Option<BlockWriter> = None;
        let mut stack = Vec::from_iter(current.cid);
        // Reads never load the empty block.
        let mut seen = HashSet::from([cids::raw(&[]).to_bytes()]);
        while let Some(cid) = stack.pop() {
            if !seen.insert(cid.to_bytes()) {
                continue;
            }
            let mut links = self.local_links(cid, dry_run).await?;
            // Asking the peers for a lost block takes seconds, so the backup goes first after one loss.
            let peers_first = writer.is_none();
            if links.is_none() && peers_first {
                links = self.remote_links(cid).await?;
            }
            if links.is_none() && dry_run {
                return Ok(if is_saved {
                    Condition::Repaired
                } else {
                    Condition::NotInBackup
                });
            }
            if links.is_none() {
                let block = Content::read(&self.backup, cid).await?;
                if let Some(block) = block {
                    links = Some(ipld::links(&cid, &block.bytes).map_err(ObjectError::from)?);
                    self.restore.count(block.bytes.len() as u64);
                    let writer = writer.get_or_insert_with(|| store.writer());
                    writer.write(block).await.map_err(ObjectError::from)?;
                } else if !peers_first {
                    links = self.remote_links(cid).await?;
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

    /// Returns the links of a block that is on this node or in an external store.
    async fn local_links(&self, cid: Cid, trust_index: bool) -> Result<Option<Vec<Cid>>> {
        let store = self.scope.host.context().store.clone();
        blocking(move || {
            if let Some(bytes) = ipld::inline(&cid) {
                return links_of(&cid, Ok(bytes));
            }
            // External stores hold only leaves, and downloading them may cost money.
            let is_external = store.external_size(&cid).map_err(ObjectError::from)?.is_some();
            let is_indexed_leaf = trust_index && cid.codec() == cids::RAW && store.contains(&cid);
            if is_external || is_indexed_leaf {
                return Ok(Some(Vec::new()));
            }
            links_of(&cid, store.read_local(&cid))
        })
        .await
    }

    /// Returns the links of a block that peers or parity can supply.
    async fn remote_links(&self, cid: Cid) -> Result<Option<Vec<Cid>>> {
        let store = &self.scope.host.context().store;
        let read = store.or_fetch(&cid, Err(BlockError::NotFound(cid))).await;
        links_of(&cid, read)
    }
}

/// Returns `None` if the read found the block missing or damaged.
fn links_of(cid: &Cid, read: std::result::Result<bytes::Bytes, BlockError>) -> Result<Option<Vec<Cid>>> {
    match read.and_then(|bytes| ipld::links(cid, &bytes)) {
        Ok(links) => Ok(Some(links)),
        Err(BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::Io { .. }) => Ok(None),
        Err(error) => Err(ObjectError::from(error).into()),
    }
}
