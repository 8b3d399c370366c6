//! Decides whether a document matches a filter, by MongoDB's rules, and offers that decision to SQL.

use super::filter::{Filter, Object, Test};
use super::path::{Found, ID, Path, Purpose};
use super::value::{self, Members, Rank};
use std::ffi::CString;
use stead_database::Error;
use stead_database::rusqlite::functions::{Context, FunctionFlags};
use stead_database::rusqlite::{self, Connection, ffi};

/// Adds `stead_doc_matches(ID, DOC, FILTER)` and `stead_doc_order(ID, DOC, PATH, IS_DESCENDING)`.
pub fn register(db: &Connection) -> rusqlite::Result<()> {
    // Direct-only functions cannot become part of a schema, which other programs could then not read.
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_DIRECTONLY;

    db.create_scalar_function("stead_doc_matches", 3, flags, |call| {
        let filter = call.get_or_create_aux(2, |text| {
            let object = value::parse::<Object>(text.as_str().unwrap_or_default());
            object.and_then(|object| Filter::parse(&object)).map_err(|error| error.message)
        })?;
        with_document(call, |document| filter.matches(document))
    })?;

    db.create_scalar_function("stead_doc_order", 4, flags, |call| {
        let path = call.get_or_create_aux(2, |text| {
            Path::parse(text.as_str().unwrap_or_default()).map_err(|error| error.message)
        })?;
        let is_descending = call.get(3)?;
        with_document(call, |document| path.sort_key(document, is_descending))
    })
}

fn with_document<T>(
    call: &Context<'_>,
    action: impl FnOnce(&Members<'_>) -> Result<T, Error>,
) -> rusqlite::Result<T> {
    let text = |index| String::from_utf8_lossy(call.get_raw(index).as_bytes().unwrap_or_default());
    let id = serde_json::Value::from(text(0)).to_string();
    let json = text(1);

    let result = Members::of(&json).and_then(|mut document| {
        document.0.insert(0, (ID.into(), id.as_str()));
        action(&document)
    });
    result.map_err(|error| {
        rusqlite::Error::UserFunctionError(format!("document {id}: {}", error.message).into())
    })
}

fn any<T>(
    items: impl IntoIterator<Item = T>,
    test: impl Fn(T) -> Result<bool, Error>,
) -> Result<bool, Error> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Filter {
    fn matches(&self, object: &Members<'_>) -> Result<bool, Error> {
        match self {
            Self::All(filters) => Ok(!any(filters, |filter| Ok(!filter.matches(object)?))?),
            Self::Any(filters) => any(filters, |filter| filter.matches(object)),
            Self::Not(filter) => Ok(!filter.matches(object)?),
            Self::At(path, test) => test.matches(&path.find(object, Purpose::Filter)?),
        }
    }
}

impl Test {
    /// Each test of a conjunction may match another of the values.
    fn matches(&self, found: &[Found<'_>]) -> Result<bool, Error> {
        let present = || found.iter().filter_map(|found| found.json());

        match self {
            Self::All(tests) => Ok(!any(tests, |test| Ok(!test.matches(found)?))?),
            Self::Not(test) => Ok(!test.matches(found)?),
            Self::Exists => Ok(present().next().is_some()),
            Self::Size(size) => any(present(), |json| {
                Ok(Rank::of(json) == Rank::Array && value::elements(json)?.len() == *size)
            }),
            Self::AnyElement(test) => any(present(), |json| {
                any(value::elements(json)?, |element| test.matches(&[Found::Element(element)]))
            }),
            Self::AnyObject(filter) => any(present(), |json| {
                any(value::elements(json)?, |element| {
                    Ok(matches!(Rank::of(element), Rank::Object | Rank::Array)
                        && filter.matches(&Members::of(element)?)?)
                })
            }),
            Self::In(operands) => any_value(found, |json| {
                // The key of a large array is costly, and needless unless an operand is an array too.
                let rank = Rank::of(json) as u8;
                let has_rank = operands.range(vec![rank]..vec![rank + 1]).next().is_some();
                Ok(has_rank && operands.contains_key(&value::key(json)?))
            }),
            Self::Range { side, is_inclusive, key, .. } => any_value(found, |json| {
                if Rank::of(json) as u8 != key[0] {
                    return Ok(false);
                }
                let order = value::key(json)?.cmp(key);
                Ok(order == *side || (*is_inclusive && order.is_eq()))
            }),
            Self::Like(pattern) => any_value(found, |json| {
                Ok(Rank::of(json) == Rank::String && like(pattern, &value::parse::<String>(json)?))
            }),
        }
    }
}

/// Applies a comparison to the values at a path and to their elements. A missing value counts as null.
fn any_value(found: &[Found<'_>], test: impl Fn(&str) -> Result<bool, Error>) -> Result<bool, Error> {
    any(found, |found| match *found {
        Found::Missing => test("null"),
        Found::Element(json) => test(json),
        Found::Member(json) => Ok(test(json)? || any(value::elements(json)?, &test)?),
    })
}

/// SQL's `LIKE`, for which a NUL character ends the text.
fn like(pattern: &str, text: &str) -> bool {
    let terminated =
        |text: &str| CString::new(text.split('\0').next().unwrap_or_default()).unwrap_or_default();
    let pattern = terminated(pattern);
    let text = terminated(text);

    #[allow(unsafe_code)]
    // SAFETY: Both strings end with NUL and outlive the call, which only reads them.
    let difference = unsafe { ffi::sqlite3_strlike(pattern.as_ptr(), text.as_ptr(), 0) };
    difference == 0
}
