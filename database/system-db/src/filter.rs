//! Translates SQL conditions into request parameters.
//!
//! SQLite checks every condition again, so a filter may select too many rows but never too few.

use crate::schema::{Column, Index};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use stead_database::Value;
use stead_database::rusqlite::vtab::IndexConstraintOp;
use stead_event::Timestamp;
use stead_module::api::paging;

/// Longer operands do not narrow a scan, so that requests stay small.
const MAX_OPERAND_BYTES: usize = 2048;

/// A strict comparison is treated as the inclusive one.
#[derive(Clone, Copy, PartialEq)]
pub enum Operator {
    Equal,
    AtLeast,
    AtMost,
    Glob,
    Like,
}

impl Operator {
    pub const ALL: [Self; 5] = [Self::Equal, Self::AtLeast, Self::AtMost, Self::Glob, Self::Like];

    /// `None` if the index cannot use SQLite's operator.
    pub fn new(index: Index, operator: &IndexConstraintOp) -> Option<Self> {
        use IndexConstraintOp::*;
        let operator = match operator {
            SQLITE_INDEX_CONSTRAINT_EQ => Self::Equal,
            SQLITE_INDEX_CONSTRAINT_GE | SQLITE_INDEX_CONSTRAINT_GT => Self::AtLeast,
            SQLITE_INDEX_CONSTRAINT_LE | SQLITE_INDEX_CONSTRAINT_LT => Self::AtMost,
            SQLITE_INDEX_CONSTRAINT_GLOB => Self::Glob,
            SQLITE_INDEX_CONSTRAINT_LIKE => Self::Like,
            _ => return None,
        };
        let usable = match index {
            Index::None => false,
            Index::Partition | Index::Parameter => operator == Self::Equal,
            Index::Key | Index::VersionKey => true,
            Index::Position => !matches!(operator, Self::Glob | Self::Like),
            Index::Time => operator == Self::AtLeast,
        };
        usable.then_some(operator)
    }
}

#[derive(Default)]
pub struct Filter {
    /// No row can match.
    pub empty: bool,
    /// Only the first row of each partition can match.
    pub lookup: bool,
    pub partition: Option<String>,
    /// Of several conditions on one parameter, any one is enough to narrow the scan.
    pub parameters: BTreeMap<&'static str, String>,
    /// The cursor at which each partition starts.
    pub start: Option<String>,
    /// The sort column and the last value that can match.
    end: Option<(Column, Json)>,
}

impl Filter {
    pub fn add(&mut self, column: &Column, operator: Operator, operand: Value) {
        match (column.index, operand) {
            (_, Value::Null) => self.empty = true,
            (_, Value::Text(text)) if text.len() > MAX_OPERAND_BYTES || text.contains('\0') => {}
            (Index::Partition, Value::Text(text)) => self.partition = Some(text),
            (Index::Parameter, Value::Text(text)) => {
                self.parameters.insert(column.name, text);
            }
            (Index::Key | Index::Position, _) if self.lookup => {}
            (Index::Key | Index::VersionKey, Value::Text(key)) => self.add_key(column, operator, key),
            (Index::Position, Value::Integer(position)) => {
                self.add_range(column, operator, paging::cursor(&position.max(1)), position.into());
            }
            // SQL compares times as text, which agrees with the API only for the date.
            (Index::Time, Value::Text(time)) => {
                let midnight = format!("{}T00:00:00Z", time.get(..10).unwrap_or_default());
                if midnight.parse::<Timestamp>().is_ok() {
                    self.parameters.insert("since", midnight);
                }
            }
            _ => {}
        }
    }

    /// Whether neither this row nor a later one of its partition can match.
    pub fn is_past_end(&self, row: &Json) -> bool {
        self.end.as_ref().is_some_and(|(column, end)| match column.field(row) {
            Json::String(key) => Some(key.as_str()) > end.as_str(),
            position => position.as_i64() > end.as_i64(),
        })
    }

    fn add_key(&mut self, column: &Column, operator: Operator, key: String) {
        let prefix = match operator {
            Operator::Equal => Some(key.as_str()),
            Operator::Glob => key.split(['*', '?', '[']).next(),
            // LIKE ignores the case of ASCII letters.
            Operator::Like => key.split(|c: char| "%_".contains(c) || c.is_ascii_alphabetic()).next(),
            Operator::AtLeast | Operator::AtMost => None,
        };
        if let Some(prefix) = prefix
            && prefix.len() > self.parameters.get("prefix").map_or(0, String::len)
        {
            self.parameters.insert("prefix", prefix.to_owned());
        }
        let start = match column.index {
            Index::VersionKey => paging::cursor(&(predecessor(&key), None::<String>)),
            _ => paging::cursor(&predecessor(&key)),
        };
        self.add_range(column, operator, start, key.into());
    }

    fn add_range(&mut self, column: &Column, operator: Operator, start: String, end: Json) {
        self.lookup = operator == Operator::Equal && column.index != Index::VersionKey;
        if matches!(operator, Operator::Equal | Operator::AtLeast) {
            self.start = Some(start);
        }
        if matches!(operator, Operator::Equal | Operator::AtMost) {
            self.end = Some((*column, end));
        }
    }
}

/// A key that sorts shortly before `key`, because a listing starts after its cursor.
fn predecessor(key: &str) -> String {
    let mut before = key.to_owned();
    if let Some(previous) = before.pop().and_then(|last| ('\0'..last).next_back()) {
        before.extend([previous, char::MAX]);
    }
    before
}
