//! The effects of a bucket's history limits on reads and writes.

use crate::{ObjectError, ReadContext, check_kept};
use stead_event::Position;
use stead_view::Names;
use stead_view::names::{HISTORY_DOCUMENT, discarded_until};

/// [`check_kept`] for one bucket, which may have discarded more. Its snapshots are always complete.
pub fn check_bucket_kept(names: &Names, bucket: &str, at: Position, what: &str) -> Result<(), ObjectError> {
    if is_snapshot(names, bucket, at)? {
        return Ok(());
    }
    check_not_discarded(names, bucket, at, what)?;
    check_kept(names, at, what)
}

pub(crate) fn check_not_discarded(
    names: &Names,
    bucket: &str,
    at: Position,
    what: &str,
) -> Result<(), ObjectError> {
    if let Some(record) = names.bucket_at(bucket, at)?
        && let Some(before) = discarded_until(names, record.id, at)?
        && !is_snapshot(names, bucket, at)?
    {
        return Err(ObjectError::HistoryExpired { what: what.to_owned(), at, before });
    }
    Ok(())
}

fn is_snapshot(names: &Names, bucket: &str, at: Position) -> Result<bool, ObjectError> {
    Ok(names.snapshots(bucket)?.iter().any(|snapshot| snapshot.position == at))
}

/// Delays a write to a bucket with history limits while the node frees space, so that other buckets still have some.
pub async fn wait_for_budget(context: &ReadContext, bucket: &str, bytes: u64) -> Result<(), ObjectError> {
    let wanted = bytes.saturating_add(context.space.reserve().saturating_mul(2));
    if context.store.has_space_for(wanted) {
        return Ok(());
    }
    let has_limits = context.views.names()?.config(bucket, HISTORY_DOCUMENT)?.is_some();
    if has_limits {
        // The write itself fails if it does not fit.
        context.make_space(wanted).await;
    }
    Ok(())
}
