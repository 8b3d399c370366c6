//! Finds the constant expressions that PostgreSQL evaluates while it plans a statement.
//!
//! SQLite evaluates `1 / 0` only when a row needs it, so it could run a write that PostgreSQL rejects. The
//! translator evaluates these expressions once, before it caches the statement.

use super::typed::Typed;
use super::{Analyzer, Place, Result, lowercase};
use sqlite3_parser::ast::{Expr, Literal, Operator};

/// A deeper expression counts as variable, and its parts are examined instead.
const MAX_DEPTH: usize = 16;
/// The immutable functions that can fail, or are common around a failing argument.
const FUNCTIONS: &str = "pg_cast abs sign ceil ceiling floor round trunc sqrt exp ln log log10 mod pow power \
    asin acos acosh atanh degrees substr substring length nullif json jsonb json_array_length";

#[derive(Default)]
pub struct Constants {
    /// The translated expressions.
    pub found: Vec<String>,
    /// Whether the current expression is part of a constant, or of a branch that the planner may drop.
    is_skipped: bool,
}

/// With `parameters`, a parameter counts as a constant, as in a plan for its value.
fn is_constant(expr: &Expr<'_>, parameters: bool, depth: usize) -> bool {
    let check = |part: &Expr<'_>| depth < MAX_DEPTH && is_constant(part, parameters, depth + 1);
    match expr {
        Expr::Literal(literal) => matches!(literal, Literal::Numeric(_) | Literal::String(_) | Literal::Null),
        Expr::Id(name) => name.0.eq_ignore_ascii_case("true") || name.0.eq_ignore_ascii_case("false"),
        Expr::Variable(_) => parameters,
        Expr::Parenthesized(row) => row.len() == 1 && check(&row[0]),
        Expr::Unary(_, value) => check(value),
        Expr::IsNull(value) => check(value),
        Expr::NotNull(value) => check(value),
        Expr::Cast { expr, .. } => check(expr),
        Expr::Binary(left, _, right) => check(right) && check(left),
        Expr::FunctionCall { name, args: Some(arguments), filter_over: None, .. } => {
            arguments.iter().all(check) && FUNCTIONS.split(' ').any(|known| known == lowercase(name.0))
        }
        _ => false,
    }
}

/// Whether the planner may know the value of an expression.
fn may_be_known(expr: &Expr<'_>, depth: usize) -> bool {
    let check = |part: &Expr<'_>| depth < MAX_DEPTH && may_be_known(part, depth + 1);
    match expr {
        Expr::Binary(left, Operator::And | Operator::Or, right) => check(right) || check(left),
        Expr::Parenthesized(row) => row.len() == 1 && check(&row[0]),
        Expr::Unary(_, value) => check(value),
        _ => is_constant(expr, true, 0),
    }
}

/// Whether the planner may drop a part of an expression without evaluating it.
fn may_drop_branches(expr: &Expr<'_>) -> bool {
    match expr {
        Expr::Exists(_) => true,
        Expr::Binary(left, Operator::And | Operator::Or, _) => may_be_known(left, 0),
        Expr::Case { base: Some(base), .. } => may_be_known(base, 0),
        Expr::Case { when_then_pairs, .. } => when_then_pairs.iter().any(|(test, _)| may_be_known(test, 0)),
        Expr::FunctionCall { name, args: Some([leading @ .., _]), .. } => {
            name.0.eq_ignore_ascii_case("coalesce") && leading.iter().any(|value| may_be_known(value, 0))
        }
        _ => false,
    }
}

impl Analyzer<'_> {
    /// Runs `analyze`, the analysis of `expr`, and notes the result if it is a constant that can fail.
    pub fn noting_constants(
        &mut self,
        expr: &Expr<'_>,
        analyze: impl FnOnce(&mut Self) -> Result<Typed>,
    ) -> Result<Typed> {
        if self.constants.is_skipped || self.place != Place::Statement || !self.is_new_postgres_text() {
            return analyze(self);
        }

        let is_constant = is_constant(expr, false, 0);
        self.constants.is_skipped = is_constant || may_drop_branches(expr);
        let result = analyze(self);
        self.constants.is_skipped = false;

        let value = result?;
        // Only Stead's functions report errors. SQLite's own return NULL.
        let can_fail = || value.sql.contains("stead_") || value.sql.contains("pg_cast(");
        if is_constant && value.constant.is_none() && can_fail() {
            self.constants.found.push(value.sql.clone());
        }
        Ok(value)
    }

    /// Whether the text is in PostgreSQL's dialect and not in a stored view, which must stay readable.
    pub fn is_new_postgres_text(&self) -> bool {
        self.is_checked() && self.schema.is_none()
    }
}
