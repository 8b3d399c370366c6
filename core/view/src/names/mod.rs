//! The namespace of each tenant: buckets, objects, versions, uploads and their history.

mod changes;
mod deleted;
mod directories;
mod discard;
mod fold;
mod history;
mod listing;
mod locations;
mod locks;
mod merge;
mod needed;
mod pins;
mod preconditions;
mod quotas;
mod read;
mod records;
mod references;
mod rename;
mod roots;
mod rows;
mod scan;
mod snapshots;
mod states;
mod stored;
mod tenants;
mod uploads;

pub use changes::{ChangedKeys, FolderComparison};
pub use deleted::deleted_bucket_body;
pub use directories::directory_modified;
pub use discard::restored::{restored_at, restored_source, restored_state};
pub use discard::{
    Discard, Erase, Evict, HISTORY_DOCUMENT, PastFile, PastState, discarded_until, has_gaps, is_outdated,
    live_roots, past_files, past_states,
};
pub(crate) use fold::NamesFold;
pub use locations::Locations;
pub use locks::OBJECT_LOCK;
pub(crate) use locks::lock_against;
pub(crate) use needed::needed_positions;
pub use pins::{FolderPin, PIN_PREFIX};
pub(crate) use preconditions::{holds, rename_conflict};
pub use quotas::{EACH_HOME, FOLDER_QUOTA_DOCUMENT, folder_counts, quotas_above, quotas_below};
pub use read::Names;
pub use records::*;
pub use references::{Reference, ReferenceCursor, ReferenceKind};
pub use rename::DirectoryRename;
pub use snapshots::{SNAPSHOT_DOCUMENT, SnapshotRecord};
pub use stored::PackedRecord;
pub use tenants::close_body;
pub(crate) use tenants::{close, is_closed};
pub use uploads::UploadSize;

use crate::error::ViewError;
use crate::tables::{Read, TableId};
use ipld_core::ipld::Ipld;
use stead_event::body::Ext;
use stead_event::{Body, Timestamp};

/// The owner and the only version of this view's own events.
const OWNER: &str = "names";
const PRUNE_VERSION: u32 = 1;
const PRUNE_BEFORE: &str = "prune_before";

/// The row of `names.retention`.
const PRUNED_KEY: &[u8] = b"pruned_before";

/// The event that prunes the history that was superseded before `before`. Its fold takes time in proportion to the
/// pruned states, so split a large range over several events.
pub fn prune_body(before: Timestamp) -> Body {
    let body = Ipld::Map([(PRUNE_BEFORE.to_owned(), Ipld::String(before.to_string()))].into());
    Ext { body, owner: OWNER.to_owned(), version: PRUNE_VERSION }.into()
}

/// Whether a state checkpoint may omit the line of a core `ext` event. Prunes, discards and erasures leave all that
/// matters in the tables.
pub(crate) fn is_routine(ext: &Ext) -> bool {
    let is_permanent = ext.renamed_bucket().is_some() || tenants::is_close(ext) || deleted::is_event(ext);
    ext.owner == OWNER && !is_permanent
}

/// The moment that a prune event names; `None` for any other event.
fn prune_moment(ext: &Ext) -> Option<Timestamp> {
    match &ext.body {
        Ipld::Map(body) if ext.owner == OWNER && ext.version == PRUNE_VERSION => match body.get(PRUNE_BEFORE)
        {
            Some(Ipld::String(before)) => before.parse().ok(),
            _ => None,
        },
        _ => None,
    }
}

fn pruned_before(read: &impl Read) -> Result<Option<Timestamp>, ViewError> {
    let micros = read.get(TableId::Retention, PRUNED_KEY, |bytes| {
        let bytes = bytes.try_into().map_err(|_| ViewError::Damaged("the row of names.retention".into()))?;
        Ok(i64::from_be_bytes(bytes))
    })?;
    Ok(micros.map(Timestamp::from_micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prune_event_is_understood_and_others_are_not() {
        let before = Timestamp::from_micros(1_700_000_000_000_001);
        let Body::Ext(mut ext) = prune_body(before) else { panic!("it is an ext event") };
        assert_eq!(prune_moment(&ext), Some(before));
        ext.version = 2;
        assert_eq!(prune_moment(&ext), None);
        ext.version = 1;
        ext.owner = "tables".into();
        assert_eq!(prune_moment(&ext), None);
    }
}
