//! `= ANY (...)` and `<> ALL (...)`, which become `IN` and `NOT IN`, and the arrays that they take.

use super::lexer::{Kind, Range, Tokens};
use super::literal;
use super::quoting::ARRAY;
use crate::types::utf8;
use bytes::Buf;
use pgwire::api::Type as Postgres;
use std::collections::BTreeSet;
use stead_database::sql::Edits;
use stead_database::sql::{ELEMENTS, pack_elements};
use stead_database::{Error, Value};

/// Bounds the memory that one array takes.
const MAX_ELEMENTS: usize = 200_000;
const MAX_TYPE_BYTES: usize = 64;

/// Each type, and the type of its arrays.
static TYPES: [(Postgres, Postgres); 17] = [
    (Postgres::BOOL, Postgres::BOOL_ARRAY),
    (Postgres::INT2, Postgres::INT2_ARRAY),
    (Postgres::INT4, Postgres::INT4_ARRAY),
    (Postgres::INT8, Postgres::INT8_ARRAY),
    (Postgres::FLOAT4, Postgres::FLOAT4_ARRAY),
    (Postgres::FLOAT8, Postgres::FLOAT8_ARRAY),
    (Postgres::NUMERIC, Postgres::NUMERIC_ARRAY),
    (Postgres::TEXT, Postgres::TEXT_ARRAY),
    (Postgres::VARCHAR, Postgres::VARCHAR_ARRAY),
    (Postgres::BYTEA, Postgres::BYTEA_ARRAY),
    (Postgres::JSONB, Postgres::JSONB_ARRAY),
    (Postgres::UUID, Postgres::UUID_ARRAY),
    (Postgres::DATE, Postgres::DATE_ARRAY),
    (Postgres::TIME, Postgres::TIME_ARRAY),
    (Postgres::TIMESTAMP, Postgres::TIMESTAMP_ARRAY),
    (Postgres::TIMESTAMPTZ, Postgres::TIMESTAMPTZ_ARRAY),
    (Postgres::INTERVAL, Postgres::INTERVAL_ARRAY),
];

pub fn unsupported() -> Error {
    Error::new(
        "0A000",
        "an array is supported only in = ANY (...) and <> ALL (...), with one dimension of a supported type",
    )
}

pub fn element_oid(array: u32) -> Result<u32, Error> {
    let found = TYPES.iter().find(|entry| entry.1.oid() == array);
    found.map(|entry| entry.0.oid()).ok_or_else(unsupported)
}

pub fn array_oid(element: u32) -> u32 {
    let found = TYPES.iter().find(|entry| entry.0.oid() == element);
    found.map_or(Postgres::TEXT_ARRAY.oid(), |entry| entry.1.oid())
}

/// Rewrites the comparison whose `ANY`, `SOME` or `ALL` is at an index, if it is supported. Returns the index
/// of its array constructor.
pub fn rewrite_comparison(tokens: &Tokens<'_>, at: usize, edits: &mut Edits) -> Result<Option<usize>, Error> {
    let (operators, replacement) =
        if tokens.at(at).is("all") { ("<> !=", " not in ") } else { ("=", " in ") };
    if !tokens.before(at, 1).is_any(operators) || !tokens.at(at + 1).is("(") {
        return Ok(None);
    }
    edits.replace(tokens, at - 1..at + 1, replacement);
    let inside = tokens.inside(at + 1);
    let first = tokens.at(inside.start);
    if first.is_any("select values with") {
        return Ok(None);
    }
    let end = tokens.operand_end(inside.start);
    let cast = element_cast(tokens, end..inside.end)?;
    match first.kind {
        Kind::Parameter => edits.replace(tokens, inside, &format!("{ELEMENTS}({}{cast})", first.text)),
        Kind::String => {
            let item = |element: &Option<String>| element.as_deref().map_or("null".into(), literal) + cast;
            let items: Vec<_> = parse_text(&first.value())?.iter().map(item).collect();
            edits.replace(tokens, inside, &items.join(", "));
        }
        Kind::Word if first.is(ARRAY) => {
            let items = tokens.inside(inside.start + 1);
            if items.is_empty() {
                edits.replace(tokens, inside.clone(), "");
                return Ok(Some(inside.start));
            }
            // An array of strings is a `text[]`, so its trailing spaces count even against a `char(n)`.
            let is_untyped = |at| tokens.at(at).kind == Kind::String || tokens.at(at).is_any(", null");
            let cast = if cast.is_empty() && items.clone().all(is_untyped) { "::text" } else { cast };
            // Each item gets parentheses and the cast. It stays in place, because it may have other edits.
            edits.replace(tokens, inside.start..inside.start + 1, "");
            for item in tokens.items(items.clone()) {
                if tokens.at(item.start).text.starts_with('[') {
                    return Err(unsupported());
                }
                if item.end < items.end {
                    edits.replace(tokens, item.end..item.end + 1, &format!("){cast}, ("));
                }
            }
            edits.replace(tokens, end..inside.end, cast);
            return Ok(Some(inside.start));
        }
        // NULL has the same result in a list.
        Kind::Word if first.is("null") => edits.replace(tokens, inside, "null"),
        _ => return Err(unsupported()),
    }
    Ok(None)
}

