//! Merges and replays on real SQLite files, against a map as the model.

use super::merge::{has_plain_schema, merge, run};
use super::*;
use crate::snapshot::{Content, Record, Snapshot, fuzz_record};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_block::{BlockStore, MemoryBackend};
use stead_event::Timestamp;
use stead_runtime::{Clock, Rng};
use stead_sparse_image::tree::Tree;

type Keys = BTreeMap<Vec<u8>, (Vec<u8>, Option<i64>)>;

/// A database with the table of keys, after `sql`.
fn database(sql: &str) -> (Arc<Tree>, Snapshot) {
    let store = BlockStore::new(Arc::new(MemoryBackend::new(1 << 30)), Clock::system());
    let (tree, mut snapshot) = (Arc::new(Tree::new(store)), Snapshot::default());
    let script = format!("PRAGMA journal_mode = OFF; PRAGMA temp_store = MEMORY; {KEYS_SCHEMA}; {sql}");
    let ((), size, pages) = run(&tree, &snapshot, |db| db.execute_batch(&script)).unwrap();
    snapshot.apply(size, pages);
    (tree, snapshot)
}

/// The strings of an intact database.
fn keys(tree: &Arc<Tree>, snapshot: &Snapshot) -> Keys {
    let read = |db: &rusqlite::Connection| {
        let check: String =
            db.query_row("PRAGMA integrity_check('stead_redis_keys')", [], |row| row.get(0))?;
        assert_eq!(check, "ok");
        db.prepare("SELECT key, value, expires_ms FROM stead_redis_keys WHERE type = 'string'")?
            .query_map([], |row| Ok((row.get(0)?, (row.get(1)?, row.get(2)?))))?
            .collect()
    };
    run(tree, snapshot, read).unwrap().0
}

#[test]
fn every_prefix_of_a_journal_replays_to_the_strings_that_it_holds() {
    let (tree, start) = database("");
    let (rng, time) = (Rng::seeded(72), Timestamp::default());
    let (mut primary, mut memtable, mut model) = (start.clone(), Memtable::default(), Keys::new());
    let mut frozen = Memtable::default();
    // Each record, and the state after it.
    let mut journal: Vec<(Bytes, Keys)> = Vec::new();
    for round in 0..12 {
        let mut record = Record::header(Content::Strings, time, primary.size);
        for _ in 0..60 {
            let [name, length, expiry] = rng.bytes();
            let entry = Entry {
                key: vec![name; usize::from(name % 5)].into(),
                value: vec![round + 1; usize::from(length) * 64].into(),
                expires_ms: (expiry % 2 == 1).then_some(expiry.into()),
            };
            model.insert(entry.key.to_vec(), (entry.value.to_vec(), entry.expires_ms));
            entry.encode(&mut record);
        }
        (0..200).for_each(|length| fuzz_record(&record[..length]));
        let record = Bytes::from(record);
        memtable.insert(&Record::decode(&record).unwrap().strings);
        journal.push((record, model.clone()));
        // Two more records arrive during each merge.
        if round % 5 == 0 && round > 0 {
            let merged = merge(&tree, &primary, &frozen).unwrap();
            let records = merged.records(time);
            assert!(round > 5 || records.len() > 2);
            journal.extend(records.into_iter().map(|record| (record.into(), model.clone())));
            primary.apply(merged.size, merged.pages);
        } else if round % 5 == 3 {
            frozen = std::mem::take(&mut memtable);
        }
    }
    let records: Vec<_> = journal.iter().map(|(record, _)| record.clone()).collect();
    for (last, (_, expected)) in journal.iter().enumerate() {
        let replayed = replay(&tree, start.clone(), &records[..=last]).unwrap();
        assert_eq!(replayed.end, last as u64 + 1);
        assert!(keys(&tree, &replayed) == *expected, "after record {last}");
    }
}

#[test]
fn a_string_replaces_a_large_collection_in_a_few_pages() {
    let (tree, mut snapshot) = database(
        "INSERT INTO stead_redis_keys (id, key, type) VALUES (1, x'61', 'set');
        CREATE TABLE members (key_id REFERENCES stead_redis_keys ON DELETE CASCADE, name);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000)
        INSERT INTO members SELECT 1, zeroblob(500) FROM n;
        -- The connection of a merge lacks the engine's functions and collations.
        CREATE TABLE other (a TEXT COLLATE nocase CHECK (length(a) > 0));
        PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(replace(sql, 'length', 'custom'), 'nocase', 'custom') WHERE name = 'other'",
    );
    assert!(has_plain_schema(&tree, &snapshot).unwrap());
    let mut memtable = Memtable::default();
    let (key, value) = (Bytes::from("a"), Bytes::new());
    memtable.insert(&[Entry { key, value, expires_ms: None }]);
    let merged = merge(&tree, &snapshot, &memtable).unwrap();
    assert!(merged.pages.len() <= 4);
    snapshot.apply(merged.size, merged.pages);
    assert_eq!(keys(&tree, &snapshot), [(b"a".to_vec(), (Vec::new(), None))].into());
    let expiry = "SELECT expires_ms FROM stead_redis_keys WHERE id = 1";
    let read = run(&tree, &snapshot, |db| db.query_row(expiry, [], |row| row.get::<_, i64>(0)));
    assert_eq!(read.unwrap().0, 0);
}

#[test]
fn a_schema_that_could_refuse_a_string_is_not_plain() {
    for sql in [
        "CREATE UNIQUE INDEX one ON STEAD_REDIS_KEYS (value)",
        "CREATE TRIGGER never BEFORE INSERT ON Stead_Redis_Keys BEGIN SELECT raise(ABORT, 'no'); END",
        "ALTER TABLE stead_redis_keys ADD COLUMN note TEXT CHECK (length(value) < 5)",
        "DROP TABLE stead_redis_keys",
    ] {
        let (tree, snapshot) = database(sql);
        assert!(!has_plain_schema(&tree, &snapshot).unwrap(), "{sql}");
    }
}
