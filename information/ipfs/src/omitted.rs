//! Finds the files with extents that a publication lacks because their blocks could not be read.

use std::collections::{BTreeMap, BTreeSet};
use stead_block::BlockStore;
use stead_block::unixfs::directory::{Change, DirError, Directory};
use stead_event::Cid;
use stead_view::published::names;

/// Returns those of `keys` whose directory lacks at least one of them. `find` gives a stored directory by its prefix.
pub(super) fn omitted(
    store: &BlockStore,
    find: &dyn Fn(&str) -> Option<Directory>,
    keys: &BTreeSet<String>,
) -> BTreeSet<String> {
    let mut by_directory = BTreeMap::<&str, Vec<&String>>::new();
    for key in keys {
        by_directory.entry(names::split(key).0).or_default().push(key);
    }
    let removal = |key: &&String| {
        let suffix = find(&format!("{key}/")).map_or("", |_| names::FILE_SUFFIX);
        Change::Remove(names::name_of(names::split(key).1) + suffix)
    };
    let read = |cid: &Cid| store.read(cid).map_err(DirError::from);
    // A directory has no lookup, so this counts the entries that removing the names would remove.
    by_directory.retain(|prefix, keys| {
        !find(prefix).is_some_and(|directory| {
            let rest = directory.change(&read, keys.iter().map(removal).collect(), &mut |_| Ok(()));
            rest.is_ok_and(|rest| rest.entries + keys.len() as u64 == directory.entries)
        })
    });
    by_directory.into_values().flatten().cloned().collect()
}
