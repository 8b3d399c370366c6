//! The rule that a file and a folder have different names. A pair that already exists is left alone.

use crate::ObjectError;
use crate::file_protocols::{Changes, Effect};
use std::collections::BTreeSet;
use std::ops::Bound;
use stead_auth::access::files::path_to;
use stead_log::{Expect, Precondition};
use stead_view::{ListQuery, Names};

/// Fails if the changes create a pair. Otherwise returns the preconditions under which they still create none.
pub(super) fn check(names: &Names, changes: &Changes<'_>) -> Result<Vec<Precondition>, ObjectError> {
    let bucket = &*changes.bucket;
    let is_file = |name: &str| -> Result<bool, ObjectError> {
        Ok(names.object(bucket, name)?.is_some_and(|record| !record.marker))
    };
    let is_folder = |name: &str| -> Result<bool, ObjectError> {
        let query = ListQuery { prefix: format!("{name}/"), max: 1, ..ListQuery::default() };
        Ok(!names.list(bucket, &query)?.objects.is_empty())
    };
    let conflict =
        |name: &str| ObjectError::NameConflict { bucket: bucket.to_owned(), name: name.to_owned() };

    let mut created = Vec::new();
    let mut received = Vec::new();
    let mut deleted = BTreeSet::new();
    for (key, effect) in &changes.keys {
        let key: &str = key;
        match effect {
            // A file protocol already requires that the version which it changes is still current.
            Effect::Put(_) if changes.is_from_file_protocol() && is_file(key)? => {}
            Effect::Put(_) | Effect::Replace => created.push(key),
            Effect::ReceiveFolder => received.push(key),
            Effect::Delete(_) => {
                deleted.insert(key);
            }
            Effect::Write | Effect::MoveFolder { .. } | Effect::Claim => {}
        }
    }
    // The event of a folder's rename requires that the destination has no other keys.
    created.retain(|key| !received.iter().any(|folder| key.starts_with(folder)));
    created.extend(received);

    let mut require = Vec::new();
    let folders: BTreeSet<&str> = created.iter().copied().flat_map(folders_above).collect();
    for &name in folders.difference(&deleted) {
        if !is_file(name)? {
            let key = name.to_owned();
            require.push(Precondition::Object { bucket: bucket.to_owned(), key, expect: Expect::Absent });
        } else if !is_folder(name)? {
            return Err(conflict(name));
        }
    }

    for name in created.into_iter().filter(|key| !key.ends_with('/')) {
        let prefix = format!("{name}/");
        let mut later = deleted.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        if later.next().is_some_and(|key| key.starts_with(&prefix)) {
            // The same append replaces the folder with the file.
            continue;
        }

        if !is_folder(name)? {
            require.push(Precondition::FolderAbsent { bucket: bucket.to_owned(), prefix });
        } else if !is_file(name)? {
            return Err(conflict(name));
        }
    }

    Ok(require)
}

/// The error for a failed precondition from [`check`].
pub(in crate::service) fn conflict_of(failed: Precondition) -> ObjectError {
    match failed {
        Precondition::Object { bucket, key, .. } => ObjectError::NameConflict { bucket, name: key },
        failed => stead_log::Rejection(failed).into(),
    }
}

/// The folders that contain a key, without their final slash. Folders with an empty name cannot collide with a file.
fn folders_above(key: &str) -> impl Iterator<Item = &str> {
    let folders = path_to(key).filter_map(|folder| folder.strip_suffix('/'));
    folders.filter(|name| !name.is_empty() && !name.ends_with('/'))
}