/// The `::int` of `::int[]`, or nothing for an empty range.
fn element_cast<'a>(tokens: &Tokens<'a>, range: Range) -> Result<&'a str, Error> {
    if range.is_empty() {
        return Ok("");
    }
    let is_type_name = |at| tokens.at(at).kind == Kind::Word || tokens.at(at).is("(");
    let is_cast =
        tokens.at(range.start).is("::") && tokens.top_level(range.start + 1..range.end - 1).all(is_type_name);
    let cast = tokens.text(range).strip_suffix("[]");
    cast.filter(|cast| is_cast && cast.len() <= MAX_TYPE_BYTES).ok_or_else(unsupported)
}

/// The indexes of the array parameters of a rewritten statement.
pub fn parameters(tokens: &Tokens<'_>) -> Result<BTreeSet<usize>, Error> {
    let is_array = |at: usize| {
        let distance = if tokens.before(at, 2).is("pg_cast") { 4 } else { 2 };
        tokens.before(at, distance).is(ELEMENTS)
    };
    let uses = |as_array: bool| {
        let positions = (0..tokens.len()).filter(move |&at| tokens.at(at).kind == Kind::Parameter);
        let matching = positions.filter(move |&at| is_array(at) == as_array);
        matching.filter_map(move |at| tokens.at(at).parameter())
    };
    let arrays: BTreeSet<_> = uses(true).collect();
    if uses(false).any(|index| arrays.contains(&index)) {
        return Err(unsupported());
    }
    Ok(arrays)
}

/// Converts an array parameter. `element` converts one element from the same format.
pub fn decode(
    bytes: &[u8],
    binary: bool,
    element: impl Fn(&[u8]) -> Result<Value, Error>,
) -> Result<Value, Error> {
    let convert = |bytes: Option<&[u8]>| bytes.map_or(Ok(Value::Null), &element);
    let values: Result<Vec<_>, _> = if binary {
        parse_binary(bytes)?.into_iter().map(convert).collect()
    } else {
        let texts = parse_text(utf8(bytes)?)?;
        texts.iter().map(|text| convert(text.as_deref().map(str::as_bytes))).collect()
    };
    pack_elements(&values?)
}

fn check_length(length: usize) -> Result<(), Error> {
    if length > MAX_ELEMENTS {
        return Err(Error::new("54000", format!("an array may have at most {MAX_ELEMENTS} elements")));
    }
    Ok(())
}

fn parse_binary(mut bytes: &[u8]) -> Result<Vec<Option<&[u8]>>, Error> {
    let invalid = || Error::new("22P03", "invalid binary array");
    let integer = |bytes: &mut &[u8]| bytes.try_get_i32().map_err(|_| invalid());
    let dimensions = integer(&mut bytes)?;
    let _has_nulls = integer(&mut bytes)?;
    let _element_oid = integer(&mut bytes)?;
    let length = match dimensions {
        0 => 0,
        1 => {
            let length = integer(&mut bytes)?;
            let _lower_bound = integer(&mut bytes)?;
            usize::try_from(length).map_err(|_| invalid())?
        }
        _ => return Err(unsupported()),
    };
    check_length(length)?;
    let mut elements = Vec::new();
    for _ in 0..length {
        let element = match integer(&mut bytes)? {
            -1 => None,
            size => {
                let size = usize::try_from(size).map_err(|_| invalid())?;
                Some(bytes.split_off(..size).ok_or_else(invalid)?)
            }
        };
        elements.push(element);
    }
    bytes.is_empty().then_some(elements).ok_or_else(invalid)
}

/// Parses a text such as `{1, "a b", NULL}`.
fn parse_text(text: &str) -> Result<Vec<Option<String>>, Error> {
    let malformed = || Error::new("22P02", format!("malformed array literal: \"{text:.60}\""));
    let trimmed = text.trim_matches(is_space);
    // Explicit bounds, as in `[0:1]={1,2}`.
    if trimmed.starts_with('[') {
        return Err(unsupported());
    }
    let inner = trimmed.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let mut rest = inner.ok_or_else(malformed)?.trim_start_matches(is_space);
    if rest.starts_with('{') {
        return Err(unsupported());
    }
    let mut elements = Vec::new();
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(malformed)?.trim_start_matches(is_space);
        }
        let (value, length) = first_element(rest).ok_or_else(malformed)?;
        let is_null = rest[..length].eq_ignore_ascii_case("null");
        elements.push((!is_null).then_some(value));
        check_length(elements.len())?;
        rest = rest[length..].trim_start_matches(is_space);
    }
    Ok(elements)
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
}

/// The value of the element that starts a text, and the length of its spelling.
fn first_element(text: &str) -> Option<(String, usize)> {
    let is_quoted = text.starts_with('"');
    let mut characters = text[usize::from(is_quoted)..].chars();
    let mut value = String::new();
    // Both lengths exclude the whitespace at the end of an unquoted element.
    let mut value_length = 0;
    let mut text_length = 0;
    while let Some(character) = characters.next() {
        match character {
            '\\' => value.push(characters.next()?),
            '"' if is_quoted => return Some((value, text.len() - characters.as_str().len())),
            ',' | '"' | '{' | '}' if !is_quoted => break,
            _ => value.push(character),
        }
        if !is_space(character) {
            value_length = value.len();
            text_length = text.len() - characters.as_str().len();
        }
    }
    value.truncate(value_length);
    (!is_quoted && text_length > 0).then_some((value, text_length))
}
