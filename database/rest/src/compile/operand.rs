//! The SQL of a column or a JSON path. Each `prefix` is a table alias with its dot, or empty.

use crate::Result;
use crate::json::Kind;
use crate::query::Operand;
use stead_database::sql::literal;
use stead_database::{Error, Type, quote};

impl Operand<'_> {
    fn name(&self, prefix: &str) -> String {
        format!("{prefix}{}", quote(&self.column.name))
    }

    /// The SQL value. A JSON path is a literal, so that an index on the same expression applies.
    pub(super) fn value(&self, prefix: &str) -> String {
        let column = self.name(prefix);
        match (self.path.as_ref().map(|path| literal(path)), self.as_text) {
            (None, false) => column,
            (None, true) => self.typed_text(prefix).unwrap_or_else(|| format!("CAST({column} AS TEXT)")),
            (Some(path), false) => format!("({column} ->> {path})"),
            (Some(path), true) => format!(
                "iif(json_type({column}, {path}) IN ('text', 'null'), {column} ->> {path}, {column} -> {path})"
            ),
        }
    }

    /// The value for a response. JSON is text, even if it is stored in SQLite's binary form.
    pub(super) fn output(&self, prefix: &str) -> String {
        let column = self.name(prefix);
        match (&self.path, self.output_kind()) {
            (Some(path), Kind::Json) => format!("{column} -> {}", literal(path)),
            (None, Kind::Json) => {
                format!(
                    "iif(typeof({column}) = 'blob' AND json_valid({column}, 8), json({column}), {column})"
                )
            }
            _ => self.value(prefix),
        }
    }

    /// The text of a column, if its type prints values differently from how it stores them.
    pub(super) fn typed_text(&self, prefix: &str) -> Option<String> {
        if self.column.declared.is_none() || self.path.is_some() {
            return None;
        }

        let column = self.name(prefix);
        Some(match self.column.filter_kind() {
            Kind::Integer | Kind::Text | Kind::Json | Kind::Any => return None,
            // An imported file may hold any number as a flag, text as a blob, a date with a time, or a
            // binary UUID.
            Kind::Boolean => {
                format!("iif(typeof({column}) = 'integer', {column}::boolean::text, {column}::text)")
            }
            Kind::Blob => format!("iif(typeof({column}) = 'blob', {column}::text, CAST({column} AS TEXT))"),
            Kind::Canonical(Type::Date) => {
                format!("iif({column} GLOB '????-??-??[ T]*', substr({column}, 1, 10), {column}::text)")
            }
            Kind::Canonical(Type::Uuid) => {
                format!("iif(typeof({column}) = 'blob', {column}::uuid::text, {column}::text)")
            }
            _ => format!("{column}::text"),
        })
    }

    /// The value for a comparison.
    fn compared(&self, prefix: &str) -> String {
        if self.column.declared.is_none() {
            return self.value(prefix);
        }
        let value = self.output(prefix);
        match self.kind() {
            Kind::Json if self.path.is_some() => format!("({value})::jsonb"),
            // Text that is not JSON counts as a string, as it does in a response.
            Kind::Json => {
                let column = self.name(prefix);
                let is_string = format!("typeof({column}) = 'text' AND NOT json_valid({column})");
                format!("iif({is_string}, json_quote({column}), {value})::jsonb")
            }
            // The cast makes every number but zero true, as it is in a response.
            Kind::Boolean => format!("{value}::boolean"),
            _ => value,
        }
    }

    /// The value for sorting and grouping.
    pub(super) fn sorted(&self, prefix: &str) -> String {
        let value = self.compared(prefix);
        match self.kind() {
            // The casts drop the time of an imported date, and merge binary UUIDs with their text.
            Kind::Canonical(Type::Date) => format!("{value}::date"),
            Kind::Canonical(Type::Uuid) => format!("{value}::uuid"),
            // The translator would look for text in the column, and read it as bytes.
            Kind::Blob => format!("stead_stored({value})"),
            _ => value,
        }
    }

    pub(super) fn comparison(&self, prefix: &str, operator: &str, parameters: &[String]) -> String {
        let left = self.compared(prefix);
        let test = format!("{operator} ({})", parameters.join(", "));
        let is_number = matches!(self.kind(), Kind::Integer | Kind::Real | Kind::Canonical(Type::Numeric(_)));
        if !is_number || matches!(operator, "=" | "IN") || self.column.declared.is_none() {
            return format!("{left} {test}");
        }
        // SQLite ranks imported text such as 'N/A' above every number. Its key is an error instead.
        let name = literal(&self.column.name);
        let key = format!("stead_column_key({left}, 'float8', {name})");
        format!("({left} {test} AND (typeof({left}) NOT IN ('text', 'blob') OR {key} {test}))")
    }

    /// The condition `IS keyword`.
    pub(super) fn is(&self, prefix: &str, keyword: &str) -> Result<String> {
        let is_null_test = keyword.ends_with("NULL");
        let json_type = |path: &str| format!("json_type({}, {})", self.name(prefix), literal(path));
        Ok(match (self.kind(), &self.path) {
            (Kind::Json, Some(path)) if is_null_test => format!("{} IS {keyword}", json_type(path)),
            _ if is_null_test => format!("{} IS {keyword}", self.value(prefix)),
            (_, Some(path)) => format!("{} IS '{}'", json_type(path), keyword.to_lowercase()),
            // SQLite applications often declare a flag as an integer.
            (Kind::Boolean | Kind::Integer | Kind::Any, None) => {
                format!("{} IS {keyword}", self.compared(prefix))
            }
            _ => {
                let name = &self.column.name;
                let message = format!("Column \"{name}\" is not a boolean, so it is neither true nor false");
                return Err(Error::new("42804", message));
            }
        })
    }
}
