//! Integer overflow in triggers and generated columns.
//!
//! A definition keeps SQLite's integer operators, so that other programs can run it. They overflow to a float,
//! which must not be stored, or compared in a trigger.

use super::typed::Typed;
use super::{Analyzer, Place, show};
use sqlite3_parser::ast::{Expr, Operator};

/// Reports "integer overflow" in plain SQLite.
const FAILURE: &str = "abs(-9223372036854775808)";

/// An expression that fails if `operand` is a float. It repeats the operand.
fn check(operand: &str) -> String {
    format!("iif(typeof({operand}) = 'real', {FAILURE}, {operand})")
}

/// Whether it is a [`check`], as in a table that is rebuilt from its stored definition.
fn is_check(expr: &Expr<'_>) -> bool {
    let Expr::FunctionCall { name, args: Some([_, failure, _]), .. } = expr else {
        return false;
    };
    name.0.eq_ignore_ascii_case("iif") && show(failure).replace(' ', "") == FAILURE
}

impl Analyzer<'_> {
    /// Marks a value that contains such an operator. `before` is [`Self::overflows`] before its analysis.
    pub fn note_overflow(&mut self, expr: &Expr<'_>, mut value: Typed, before: usize) -> Typed {
        if self.place != Place::Definition || !value.kind.is_integer() || !value.declared {
            return value;
        }
        if is_check(expr) {
            self.overflows = before;
            return Typed { may_overflow: false, ..value };
        }

        let is_arithmetic =
            matches!(expr, Expr::Binary(_, Operator::Add | Operator::Subtract | Operator::Multiply, _));
        value.may_overflow |= is_arithmetic || self.overflows > before;
        self.overflows += usize::from(value.may_overflow);
        value
    }

    /// Fails instead of storing a float.
    pub fn without_overflow(&mut self, value: Typed) -> Typed {
        if !value.kind.is_integer() {
            return value;
        }

        // A generated column cannot have a subquery, but its expression is deterministic and may be repeated.
        let sql = if self.in_trigger {
            format!("(SELECT {} FROM (SELECT {} AS stead_value))", check("stead_value"), value.sql)
        } else {
            check(&value.sql)
        };
        value.derived(self.edit(sql))
    }

    /// Makes a trigger fail instead of comparing a float. `before` is as in [`Self::note_overflow`].
    pub fn compared_without_overflow(&mut self, mut values: Vec<Typed>, before: usize) -> Vec<Typed> {
        if !self.in_trigger {
            return values;
        }

        // The operand is repeated, because an aggregate in `HAVING` cannot move into a subquery.
        for value in values.iter_mut().filter(|value| value.may_overflow && value.kind.is_integer()) {
            let sql = self.edit(check(&value.sql));
            *value = value.derived(sql);
        }

        // The enclosing expression needs no second check.
        self.overflows = before;
        values
    }
}
