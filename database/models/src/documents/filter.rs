//! Translates document filters to SQL.
//!
//! Values are bound. Paths are literals, because SQLite uses an index on an expression only for the same text.

use crate::store::{literal, require_at_most};
use serde_json::{Map, Value as Json};
use stead_database::{Error, Value};

const MAX_DEPTH: usize = 16;
const MAX_CONDITIONS: usize = 100;
const MAX_VALUES: usize = 10_000;
const MAX_PATH_BYTES: usize = 256;
/// Each number doubles the size of a path's SQL.
const MAX_PATH_NUMBERS: usize = 6;
/// No document has room for a longer array, so a larger number can only name a member.
const MAX_INDEX: usize = stead_database::MAX_VALUE_BYTES / 2;

pub const ID: &str = "_id";
pub type Object = Map<String, Json>;

/// The meanings of a path in SQLite's syntax. `a.0` is both `$."a"[0]` and `$."a"."0"`.
fn json_paths(path: &str) -> Result<Vec<String>, Error> {
    require_at_most(path.len(), MAX_PATH_BYTES, "bytes in a path")?;
    let mut paths = vec![String::from("$")];
    let mut numbers = 0;
    for (position, segment) in path.split('.').enumerate() {
        if segment.is_empty() || segment.contains(|c: char| c.is_control() || c == '"' || c == '\\') {
            return Err(Error::invalid(format!("invalid path {path:?}: expected names separated by dots")));
        }
        let mut steps = vec![format!(".\"{segment}\"")];
        let is_index =
            segment.parse().is_ok_and(|index: usize| index < MAX_INDEX && index.to_string() == segment);
        // A document is an object, so the first segment names a member.
        if is_index && position > 0 {
            numbers += 1;
            require_at_most(numbers, MAX_PATH_NUMBERS, "numbers in a path")?;
            steps.insert(0, format!("[{segment}]"));
        }
        paths =
            paths.iter().flat_map(|parent| steps.iter().map(move |step| format!("{parent}{step}"))).collect();
    }
    Ok(paths)
}

/// Calls a JSON function at a path. No value is both an array and an object, so at most one meaning exists.
fn call_at(function: &str, column: &str, path: &str) -> Result<String, Error> {
    let call = |path: &String| format!("{function}({column}, {})", literal(path));
    let calls: Vec<_> = json_paths(path)?.iter().map(call).collect();
    Ok(match &calls[..] {
        [only] => only.clone(),
        _ => format!("coalesce({})", calls.join(", ")),
    })
}

/// The SQL expression for the value at `path` of a JSON column.
pub fn extract(column: &str, path: &str) -> Result<String, Error> {
    call_at("json_extract", column, path)
}

/// SQL expressions for a value and its JSON type.
pub struct Field {
    pub value: String,
    kind: String,
}

impl Field {
    pub fn new(path: &str) -> Result<Self, Error> {
        let (value, kind) = match path {
            ID => ("id".into(), "'text'".into()),
            _ => (extract("doc", path)?, call_at("json_type", "doc", path)?),
        };
        Ok(Self { value, kind })
    }
}

/// The JSON types that compare with a value. SQL alone would find `true` equal to 1, and any text greater than 1.
fn comparable_types(value: &Json) -> Result<&'static str, Error> {
    match value {
        Json::Null => Ok("'null'"),
        Json::Bool(_) => Ok("'true', 'false'"),
        Json::Number(_) => Ok("'integer', 'real'"),
        Json::String(_) => Ok("'text'"),
        _ => Err(Error::invalid(
            "a filter cannot compare arrays or objects: use a path such as \"address.city\", or $contains",
        )),
    }
}

fn join(conditions: Vec<String>, operator: &str) -> String {
    match conditions.is_empty() {
        true => u8::from(operator == " AND ").to_string(),
        false => format!("({})", conditions.join(operator)),
    }
}

/// A condition on a missing value is NULL, and its negation must be true.
fn not(condition: String) -> String {
    format!("NOT coalesce({condition}, 0)")
}

/// A `WHERE` clause under construction.
#[derive(Default)]
pub struct Filter {
    pub parameters: Vec<Value>,
    conditions: usize,
}

impl Filter {
    pub fn bind(&mut self, value: &Json) -> Result<String, Error> {
        self.parameters.push(Value::from_json(value));
        require_at_most(self.parameters.len(), MAX_VALUES, "values in a filter")?;
        Ok(format!("?{}", self.parameters.len()))
    }

    pub fn compile(&mut self, filter: &Object) -> Result<String, Error> {
        self.all(filter, 0)
    }

    fn count(&mut self, depth: usize) -> Result<(), Error> {
        self.conditions += 1;
        require_at_most(depth, MAX_DEPTH, "levels of nesting in a filter")?;
        require_at_most(self.conditions, MAX_CONDITIONS, "conditions in a filter")
    }

    fn all(&mut self, filter: &Object, depth: usize) -> Result<String, Error> {
        let mut conditions = Vec::new();
        for (name, operand) in filter {
            conditions.push(match name.as_str() {
                "$and" => join(self.each(name, operand, depth)?, " AND "),
                "$or" => join(self.each(name, operand, depth)?, " OR "),
                "$nor" => not(join(self.each(name, operand, depth)?, " OR ")),
                _ if name.starts_with('$') => {
                    return Err(Error::invalid(format!("expected a path, $and, $or or $nor, not {name:?}")));
                }
                path => self.test(&Field::new(path)?, operand, depth)?,
            });
        }
        Ok(join(conditions, " AND "))
    }

