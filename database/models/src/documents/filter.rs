//! Parses document filters, which are a subset of MongoDB's.

use super::path::Path;
use super::value;
use crate::store::require_at_most;
use serde_json::{Map, Value as Json};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use stead_database::{Error, numbers};

const MAX_DEPTH: usize = 16;
const MAX_CONDITIONS: usize = 100;
const MAX_VALUES: usize = 10_000;
const MAX_PATTERN_BYTES: usize = 1000;
const LOGICAL_OPERATORS: [&str; 3] = ["$and", "$or", "$nor"];

pub type Object = Map<String, Json>;

/// A condition on an object.
pub enum Filter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    At(Path, Test),
}

/// A condition on the values at a path.
pub enum Test {
    All(Vec<Self>),
    Not(Box<Self>),
    /// The operands, by their [`value::key`].
    In(BTreeMap<Vec<u8>, Json>),
    Range {
        side: Ordering,
        is_inclusive: bool,
        operand: Json,
        key: Vec<u8>,
    },
    Like(String),
    Exists,
    Size(usize),
    AnyElement(Box<Self>),
    AnyObject(Box<Filter>),
}

impl Filter {
    pub fn parse(filter: &Object) -> Result<Self, Error> {
        Parser::default().filter(filter, 0)
    }
}

fn not(test: Test) -> Test {
    Test::Not(Box::new(test))
}

/// The operand's members, if it consists of operators and is not a value to equal.
fn operators(operand: &Json) -> Option<&Object> {
    operand.as_object().filter(|object| object.keys().any(|name| name.starts_with('$')))
}

#[derive(Default)]
struct Parser {
    conditions: usize,
    values: usize,
}

impl Parser {
    fn count(&mut self, depth: usize) -> Result<(), Error> {
        self.conditions += 1;
        require_at_most(depth, MAX_DEPTH, "levels of nesting in a filter")?;
        require_at_most(self.conditions, MAX_CONDITIONS, "conditions in a filter")
    }

    fn key(&mut self, operand: &Json) -> Result<Vec<u8>, Error> {
        self.values += 1;
        require_at_most(self.values, MAX_VALUES, "values in a filter")?;
        value::key(&numbers::restore(&operand.to_string()))
    }

    fn filter(&mut self, filter: &Object, depth: usize) -> Result<Filter, Error> {
        let mut filters = Vec::new();
        for (name, operand) in filter {
            filters.push(match name.as_str() {
                "$and" => Filter::All(self.each(name, operand, depth)?),
                "$or" => Filter::Any(self.each(name, operand, depth)?),
                "$nor" => Filter::Not(Box::new(Filter::Any(self.each(name, operand, depth)?))),
                _ if name.starts_with('$') => {
                    return Err(Error::invalid(format!("expected a path, $and, $or or $nor, not {name:?}")));
                }
                path => Filter::At(Path::parse(path)?, self.test(operand, depth)?),
            });
        }
        Ok(Filter::All(filters))
    }

    fn each(&mut self, name: &str, filters: &Json, depth: usize) -> Result<Vec<Filter>, Error> {
        let invalid = || Error::invalid(format!("{name} takes a non-empty array of filters"));
        let filters = filters.as_array().filter(|filters| !filters.is_empty());
        let parse = |filter: &Json| {
            self.count(depth + 1)?;
            self.filter(filter.as_object().ok_or_else(invalid)?, depth + 1)
        };
        filters.ok_or_else(invalid)?.iter().map(parse).collect()
    }

    /// `operand` is a value to equal, or an object of operators.
    fn test(&mut self, operand: &Json, depth: usize) -> Result<Test, Error> {
        let Some(operators) = operators(operand) else {
            return self.operator("$eq", operand, depth);
        };
        let tests = operators.iter().map(|(name, operand)| self.operator(name, operand, depth));
        Ok(Test::All(tests.collect::<Result<_, _>>()?))
    }

    fn operator(&mut self, name: &str, operand: &Json, depth: usize) -> Result<Test, Error> {
        self.count(depth)?;
        let is_container = operand.is_array() || operand.is_object();
        let takes = |expected: &str| Error::invalid(format!("{name} takes {expected}"));

        Ok(match (name, operand) {
            ("$eq", _) => self.one_of(std::slice::from_ref(operand))?,
            ("$ne", _) => not(self.one_of(std::slice::from_ref(operand))?),
            ("$in" | "$nin", Json::Array(values))
                if values.iter().any(|value| operators(value).is_some()) =>
            {
                return Err(takes("values, not operators"));
            }
            ("$in", Json::Array(values)) => self.one_of(values)?,
            ("$nin", Json::Array(values)) => not(self.one_of(values)?),
            ("$gt" | "$gte" | "$lt" | "$lte", _) if is_container => return Err(takes("no array or object")),
            ("$gt" | "$gte" | "$lt" | "$lte", _) => Test::Range {
                side: if name.starts_with("$g") { Ordering::Greater } else { Ordering::Less },
                is_inclusive: name.ends_with('e'),
                operand: operand.clone(),
                key: self.key(operand)?,
            },
            ("$like", Json::String(pattern)) if numbers::digits(pattern).is_none() => {
                require_at_most(pattern.len(), MAX_PATTERN_BYTES, "bytes in a pattern")?;
                Test::Like(pattern.clone())
            }
            ("$exists", Json::Bool(true)) => Test::Exists,
            ("$exists", Json::Bool(false)) => not(Test::Exists),
            ("$not", _) if is_container && operators(operand).is_none() => {
                return Err(takes("operators, such as {\"$gt\": 1}"));
            }
            ("$not", _) => not(self.test(operand, depth + 1)?),
            ("$size", _) => {
                Test::Size(operand.as_u64().ok_or_else(|| takes("an integer of 0 or more"))? as usize)
            }
            ("$all", Json::Array(values)) if values.is_empty() => self.one_of(&[])?,
            ("$all", Json::Array(values)) => {
                let test = |value: &Json| match operators(value) {
                    Some(object) if object.keys().any(|name| name != "$elemMatch") => {
                        Err(takes("values or $elemMatch"))
                    }
                    _ => self.test(value, depth + 1),
                };
                Test::All(values.iter().map(test).collect::<Result<_, _>>()?)
            }
            ("$elemMatch", Json::Object(filter))
                if filter
                    .keys()
                    .all(|name| !name.starts_with('$') || LOGICAL_OPERATORS.contains(&name.as_str())) =>
            {
                Test::AnyObject(Box::new(self.filter(filter, depth + 1)?))
            }
            ("$elemMatch", Json::Object(_)) | ("$contains", _) => {
                Test::AnyElement(Box::new(self.test(operand, depth + 1)?))
            }
            ("$elemMatch", _) => return Err(takes("an object")),
            ("$like", _) => return Err(takes("a string")),
            ("$in" | "$nin" | "$all", _) => return Err(takes("an array")),
            ("$exists", _) => return Err(takes("true or false")),
            _ => {
                return Err(Error::invalid(format!(
                    "unknown operator {name:?}: use $eq, $ne, $gt, $gte, $lt, $lte, $in, $nin, $not, $exists, \
                     $all, $size, $elemMatch, $contains or $like"
                )));
            }
        })
    }

    fn one_of(&mut self, values: &[Json]) -> Result<Test, Error> {
        let operands = values.iter().map(|value| Ok((self.key(value)?, value.clone())));
        Ok(Test::In(operands.collect::<Result<_, Error>>()?))
    }
}
