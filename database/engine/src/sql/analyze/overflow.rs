//! Integer overflow in triggers and generated columns.
//!
//! A definition keeps SQLite's integer operators, so that other programs can run it. They overflow to a float,
//! which must not be stored.

use super::typed::Typed;
use super::{Analyzer, Place};
use sqlite3_parser::ast::{Expr, Operator};

impl Analyzer<'_> {
    /// Marks a value that contains such an operator. `before` is [`Self::overflows`] before its analysis.
    pub fn note_overflow(&mut self, expr: &Expr<'_>, mut value: Typed, before: usize) -> Typed {
        if self.place != Place::Definition || !value.kind.is_integer() || !value.declared {
            return value;
        }

        let is_arithmetic =
            matches!(expr, Expr::Binary(_, Operator::Add | Operator::Subtract | Operator::Multiply, _));
        value.may_overflow |= is_arithmetic || self.overflows > before;
        self.overflows += usize::from(value.may_overflow);
        value
    }

    /// Fails instead of storing a float. `abs` of the smallest integer reports "integer overflow" in plain SQLite.
    pub fn without_overflow(&mut self, value: Typed) -> Typed {
        let sql = &value.sql;
        // A table that is rebuilt from its stored definition already has the check.
        if !value.kind.is_integer() || sql.starts_with("iif(typeof(") {
            return value;
        }

        let check = |operand: &str| format!("iif(typeof({operand}) = 'real', abs({}), {operand})", i64::MIN);
        // A generated column cannot have a subquery, but its expression is deterministic and may be repeated.
        let sql = if self.in_trigger {
            format!("(SELECT {} FROM (SELECT {sql} AS stead_value))", check("stead_value"))
        } else {
            check(sql)
        };
        value.derived(self.edit(sql))
    }
}
