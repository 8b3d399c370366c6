//! Dotted paths: the values that they reach in a document, and their SQL.

use super::value::{self, Members, Rank};
use crate::store::{literal, require_at_most};
use stead_database::Error;

const MAX_PATH_BYTES: usize = 256;
/// Each number doubles the size of a path's SQL.
const MAX_PATH_NUMBERS: usize = 6;
/// No document has room for a longer array, so a larger number can only name a member.
const MAX_INDEX: usize = stead_database::MAX_VALUE_BYTES / 2;

pub const ID: &str = "_id";

#[derive(Clone)]
pub struct Segment {
    name: String,
    /// Set if the segment can also be a position in an array.
    pub index: Option<usize>,
}

#[derive(Clone)]
pub struct Path(pub Vec<Segment>);

/// One of the places at which a path ends.
#[derive(Clone, Copy)]
pub enum Found<'a> {
    Missing,
    /// A member of an object. If it is an array, a comparison also applies to its elements.
    Member(&'a str),
    /// An element of an array, which is compared as a whole.
    Element(&'a str),
}

impl<'a> Found<'a> {
    pub fn json(self) -> Option<&'a str> {
        match self {
            Self::Missing => None,
            Self::Member(json) | Self::Element(json) => Some(json),
        }
    }
}

/// MongoDB follows a path through an array in slightly different ways for these.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Filter,
    Sort,
}

impl Path {
    pub fn parse(path: &str) -> Result<Self, Error> {
        require_at_most(path.len(), MAX_PATH_BYTES, "bytes in a path")?;

        let mut segments = Vec::new();
        for name in path.split('.') {
            if name.is_empty() || name.contains(|c: char| c.is_control() || c == '"' || c == '\\') {
                return Err(Error::invalid(format!(
                    "invalid path {path:?}: expected names separated by dots"
                )));
            }
            // A document is an object, so the first segment names a member.
            let is_index =
                |index: &usize| !segments.is_empty() && *index < MAX_INDEX && index.to_string() == name;
            let index = name.parse().ok().filter(is_index);
            segments.push(Segment { name: name.into(), index });
        }

        let path = Self(segments);
        require_at_most(path.numbers(), MAX_PATH_NUMBERS, "numbers in a path")?;
        Ok(path)
    }

    pub fn is_id(&self) -> bool {
        matches!(&self.0[..], [only] if only.name == ID)
    }

    pub fn numbers(&self) -> usize {
        self.0.iter().filter(|segment| segment.index.is_some()).count()
    }

    /// The SQL for the value in a collection. It does not follow the path into every element of an array.
    pub fn value_sql(&self) -> String {
        if self.is_id() { "id".into() } else { self.call("json_extract", "doc") }
    }

    /// Calls a JSON function at the path. `a.0` is both `$."a"[0]` and `$."a"."0"`, but at most one exists.
    ///
    /// Paths are literals, because SQLite uses an index on an expression only for the same text.
    pub fn call(&self, function: &str, column: &str) -> String {
        let mut paths = vec![String::from("$")];
        for Segment { name, index } in &self.0 {
            let steps: Vec<_> =
                index.map(|index| format!("[{index}]")).into_iter().chain([format!(".\"{name}\"")]).collect();
            paths = paths
                .iter()
                .flat_map(|parent| steps.iter().map(move |step| format!("{parent}{step}")))
                .collect();
        }

        let calls: Vec<_> =
            paths.iter().map(|path| format!("{function}({column}, {})", literal(path))).collect();
        match &calls[..] {
            [only] => only.clone(),
            _ => format!("coalesce({})", calls.join(", ")),
        }
    }

    pub fn find<'a>(&self, object: &Members<'a>, purpose: Purpose) -> Result<Vec<Found<'a>>, Error> {
        let mut found = Vec::new();
        let first = object.get(&self.0[0].name).map_or(Found::Missing, Found::Member);
        follow(first, &self.0[1..], purpose, &mut found)?;
        Ok(found)
    }

    /// The key of the smallest value, or of the largest for a descending order.
    pub fn sort_key(&self, object: &Members<'_>, is_descending: bool) -> Result<Vec<u8>, Error> {
        let mut keys = Vec::new();
        for found in self.find(object, Purpose::Sort)? {
            let json = found.json().unwrap_or("null");
            let elements = value::elements(json)?;
            match (found, Rank::of(json)) {
                // An empty array sorts before null.
                (_, Rank::Array) if elements.is_empty() => keys.push(vec![0]),
                (Found::Member(_), Rank::Array) => {
                    for element in elements {
                        keys.push(value::key(element)?);
                    }
                }
                _ => keys.push(value::key(json)?),
            }
        }

        let key = if is_descending { keys.into_iter().max() } else { keys.into_iter().min() };
        Ok(key.unwrap_or_else(|| vec![Rank::Null as u8]))
    }
}

fn follow<'a>(
    start: Found<'a>,
    path: &[Segment],
    purpose: Purpose,
    found: &mut Vec<Found<'a>>,
) -> Result<(), Error> {
    let (Some(json), [segment, rest @ ..]) = (start.json(), path) else {
        found.push(start);
        return Ok(());
    };

    match (Rank::of(json), start) {
        (Rank::Object, _) => {
            let member = Members::of(json)?.get(&segment.name).map_or(Found::Missing, Found::Member);
            follow(member, rest, purpose, found)?;
        }
        (Rank::Array, _) => {
            let elements = value::elements(json)?;
            if let Some(&element) = segment.index.and_then(|index| elements.get(index)) {
                follow(Found::Element(element), rest, purpose, found)?;
                if purpose == Purpose::Sort {
                    return Ok(());
                }
            }
            for element in elements {
                match Rank::of(element) {
                    Rank::Object => follow(Found::Element(element), path, purpose, found)?,
                    _ if purpose == Purpose::Sort => found.push(Found::Missing),
                    _ => {}
                }
            }
        }
        // To a filter, a scalar in an array is not an object that lacks the member.
        (_, Found::Element(_)) if purpose == Purpose::Filter => {}
        _ => found.push(Found::Missing),
    }
    Ok(())
}

/// The SQL expression for the value at `path` of a JSON column.
pub fn extract(column: &str, path: &str) -> Result<String, Error> {
    Ok(Path::parse(path)?.call("json_extract", column))
}
