//! The property graph of a database, in the tables `stead_nodes` and `stead_edges`.

mod walk;

pub use walk::{Direction, Walk};

use crate::cli::parse_object;
use crate::documents::Object;
use crate::json::{from_stored, to_stored};
use crate::page::Page;
use crate::store::{Store, VALUE_OVERHEAD, at, ensure, exists, require_at_most};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::{Error, Value};
use walk::{edges_sql, require_node};

const MAX_ID_BYTES: usize = 256;

const SCHEMA: &str = "
CREATE TABLE stead_nodes(
    id TEXT PRIMARY KEY NOT NULL,
    label TEXT NOT NULL DEFAULT '',
    properties TEXT NOT NULL DEFAULT '{}' CHECK (json_valid(properties))
);
CREATE TABLE stead_edges(
    source TEXT NOT NULL REFERENCES stead_nodes ON DELETE CASCADE,
    label TEXT NOT NULL,
    target TEXT NOT NULL REFERENCES stead_nodes ON DELETE CASCADE,
    properties TEXT NOT NULL DEFAULT '{}' CHECK (json_valid(properties)),
    PRIMARY KEY (source, label, target)
) WITHOUT ROWID;
CREATE INDEX stead_edges_by_target ON stead_edges(target, label);";

fn properties_text(properties: &Option<Object>) -> Result<Option<String>, Error> {
    properties.clone().map(to_stored).transpose()
}

fn properties(value: &Value, owner: std::fmt::Arguments<'_>) -> Result<Json, Error> {
    from_stored(value.to_json().as_str().unwrap_or_default()).map_err(|error| at(owner, error))
}

fn node(db: &Store<'_>, id: &str) -> Result<Json, Error> {
    let sql = "SELECT id, label, properties FROM stead_nodes WHERE id = ?1";
    Ok(match db.select(sql, &[Value::Text(id.into())])?.rows.first() {
        Some(row) => {
            json!({ "id": id, "label": row[1].to_json(), "properties": properties(&row[2], format_args!("node {id:?}"))? })
        }
        None => Json::Null,
    })
}

/// Creates or updates a node. An omitted label or set of properties stays unchanged.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphNode {
    /// The node
    id: String,
    /// The kind of node, such as person
    #[arg(long)]
    label: Option<String>,
    /// A JSON object that replaces the properties
    #[arg(long, value_parser = parse_object)]
    properties: Option<Object>,
}

impl GraphNode {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_at_most(self.id.len(), MAX_ID_BYTES, "bytes in a node id")?;
        ensure(db, "stead_nodes", SCHEMA)?;
        let sql = "INSERT INTO stead_nodes(id, label, properties) VALUES (?1, coalesce(?2, ''), coalesce(?3, '{}'))
                   ON CONFLICT (id) DO UPDATE SET label = coalesce(?2, label), properties = coalesce(?3, properties)";
        let written =
            db.prepare_internal(sql)?.execute((&self.id, &self.label, properties_text(&self.properties)?))?;
        Ok(json!({ "written": written }))
    }
}

/// Creates or updates the edge with this label between two existing nodes.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphEdge {
    /// The node at which the edge starts
    source: String,
    /// The kind of edge, such as follows
    label: String,
    /// The node at which the edge ends
    target: String,
    /// A JSON object that replaces the properties
    #[arg(long, value_parser = parse_object)]
    properties: Option<Object>,
}

impl GraphEdge {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_node(db, &self.source)?;
        require_node(db, &self.target)?;
        let sql = "INSERT INTO stead_edges(source, label, target, properties) VALUES (?1, ?2, ?3, coalesce(?4, '{}'))
                   ON CONFLICT (source, label, target) DO UPDATE SET properties = coalesce(?4, properties)";
        let values = (&self.source, &self.label, &self.target, properties_text(&self.properties)?);
        Ok(json!({ "written": db.prepare_internal(sql)?.execute(values)? }))
    }
}

/// Returns a node, or null.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphGet {
    /// The node
    id: String,
}

impl GraphGet {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        match exists(db, "stead_nodes")? {
            true => node(db, &self.id),
            false => Ok(Json::Null),
        }
    }
}

