//! Writes the SQL for a filter and an order.
//!
//! `stead_doc_matches` alone decides which documents match. The planner adds *bounds*: wider conditions that an
//! index can serve, or that SQLite can test faster.

use super::filter::{Filter, Object, Test};
use super::index::{Exception, Indexes, array_sql};
use super::path::Path;
use crate::store::literal;
use serde_json::Value as Json;
use std::cmp::Ordering;
use stead_database::numbers::{self, EXACT_INTEGERS};
use stead_database::rusqlite::Connection;
use stead_database::{Error, Value};

/// Stays below SQLite's limit of 32,766.
const MAX_PARAMETERS: usize = 32_000;

/// Binds a value, and returns its placeholder.
pub fn bind(parameters: &mut Vec<Value>, value: Value) -> String {
    parameters.push(value);
    format!("?{}", parameters.len())
}

struct Bounds {
    sql: String,
    is_indexed: bool,
}

pub struct Planner<'a> {
    db: &'a Connection,
    indexes: Indexes,
    pub parameters: Vec<Value>,
}

impl<'a> Planner<'a> {
    pub fn new(db: &'a Connection, table: &str) -> Result<Self, Error> {
        Ok(Self { db, indexes: Indexes::load(db, table)?, parameters: Vec::new() })
    }

    /// The `WHERE` clause, and whether an index can serve it.
    pub fn condition(&mut self, object: &Object) -> Result<(String, bool), Error> {
        let bounds = self.bounds(&Filter::parse(object)?)?;
        let filter = self.bind(Value::Text(Json::from(object.clone()).to_string()));
        let Bounds { sql, is_indexed } =
            bounds.unwrap_or_else(|| Bounds { sql: "1".into(), is_indexed: false });
        Ok((format!("{sql} AND stead_doc_matches(id, doc, {filter})"), is_indexed))
    }

    /// The `ORDER BY` terms for a path, which a leading `-` reverses, and an index that has this order.
    pub fn order(&self, key: &str) -> Result<(String, Option<&str>), Error> {
        let text = key.strip_prefix('-').unwrap_or(key);
        let is_descending = text != key;
        let direction = if is_descending { "DESC" } else { "ASC" };
        let path = Path::parse(text)?;
        let stored = format!("{} {direction}", path.value_sql());
        if path.is_id() {
            return Ok((stored, None));
        }

        // After the indexed value, the exact key still separates numbers that round to the same float.
        let exact =
            format!("stead_doc_order(id, doc, {}, {}) {direction}", literal(text), u8::from(is_descending));
        Ok(match self.indexes.exceptions(&path, Exception::Order) {
            Some(rows) if !self.has_rows(&rows)? => {
                (format!("{stored}, {exact}"), self.indexes.starting_with(&path))
            }
            _ => (exact, None),
        })
    }

    fn bind(&mut self, value: Value) -> String {
        bind(&mut self.parameters, value)
    }

    fn has_rows(&self, query: &str) -> Result<bool, Error> {
        Ok(self.db.prepare_cached(query)?.exists([])?)
    }

    /// Returns `None`, and binds nothing, if any document could match.
    fn bounds(&mut self, filter: &Filter) -> Result<Option<Bounds>, Error> {
        let bound = self.parameters.len();
        let combine = |parts: Vec<Bounds>, operator: &str, is_indexed: bool| {
            join(parts.into_iter().map(|part| part.sql).collect(), operator)
                .map(|sql| Bounds { sql, is_indexed })
        };

        let bounds = match filter {
            Filter::All(filters) => {
                let parts = filters.iter().filter_map(|filter| self.bounds(filter).transpose());
                let parts: Vec<Bounds> = parts.collect::<Result<_, _>>()?;
                let is_indexed = parts.iter().any(|part| part.is_indexed);
                combine(parts, " AND ", is_indexed)
            }
            Filter::Any(filters) => {
                let parts = filters.iter().map(|filter| self.bounds(filter));
                parts.collect::<Result<Option<Vec<Bounds>>, _>>()?.and_then(|parts| {
                    let is_indexed = parts.iter().all(|part| part.is_indexed);
                    combine(parts, " OR ", is_indexed)
                })
            }
            Filter::Not(_) => None,
            Filter::At(path, test) => self.path_bounds(path, test)?,
        };

        if bounds.is_none() || self.parameters.len() > MAX_PARAMETERS {
            self.parameters.truncate(bound);
            return Ok(None);
        }
        Ok(bounds)
    }

    fn path_bounds(&mut self, path: &Path, test: &Test) -> Result<Option<Bounds>, Error> {
        let Some(scalars) = self.scalar_bounds(path, test) else {
            return Ok(None);
        };
        if path.is_id() {
            return Ok(Some(Bounds { sql: scalars, is_indexed: true }));
        }

        let arrays = self.indexes.exceptions(path, Exception::Array);
        let sql = match &arrays {
            // Each number doubles the SQL of every prefix of the path.
            None if path.numbers() > 0 => return Ok(None),
            None => format!("({scalars} OR {})", array_sql(path)),
            Some(rows) if self.has_rows(rows)? => format!("({scalars} OR rowid IN ({rows}))"),
            // An OR would keep SQLite from using the index's order and its further columns.
            Some(_) => scalars,
        };
        Ok(Some(Bounds { sql, is_indexed: arrays.is_some() }))
    }

