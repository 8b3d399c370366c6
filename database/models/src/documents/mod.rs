//! Document collections. Each is a table `stead_docs_NAME(id, doc)`; a document's `_id` is stored only in `id`.

mod filter;
mod index;
mod matching;
mod path;
mod planner;
pub mod value;

pub use filter::Object;
pub use index::DocIndex;
pub use matching::register;
pub use path::extract;
pub use planner::fuzz_filter;

use crate::cli::parse_object;
use crate::json::{from_stored, to_stored};
use crate::page::Page;
use crate::store::{Store, VALUE_OVERHEAD, at, ensure, exists, not_found};
use clap::Args;
use path::ID;
use planner::{Planner, bind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::rusqlite::{Connection, params_from_iter};
use stead_database::{Error, Value, numbers, quote};

const MAX_ID_BYTES: usize = 256;
const MAX_NAME_BYTES: usize = 64;

/// The name of a collection's table, which needs no quotes.
fn table(collection: &str) -> Result<String, Error> {
    let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    match (1..=MAX_NAME_BYTES).contains(&collection.len()) && collection.bytes().all(allowed) {
        true => Ok(format!("stead_docs_{collection}")),
        false => Err(Error::invalid(format!(
            "invalid collection name {collection:?}: use 1 to {MAX_NAME_BYTES} lowercase letters, digits or underscores"
        ))),
    }
}

/// Creates a collection unless it exists, and returns the name of its table.
pub fn create(db: &Connection, collection: &str) -> Result<String, Error> {
    let table = table(collection)?;
    let columns = "id TEXT PRIMARY KEY NOT NULL DEFAULT (lower(hex(randomblob(12)))), \
                   doc TEXT NOT NULL CHECK (json_valid(doc) AND json_type(doc) = 'object')";
    ensure(db, &table, &format!("CREATE TABLE {table}({columns})"))?;
    Ok(table)
}

/// The documents of a collection that match an id and a filter.
struct Selection {
    /// `None` if the collection does not exist, which is the same as an empty one.
    table: Option<String>,
    condition: String,
    /// Whether an index can serve the filter.
    is_bounded: bool,
    parameters: Vec<Value>,
}

impl Selection {
    fn new(
        db: &Store<'_>,
        collection: &str,
        id: Option<&str>,
        object: Option<&Object>,
    ) -> Result<Self, Error> {
        let table = table(collection)?;
        let mut condition = String::from("1");
        let mut is_bounded = false;
        let mut parameters = Vec::new();

        if let Some(object) = object.filter(|object| !object.is_empty()) {
            let mut planner = Planner::new(db, &table)?;
            (condition, is_bounded) = planner.condition(object)?;
            parameters = planner.parameters;
        }
        if let Some(id) = id {
            condition += &format!(" AND id = {}", bind(&mut parameters, Value::Text(id.into())));
        }
        Ok(Self { table: exists(db, &table)?.then_some(table), condition, is_bounded, parameters })
    }

    /// Runs `VERB TABLE ASSIGNMENT WHERE ..`, and returns the number of documents that it changed.
    fn change(&self, db: &Store<'_>, verb: &str, assignment: &str) -> Result<usize, Error> {
        let Some(table) = &self.table else { return Ok(0) };
        let sql = format!("{verb} {table} {assignment} WHERE {}", self.condition);
        Ok(db.prepare_internal(&sql)?.execute(params_from_iter(&self.parameters))?)
    }

    fn select(&self, db: &Store<'_>, verb: &str, order: &str) -> Result<Vec<Vec<Value>>, Error> {
        let Some(table) = &self.table else {
            return Ok(Vec::new());
        };
        let sql = format!("{verb} FROM {table} WHERE {} {order}", self.condition);
        Ok(db.select(&sql, &self.parameters)?.rows)
    }

    fn documents(&self, db: &Store<'_>, order: &str, page: &Page) -> Result<Json, Error> {
        let Some(table) = &self.table else {
            return Ok(json!([]));
        };
        let sql = format!("SELECT id, doc FROM {table} WHERE {}", self.condition);
        page.select(db, &sql, order, &self.parameters)?.rows.into_iter().map(document).collect()
    }
}

/// Converts a row of `id` and `doc`.
fn document(row: Vec<Value>) -> Result<Json, Error> {
    let id = row[0].to_json();
    let error = match from_stored(row[1].to_json().as_str().unwrap_or_default()) {
        Ok(Json::Object(mut document)) => {
            document.insert(ID.into(), id);
            return Ok(document.into());
        }
        Ok(_) => Error::invalid("not a JSON object"),
        Err(error) => error,
    };
    Err(at(format_args!("document {id}"), error))
}

fn require_target(id: &Option<String>, filter: &Option<Object>) -> Result<(), Error> {
    match id.is_some() || filter.is_some() {
        true => Ok(()),
        false => Err(Error::invalid("give an id or a filter; the filter {} matches all documents")),
    }
}

/// Inserts or replaces documents, and creates the collection if necessary.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocPut {
    pub collection: String,
    /// A document without an `_id` gets a random one.
    pub documents: Vec<Object>,
}

impl DocPut {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let mut insert = db.prepare_internal(&format!(
            "INSERT INTO {}(id, doc) VALUES (coalesce(?1, lower(hex(randomblob(12)))), ?2)
             ON CONFLICT (id) DO UPDATE SET doc = excluded.doc RETURNING id",
            create(db, &self.collection)?
        ))?;
        let mut put = |mut document: Object| -> Result<String, Error> {
            let id = match document.remove(ID) {
                None => None,
                Some(Json::String(id))
                    if (1..=MAX_ID_BYTES).contains(&id.len()) && numbers::digits(&id).is_none() =>
                {
                    Some(id)
                }
                Some(_) => {
                    return Err(Error::invalid(format!("_id must be a string of 1 to {MAX_ID_BYTES} bytes")));
                }
            };
            let id: String = insert.query_one((id, to_stored(document)?), |row| row.get(0))?;
            db.charge(VALUE_OVERHEAD + id.len())?;
            Ok(id)
        };
        let numbered = self.documents.iter().zip(1..);
        let ids = numbered.map(|(document, number)| {
            put(document.clone()).map_err(|error| at(format_args!("document {number}"), error))
        });
        Ok(json!({ "ids": ids.collect::<Result<Vec<_>, _>>()? }))
    }
}