/// Deletes a node with its edges, or one edge.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphDelete {
    /// The node, or the source of the edge
    id: String,
    /// The label of the edge
    #[arg(requires = "target")]
    label: Option<String>,
    /// The target of the edge
    target: Option<String>,
}

impl GraphDelete {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let deleted = match (&self.label, &self.target) {
            (Some(_), None) | (None, Some(_)) => {
                return Err(Error::invalid("to delete an edge, give both its label and its target"));
            }
            _ if !exists(db, "stead_nodes")? => 0,
            (None, None) => {
                db.prepare_internal("DELETE FROM stead_nodes WHERE id = ?1")?.execute([&self.id])?
            }
            (label, target) => {
                let sql = "DELETE FROM stead_edges WHERE source = ?1 AND label = ?2 AND target = ?3";
                db.prepare_internal(sql)?.execute((&self.id, label, target))?
            }
        };
        Ok(json!({ "deleted": deleted }))
    }
}

/// Returns the edges of a node, each with the node at its other end.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphNeighbors {
    /// The node
    id: String,
    /// Follow only edges with this label
    #[arg(long)]
    label: Option<String>,
    /// The direction in which to follow edges (default: out)
    #[arg(long)]
    direction: Option<Direction>,
    /// The maximum number of edges (default: 100)
    #[arg(long)]
    limit: Option<u32>,
    /// The number of edges to skip
    #[arg(long)]
    offset: Option<u32>,
}

impl GraphNeighbors {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_node(db, &self.id)?;
        let edges = edges_sql(self.direction.unwrap_or_default(), "source, label, target, properties");
        let page = Page::new(self.limit, self.offset)?;
        let parameters = [Value::Text(self.id.clone()), self.label.clone().map_or(Value::Null, Value::Text)];
        let neighbor = |row: &Vec<Value>| {
            let [id, source, label, target] = [0, 1, 2, 3].map(|column| row[column].to_json());
            let properties = properties(&row[4], format_args!("edge {source} {label} {target}"))?;
            let edge =
                json!({ "source": source, "label": label, "target": target, "properties": properties });
            Ok(json!({ "node": node(db, id.as_str().unwrap_or_default())?, "edge": edge }))
        };
        page.select(db, &edges, "neighbor, label, source", &parameters)?.rows.iter().map(neighbor).collect()
    }
}

/// Returns the nodes within a number of edges from a node, nearest first.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphTraverse {
    /// The node to start at
    id: String,
    /// The maximum number of edges from it, up to 100
    #[arg(long)]
    depth: u32,
    /// Follow only edges with this label
    #[arg(long)]
    label: Option<String>,
    /// The direction in which to follow edges (default: out)
    #[arg(long)]
    direction: Option<Direction>,
}

impl GraphTraverse {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let walk = Walk::new(db, self.label.as_deref(), self.direction.unwrap_or_default(), None);
        let describe = |(id, depth): (String, u32)| Ok(json!({ "depth": depth, "node": node(db, &id)? }));
        walk.traverse(&self.id, self.depth)?.into_iter().map(describe).collect()
    }
}

/// Returns a shortest path between two nodes, or null.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GraphPath {
    /// The first node
    source: String,
    /// The last node
    target: String,
    /// The edge property whose sum to minimize (default: the number of edges)
    #[arg(long, value_name = "PROPERTY")]
    weight: Option<String>,
    /// Follow only edges with this label
    #[arg(long)]
    label: Option<String>,
    /// The direction in which to follow edges (default: out)
    #[arg(long)]
    direction: Option<Direction>,
}

impl GraphPath {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let walk =
            Walk::new(db, self.label.as_deref(), self.direction.unwrap_or_default(), self.weight.as_deref());
        let Some(path) = walk.shortest_path(&self.source, &self.target)? else {
            return Ok(Json::Null);
        };
        db.charge(path.nodes.iter().map(|id| VALUE_OVERHEAD + id.len()).sum())?;
        Ok(json!({ "nodes": path.nodes, "cost": path.cost }))
    }
}
