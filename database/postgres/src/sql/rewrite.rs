//! Translates the PostgreSQL syntax that drivers generate and that SQLite would reject or misread: casts, escape
//! strings and `serial primary key`.

use super::lexer::{Kind, Tokens};
use super::literal;
use crate::copy::unescape;
use crate::types::{PostgresType, Type, cast, utf8};
use std::collections::BTreeMap;
use stead_database::rusqlite::functions::FunctionFlags;
use stead_database::rusqlite::{self, Connection};
use stead_database::{Error, Value};

/// Registers `pg_cast(value, type)`. Unlike SQLite's `CAST`, it rejects a value that it cannot convert.
pub fn register(connection: &Connection) -> rusqlite::Result<()> {
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    connection.create_scalar_function("pg_cast", 2, flags, |call| {
        let (value, name) = (call.get::<Value>(0)?, call.get::<String>(1)?);
        target(&name)
            .and_then(|target| cast(value, target))
            .map_err(|error| rusqlite::Error::UserFunctionError(error.message.into()))
    })
}

/// Restores the SQLSTATE of an error from `pg_cast`, because SQLite passes on only the message.
pub fn restore_sqlstate(error: Error) -> Error {
    match error.message.starts_with("invalid input for type ") {
        true => Error::new("22P02", error.message),
        false => error,
    }
}

fn target(name: &str) -> Result<Type, Error> {
    Type::of_cast(name).ok_or_else(|| Error::new("42704", format!("type \"{name:.40}\" is not supported")))
}

/// The index after the type name that starts at `start`.
fn type_end(tokens: &Tokens<'_>, start: usize) -> usize {
    let mut end = start + 1 + usize::from(tokens.at(start + 1).is_any("precision varying"));
    if tokens.at(end).is("(") {
        end = tokens.at(end).partner + 1;
    }
    let zone = tokens.at(end).is_any("with without") && tokens.matches(end + 1, "time zone");
    end + if zone { 3 } else { 0 }
}

/// Replacements for ranges of the source, by start offset.
#[derive(Default)]
struct Edits(BTreeMap<usize, (usize, String)>);

impl Edits {
    fn replace(&mut self, start: usize, end: usize, text: String) {
        let edit = self.0.entry(start).or_default();
        edit.0 = end.max(edit.0);
        edit.1 += &text;
    }

    fn apply(self, sql: &str) -> String {
        let (mut output, mut copied) = (String::new(), 0);
        for (start, (end, text)) in self.0 {
            output += &sql[copied..start.max(copied)];
            output += &text;
            copied = end.max(copied);
        }
        output + &sql[copied..]
    }
}

/// Returns the statement in SQLite's syntax, or `None` if it needs no change.
pub fn rewrite(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    match unescape_strings(tokens)? {
        Some(sql) => Ok(rewrite_types(&Tokens::new(&sql)?)?.or(Some(sql))),
        None => rewrite_types(tokens),
    }
}

fn unescape_strings(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let mut edits = Edits::default();
    for (prefix, string) in tokens.iter().zip(tokens.iter().skip(1)) {
        if string.kind == Kind::String && prefix.is("e") && prefix.end() == string.start {
            let text = unescape(string.value().as_bytes())?;
            edits.replace(prefix.start, string.end(), format!(" {}", literal(utf8(&text)?)));
        }
    }
    Ok((!edits.0.is_empty()).then(|| edits.apply(tokens.sql)))
}

fn rewrite_types(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let mut edits = Edits::default();
    let defines = tokens.at(0).is_any("create alter");
    // The first token and the end of the last `::` cast, which can be the operand of the next.
    let mut previous = (0, 0);
    for (at, token) in tokens.iter().enumerate() {
        if token.is("::") && at > 0 {
            let end = type_end(tokens, at + 1);
            let name = tokens.text(at + 1..end + usize::from(tokens.at(end).is("[]")));
            let (target, stop) = (target(name)?, tokens.at(end - 1).end());
            let first = if previous.1 == at {
                previous.0
            } else {
                tokens.operand_start(at - 1)
            };
            let operand = tokens.at(first);
            previous = (first, end);
            // A column default must be a literal.
            if defines && first + 1 == at && operand.kind == Kind::String && !tokens.at(end).is("::") {
                let value = cast(Value::Text(operand.value()), target)?;
                edits.replace(operand.start, stop, format!(" {} ", constant(&value)));
            } else {
                edits.replace(operand.start, operand.start, " pg_cast(".into());
                edits.replace(token.start, stop, format!(", {})", literal(name)));
            }
        } else if token.is("cast") && tokens.at(at + 1).is("(") {
            let inside = tokens.inside(at + 1);
            let Some(keyword) = tokens
                .top_level(inside.clone())
                .find(|&at| tokens.at(at).is("as"))
            else {
                continue;
            };
            let name = tokens.text(keyword + 1..inside.end);
            // SQLite would convert these to a number: CAST('2030-01-01' AS date) is 2030.
            if Type::of_cast(name).is_some_and(|target| !target.is_native())
                && !name.eq_ignore_ascii_case("blob")
            {
                edits.replace(token.start, token.end(), "pg_cast".into());
                edits.replace(
                    tokens.at(keyword).start,
                    tokens.at(inside.end).start,
                    format!(", {}", literal(name)),
                );
            }
        } else if defines && token.is_any("serial bigserial smallserial") && tokens.before(at, 1).is_name() {
            // SQLite generates keys only for INTEGER PRIMARY KEY, and would store NULL in this column.
            let is_type = tokens.before(at, 2).is_any("( ,");
            if is_type && tokens.at(0).is("create") && tokens.at(1).is_any("table temp temporary") {
                edits.replace(token.start, token.end(), serial(tokens, at)?);
            }
        }
    }
    Ok((!edits.0.is_empty()).then(|| edits.apply(tokens.sql)))
}

fn serial(tokens: &Tokens<'_>, at: usize) -> Result<String, Error> {
    match tokens.matches(at + 1, "primary key") || tokens.matches(at + 1, "not null primary key") {
        true => Ok("integer".into()),
        false => Err(Error::new(
            "0A000",
            "serial is supported only as \"serial primary key\"",
        )),
    }
}

fn constant(value: &Value) -> String {
    match value {
        Value::Null => "null".into(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) if number.is_infinite() => format!("{}e999", number.signum()),
        Value::Real(number) => format!("{number:?}"),
        Value::Text(text) => literal(text),
        Value::Blob(bytes) => format!("x'{}'", hex::encode(bytes)),
    }
}
