//! Refuses the expressions that SQLite and PostgreSQL group differently.

use super::{Result, lowercase, unsupported};
use sqlite3_parser::ast::{Expr, Literal, Operator, UnaryOperator};

#[derive(PartialEq)]
enum Level {
    Arithmetic,
    Concatenation,
    Member,
    Bitwise,
    Comparison,
    Identity,
    Other,
}

fn level(expr: &Expr<'_>) -> Level {
    use Operator::*;
    let Expr::Binary(_, operator, _) = expr else {
        return Level::Other;
    };
    match operator {
        Add | Subtract | Multiply | Divide | Modulus => Level::Arithmetic,
        Concat => Level::Concatenation,
        ArrowRight | ArrowRightShift => Level::Member,
        BitwiseAnd | BitwiseOr | LeftShift | RightShift => Level::Bitwise,
        Equals | NotEquals | Less | LessEquals | Greater | GreaterEquals => Level::Comparison,
        Is | IsNot => Level::Identity,
        _ => Level::Other,
    }
}

/// Whether its first operand is `NULL`, `TRUE` or `FALSE`, which ends an `IS` test in PostgreSQL.
fn starts_with_keyword(mut expr: &Expr<'_>) -> bool {
    while let Expr::Binary(left, ..) = expr {
        expr = left;
    }
    match expr {
        Expr::Id(name) => matches!(lowercase(name.0).as_str(), "true" | "false"),
        _ => matches!(expr, Expr::Literal(Literal::Null)),
    }
}

/// Whether it is `IS DISTINCT FROM`, which PostgreSQL applies after a comparison that follows.
fn is_distinction(expr: &Expr<'_>) -> bool {
    matches!(expr, Expr::Binary(_, Operator::Is | Operator::IsNot, right) if !starts_with_keyword(right))
}

/// Whether PostgreSQL applies arithmetic that follows to the last operand, as in `~a + 1` and `a -> 0 + 1`.
fn ends_loosely(mut expr: &Expr<'_>) -> bool {
    loop {
        match expr {
            Expr::Unary(UnaryOperator::BitwiseNot, _) | Expr::Binary(_, Operator::Concat, _) => return true,
            // PostgreSQL rejects `a ->> 'key' + 1`.
            Expr::Binary(_, _, key) if level(expr) == Level::Member => {
                return !matches!(key, Expr::Literal(Literal::String(_)));
            }
            Expr::Unary(_, last) | Expr::Binary(_, _, last) => expr = last,
            _ => return false,
        }
    }
}

/// Checks the outermost operator.
pub fn check(expr: &Expr<'_>) -> Result<()> {
    let compares = |operand: &Expr<'_>| level(operand) == Level::Comparison || is_distinction(operand);
    let predicate = "IN, BETWEEN or LIKE next to a comparison";
    let part = match expr {
        Expr::Between { lhs, end: last, .. } | Expr::Like { lhs, rhs: last, .. }
            if compares(lhs) || compares(last) =>
        {
            predicate
        }
        Expr::InList { lhs, .. } | Expr::InSelect { lhs, .. } if compares(lhs) => predicate,
        Expr::Binary(left, _, right) => match (level(expr), level(right)) {
            (Level::Arithmetic | Level::Bitwise, Level::Concatenation) => "arithmetic that is next to ||",
            (Level::Arithmetic, _) if ends_loosely(left) => "arithmetic that is next to ||, -> or ~",
            (Level::Comparison, _) if is_distinction(left) => "IS DISTINCT FROM next to a comparison",
            (Level::Identity, Level::Comparison | Level::Concatenation) if starts_with_keyword(right) => {
                "an IS test that is an operand"
            }
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };
    Err(unsupported(format!("put parentheses around {part}")))
}
