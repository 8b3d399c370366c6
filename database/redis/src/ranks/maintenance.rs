//! Builds a [`Tree`], and keeps its counts equal to the members.
//!
//! Nodes are split when they are full, and removed when they are empty. They are never merged: the height stays
//! logarithmic in the number of insertions. A node of any size gives correct results, so splitting can stop early.

use super::tree::{FAN_OUT, Node, Position, Tree};
use stead_database::rusqlite::Result;

const MAX_CHILDREN: i64 = 2 * FAN_OUT;
/// Limits the leaves that are split off at once, so that no collection is too large for the statement timeout.
const MAX_NEW_LEAVES: i64 = 4 * FAN_OUT * FAN_OUT;

/// The insertion or removal of a member.
pub struct Change {
    pub position: Position,
    /// 1 for an insertion, and -1 for a removal. Zero only splits the leaf if it is too large.
    pub added: i64,
}

impl Tree<'_> {
    /// Replaces the stored tree with one for the key's current members. [`Self::seal`] must follow.
    pub fn build(&mut self) -> Result<()> {
        self.db.execute_batch(include_str!("schema.sql"))?;
        self.delete()?;
        self.db.execute("INSERT INTO stead_redis_rank_roots VALUES (?1, 0, 1, FALSE)", [self.key_id])?;

        self.height = 1;
        self.save(&Node { level: 1, start: Position::FIRST, count: self.size()? })?;
        self.resume()
    }

    /// Continues to split the leaves that are too large. [`Self::seal`] must follow.
    pub fn resume(&mut self) -> Result<()> {
        let mut oversized = Vec::new();
        self.scan_level(1, &Position::FIRST, |leaf| {
            if leaf.count > MAX_CHILDREN {
                oversized.push(Change { position: leaf.start, added: 0 });
            }
            true
        })?;

        self.is_partial = false;
        self.apply(oversized)
    }

    /// Marks the tree as valid for the key's current version.
    pub fn seal(&self) -> Result<()> {
        let sql = "UPDATE stead_redis_rank_roots SET height = ?2, is_partial = ?3,
            version = (SELECT version FROM stead_redis_keys WHERE id = ?1) WHERE key_id = ?1";
        self.db.prepare_cached(sql)?.execute((self.key_id, self.height, self.is_partial)).map(drop)
    }

    pub fn delete(&self) -> Result<()> {
        let sql = "DELETE FROM stead_redis_rank_roots WHERE key_id = ?1";
        self.db.prepare_cached(sql)?.execute([self.key_id]).map(drop)
    }

    /// Updates the counts. The members and the key's size must already include the changes, unless all are removals.
    pub fn apply(&mut self, mut changes: Vec<Change>) -> Result<()> {
        // No score is NaN, so all positions are comparable.
        changes.sort_by(|left, right| {
            left.position.partial_cmp(&right.position).unwrap_or(std::cmp::Ordering::Equal)
        });
        let mut has_new_nodes = self.apply_to_level(self.height, &Position::FIRST, &changes)?;

        // The root is not stored. If it has too many children, its parts become a new level.
        while has_new_nodes {
            let root = Node { level: self.height + 1, start: Position::FIRST, count: self.size()? };
            has_new_nodes = self.split_branch(&root)?;
            self.height += i64::from(has_new_nodes);
        }
        Ok(())
    }

    /// Applies sorted changes to the children of the node that starts at `parent`. Returns whether one was split.
    fn apply_to_level(&mut self, level: i64, parent: &Position, mut changes: &[Change]) -> Result<bool> {
        let mut has_split = false;

        // From the end, a node's start is enough to tell which changes belong to it.
        while let Some(last) = changes.last() {
            let mut node = self.node_at(level, &last.position)?;
            let (earlier, inside) =
                changes.split_at(changes.partition_point(|change| change.position < node.start));
            changes = earlier;

            let added: i64 = inside.iter().map(|change| change.added).sum();
            node.count += added;
            let has_new_children = level > 1 && self.apply_to_level(level - 1, &node.start, inside)?;

            // A first child stays even if it is empty, because it marks the start of its parent.
            if node.count == 0 && node.start != *parent {
                self.remove(&node)?;
                continue;
            }
            if added != 0 {
                self.save(&node)?;
            }

            if has_new_children {
                has_split |= self.split_branch(&node)?;
            } else if level == 1 && added >= 0 && node.count > MAX_CHILDREN {
                self.split_leaf(node)?;
                has_split = true;
            }
        }
        Ok(has_split)
    }

    fn split_leaf(&mut self, mut leaf: Node) -> Result<()> {
        let mut new_leaves = 0;
        while leaf.count > MAX_CHILDREN
            && new_leaves < MAX_NEW_LEAVES
            && let Some(start) = self.next_leaf_start(&leaf.start)?
        {
            self.save(&Node { level: 1, start: leaf.start, count: FAN_OUT })?;
            leaf = Node { level: 1, start, count: leaf.count - FAN_OUT };
            new_leaves += 1;
        }

        self.is_partial |= new_leaves == MAX_NEW_LEAVES;
        self.save(&leaf)
    }

    /// The shortest position that separates the [`FAN_OUT`] members from `start` from the next one.
    fn next_leaf_start(&self, start: &Position) -> Result<Option<Position>> {
        let mut statement = self.db.prepare_cached(&self.members_query(self.position_columns(), 2))?;
        let parameters = (self.key_id, start.score, &start.name, FAN_OUT - 1);
        let mut members =
            statement.query_map(parameters, |row| Ok(Position { score: row.get(0)?, name: row.get(1)? }))?;
        let (Some(last), Some(mut next)) = (members.next().transpose()?, members.next().transpose()?) else {
            return Ok(None);
        };

        // Names can be large, and a node may outlive the member.
        let common = last.name.iter().zip(&next.name).take_while(|(left, right)| left == right).count();
        next.name.truncate(if last.score == next.score { common + 1 } else { 0 });
        Ok(Some(next))
    }

    /// Splits a node above the leaves if it has too many children, and returns whether it had.
    fn split_branch(&self, node: &Node) -> Result<bool> {
        // Only a first child can be empty, so the counts show where the children end.
        let mut children = Vec::new();
        let mut remaining = node.count;
        self.scan_level(node.level - 1, &node.start, |child| {
            remaining -= child.count;
            children.push(child);
            remaining > 0
        })?;
        if children.len() as i64 <= MAX_CHILDREN {
            return Ok(false);
        }

        let parts = children.len() / FAN_OUT as usize;
        for part in children.chunks(children.len().div_ceil(parts)) {
            let count = part.iter().map(|child| child.count).sum();
            self.save(&Node { level: node.level, start: part[0].start.clone(), count })?;
        }
        Ok(true)
    }

    fn save(&self, node: &Node) -> Result<()> {
        let sql = "INSERT INTO stead_redis_rank_nodes VALUES (?1, ?2, ?3, ?4, ?5)
            ON CONFLICT DO UPDATE SET count = ?5";
        let row = (self.key_id, node.level, node.start.score, &node.start.name, node.count);
        self.db.prepare_cached(sql)?.execute(row).map(drop)
    }

    /// Removes an empty node. Its only remaining descendants are first children, which have the same start.
    fn remove(&self, node: &Node) -> Result<()> {
        let sql = "DELETE FROM stead_redis_rank_nodes WHERE key_id = ?1 AND level = ?2 AND score = ?3 AND name = ?4";
        let mut statement = self.db.prepare_cached(sql)?;
        for level in 1..=node.level {
            statement.execute((self.key_id, level, node.start.score, &node.start.name))?;
        }
        Ok(())
    }

    fn size(&self) -> Result<i64> {
        let sql = "SELECT size FROM stead_redis_keys WHERE id = ?1";
        self.db.prepare_cached(sql)?.query_row([self.key_id], |row| row.get(0))
    }
}