    /// Bounds for the documents that have no array at the path.
    fn scalar_bounds(&mut self, path: &Path, test: &Test) -> Option<String> {
        let value = path.value_sql();

        match test {
            Test::All(tests) => {
                join(tests.iter().filter_map(|test| self.scalar_bounds(path, test)).collect(), " AND ")
            }
            Test::Size(_) | Test::AnyElement(_) | Test::AnyObject(_) => Some(format!("{value} IN ()")),
            Test::In(operands) => {
                // With a number in the path, null also matches an array in which an object lacks that member.
                let has_null = operands.values().any(Json::is_null);
                if operands.values().any(Json::is_object) || (has_null && path.numbers() > 0) {
                    return None;
                }

                let list: Vec<_> =
                    operands.values().flat_map(indexed_values).map(|value| self.bind(value)).collect();
                let list = format!("{value} IN ({})", list.join(", "));
                Some(if has_null { format!("({list} OR {value} IS NULL)") } else { list })
            }
            Test::Range { side, is_inclusive, operand, .. } => {
                let mut limits = indexed_values(operand).into_iter();
                let is_lower_limit = *side == Ordering::Greater;
                let limit = if is_lower_limit { limits.next() } else { limits.next_back() }?;
                let sign = if is_lower_limit { ">" } else { "<" };

                // A float that equals the limit may have been rounded to it.
                let limit = self.bind(limit);
                let inclusive = format!("{value} {sign}= {limit}");
                Some(match is_inclusive {
                    true => inclusive,
                    false => format!("{inclusive} AND ({value} <> {limit} OR typeof({value}) = 'real')"),
                })
            }
            Test::Not(_) | Test::Like(_) | Test::Exists => None,
        }
    }
}

fn join(conditions: Vec<String>, operator: &str) -> Option<String> {
    (!conditions.is_empty()).then(|| format!("({})", conditions.join(operator)))
}

/// The values that an index may hold for a scalar that equals `operand`, the smallest first and the largest last.
fn indexed_values(operand: &Json) -> Vec<Value> {
    let digits = match operand {
        Json::Bool(value) => return vec![Value::Integer((*value).into())],
        Json::Number(number) => number.to_string(),
        Json::String(text) => match numbers::digits(text) {
            Some(digits) => digits.into(),
            None => return vec![Value::Text(text.clone())],
        },
        _ => return Vec::new(),
    };

    let integer = match numbers::to_value(&digits) {
        Some(Value::Integer(number)) if number.unsigned_abs() < EXACT_INTEGERS => {
            return vec![Value::Integer(number)];
        }
        Some(Value::Integer(number)) => Some(Value::Integer(number)),
        _ => None,
    };

    // SQLite may round a long number to a neighbor of the nearest float.
    let nearest = digits.parse::<f64>().unwrap_or_default();
    let mut values = vec![Value::Real(nearest.next_down()), Value::Real(nearest)];
    values.extend(integer);
    values.push(Value::Real(nearest.next_up()));
    values
}

/// Panics if a filter is accepted but fails in SQL, or if an index changes its result.
pub fn fuzz_filter(data: &[u8]) {
    use stead_database::rusqlite::params_from_iter;

    let Ok(filter) = crate::json::parse_object(&String::from_utf8_lossy(data)) else {
        return;
    };
    if Filter::parse(&filter).is_err() {
        return;
    }

    let count = |setup: &str| -> Result<i64, Error> {
        let db = Connection::open_in_memory()?;
        super::matching::register(&db)?;
        let table = super::create(&db, "c")?;
        db.execute_batch(
            r#"INSERT INTO stead_docs_c VALUES ('w', '{}'), ('x', '{"a":[1,{"b":"c"}]}'), ('y', '{"a":1.0}'),
               ('z', '{"a":{"b":true}}')"#,
        )?;
        db.execute_batch(setup)?;

        let mut planner = Planner::new(&db, &table)?;
        let sql = format!("SELECT count(*) FROM {table} WHERE {}", planner.condition(&filter)?.0);
        Ok(db.query_row(&sql, params_from_iter(&planner.parameters), |row| row.get(0))?)
    };

    let indexes = r#"CREATE INDEX a ON stead_docs_c(json_extract(doc, '$."a"'));
                     CREATE INDEX b ON stead_docs_c(json_extract(doc, '$."a"."b"'))"#;
    let [scanned, indexed] = ["", indexes].map(|setup| count(setup).map_err(|error| error.message));
    assert!(scanned.is_ok() && scanned == indexed, "{filter:?}: {scanned:?}, but {indexed:?} with indexes");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn filters() -> impl Strategy<Value = Json> {
        let key = prop_oneof![
            4 => "\\$(and|or|nor|eq|ne|gt|lte|in|nin|like|exists|contains|not|all|size|elemMatch)",
            4 => "_id|a|a\\.b|a\\.1\\.b",
            1 => "[a0.'\"\\\\\\[ ?é]{0,4}",
        ];
        let leaf = prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Json::from),
            any::<i64>().prop_map(Json::from),
            (0..3_i64).prop_map(Json::from),
            "c|.{0,3}".prop_map(Json::from)
        ];
        leaf.prop_recursive(5, 20, 2, move |inner| {
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Json::from),
                3 => prop::collection::vec((key.clone(), inner), 0..3).prop_map(Json::from_iter),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(22), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn accepted_filters_run_and_ignore_indexes(filter in filters()) {
            fuzz_filter(filter.to_string().as_bytes());
        }
    }
}
