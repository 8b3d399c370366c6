//! Expands the rename of a directory into the keys that it changed.

use stead_event::Position;
use stead_objects::ObjectError;
use stead_objects::check_bucket_kept;
use stead_view::{DirectoryRename, ListQuery, Names, Publication};

const PAGE: usize = 1000;

/// Whether a rename changes keys of a publication.
pub(super) fn affects(rename: &DirectoryRename, publication: &Publication) -> bool {
    let overlaps =
        |prefix: &String| prefix.starts_with(&publication.prefix) || publication.prefix.starts_with(prefix);
    publication.bucket == rename.bucket && [&rename.from, &rename.to].into_iter().any(overlaps)
}

/// The old and the new keys of the rename at `position`. Returns `None` if there are more than `max`, or if that state has
/// been pruned.
pub(super) fn changed_keys(
    names: &Names,
    rename: &DirectoryRename,
    position: Position,
    max: usize,
) -> Result<Option<Vec<String>>, ObjectError> {
    if check_bucket_kept(names, &rename.bucket, &rename.to, position).is_err() {
        return Ok(None);
    }
    let mut keys = Vec::new();
    let mut query = ListQuery { prefix: rename.to.clone(), max: PAGE, ..ListQuery::default() };
    while keys.len() <= max {
        let page = names.list_at(&rename.bucket, &query, position)?;
        for (key, _) in page.objects {
            keys.extend(key.strip_prefix(&rename.to).map(|rest| format!("{}{rest}", rename.from)));
            keys.push(key);
        }
        query.after = page.next;
        if query.after.is_none() {
            return Ok(Some(keys));
        }
    }
    Ok(None)
}
