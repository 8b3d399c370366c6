//! Parses the JSON body of an insert or update. Values stay raw text until their column's type is known.

use crate::Result;
use crate::catalog::Table;
use crate::compile::check_insert_size;
use crate::query::Row;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use stead_database::Error;

const MAX_VALUES: usize = 1_000_000;

/// Parses an object or an array of objects. With `columns`, other keys are ignored, and missing keys are null unless
/// `use_defaults` is set.
pub fn rows<'a>(
    table: &'a Table,
    body: &[u8],
    columns: Option<&[String]>,
    use_defaults: bool,
) -> Result<Vec<Row<'a>>> {
    let objects: Vec<&RawValue> = match body.trim_ascii_start().starts_with(b"[") {
        true => parse(body)?,
        false => vec![parse(body)?],
    };
    check_insert_size(objects.len())?;
    if objects.len() * columns.map_or(0, <[String]>::len) > MAX_VALUES {
        return Err(Error::new("54000", format!("An insert is limited to {MAX_VALUES} values")));
    }
    let row = |object: &RawValue| {
        let object: BTreeMap<String, &RawValue> = parse(object.get().as_bytes())?;
        let names: Vec<_> = match columns {
            Some(columns) => {
                columns.iter().filter(|name| !use_defaults || object.contains_key(*name)).collect()
            }
            None => object.keys().collect(),
        };
        let cell = |name: &String| {
            let column = table.column(name).map_err(|error| Error::new("PGRST204", error.message))?;
            let json = object.get(name).map_or("null", |value| value.get());
            Ok((column, column.assign(json)?))
        };
        names.into_iter().map(cell).collect::<Result<Row>>()
    };
    let numbered = |(index, object): (usize, &&RawValue)| {
        row(object).map_err(|error| match objects.len() {
            1 => error,
            _ => Error::new(&error.sqlstate, format!("Row {}: {}", index + 1, error.message)),
        })
    };
    objects.iter().enumerate().map(numbered).collect()
}

fn parse<'de, T: Deserialize<'de>>(json: &'de [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        Error::new("PGRST102", format!("The body must be a JSON object or an array of objects: {error}"))
    })
}
