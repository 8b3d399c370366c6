//! The JSON of documents and graph properties. In memory, its numbers are [protected](numbers::protect).

use crate::Operation;
use crate::documents::Object;
use crate::documents::value::{self, Members, Rank};
use crate::store::require_at_most;
use serde::Serialize;
use serde_json::Value as Json;
use std::collections::HashSet;
use stead_database::{Error, numbers};

/// Leaves room for a request or response around a value, within the parser's limit of 128.
pub const MAX_DEPTH: usize = 100;

/// Checks the text, because parsing fails on deep nesting.
fn check_depth(mut text: &str) -> Result<(), Error> {
    let mut depth = 0_usize;
    while let Some(start) = text.find(['"', '[', '{', ']', '}']) {
        text = &text[start..];
        let mut length = 1;
        match text.as_bytes()[0] {
            b'"' => length = numbers::string_length(text).unwrap_or(text.len()),
            b'[' | b'{' => depth += 1,
            _ => depth = depth.saturating_sub(1),
        }
        require_at_most(depth, MAX_DEPTH, "levels of nesting in JSON")?;
        text = &text[length..];
    }
    Ok(())
}

/// Parsing keeps only the last of two members with one name, so a filter would lose a condition.
fn check_names(json: &str) -> Result<(), Error> {
    if Rank::of(json) != Rank::Object {
        return value::elements(json)?.into_iter().try_for_each(check_names);
    }

    let members = Members::of(json)?;
    let mut names = HashSet::new();
    for (name, member) in &members.0 {
        if !names.insert(name) {
            return Err(Error::invalid(format!("an object has two members named {name:?}: merge them")));
        }
        check_names(member)?;
    }
    Ok(())
}

/// Parses a filter, a patch or properties.
pub fn parse_object(text: &str) -> Result<Object, Error> {
    let object =
        numbers::parse(text).map_err(|error| Error::invalid(format!("expected a JSON object: {error}")))?;
    check_names(text.trim())?;
    Ok(object)
}

/// Protects numbers only in the fields that take any JSON. Elsewhere, a marked number would pass as a string.
pub fn parse_operation(text: &str) -> Result<Operation, Error> {
    numbers::check(text).map_err(|error| Error::invalid(error.to_string()))?;

    let mut fields = Object::new();
    for (name, json) in value::parse::<Members<'_>>(text)?.0 {
        let field: Json = match name.as_str() {
            "filter" if json != "null" => parse_object(json)?.into(),
            "documents" | "patch" | "properties" | "parameters" => value::parse(&numbers::protect(json))?,
            _ => value::parse(json)?,
        };
        if fields.insert(name.clone(), field).is_some() {
            return Err(Error::invalid(format!("duplicate field `{name}`")));
        }
    }
    serde_json::from_value(fields.into()).map_err(|error| Error::invalid(error.to_string()))
}

/// The text of a value, with all digits of its numbers.
pub fn to_text(value: &impl Serialize) -> Result<String, Error> {
    let text = serde_json::to_string(value).map_err(|error| Error::new("XX000", error.to_string()))?;
    Ok(numbers::restore(&text).into_owned())
}

/// The text to store for a value.
pub fn to_stored(value: impl Into<Json>) -> Result<String, Error> {
    let text = to_text(&value.into())?;
    check_depth(&text).map(|()| text)
}

/// Parses JSON from a table, which SQL may have written.
pub fn from_stored(text: &str) -> Result<Json, Error> {
    check_depth(text)?;
    numbers::parse(text).map_err(|error| Error::invalid(format!("invalid stored JSON: {error}")))
}

/// Replaces marked numbers with 64-bit numbers, for a node of an earlier release that would show the marks.
pub fn unmark(value: &mut Json) -> Result<(), Error> {
    match value {
        Json::Array(elements) => elements.iter_mut().try_for_each(unmark),
        Json::Object(members) => members.values_mut().try_for_each(unmark),
        Json::String(text) => {
            if let Some(digits) = numbers::digits(text) {
                let message =
                    || format!("this node's release would round {digits:.40}: use an upgraded node");
                let number = numbers::to_value(digits).ok_or_else(|| Error::new("0A000", message()))?;
                *value = number.to_json();
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
