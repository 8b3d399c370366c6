//! The rank index of large hashes, sets and sorted sets. It finds a member's rank, or the member with a rank, in
//! logarithmic time.
//!
//! The index is derived from the members, and changes in the same transaction. It holds the version of its key, so
//! it becomes invalid when an older release changes the key. Commands then scan the members until the next insertion
//! or sweep has built it again.

mod maintenance;
#[cfg(test)]
mod tests;
mod tree;

pub use maintenance::Change;
pub use tree::{Position, Tree};

use crate::reply::Result;
use crate::store::{Key, Store};
use stead_database::rusqlite::Params;

/// Smaller collections have no index, so their writes pay nothing for it.
const MIN_MEMBERS: i64 = 512;
/// Skipping up to this many members is cheaper than a search in the index.
pub const MAX_SKIP: i64 = 128;
/// The limit of the keys that wait for the sweep to index them. A later read adds a key that did not fit.
const MAX_UNINDEXED: usize = 1024;
/// The removal of a range updates the index after this many members.
const REMOVAL_BATCH: usize = 256;

fn needs_index(key: &Key, size: i64) -> bool {
    size >= MIN_MEMBERS && matches!(key.kind.as_str(), "hash" | "set" | "zset")
}

/// Whether changes to the key's members must be [recorded](record).
pub fn is_tracked(key: &Key) -> bool {
    needs_index(key, key.size)
}

fn load<'a>(store: &Store<'a>, key: &Key) -> Result<Tree<'a>> {
    let mut tree = Tree::empty(store.db, key.id, key.kind == "zset");
    if is_tracked(key) {
        tree.load(key.version)?;
    }
    Ok(tree)
}

/// The key's index, for queries. A read cannot build a missing index, so it leaves that to the sweep.
pub fn open<'a>(store: &Store<'a>, key: &Key) -> Result<Tree<'a>> {
    let tree = load(store, key)?;

    if is_tracked(key) && (!tree.exists() || tree.is_partial) {
        let mut unindexed = store.primary.unindexed.lock();
        if unindexed.len() < MAX_UNINDEXED {
            unindexed.insert(key.id);
        }
    }
    Ok(tree)
}

/// Notes the insertion or removal of a member, for the next [`update`].
pub fn record(key: &Key, position: Position, added: i64) {
    key.rank_changes.borrow_mut().push(Change { position, added });
}

/// Subtracts the members of a sorted set that are about to be deleted. The query selects their scores and names.
pub fn subtract(store: &Store, key: &Key, sql: &str, parameters: impl Params) -> Result<()> {
    let mut tree = load(store, key)?;
    if !tree.exists() {
        return Ok(());
    }

    // The range may exceed memory.
    let mut changes = Vec::new();
    store.scan(sql, parameters, |(score, name): (f64, Vec<u8>)| {
        changes.push(Change { position: Position { score, name }, added: -1 });
        if changes.len() == REMOVAL_BATCH {
            tree.apply(std::mem::take(&mut changes))?;
        }
        Ok(true)
    })?;
    Ok(tree.apply(changes)?)
}

/// Updates the index after the key has got a new version and `added` members. `key` describes the earlier state.
pub fn update(store: &Store, key: &Key, added: i64) -> Result<()> {
    let mut tree = load(store, key)?;
    let changes = key.rank_changes.take();

    match (tree.exists(), needs_index(key, key.size + added)) {
        (true, true) => tree.apply(changes)?,
        (true, false) => return Ok(tree.delete()?),
        // A command that frees space must not need any.
        (false, true) if added > 0 => tree.build()?,
        (false, _) => return Ok(()),
    }
    Ok(tree.seal()?)
}

/// Builds or continues the index of one key that a read has scanned, and returns whether there was such a key.
pub fn build_next(store: &Store) -> Result<bool> {
    let Some(id) = store.primary.unindexed.lock().first().copied() else {
        return Ok(false);
    };
    let key = match store.row::<(Vec<u8>,)>("SELECT key FROM stead_redis_keys WHERE id = ?1", [id])? {
        Some((name,)) => store.find(&name)?,
        None => Key::default(),
    };

    let mut tree = load(store, &key)?;
    if tree.is_partial {
        tree.resume()?;
        tree.seal()?;
    } else if is_tracked(&key) && !tree.exists() {
        tree.build()?;
        tree.seal()?;
    }

    // Not earlier, because the first write makes the sweep start again with the write lock.
    if !tree.is_partial {
        store.primary.unindexed.lock().remove(&id);
    }
    Ok(true)
}

/// Deletes all indexes. The next large collection creates the tables again.
pub fn drop_tables(store: &Store) -> Result<()> {
    let sql = "DROP TABLE IF EXISTS stead_redis_rank_nodes; DROP TABLE IF EXISTS stead_redis_rank_roots";
    Ok(store.db.execute_batch(sql)?)
}
