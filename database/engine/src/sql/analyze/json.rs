//! The operators `->` and `->>`, and other conversions of JSON.

use super::typed::Typed;
use super::{Analyzer, Place, Result, lowercase, unsupported};
use crate::Value;
use crate::sql::Kind;

/// Whether a key is a literal that SQLite's `->` reads as PostgreSQL does.
fn is_plain_key(key: &Typed) -> bool {
    match &key.constant {
        Some(Value::Text(name)) => !name.is_empty() && !name.contains(['$', '[', '"', '\\']),
        // In PostgreSQL, a `jsonb` scalar is its own first and last element.
        Some(Value::Integer(index)) => *index > 0,
        _ => false,
    }
}

/// The text of a document. A column may hold SQLite's binary JSON.
fn source(document: &Typed) -> String {
    match document.is_column {
        true => format!("iif(typeof({0}) = 'blob', json({0}), {0})", document.sql),
        false => document.sql.clone(),
    }
}

impl Analyzer<'_> {
    pub fn json_member(&mut self, document: Typed, unquoted: bool, key: &Typed) -> Result<Typed> {
        self.infer(key, Kind::Text);
        let document = self.plain(document);
        let kind = if document.kind == Kind::Jsonb { Kind::Jsonb } else { Kind::Json };

        // SQLite reads such a literal as a path and PostgreSQL as a key, so either result could be a surprise.
        let is_path = ["'$.", "'$[", "'$'"].iter().any(|start| key.sql.starts_with(start));
        let is_typed = document.kind.is_json() && document.declared;
        if is_path && is_typed && self.is_new_postgres_text() && !self.native_members {
            return Err(unsupported(format!(
                "the JSON key {:.40} looks like a path: use json_extract for a path, or a parameter for a key",
                key.sql
            )));
        }

        // SQLite reformats the value, and takes the first of repeated keys. Other dialects store them even in `jsonb`.
        let is_postgres = self.postgres && document.kind.is_json() && !is_path;
        let matches_index = is_postgres && is_plain_key(key) && self.has_native_index(&document, key)?;
        let is_native = !is_postgres || !document.declared || matches_index && kind == Kind::Jsonb;
        let member = match is_native {
            true => format!("{} -> {}", document.sql, key.sql),
            false => {
                self.edit(format!("stead_member({}, {}, '{}')", source(&document), key.sql, kind.name()))
            }
        };
        if !unquoted {
            return Ok(Typed::new(member, kind, document.declared));
        }

        // With a matching index, a lookup in `json` keeps SQLite's operator too.
        let is_postgres_member = !(is_native || matches_index && document.is_column);
        let sql = match is_postgres_member {
            true => format!("{member} ->> '$'"),
            false => format!("{} ->> {}", document.sql, key.sql),
        };
        let member = match is_native || kind == Kind::Jsonb {
            true => member,
            false => format!("stead_json_source({member})"),
        };
        Ok(Typed {
            json: is_postgres.then_some(member),
            is_postgres_member,
            ..Typed::new(sql, Kind::Any, false)
        })
    }

    /// Whether a lookup must keep SQLite's operator, to use an index from another dialect or an earlier release.
    fn has_native_index(&mut self, document: &Typed, key: &Typed) -> Result<bool> {
        if self.place != Place::Statement {
            return Ok(self.native_members);
        }

        // Only normalized `jsonb` is sure to repeat no key.
        let Some((table, index)) = document.document.as_ref().filter(|_| document.is_column) else {
            return Ok(false);
        };
        let column = &table.columns[*index];
        Ok(self.catalog.has_native_json_index(&lowercase(&column.name), &key.sql)?
            && self.catalog.is_canonical(table, column)?)
    }

    /// PostgreSQL's `json(x)`, which is a cast. SQLite's would remove spaces.
    pub fn json_cast(&mut self, value: Typed) -> Result<Typed> {
        let value = Typed { sql: source(&value), is_column: false, ..value };
        self.cast(value, Kind::Json.into(), "json")
    }

    /// A decimal for a JSON result. It becomes a marked string if no number holds it.
    pub fn exact_number(&mut self, value: Typed) -> Typed {
        let value = self.settle(value);
        let prefers_float = u8::from(value.kind.scale() > 0);
        value.derived(self.edit(format!("stead_exact({}, {prefers_float})", value.sql)))
    }
}
