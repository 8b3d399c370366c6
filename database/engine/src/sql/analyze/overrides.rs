//! PostgreSQL's meaning for the functions that SQLite defines differently.

use super::calls::Call;
use super::patterns::has_c_collation;
use super::typed::{Typed, list};
use super::{Analyzer, Result, unsupported};
use crate::Value;
use crate::sql::Kind;

fn is_positive(value: &Typed) -> bool {
    matches!(value.constant, Some(Value::Integer(1..)))
}

/// Whether the argument of `unistr` may have an escape for half of a UTF-16 pair, which SQLite does not join.
fn may_have_surrogate(value: &Typed) -> bool {
    let is_surrogate = |escape: &str| escape.trim_start_matches(['u', 'U', '+', '0']).starts_with(['d', 'D']);
    value.constant.is_none() || value.sql.split('\\').skip(1).any(is_surrogate)
}

/// Makes the target of an upsert call the same `lower` and `upper` as the table's unique indexes. Those of
/// SQLite's dialect and of earlier releases change only ASCII letters.
pub fn with_indexed_case(mut target: String, unique_indexes: &str) -> String {
    for (ascii, unicode) in [("lower(", "stead_lower("), ("upper(", "stead_upper(")] {
        target = target.replace(unicode, ascii);
        if unique_indexes.contains(unicode) {
            target = target.replace(ascii, unicode);
        }
    }
    target
}

impl Analyzer<'_> {
    /// Whether PostgreSQL's rules for `bytea` apply. A `blob` column, which may hold text, keeps SQLite's.
    pub fn is_bytea(&self, value: &Typed) -> bool {
        self.postgres && value.kind == Kind::Bytea && value.declared
    }

    /// The value as a part of a longer text.
    pub fn text_part(&mut self, value: Typed) -> Result<Typed> {
        match self.is_bytea(&value) {
            true => self.cast(value, Kind::Text.into(), "text"),
            false => self.text(value),
        }
    }

    /// Returns `None` if SQLite's function gives PostgreSQL's result.
    pub(super) fn overridden(&mut self, call: &Call, values: &[Typed]) -> Result<Option<Typed>> {
        let name = call.name.as_str();
        let (sql, kind) = match (name, values) {
            ("random", []) => ("((random() & 9007199254740991) / 9007199254740992.0)".into(), Kind::Float),
            ("lower" | "upper", [text]) if !has_c_collation(text)? => {
                (call.print(&format!("stead_{name}"), &text.sql), Kind::Text)
            }
            ("substr" | "substring", [bytes, ..]) if self.is_bytea(bytes) => {
                (call.print("stead_substr", &list(values)), Kind::Bytea)
            }
            // SQLite counts a position below 1 from the end.
            ("substr" | "substring", [text, counts @ ..])
                if text.visible_kind() == Kind::Text
                    && counts.len() <= 2
                    && !counts.iter().all(is_positive) =>
            {
                let arguments = format!("CAST({} AS TEXT), {}", text.sql, list(counts));
                (call.print("stead_substr", &arguments), Kind::Text)
            }
            // SQLite ignores a NULL replacement for an empty string.
            ("replace", [_, from, to])
                if (to.is_null() || to.constant.is_none())
                    && (from.constant.is_none() || from.sql == "''") =>
            {
                (format!("iif(({}) ISNULL, NULL, replace({}))", to.sql, list(values)), Kind::Text)
            }
            ("format", [template, rest @ ..]) => {
                let mut arguments = values.to_vec();
                arguments[0].sql = format!("stead_template({}, {})", template.sql, rest.len());
                (call.print("printf", &list(&arguments)), Kind::Text)
            }
            ("unistr", [text]) if text.kind == Kind::Text && may_have_surrogate(text) => {
                return Err(unsupported("unistr supports only a literal without surrogate pairs"));
            }
            // SQLite allows DISTINCT only with one argument.
            ("string_agg", [text, separator]) if call.distinct => {
                if separator.sql != "','" {
                    return Err(unsupported("string_agg with DISTINCT supports only ',' as the separator"));
                }
                (call.print("group_concat", &call.sorted(&text.sql)), Kind::Text)
            }
            ("string_agg", [bytes, _]) if self.is_bytea(bytes) => {
                (format!("CAST({} AS BLOB)", call.print(name, &list(values))), Kind::Bytea)
            }
            ("to_timestamp", [seconds]) if !seconds.kind.is_integer() && seconds.kind != Kind::Any => {
                (call.print("stead_to_timestamp", &seconds.sql), Kind::Timestamptz)
            }
            ("json_array_length", [array]) if array.kind == Kind::Json && array.declared => {
                (format!("stead_array_length(json({}))", array.sql), Kind::Int4)
            }
            _ => return Ok(None),
        };
        let declared = matches!(kind, Kind::Bytea | Kind::Timestamptz);
        Ok(Some(Typed::new(self.edit(sql), kind, declared)))
    }

    /// A root, power or logarithm, if PostgreSQL computes it as `numeric`.
    pub fn decimal_power(&mut self, name: &str, values: &[Typed]) -> Option<Typed> {
        let zero = Typed::of_value(Value::Integer(0), Kind::Int4);
        let (name, left, right) = match (name, values) {
            ("log", [number]) => ("log10", number, &zero),
            ("sqrt" | "exp" | "ln" | "log10", [number]) => (name, number, &zero),
            ("log" | "pow" | "power", [left, right]) => (name, left, right),
            _ => return None,
        };
        let is_exact =
            |value: &Typed| matches!(value.kind, Kind::Int4 | Kind::Int8 | Kind::Numeric(_) | Kind::Unknown);
        // Integers become floats, but a logarithm with a base exists only for `numeric`.
        let is_numeric = name == "log" || left.kind.is_numeric() || right.kind.is_numeric();
        if !is_numeric || !values.iter().all(is_exact) {
            return None;
        }
        self.infer(left, Kind::Numeric(0));
        self.infer(right, Kind::Numeric(0));
        Some(self.decimal_call("stead_power", name, [left, right], 0))
    }

    /// Adapts the count of a window function, if it may be NULL or negative.
    pub(super) fn window_count(&mut self, call: &mut Call, values: &mut [Typed]) {
        match (call.name.as_str(), values) {
            ("ntile", [count]) | ("nth_value", [_, count]) if !is_positive(count) => {
                count.sql = self.edit(format!("stead_window_count({})", count.sql));
            }
            ("lag" | "lead", [_, offset, default @ ..]) if !is_positive(offset) => {
                // For a NULL offset, SQLite returns the default and PostgreSQL returns NULL.
                if !default.is_empty() {
                    offset.sql = self.edit(format!("stead_window_count({})", offset.sql));
                }
                // SQLite's `lag` cannot look ahead, but its `lead` can look back.
                if call.name == "lag" {
                    offset.sql = self.edit(format!("- ({})", offset.sql));
                    call.name = "lead".into();
                }
            }
            _ => {}
        }
    }
}
