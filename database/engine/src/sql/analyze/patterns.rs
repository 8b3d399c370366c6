//! Pattern matching and collations.

use super::typed::Typed;
use super::{Analyzer, Result, clause, lowercase, show, unquote, unsupported};
use crate::Value;
use crate::sql::runtime::text::glob;
use crate::sql::{Kind, literal};
use sqlite3_parser::ast::{Expr, LikeOperator, Literal, UnaryOperator};

/// SQLite's default collation, in a spelling that marks PostgreSQL's `C`.
const C_COLLATION: &str = "[binary]";

/// Whether a value has the collation in which only ASCII letters have a case.
pub fn has_c_collation(value: &Typed) -> Result<bool> {
    let mut names = value.sql.split("COLLATE ").skip(1);
    let is_named = value.constant.is_none() && names.any(|name| name.starts_with(C_COLLATION));
    // It may belong to a condition or a sort key, and not to the result.
    if is_named && (value.sql.contains("CASE ") || value.sql.contains("SELECT ")) {
        return Err(unsupported("COLLATE inside CASE or a subquery is not supported here"));
    }
    Ok(is_named)
}

/// PostgreSQL's operator. In SQLite's grammar, a unary plus before the pattern marks `ILIKE`, `~` and `~*`.
fn written_operator(operator: LikeOperator, mut pattern: &Expr<'_>) -> Option<&'static str> {
    while let Expr::Binary(left, ..) | Expr::Collate(left, _) = pattern {
        pattern = left;
    }
    match (operator, pattern) {
        (LikeOperator::Like, Expr::Unary(UnaryOperator::Positive, _)) => Some("ilike"),
        (LikeOperator::Like, _) => Some("like"),
        (LikeOperator::Regexp, Expr::Unary(UnaryOperator::Positive, first)) => {
            let ignores_case = matches!(first, Expr::Literal(Literal::String("'(?i)'")));
            Some(if ignores_case { "~*" } else { "~" })
        }
        _ => None,
    }
}

/// The `GLOB` form of a `LIKE` pattern. A literal lets SQLite use an index.
fn glob_pattern(pattern: &Typed, escape: &Typed) -> Result<String> {
    Ok(match (&pattern.constant, &escape.constant) {
        (Some(Value::Text(pattern)), Some(Value::Text(escape))) => literal(&glob(pattern, escape)?),
        _ if pattern.kind == Kind::Text => format!("stead_glob({}, {})", pattern.sql, escape.sql),
        _ => format!("stead_glob(CAST({} AS TEXT), {})", pattern.sql, escape.sql),
    })
}

impl Analyzer<'_> {
    /// SQLite's name for a collation.
    pub fn collation(&mut self, name: &str) -> Result<String> {
        if !self.is_checked()
            || matches!(lowercase(name).as_str(), "binary" | "nocase" | "rtrim" | "stead_interval")
        {
            return Ok(name.into());
        }
        match unquote(name).as_str() {
            "C" | "POSIX" | "ucs_basic" => Ok(self.edit(C_COLLATION.into())),
            "default" => Ok(self.edit("BINARY".into())),
            _ => Err(unsupported(format!("collation {name:.64} is not supported"))),
        }
    }

    pub fn like(
        &mut self,
        subject: &Expr<'_>,
        (not, operator): (&str, LikeOperator),
        pattern: &Expr<'_>,
        escape: Option<&Expr<'_>>,
    ) -> Result<String> {
        let written = written_operator(operator, pattern);
        let subject = self.operand(subject)?;
        let subject = self.padded(subject);
        let pattern = self.operand(pattern)?;
        let escape = escape.map(|escape| self.operand(escape)).transpose()?;
        if let Some(symbol) = written {
            self.check_operator(symbol, &[&subject, &pattern])?;
        }
        let is_ascii = has_c_collation(&subject)? || has_c_collation(&pattern)?;
        let is_bytes = written == Some("like") && (self.is_bytea(&subject) || self.is_bytea(&pattern));
        let as_text = if is_bytes { Self::bytes_as_characters } else { Self::text };
        let subject = as_text(self, subject)?.sql;
        let pattern = as_text(self, pattern)?;
        let escape = escape.map(|escape| as_text(self, escape)).transpose()?;
        let default_escape = if self.postgres { "\\" } else { "" };
        let default_escape = || Typed::of_value(Value::Text(default_escape.into()), Kind::Text);

        let sql = match (written, self.postgres) {
            (Some("like"), true) => {
                let pattern = glob_pattern(&pattern, &escape.unwrap_or_else(default_escape))?;
                format!("{subject}{not} GLOB {pattern}")
            }
            (Some("ilike"), _) => {
                let pattern = glob_pattern(&pattern, &escape.unwrap_or_else(default_escape))?;
                let lower = if is_ascii { "lower" } else { "stead_lower" };
                format!("{lower}({subject}){not} GLOB {lower}({pattern})")
            }
            (Some("~" | "~*"), true) if is_ascii => {
                return Err(unsupported("COLLATE is not supported with a regular expression"));
            }
            (Some("~" | "~*"), true) => format!("({not} stead_regexp({}, {subject}))", pattern.sql),
            (Some("~*"), false) => format!("stead_fold({subject}){not} REGEXP stead_fold({})", pattern.sql),
            _ => {
                let escape = clause("ESCAPE ", escape.map(|escape| escape.sql));
                return Ok(format!("{subject}{not} {} {}{escape}", show(&operator), pattern.sql));
            }
        };
        Ok(self.edit(sql))
    }

    fn bytes_as_characters(&mut self, value: Typed) -> Result<Typed> {
        let bytes = self.coerce(value, Kind::Bytea)?;
        Ok(Typed::new(format!("stead_characters({})", bytes.sql), Kind::Text, true))
    }
}
