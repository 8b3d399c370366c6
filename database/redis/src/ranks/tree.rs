//! An order-statistic B-tree in SQLite rows, and its queries.
//!
//! A node stores where its range starts and how many members the range has. It needs no pointers: its first child
//! has the same start, and the other children follow on their level.

use stead_database::rusqlite::{Connection, OptionalExtension, Result};

/// A node is split when it has more than twice this many children or members. Tests need tall trees.
pub const FAN_OUT: i64 = if cfg!(test) { 3 } else { 64 };

/// A place in the order of a collection.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub struct Position {
    pub score: f64,
    pub name: Vec<u8>,
}

impl Position {
    pub const FIRST: Self = Self::before(f64::NEG_INFINITY);

    /// The position before all members with this score.
    pub const fn before(score: f64) -> Self {
        Self { score, name: Vec::new() }
    }

    /// A member's position. Hashes and sets have no scores, and are ordered by row id.
    pub fn of(id: i64, name: &[u8], score: Option<f64>) -> Self {
        match score {
            Some(score) => Self { score, name: name.to_vec() },
            None => Self::before(id as f64),
        }
    }
}

pub struct Node {
    pub level: i64,
    pub start: Position,
    pub count: i64,
}

/// The index of one collection. With a height of 0 it has no nodes, and its queries take linear time.
pub struct Tree<'a> {
    pub(super) db: &'a Connection,
    pub(super) key_id: i64,
    has_scores: bool,
    pub(super) height: i64,
    pub(super) is_partial: bool,
}

impl<'a> Tree<'a> {
    pub fn empty(db: &'a Connection, key_id: i64, has_scores: bool) -> Self {
        Self { db, key_id, has_scores, height: 0, is_partial: false }
    }

    /// Loads the stored tree, if it describes this version of the key.
    pub fn load(&mut self, version: Option<i64>) -> Result<()> {
        if !self.db.table_exists(None, "stead_redis_rank_roots")? {
            return Ok(());
        }

        let sql = "SELECT height, is_partial FROM stead_redis_rank_roots WHERE key_id = ?1 AND version = ?2";
        let mut statement = self.db.prepare_cached(sql)?;
        let root = statement.query_row((self.key_id, version), |row| row.try_into()).optional()?;
        if let Some((height, is_partial)) = root {
            self.height = height;
            self.is_partial = is_partial;
        }
        Ok(())
    }

    pub fn exists(&self) -> bool {
        self.height > 0
    }

    /// A query for the members of key `?1` from the position `?2, ?3`, at offset `?4`.
    pub fn members_query(&self, columns: &str, limit: i64) -> String {
        let range = match self.has_scores {
            true => "score IS NOT NULL AND (score, name) >= (?2, ?3) ORDER BY score, name",
            false => "id >= ?2 AND ?3 IS NOT NULL ORDER BY id",
        };
        format!(
            "SELECT {columns} FROM stead_redis_members WHERE key_id = ?1 AND {range} LIMIT {limit} OFFSET ?4"
        )
    }

    /// The columns of a member's [`Position`].
    pub(super) fn position_columns(&self) -> &'static str {
        if self.has_scores { "score, name" } else { "id, x''" }
    }

    /// Counts the members of a sorted set that precede a position.
    pub fn rank(&self, position: &Position) -> Result<i64> {
        let mut start = Position::FIRST;
        let mut rank = 0;

        let sql = "SELECT coalesce(sum(count), 0) FROM stead_redis_rank_nodes
            WHERE key_id = ?1 AND level = ?2 AND (score, name) >= (?3, ?4) AND (score, name) < (?5, ?6)";
        for level in (1..=self.height).rev() {
            let end = self.node_at(level, position)?.start;
            let siblings = (self.key_id, level, start.score, &start.name, end.score, &end.name);
            rank += self.db.prepare_cached(sql)?.query_row(siblings, |row| row.get::<_, i64>(0))?;
            start = end;
        }

        let sql = "SELECT count(*) FROM stead_redis_members
            WHERE key_id = ?1 AND score IS NOT NULL AND (score, name) >= (?2, ?3) AND (score, name) < (?4, ?5)";
        let members = (self.key_id, start.score, &start.name, position.score, &position.name);
        let in_leaf: i64 = self.db.prepare_cached(sql)?.query_row(members, |row| row.get(0))?;
        Ok(rank + in_leaf)
    }

    /// Finds the member with a rank. Returns a position, and the number of members to skip from there.
    pub fn seek(&self, rank: i64) -> Result<(Position, i64)> {
        let mut start = Position::FIRST;
        let mut skip = rank;

        for level in (1..=self.height).rev() {
            self.scan_level(level, &start.clone(), |node| {
                let is_before = node.count <= skip;
                if is_before {
                    skip -= node.count;
                } else {
                    start = node.start;
                }
                is_before
            })?;
        }
        Ok((start, skip))
    }

    /// The node of a level whose range contains a position.
    pub(super) fn node_at(&self, level: i64, position: &Position) -> Result<Node> {
        let sql = "SELECT score, name, count FROM stead_redis_rank_nodes
            WHERE key_id = ?1 AND level = ?2 AND (score, name) <= (?3, ?4) ORDER BY score DESC, name DESC";
        let parameters = (self.key_id, level, position.score, &position.name);
        let (score, name, count) =
            self.db.prepare_cached(sql)?.query_row(parameters, |row| row.try_into())?;
        Ok(Node { level, start: Position { score, name }, count })
    }

    /// Visits the nodes of a level in order, from `start` until `visit` returns false.
    pub(super) fn scan_level(
        &self,
        level: i64,
        start: &Position,
        mut visit: impl FnMut(Node) -> bool,
    ) -> Result<()> {
        let sql = "SELECT score, name, count FROM stead_redis_rank_nodes
            WHERE key_id = ?1 AND level = ?2 AND (score, name) >= (?3, ?4) ORDER BY score, name";
        let mut statement = self.db.prepare_cached(sql)?;
        let mut rows = statement.query((self.key_id, level, start.score, &start.name))?;

        while let Some(row) = rows.next()? {
            let (score, name, count) = row.try_into()?;
            if !visit(Node { level, start: Position { score, name }, count }) {
                break;
            }
        }
        Ok(())
    }
}
