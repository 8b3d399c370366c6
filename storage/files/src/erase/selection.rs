//! Selects the states that an erasure removes.

use super::Selector;
use crate::tree::parent;
use std::collections::{BTreeMap, BTreeSet};
use stead_event::Position;
use stead_module::api::{ApiError, Authorizer, StatusCode};
use stead_module::auth::access::Action;
use stead_module::codes;
use stead_objects::ObjectError;
use stead_objects::trash::{Deletion, FileState, Sees, Status, Trash};
use stead_view::Names;
use stead_view::names::Erase;

/// Keep an event small, even with the longest keys.
const LOCATIONS_PER_EVENT: usize = 100;
const STATES_PER_EVENT: usize = 2000;

#[derive(Default)]
pub struct Selection {
    /// The number of files that leave the trash.
    pub files: u64,
    /// The size of their last versions.
    pub bytes: u64,
    /// The number of files that a snapshot, a pin or S3 versioning still holds.
    pub kept: u64,
    /// By the position at which they were written.
    pub states: BTreeMap<Position, FileState>,
    /// The locations of the states that only leave the trash, because they are versions of other files.
    hidden: BTreeMap<Position, String>,
}

/// The visible deletions that a request names. Keys without one are skipped.
pub fn deletions(
    trash: &Trash<'_>,
    selector: &Selector<'_>,
    sees: Sees<'_, ApiError>,
) -> Result<Vec<Deletion>, ApiError> {
    let mut deletions = Vec::new();
    match selector {
        Selector::Prefix(prefix) => deletions = trash.below(prefix, sees)?,
        Selector::Keys(keys) => {
            for key in *keys {
                deletions.extend(trash.of_key(key, sees)?);
            }
        }
        Selector::Ids(ids) => {
            for id in *ids {
                let Some(entry) = trash.find(id.parse()?, sees)? else {
                    let message = format!("the trash has no entry with the id {id}");
                    return Err(ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_KEY, message)
                        .next("list the entries with `stead ls --deleted`"));
                };
                deletions.extend(entry.members);
            }
        }
    }

    deletions.retain(|deletion| matches!(deletion.status, Status::Listed | Status::Unlinked));
    deletions.sort_by(|a, b| (&a.key, a.id).cmp(&(&b.key, b.id)));
    deletions.dedup_by_key(|deletion| deletion.id);
    Ok(deletions)
}

impl Selection {
    /// Authorizes all names of the files before anything is erased.
    pub fn new(
        trash: &Trash<'_>,
        names: &Names,
        may: &Authorizer,
        bucket: &str,
        deletions: &[Deletion],
    ) -> Result<Self, ApiError> {
        let snapshots = names.snapshots(bucket)?;
        let pins = names.folder_pins(bucket)?;
        let locations = names.locations(bucket, None)?;
        let locations = locations.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?;

        let copies = unlinked_copies(trash, deletions)?;
        let mut files = Vec::new();
        let mut erased = BTreeSet::new();
        for deletion in deletions.iter().chain(&copies) {
            files.push((deletion, trash.states(deletion)?));
            // S3 versions are not history, and may be locked.
            if !trash.last_state(deletion)?.listed {
                erased.insert(deletion.id);
            }
        }

        let erased_files = files.iter().filter(|(deletion, _)| erased.contains(&deletion.id));
        let shared =
            trash.shared_states(&Vec::from_iter(erased_files.flat_map(|(_, states)| states)), &erased)?;

        let mut selection = Self::default();
        for (deletion, states) in files {
            let is_erased = erased.contains(&deletion.id);
            let mut has_kept_state = !is_erased;
            for state in states {
                let FileState { location, record } = &state;
                let key = locations.key(location)?;
                may.object(Action::DeleteObject, bucket, &key, None)?;
                may.not_denied(Action::DeleteObjectVersion, bucket, &key)?;

                if is_erased && shared.last_versions.contains(&record.seq) {
                    selection.hidden.insert(record.seq, location.clone());
                }
                if !is_erased || shared.positions.contains(&record.seq) {
                    continue;
                }

                has_kept_state |= record.listed;
                has_kept_state |= snapshots.iter().any(|snapshot| record.existed_at(snapshot.position));
                for pin in &pins {
                    has_kept_state |= pin.keeps(&locations, location, record)?;
                }
                if !record.listed {
                    selection.states.insert(record.seq, state);
                }
            }

            let is_counted = deletion.is_listed() && deletion.is_file();
            selection.kept += u64::from(is_counted && has_kept_state);
            if is_counted && is_erased {
                selection.files += 1;
                selection.bytes += deletion.size;
            }
        }
        Ok(selection)
    }

    /// The events erase the oldest states first, so that an interruption cannot leave an earlier version in the trash.
    pub fn events(&self, bucket: u64) -> Vec<Erase> {
        let removed = self.states.iter().map(|(written, state)| (written, &state.location));
        let mut states = BTreeMap::from_iter(removed.chain(&self.hidden)).into_iter().peekable();

        let mut events = Vec::new();
        while states.peek().is_some() {
            let mut locations = BTreeSet::new();
            let mut chunk = Vec::new();
            while locations.len() < LOCATIONS_PER_EVENT
                && chunk.len() < STATES_PER_EVENT
                && let Some((written, location)) = states.next()
            {
                locations.insert(location.as_str());
                chunk.push((location.as_str(), *written));
            }
            events.push(Erase::new(bucket, chunk).keeping(|written| self.hidden.contains_key(written)));
        }
        events
    }
}

/// The temporary names that these files had because they were deleted while open.
fn unlinked_copies(trash: &Trash<'_>, deletions: &[Deletion]) -> Result<Vec<Deletion>, ApiError> {
    let mut by_folder = BTreeMap::<&str, Vec<&Deletion>>::new();
    for deletion in deletions.iter().filter(|deletion| deletion.is_listed() && deletion.is_file()) {
        by_folder.entry(parent(&deletion.key)).or_default().push(deletion);
    }

    let mut copies = Vec::new();
    for files in by_folder.into_values() {
        let candidates = trash.unlinked_beside(&files[0].key)?;
        if candidates.is_empty() {
            continue;
        }

        let mut contents = BTreeSet::new();
        for file in files {
            contents.extend(trash.states(file)?.iter().filter_map(|state| state.record.cid));
        }
        for candidate in candidates {
            let states = trash.states(&candidate)?;
            if states.iter().filter_map(|state| state.record.cid).any(|content| contents.contains(&content)) {
                copies.push(candidate);
            }
        }
    }
    Ok(copies)
}