/// Returns a document, or null.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocGet {
    /// The collection
    collection: String,
    /// The document's _id
    id: String,
}

impl DocGet {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let selection = Selection::new(db, &self.collection, Some(&self.id), None)?;
        selection.select(db, "SELECT id, doc", "")?.pop().map_or(Ok(Json::Null), document)
    }
}

/// Returns the documents that match a filter.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocFind {
    /// The collection
    collection: String,
    /// A JSON filter (default: all documents)
    #[arg(value_parser = parse_object)]
    pub(crate) filter: Option<Object>,
    /// Paths to sort by, before _id; a leading - sorts in descending order
    #[arg(long, value_delimiter = ',', allow_hyphen_values = true)]
    #[serde(default)]
    pub(crate) sort: Vec<String>,
    /// The maximum number of documents (default: 100)
    #[arg(long)]
    limit: Option<u32>,
    /// The number of documents to skip
    #[arg(long)]
    offset: Option<u32>,
    /// Return the query plan instead of the documents
    #[arg(long)]
    #[serde(default)]
    explain: bool,
}

impl DocFind {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let mut selection = Selection::new(db, &self.collection, None, self.filter.as_ref())?;
        let mut order = String::new();
        if !self.sort.is_empty() {
            let planner = Planner::new(db, &table(&self.collection)?)?;
            for key in &self.sort {
                let (terms, index) = planner.order(key)?;
                // SQLite would rather sort the whole table than the ties of an index.
                if let (Some(index), Some(table)) = (index, &mut selection.table)
                    && order.is_empty()
                    && !selection.is_bounded
                {
                    table.push_str(&format!(" INDEXED BY {}", quote(index)));
                }
                order += &format!("{terms}, ");
            }
        }

        // The plus sign keeps the planner from scanning in id order where an index on a filtered path exists.
        let by_id = self.filter.as_ref().is_none_or(|filter| filter.is_empty() || filter.contains_key(ID));
        order += if by_id { "id" } else { "+id" };
        let page = Page::new(self.limit, self.offset)?;
        if self.explain {
            let steps = selection.select(db, "EXPLAIN QUERY PLAN SELECT id, doc", &page.clauses(&order))?;
            return Ok(steps.iter().filter_map(|step| step.last()).map(Value::to_json).collect());
        }
        selection.documents(db, &order, &page)
    }
}

/// Counts the documents that match a filter.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocCount {
    /// The collection
    collection: String,
    /// A JSON filter (default: all documents)
    #[arg(value_parser = parse_object)]
    pub(crate) filter: Option<Object>,
}

impl DocCount {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let selection = Selection::new(db, &self.collection, None, self.filter.as_ref())?;
        let rows = selection.select(db, "SELECT count(*)", "")?;
        Ok(rows.first().map_or(json!(0), |row| row[0].to_json()))
    }
}

/// Applies a JSON merge patch (RFC 7396). With an id, fails unless that document exists and matches the filter.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocPatch {
    /// The collection
    collection: String,
    /// The members to set; null removes a member
    #[arg(value_parser = parse_object)]
    patch: Object,
    /// The document's _id
    #[arg(long)]
    id: Option<String>,
    /// A JSON filter
    #[arg(long, value_parser = parse_object)]
    pub(crate) filter: Option<Object>,
}

/// A merge patch would store MongoDB's update operators as members.
const UPDATE_OPERATORS: &str = "$set $unset $setOnInsert $inc $mul $min $max $rename $currentDate $push $pop $pull $pullAll $addToSet $bit";

impl DocPatch {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_target(&self.id, &self.filter)?;
        if self.patch.contains_key(ID) {
            return Err(Error::invalid("a patch cannot change _id"));
        }
        if let Some(name) = UPDATE_OPERATORS.split(' ').find(|name| self.patch.contains_key(*name)) {
            return Err(Error::invalid(format!(
                "a patch cannot use {name}; give the new members, as in a JSON merge patch"
            )));
        }

        let mut selection = Selection::new(db, &self.collection, self.id.as_deref(), self.filter.as_ref())?;
        let patch = bind(&mut selection.parameters, Value::Text(to_stored(self.patch.clone())?));
        match (selection.change(db, "UPDATE", &format!("SET doc = json_patch(doc, {patch})"))?, &self.id) {
            (0, Some(id)) if self.filter.is_some() => {
                Err(not_found(format_args!("a matching document {id:?}")))
            }
            (0, Some(id)) => Err(not_found(format_args!("document {id:?}"))),
            (patched, _) => Ok(json!({ "patched": patched })),
        }
    }
}

/// Deletes the documents that match an id, a filter or both.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocDelete {
    /// The collection
    collection: String,
    /// The document's _id
    #[arg(long)]
    id: Option<String>,
    /// A JSON filter
    #[arg(long, value_parser = parse_object)]
    pub(crate) filter: Option<Object>,
}

impl DocDelete {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_target(&self.id, &self.filter)?;
        let selection = Selection::new(db, &self.collection, self.id.as_deref(), self.filter.as_ref())?;
        Ok(json!({ "deleted": selection.change(db, "DELETE FROM", "")? }))
    }
}
