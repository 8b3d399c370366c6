//! The types that describe how an API response maps to a table.

use serde_json::Value as Json;
use stead_database::{Value, quote};

pub struct Table {
    pub name: &'static str,
    /// The route below `/api/v1/`. `{}` stands for the partition.
    pub route: &'static str,
    /// The JSON pointer of the array of rows in the response.
    pub rows: &'static str,
    pub partitions: Partitions,
    /// The number of leading columns that identify a row. SQLite relies on them to evaluate `OR` and `DISTINCT`.
    pub primary_key: usize,
    pub columns: &'static [Column],
}

/// The listings whose concatenation is the table.
#[derive(Clone, Copy, PartialEq)]
pub enum Partitions {
    Single,
    Buckets,
    Volumes,
    /// The whole log if the caller may read it, and otherwise the stream of each bucket.
    Streams,
}

/// How a condition on a column narrows the requests.
#[derive(Clone, Copy, PartialEq)]
pub enum Index {
    None,
    /// Equality selects one partition.
    Partition,
    /// Equality sets the query parameter that has the column's name.
    Parameter,
    /// The sort key of an object listing.
    Key,
    /// The same in a version listing, whose cursors differ.
    VersionKey,
    /// The sort key of a log.
    Position,
    /// The time of an event.
    Time,
}

#[derive(Clone, Copy)]
pub struct Column {
    pub name: &'static str,
    sql_type: &'static str,
    /// The dotted path of the value in a row. Empty for the name of the partition.
    path: &'static str,
    pub index: Index,
}

/// Also used for RFC 3339 times and nested JSON.
pub const fn text(name: &'static str) -> Column {
    Column::new(name, "TEXT")
}

pub const fn integer(name: &'static str) -> Column {
    Column::new(name, "INTEGER")
}

/// The API omits some flags when they are false.
pub const fn boolean(name: &'static str) -> Column {
    Column::new(name, "BOOLEAN")
}

impl Column {
    const fn new(name: &'static str, sql_type: &'static str) -> Self {
        Self { name, sql_type, path: name, index: Index::None }
    }

    pub const fn path(self, path: &'static str) -> Self {
        Self { path, ..self }
    }

    pub const fn index(self, index: Index) -> Self {
        Self { index, ..self }
    }

    /// The column's JSON value in a row, or null.
    pub fn field<'a>(&self, row: &'a Json) -> &'a Json {
        self.path.split('.').fold(row, |parent, name| &parent[name])
    }

    pub fn value(&self, partition: &str, row: &Json) -> Value {
        if self.path.is_empty() {
            return Value::Text(partition.to_owned());
        }
        match (self.sql_type, self.field(row)) {
            ("BOOLEAN", Json::Null) => Value::Integer(0),
            ("TEXT", field @ (Json::Bool(_) | Json::Number(_))) => Value::Text(field.to_string()),
            (_, field) => Value::from_json(field),
        }
    }
}

impl Table {
    /// The statement that declares the columns to SQLite.
    pub fn declaration(&self) -> String {
        let define = |column: &Column| format!("{} {}", quote(column.name), column.sql_type);
        let columns = Vec::from_iter(self.columns.iter().map(define)).join(", ");
        let key = self.columns[..self.primary_key].iter();
        let key = Vec::from_iter(key.map(|column| quote(column.name))).join(", ");
        format!("CREATE TABLE x({columns}, PRIMARY KEY({key})) WITHOUT ROWID")
    }
}