    fn each(&mut self, name: &str, filters: &Json, depth: usize) -> Result<Vec<String>, Error> {
        let invalid = || Error::invalid(format!("{name} takes a non-empty array of filters"));
        let filters = filters.as_array().filter(|filters| !filters.is_empty());
        let compile = |filter: &Json| {
            self.count(depth + 1)?;
            self.all(filter.as_object().ok_or_else(invalid)?, depth + 1)
        };
        filters.ok_or_else(invalid)?.iter().map(compile).collect()
    }

    /// `operand` is a value to equal, or an object of operators.
    fn test(&mut self, field: &Field, operand: &Json, depth: usize) -> Result<String, Error> {
        let Some(operators) = operand.as_object().filter(|map| map.keys().any(|key| key.starts_with('$')))
        else {
            return self.operator(field, "$eq", operand, depth);
        };
        let conditions = operators.iter().map(|(name, operand)| self.operator(field, name, operand, depth));
        Ok(join(conditions.collect::<Result<_, _>>()?, " AND "))
    }

    fn operator(&mut self, field: &Field, name: &str, operand: &Json, depth: usize) -> Result<String, Error> {
        self.count(depth)?;
        let Field { value, kind } = field;
        let mut compare = |sign: &str| {
            let (types, bound) = (comparable_types(operand)?, self.bind(operand)?);
            Ok(format!("({value} {sign} {bound} AND {kind} IN ({types}))"))
        };
        match (name, operand) {
            ("$gt", _) => compare(">"),
            ("$gte", _) => compare(">="),
            ("$lt", _) => compare("<"),
            ("$lte", _) => compare("<="),
            ("$like", Json::String(_)) => compare("LIKE"),
            ("$eq", _) => self.one_of(field, std::slice::from_ref(operand)),
            ("$ne", _) => self.one_of(field, std::slice::from_ref(operand)).map(not),
            ("$in", Json::Array(values)) => self.one_of(field, values),
            ("$nin", Json::Array(values)) => self.one_of(field, values).map(not),
            ("$not", _) => self.test(field, operand, depth + 1).map(not),
            ("$exists", Json::Bool(true)) => Ok(format!("{kind} IS NOT NULL")),
            ("$exists", Json::Bool(false)) => Ok(format!("{kind} IS NULL")),
            ("$contains", _) if value == "id" => Ok("0".into()),
            ("$contains", _) => {
                let alias = format!("element{depth}");
                let element = Field { value: format!("{alias}.value"), kind: format!("{alias}.type") };
                let condition = self.test(&element, operand, depth + 1)?;
                let elements = format!("json_each(iif({kind} = 'array', {value}, '[]')) AS {alias}");
                Ok(format!("EXISTS (SELECT 1 FROM {elements} WHERE {condition})"))
            }
            ("$like", _) => Err(Error::invalid("$like takes a string")),
            ("$in" | "$nin", _) => Err(Error::invalid(format!("{name} takes an array"))),
            ("$exists", _) => Err(Error::invalid("$exists takes true or false")),
            _ => Err(Error::invalid(format!(
                "unknown operator {name:?}: use $eq, $ne, $gt, $gte, $lt, $lte, $in, $nin, $like, $exists, $contains or $not"
            ))),
        }
    }

    fn one_of(&mut self, Field { value, kind }: &Field, values: &[Json]) -> Result<String, Error> {
        let mut by_type = std::collections::BTreeMap::<_, Vec<_>>::new();
        for candidate in values.iter().filter(|candidate| !candidate.is_null()) {
            by_type.entry(comparable_types(candidate)?).or_default().push(self.bind(candidate)?);
        }
        let group = |(types, bound): (&str, Vec<String>)| {
            format!("({value} IN ({}) AND {kind} IN ({types}))", bound.join(", "))
        };
        let null = values.contains(&Json::Null).then(|| format!("{value} IS NULL"));
        Ok(join(by_type.into_iter().map(group).chain(null).collect(), " OR "))
    }
}

/// Panics if a filter is accepted but does not become valid SQL.
pub fn fuzz_filter(data: &[u8]) {
    use stead_database::rusqlite::{Connection, params_from_iter};
    let mut filter = Filter::default();
    let Some(condition) = serde_json::from_slice(data).ok().and_then(|object| filter.compile(&object).ok())
    else {
        return;
    };
    let sql = format!(
        r#"SELECT count(*) FROM (SELECT 'x' AS id, '{{"a":[1,{{"b":"c"}}]}}' AS doc) WHERE {condition}"#
    );
    let count = Connection::open_in_memory()
        .and_then(|db| db.query_row(&sql, params_from_iter(&filter.parameters), |row| row.get::<_, i64>(0)));
    assert!(count.is_ok(), "{sql}: {count:?}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn filters() -> impl Strategy<Value = Json> {
        let key = prop_oneof![
            4 => "\\$(and|or|nor|eq|ne|gt|lte|in|nin|like|exists|contains|not)",
            4 => "_id|a|a\\.1\\.b",
            1 => "[a0.'\"\\\\\\[ ?é]{0,4}",
        ];
        let leaf = prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Json::from),
            any::<i64>().prop_map(Json::from),
            ".{0,3}".prop_map(Json::from)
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
        fn accepted_filters_are_valid_sql(filter in filters()) {
            fuzz_filter(filter.to_string().as_bytes());
        }
    }
}
