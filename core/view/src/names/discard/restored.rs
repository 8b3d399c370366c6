//! Records that a deleted state was restored, where the states of its key do not show that.
//!
//! The restoring put names the state in its `source`. The mark is removed with the state.

use super::outdated_mark;
use crate::error::ViewError;
use crate::names::Names;
use crate::names::fold::NamesFold;
use crate::names::locations::Layout;
use crate::names::rows;
use crate::names::stored::StoredObject;
use crate::tables::{Read, TableId, Tables};
use stead_event::body::ObjectPut;
use stead_event::{Event, Position};

/// It follows the bucket, because the name of a bucket cannot contain it, and a key can.
const SEPARATOR: &str = "?restored=";

/// The `source` of a put that restores the state that was written under `key` at `written`.
pub fn restored_source(bucket: &str, key: &str, written: Position) -> String {
    format!("{bucket}{SEPARATOR}{written}/{key}")
}

/// The key and position in a [`restored_source`].
pub fn restored_state(source: &str) -> Option<(&str, Position)> {
    let (bucket, key) = source.split_once('/')?;
    Some((key, bucket.split_once(SEPARATOR)?.1.parse().ok()?))
}

/// The position of the last put that named the state from `written` in a [`restored_source`].
pub fn restored_at(names: &Names, written: Position) -> Result<Option<Position>, ViewError> {
    let decode = |value: &[u8]| Ok(value.try_into().ok().map(Position::from_be_bytes));
    Ok(names.snapshot.get(TableId::Retention, &outdated_mark(written), decode)?.flatten())
}

impl NamesFold {
    pub(in crate::names) fn mark_restored(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        put: &ObjectPut,
    ) -> Result<(), ViewError> {
        let Some((key, written)) = put.source.as_deref().and_then(restored_state) else {
            return Ok(());
        };
        let Some(bucket) = self.bucket(tables, &put.bucket)? else {
            return Ok(());
        };

        if put.source.as_ref() != Some(&restored_source(&put.bucket, key, written)) {
            return Ok(());
        }

        let location = Layout::new(&*tables, &bucket).at(written).locate(key)?;
        let row = rows::state(bucket.id, &location, written);
        let state = match tables.value::<StoredObject>(TableId::History, &row)? {
            Some(state) => Some(state),
            None => tables.value::<StoredObject>(TableId::Versions, &row)?,
        };

        // Only a put of the same content may take a state out of the trash.
        let is_copy = state.is_some_and(|state| state.cid == Some(put.cid) || state.etag == put.etag);
        let mark = outdated_mark(written);
        let is_outdated = tables.get(TableId::Retention, &mark, |value| Ok(value.is_empty()))? == Some(true);
        if is_copy && !is_outdated {
            tables.put(TableId::Retention, &mark, &event.seq.to_be_bytes())?;
        }
        Ok(())
    }
}
