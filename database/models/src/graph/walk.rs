//! Graph searches with bounded work.

use crate::store::{exists, not_found, require_at_most};
use clap::ValueEnum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use stead_database::Error;
use stead_database::rusqlite::Connection;

const MAX_DEPTH: usize = 100;
const MAX_NODES: usize = 100_000;
const MAX_EDGES: usize = 1_000_000;

#[derive(Clone, Copy, Default, ValueEnum, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "GraphDirection")]
pub enum Direction {
    #[default]
    Out,
    In,
    Both,
}

/// Selects the edges that a search follows.
pub struct Walk<'a> {
    db: &'a Connection,
    label: Option<&'a str>,
    direction: Direction,
    weight: Option<&'a str>,
    edges_read: usize,
}

pub struct Path {
    pub nodes: Vec<String>,
    pub cost: f64,
}

pub fn require_node(db: &Connection, id: &str) -> Result<(), Error> {
    let sql = "SELECT 1 FROM main.stead_nodes WHERE id = ?1";
    match exists(db, "stead_nodes")? && db.prepare_cached(sql)?.exists([id])? {
        true => Ok(()),
        false => Err(not_found(format_args!("node {id:?}"))),
    }
}

/// A query for `columns` of the edges at node `?1` with label `?2`, and for the node at their other end as `neighbor`.
pub fn edges_sql(direction: Direction, columns: &str) -> String {
    let select = |near, far| {
        format!(
            "SELECT {far} AS neighbor, {columns} FROM main.stead_edges WHERE {near} = ?1 AND (?2 IS NULL OR label = ?2)"
        )
    };
    match direction {
        Direction::Out => select("source", "target"),
        Direction::In => select("target", "source"),
        Direction::Both => {
            format!(
                "{} UNION ALL {} AND source <> target",
                select("source", "target"),
                select("target", "source")
            )
        }
    }
}

impl<'a> Walk<'a> {
    pub fn new(
        db: &'a Connection,
        label: Option<&'a str>,
        direction: Direction,
        weight: Option<&'a str>,
    ) -> Self {
        Self { db, label, direction, weight, edges_read: 0 }
    }

    /// The neighbors of a node, each with the weight of its edge.
    fn neighbors(&mut self, node: &str) -> Result<Vec<(String, f64)>, Error> {
        let weight = "iif(?3 IS NULL, 1, (SELECT value FROM json_each(properties) WHERE key = ?3 AND type IN ('integer', 'real')))";
        let mut statement = self.db.prepare_cached(&edges_sql(self.direction, weight))?;
        let (mut rows, mut neighbors) = (statement.query((node, self.label, self.weight))?, Vec::new());
        while let Some(row) = rows.next()? {
            self.edges_read += 1;
            require_at_most(self.edges_read, MAX_EDGES, "edges in a graph search")?;
            let neighbor: String = row.get(0)?;
            require_at_most(neighbor.len(), super::MAX_ID_BYTES, "bytes in a node id")?;
            match row.get::<_, Option<f64>>(1)? {
                Some(weight) if weight >= 0.0 => neighbors.push((neighbor, weight.abs())),
                _ => {
                    return Err(Error::invalid(format!(
                        "the edge between {node:?} and {neighbor:?} has no non-negative number in property {:?}",
                        self.weight.unwrap_or_default()
                    )));
                }
            }
        }
        Ok(neighbors)
    }

    /// The nodes within `depth` edges of `start`, nearest first, each with its distance. Omits `start`.
    pub fn traverse(mut self, start: &str, depth: u32) -> Result<Vec<(String, u32)>, Error> {
        require_at_most(depth as usize, MAX_DEPTH, "levels in a traversal")?;
        require_node(self.db, start)?;
        let (mut seen, mut found) = (HashSet::from([start.to_owned()]), vec![(start.to_owned(), 0)]);
        let mut next = 0;
        while let Some((node, distance)) = found.get(next).filter(|(_, distance)| *distance < depth).cloned()
        {
            let neighbors = self.neighbors(&node)?.into_iter();
            let new = neighbors.filter(|(neighbor, _)| seen.insert(neighbor.clone()));
            found.extend(new.map(|(neighbor, _)| (neighbor, distance + 1)));
            require_at_most(found.len(), MAX_NODES, "nodes in a graph search")?;
            next += 1;
        }
        Ok(found.split_off(1))
    }

    /// Dijkstra's algorithm.
    pub fn shortest_path(mut self, from: &str, to: &str) -> Result<Option<Path>, Error> {
        require_node(self.db, from)?;
        require_node(self.db, to)?;
        // The lowest known cost of each node, and its predecessor.
        let mut best = HashMap::from([(from.to_owned(), (0.0, None::<String>))]);
        // The bits of non-negative floats sort like the floats.
        let mut queue = BinaryHeap::from([Reverse((0, from.to_owned()))]);
        while let Some(Reverse((bits, node))) = queue.pop() {
            let cost = f64::from_bits(bits);
            if node == to {
                let mut nodes: Vec<_> =
                    std::iter::successors(Some(node), |node| best[node].1.clone()).collect();
                nodes.reverse();
                return Ok(Some(Path { nodes, cost }));
            }
            if cost > best[&node].0 {
                continue;
            }
            for (neighbor, weight) in self.neighbors(&node)? {
                if best.get(&neighbor).is_none_or(|(known, _)| cost + weight < *known) {
                    best.insert(neighbor.clone(), (cost + weight, Some(node.clone())));
                    queue.push(Reverse(((cost + weight).to_bits(), neighbor)));
                }
            }
            require_at_most(best.len(), MAX_NODES, "nodes in a graph search")?;
        }
        Ok(None)
    }
}
