//! Finds the keys that a change of file permissions adds to a publication, or withdraws from it.

use std::collections::BTreeSet;
use stead_auth::access::PublishRules;
use stead_auth::access::files::{POSIX_METADATA, UnixUser, folder_of, path_to, right};
use stead_event::body::ObjectPut;
use stead_event::{Position, TextMap};
use stead_objects::{ObjectError, ReadContext};
use stead_view::published::Index;
use stead_view::{ListQuery, Names, Publication};

const PAGE: usize = 1000;

/// Whether the put at `position` closes a folder, or a file that everyone could read.
pub(super) fn closes(
    context: &ReadContext,
    put: &ObjectPut,
    position: Position,
) -> Result<bool, ObjectError> {
    if !put.metadata.contains_key(POSIX_METADATA) {
        return Ok(false);
    }
    let Some(rules) = context.access().file_rules(&put.bucket)? else {
        return Ok(false);
    };

    let is_folder = put.key.ends_with('/');
    let wanted = if is_folder { right::READ | right::SEARCH } else { right::READ };
    let is_open = |metadata: &TextMap| {
        rules.of_metadata(&put.key, metadata).granted(&UnixUser::NOBODY) & wanted == wanted
    };
    if is_open(&put.metadata) {
        return Ok(false);
    }

    let previous = context.views.names()?.object_at(&put.bucket, &put.key, position - 1)?;
    Ok(previous.filter(|state| !state.marker).map_or(is_folder, |state| is_open(&state.metadata)))
}

/// Adds the keys whose access follows from the `changed` ones: resource forks, and the contents of opened folders.
///
/// Returns false if the publication must be rebuilt instead, because there are more than `max` keys or a folder was
/// closed. Only a rebuild withdraws the old directories, and the names in them, at once.
pub(super) fn add_dependents(
    names: &Names,
    index: &Index,
    (publication, rules): (&Publication, &PublishRules<'_>),
    changed: &mut BTreeSet<String>,
    max: usize,
) -> Result<bool, ObjectError> {
    let Publication { id, bucket, prefix, .. } = publication;
    let mut added = Vec::new();
    let mut folders = BTreeSet::new();
    for key in changed.iter() {
        let folder = folder_of(key);
        folders.extend(path_to(folder));

        let fork = format!("{folder}._{}", &key[folder.len()..]);
        if names.object(bucket, &format!("{prefix}{fork}"))?.is_some() {
            added.push(fork);
        }
    }

    for folder in folders {
        let path = format!("{prefix}{folder}");
        let is_published = index.directory(*id, folder)?.is_some_and(|directory| directory.entries > 0);
        match (is_published, rules.is_open_folder(&path)?) {
            (true, false) => return Ok(false),
            (false, true) if changed.contains(folder) || has_removed_marker(names, bucket, &path)? => {}
            _ => continue,
        }

        let mut query = ListQuery { prefix: path, max: PAGE, ..ListQuery::default() };
        loop {
            let page = names.list(bucket, &query)?;
            added.extend(page.objects.iter().map(|(key, _)| key[prefix.len()..].to_owned()));
            if added.len() > max {
                return Ok(false);
            }

            query.after = page.next;
            if query.after.is_none() {
                break;
            }
        }
    }

    changed.extend(added);
    Ok(true)
}

/// Such a folder opens without an event of its own, when the files that its marker protected are gone.
fn has_removed_marker(names: &Names, bucket: &str, folder: &str) -> Result<bool, ObjectError> {
    let has_marker = names.object(bucket, folder)?.is_some_and(|state| !state.marker);
    Ok(!has_marker && !names.versions(bucket, folder)?.is_empty())
}
