//! The query model that REST and GraphQL share. Every name in it has been resolved against the catalog.

use crate::catalog::{Column, Relation, Table};
use crate::json::Kind;
use std::sync::Arc;
use stead_database::{Error, Value};

/// The deepest nesting of selections, and of filters.
pub const MAX_DEPTH: usize = 32;

/// Comparison operators, with their SQL.
pub const OPERATORS: [(&str, &str); 7] = [
    ("eq", "="),
    ("neq", "<>"),
    ("gt", ">"),
    ("gte", ">="),
    ("lt", "<"),
    ("lte", "<="),
    ("isdistinct", "IS NOT"),
];

pub struct Query<'a> {
    pub table: &'a Table,
    /// Output keys and their values.
    pub fields: Vec<(String, Field<'a>)>,
    pub filters: Vec<Filter<'a>>,
    pub order: Vec<Order<'a>>,
    pub limit: Option<i64>,
    pub offset: i64,
}

pub enum Field<'a> {
    Value(Operand<'a>),
    Constant(String),
    /// The number of rows, for each combination of the other fields.
    Count,
    /// Related rows. A query without fields serves only as a filter.
    Rows(&'a Relation, Query<'a>),
    /// The number of related rows.
    RowCount(&'a Relation, Query<'a>),
}

#[derive(Clone)]
pub struct Operand<'a> {
    pub column: &'a Column,
    /// A path into a JSON value, in SQLite's syntax.
    pub path: Option<Arc<String>>,
    pub as_text: bool,
}

pub enum Filter<'a> {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Test(Operand<'a>, Test),
    /// A related row matches the query.
    Exists(&'a Relation, Query<'a>),
    /// The [`Field::Rows`] at this index of the enclosing query is not empty.
    Embedded(usize),
}

pub enum Test {
    Compare(&'static str, Value),
    Is(&'static str),
    In(Vec<Value>),
    NotIn(Vec<Value>),
    Like {
        pattern: String,
        ignore_case: bool,
    },
    /// An FTS5 query.
    Match(String),
}

pub struct Order<'a> {
    /// The index of a to-one [`Field::Rows`], if the operand belongs to its table.
    pub embedded: Option<usize>,
    pub operand: Operand<'a>,
    pub descending: bool,
    pub nulls_first: bool,
}

pub type Row<'a> = Vec<(&'a Column, Value)>;

pub enum Write<'a> {
    Insert(Vec<Row<'a>>, Option<Conflict>),
    Update(Row<'a>),
    Delete,
}

pub struct Conflict {
    /// The unique columns. Defaults to the primary key.
    pub columns: Vec<String>,
    pub merge: bool,
}

impl<'a> Query<'a> {
    pub fn new(table: &'a Table) -> Self {
        Self { table, fields: Vec::new(), filters: Vec::new(), order: Vec::new(), limit: None, offset: 0 }
    }
}

impl<'a> Operand<'a> {
    pub fn new(column: &'a Column) -> Self {
        Self { column, path: None, as_text: false }
    }

    pub fn kind(&self) -> Kind {
        match self.path {
            _ if self.as_text => Kind::Text,
            Some(_) => Kind::Json,
            None => self.column.filter_kind(),
        }
    }

    pub fn output_kind(&self) -> Kind {
        match self.path {
            None if !self.as_text => self.column.kind,
            _ => self.kind(),
        }
    }
}

impl Filter<'_> {
    pub fn negate_if(self, negate: bool) -> Self {
        if negate { Self::Not(Box::new(self)) } else { self }
    }

    /// Whether the filter accepts every row because it contains no condition.
    pub fn is_empty(&self) -> bool {
        self.is_always(true)
    }

    fn is_always(&self, result: bool) -> bool {
        match (self, result) {
            (Self::All(filters), true) | (Self::Any(filters), false) => {
                filters.iter().all(|filter| filter.is_always(result))
            }
            (Self::All(filters), false) | (Self::Any(filters), true) => {
                filters.iter().any(|filter| filter.is_always(result))
            }
            (Self::Not(filter), _) => filter.is_always(!result),
            _ => false,
        }
    }
}

pub fn too_complex(reason: impl std::fmt::Display) -> Error {
    Error::new("54001", format!("The request is too complex: {reason}"))
}

pub fn check_depth(depth: usize) -> Result<(), Error> {
    match depth > MAX_DEPTH {
        true => Err(too_complex(format_args!("nesting exceeds {MAX_DEPTH} levels"))),
        false => Ok(()),
    }
}
