//! Stores a tenant's log as pages of blocks, and reads it back.

use crate::snapshot::LogPage;
use crate::{BackupError, Repository, Result, Snapshot, Source};
use stead_event::{ChainHead, Tenant};
use stead_log::archive::Record;

/// A page ends at a multiple of this position. Only a snapshot's last page is shorter.
pub(crate) const PAGE_LINES: u64 = 1024;
const BLOCK_BYTES: usize = 1 << 20;

impl Repository {
    /// Extends a log's pages up to `head`, checking the hash chain.
    pub(crate) fn copy_log(
        &self,
        source: &mut dyn Source,
        tenant: &Tenant,
        head: ChainHead,
        snapshot: &mut Snapshot,
    ) -> Result<()> {
        let start = snapshot.start(tenant);
        let pages = snapshot.logs.entry(tenant.clone()).or_default();
        let broken =
            |reason: &str| BackupError::Source(format!("the node's log of {tenant} {reason}").into());
        let mut end = pages.last().map_or(start, |page| page.end);
        let (mut blocks, mut buffer) = (Vec::new(), Vec::new());
        while end.seq < head.seq {
            let wanted = (head.seq - end.seq).min(PAGE_LINES - end.seq % PAGE_LINES);
            let lines = source.lines(tenant, end.seq + 1, wanted as usize)?;
            if lines.is_empty() {
                break;
            }
            for line in lines {
                end.follow(&line).map_err(|error| broken(&format!("is damaged: {error}")))?;
                if tenant.as_str() == "system"
                    && let Some(record) = Record::of_line(&line)
                {
                    snapshot.checkpoint = Some(record);
                }
                buffer.extend_from_slice(&line);
                buffer.push(b'\n');
            }
            let page_ends = end.seq == head.seq || end.seq.is_multiple_of(PAGE_LINES);
            while buffer.len() >= BLOCK_BYTES || page_ends && !buffer.is_empty() {
                blocks.push(self.put(buffer.drain(..buffer.len().min(BLOCK_BYTES)).collect())?);
            }
            if page_ends {
                let blocks = std::mem::take(&mut blocks);
                pages.push(LogPage { blocks, end });
            }
        }
        if end != head {
            return Err(broken("does not match its views"));
        }
        Ok(())
    }

    /// Calls `each` with every line of a page that follows `head`, checking the hash chain.
    pub(crate) fn replay(
        &self,
        mut head: ChainHead,
        page: &LogPage,
        mut each: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut line = Vec::new();
        for cid in &page.blocks {
            for piece in self.require(cid, "log")?.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if line.pop_if(|byte| *byte == b'\n').is_some() {
                    head.follow(&line).map_err(BackupError::damaged)?;
                    each(&line)?;
                    line.clear();
                }
            }
        }
        if head != page.end {
            return Err(BackupError::Damaged(format!("the log does not reach position {}", page.end.seq)));
        }
        Ok(())
    }
}
