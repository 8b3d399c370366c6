//! Past states. Each checkpoint retains the records that led to it, so any commit can be reconstructed.

use crate::service::Current;
use crate::snapshot::{Record, Snapshot};
use crate::state::{Checkpoint, HISTORY, Image, history_prefix};
use crate::{Databases, Error};
use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::state::{Blob, Position, Reader, Transaction};

pub fn checkpoints(tables: &Reader, name: &str, limit: usize) -> Result<Vec<Checkpoint>, Error> {
    let rows = tables.scan(&HISTORY, history_prefix(name).as_bytes(), None, limit)?;
    Ok(rows.into_iter().map(|(_, checkpoint)| checkpoint).collect())
}

pub fn times(records: &[Bytes]) -> Result<Vec<Timestamp>, Error> {
    records.iter().map(Record::time).collect()
}

/// Stores records as one blob, each after its length as 32 little-endian bits.
pub async fn store(transaction: &mut Transaction, records: &[Bytes]) -> Result<Option<Blob>, Error> {
    transaction.use_reserve();
    let mut content = Vec::new();
    for record in records {
        content.put_u32_le(record.len() as u32);
        content.extend_from_slice(record);
    }
    Ok(match records {
        [] => None,
        _ => Some(transaction.put_blob(&content[..]).await?),
    })
}

impl Databases {
    /// Applies `records` to a checkpoint.
    pub(crate) async fn replay(
        &self,
        (base, sequence): (Image, u64),
        records: Vec<Bytes>,
    ) -> Result<Snapshot, Error> {
        let (tree, snapshot) = (self.storage.tree.clone(), self.storage.snapshot(base, sequence));
        let replay = move || crate::memtable::replay(&tree, snapshot, &records);
        crate::queue::THREADS.run(replay).await
    }

    /// The state after the last transaction that is dated no later than `at`, or now. A transaction with a wrong date
    /// thus takes effect with the next correct one. Also returns the read that its blocks are reachable from.
    pub(crate) fn snapshot(
        self: &Arc<Self>,
        before: Current,
        at: Option<Timestamp>,
    ) -> BoxFuture<'_, Result<(Snapshot, Current), Error>> {
        Box::pin(async move {
            let (name, id) = (before.name.clone(), before.database.id);
            let latest = checkpoints(&before.tables, &name, usize::MAX)?.pop();
            drop(before);
            if at
                .zip(latest)
                .is_none_or(|(at, latest)| at >= latest.time || latest.time > self.host.context().now())
            {
                self.sync(&name).await?;
            }
            self.stored_snapshot(&name, id, at).await
        })
    }

    /// Like [`Self::snapshot`], but without the transactions that are only in the journal.
    pub(crate) fn stored_snapshot<'a>(
        &'a self,
        name: &'a str,
        id: Position,
        at: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<(Snapshot, Current), Error>> {
        Box::pin(async move {
            let current = self.current(name).await?.with_id(id)?;
            let Some(at) = at else {
                return Ok((self.storage.snapshot(current.database.image, 0), current));
            };
            let all = checkpoints(&current.tables, name, usize::MAX)?;
            let last = all.iter().rposition(|checkpoint| checkpoint.earliest <= at);
            let (previous, checkpoint) = match last {
                Some(last) if all[last].time <= at => {
                    return Ok((self.storage.snapshot(all[last].image, 0), current));
                }
                Some(last @ 1..) => (&all[last - 1], &all[last]),
                _ => {
                    let oldest = all.first().map(|first| first.time).unwrap_or_default();
                    return Err(Error::invalid(format!("the history of database {name} starts at {oldest}")));
                }
            };
            let roots = [previous.image.root.map(|root| root.cid), checkpoint.records.map(|blob| blob.cid)];
            let _guard = self.host.context().store.guard(roots.into_iter().flatten());
            let mut records = Vec::new();
            if let Some(blob) = checkpoint.records {
                let mut content = Bytes::from(self.host.state().read_blob(blob, None).await?);
                while let Ok(length) = content.try_get_u32_le() {
                    records.push(content.split_to(content.len().min(length as usize)));
                }
            }
            records
                .truncate(times(&records)?.iter().rposition(|time| *time <= at).map_or(0, |last| last + 1));
            Ok((self.replay((previous.image, 0), records).await?, current))
        })
    }
}
