//! Compares a tree with a sorted vector, and counts the steps of SQLite's virtual machine.

use super::tree::FAN_OUT;
use super::{Change, Position, Tree};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use stead_database::rusqlite::Connection;
use stead_runtime::Rng;

const KEY: i64 = 1;

/// A collection in a database, with the expected order of its members.
struct Model {
    db: Connection,
    has_scores: bool,
    /// Each member's position and row id.
    members: Vec<(Position, i64)>,
    steps: Arc<AtomicI64>,
    rng: Rng,
}

impl Model {
    fn new(seed: u64, has_scores: bool) -> Self {
        let mut db = Connection::open_in_memory().unwrap();
        db.execute_batch(stead_database::KEYS_SCHEMA).unwrap();
        db.execute_batch(include_str!("../schema.sql")).unwrap();
        db.execute("INSERT INTO stead_redis_keys (id, key, type) VALUES (?1, x'00', 'zset')", [KEY]).unwrap();

        let steps = Arc::new(AtomicI64::new(0));
        let counter = steps.clone();
        let count_step = move || {
            counter.fetch_add(1, Ordering::Relaxed);
            false
        };
        db.progress_handler(1, Some(count_step)).unwrap();

        Self { db, has_scores, members: Vec::new(), steps, rng: Rng::seeded(seed) }
    }

    fn below(&self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn tree(&self) -> Tree<'_> {
        let version =
            self.db.query_row("SELECT version FROM stead_redis_keys", [], |row| row.get(0)).unwrap();
        let mut tree = Tree::empty(&self.db, KEY, self.has_scores);
        tree.load(version).unwrap();
        tree
    }

    /// Adds a member, unless its name is taken. Most scores are equal, and names are prefixes of each other.
    fn insert(&mut self) -> Option<Change> {
        let scores = [f64::NEG_INFINITY, -0.0, 0.0, 0.0, 0.0, f64::INFINITY, self.below(1000) as f64 / 8.0];
        let score = self.has_scores.then(|| scores[self.below(scores.len())]);
        let name: Vec<u8> = (0..self.below(14)).map(|_| [0, b'a', 0xff][self.below(3)]).collect();

        let sql = "INSERT OR IGNORE INTO stead_redis_members (key_id, name, score) VALUES (?1, ?2, ?3)";
        if self.db.prepare_cached(sql).unwrap().execute((KEY, &name, score)).unwrap() == 0 {
            return None;
        }

        let id = self.db.last_insert_rowid();
        let position = Position::of(id, &name, score);
        let rank = self.members.partition_point(|(other, _)| *other < position);
        self.members.insert(rank, (position.clone(), id));
        Some(Change { position, added: 1 })
    }

    fn remove(&mut self, rank: usize) -> Change {
        let (position, id) = self.members.remove(rank);
        self.db.execute("DELETE FROM stead_redis_members WHERE id = ?1", [id]).unwrap();
        Change { position, added: -1 }
    }

    /// Ends a command as a release without the index does.
    fn touch(&self) {
        let sql = "UPDATE stead_redis_keys SET size = ?1, version = version / 2 + 1 + ?2";
        self.db.execute(sql, (self.members.len() as i64, self.rng.below(1 << 60) as i64)).unwrap();
    }

    fn commit(&self, changes: Vec<Change>) {
        let mut tree = self.tree();
        self.touch();

        if tree.exists() {
            tree.apply(changes).unwrap();
        } else {
            tree.build().unwrap();
        }
        tree.seal().unwrap();
    }

    fn check(&self, rank: usize) {
        let tree = self.tree();
        let (position, id) = &self.members[rank];

        let (start, skip) = tree.seek(rank as i64).unwrap();
        let mut statement = self.db.prepare_cached(&tree.members_query("id", 1)).unwrap();
        let found: i64 =
            statement.query_row((KEY, start.score, &start.name, skip), |row| row.get(0)).unwrap();
        assert_eq!(found, *id, "the member with rank {rank}");

        if self.has_scores {
            assert_eq!(tree.rank(position).unwrap(), rank as i64);

            // A bound need not be a member.
            let bound = Position::before(position.score);
            let expected = self.members.partition_point(|(other, _)| *other < bound);
            assert_eq!(tree.rank(&bound).unwrap(), expected as i64);
        }
    }

    /// Checks every rank, and returns the most steps that one has taken.
    fn check_all(&self) -> i64 {
        let steps = |rank| {
            self.steps.store(0, Ordering::Relaxed);
            self.check(rank);
            self.steps.load(Ordering::Relaxed)
        };
        (0..self.members.len()).map(steps).max().unwrap_or(0)
    }

    /// The most steps that an operation may take: a constant for each child of one node on each level.
    fn step_limit(&self) -> i64 {
        let levels = i64::from((self.members.len() as i64).ilog(FAN_OUT)) + 1;
        60 * 2 * FAN_OUT * levels
    }
}

#[test]
fn ranks_follow_any_changes() {
    for seed in 0..8 {
        let mut model = Model::new(seed, seed % 4 != 0);
        for round in 0..400 {
            // Phases of growth alternate with phases that empty most nodes.
            let insertions = model.below(if round % 200 < 120 { 16 } else { 2 });
            let mut changes: Vec<_> = (0..insertions).filter_map(|_| model.insert()).collect();

            let first = model.below(model.members.len() + 1);
            let removals = model.below(if round % 200 < 120 { 3 } else { 24 });
            for _ in 0..removals.min(model.members.len() - first) {
                changes.push(model.remove(first));
            }

            if model.below(150) == 0 {
                model.touch();
                assert!(!model.tree().exists(), "an unknown change must invalidate the tree");
            } else {
                model.commit(changes);
            }
            if round % 20 == 19 {
                model.check_all();
            }
        }
    }
}

#[test]
fn queries_and_changes_take_logarithmic_work() {
    for has_scores in [true, false] {
        let mut model = Model::new(1, has_scores);
        model.commit(Vec::new());

        while model.members.len() < 6000 {
            let changes = Vec::from_iter(model.insert());
            model.steps.store(0, Ordering::Relaxed);
            model.commit(changes);
            assert!(model.steps.load(Ordering::Relaxed) < model.step_limit() + 500);
        }
        assert!(model.check_all() < model.step_limit());

        // A queue that keeps a few members leaves many small nodes behind.
        for kept in 0..300 {
            let mut changes: Vec<_> = (0..18).map(|_| model.remove(kept + 1)).collect();
            changes.extend((0..10).filter_map(|_| model.insert()));
            model.commit(changes);
        }
        assert!(model.check_all() < model.step_limit());

        // The limit tells the tree from a scan.
        model.touch();
        model.steps.store(0, Ordering::Relaxed);
        model.check(model.members.len() - 1);
        assert!(model.steps.load(Ordering::Relaxed) > model.step_limit());
    }
}

#[test]
fn a_large_collection_is_indexed_in_parts() {
    let mut model = Model::new(2, true);
    while model.members.len() < 1000 {
        model.insert();
    }
    model.commit(Vec::new());

    let mut parts = 1;
    while model.tree().is_partial {
        (0..1000).step_by(37).for_each(|rank| model.check(rank));

        let mut tree = model.tree();
        tree.resume().unwrap();
        tree.seal().unwrap();
        parts += 1;
    }

    assert_eq!(parts, 10);
    assert!(model.check_all() < model.step_limit());
}
