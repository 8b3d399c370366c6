//! The effects of a bucket's history limits on reads and writes.

use crate::{ObjectError, ReadContext, check_kept};
use stead_event::Position;
use stead_view::Names;
use stead_view::names::{HISTORY_DOCUMENT, discarded_until};

/// The free space, in multiples of the disk reserve, that a pinned bucket must leave. Below four, pins are released.
const PIN_RESERVES: u64 = 5;

/// [`check_kept`] for a key or prefix of one bucket, which may have discarded more. Its snapshots are always complete.
pub fn check_bucket_kept(names: &Names, bucket: &str, path: &str, at: Position) -> Result<(), ObjectError> {
    if is_snapshot(names, bucket, at)? {
        return Ok(());
    }
    check_not_discarded(names, bucket, path, at)?;
    check_kept(names, at, &format!("{bucket}/{path}"))
}

pub(crate) fn check_not_discarded(
    names: &Names,
    bucket: &str,
    path: &str,
    at: Position,
) -> Result<(), ObjectError> {
    if let Some(record) = names.bucket_at(bucket, at)?
        && let Some(before) = discarded_until(names, record.id, path, at)?
        && !is_snapshot(names, bucket, at)?
    {
        return Err(ObjectError::HistoryExpired { what: format!("{bucket}/{path}"), at, before });
    }
    Ok(())
}

fn is_snapshot(names: &Names, bucket: &str, at: Position) -> Result<bool, ObjectError> {
    Ok(names.snapshots(bucket)?.iter().any(|snapshot| snapshot.position == at))
}

/// Whether a pin keeps `path`, a key or folder as it was named at `at`, complete at that position.
pub fn is_pinned(names: &Names, bucket: &str, path: &str, at: Position) -> Result<bool, ObjectError> {
    Ok(names.folder_pins(bucket)?.iter().any(|pin| pin.position == at && path.starts_with(&pin.folder)))
}

/// Delays a write to a bucket with history limits while the node frees space, so that other buckets still have some.
pub async fn wait_for_budget(context: &ReadContext, bucket: &str, bytes: u64) -> Result<(), ObjectError> {
    let with_reserves = |count: u64| bytes.saturating_add(context.space.reserve().saturating_mul(count));
    if context.store.has_space_for(with_reserves(PIN_RESERVES))
        || context.views.names()?.config(bucket, HISTORY_DOCUMENT)?.is_none()
    {
        return Ok(());
    }

    // An attacker could otherwise release the pin by filling the disk, and the limits would then discard the files.
    if !context.views.names()?.folder_pins(bucket)?.is_empty() {
        return Err(ObjectError::Full);
    }

    let wanted = with_reserves(2);
    if !context.store.has_space_for(wanted) {
        // The write itself fails if it does not fit.
        context.make_space(wanted).await;
    }
    Ok(())
}
