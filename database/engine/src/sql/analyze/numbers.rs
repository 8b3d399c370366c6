//! The width of an integer, which its [`Kind`] omits, and the rule for NULL in a generated key.
//!
//! An `integer` column from SQLite's dialect or an earlier release holds 64 bits. So an operation checks a
//! narrower range only if all its operands are known to have one.

use super::operators::is_safe_divisor;
use super::typed::{Form, Typed};
use super::{Analyzer, Place, lowercase};
use crate::Value;
use crate::sql::ranges::Width;
use crate::sql::{Declared, Kind, Table, TableColumn, literal};
use sqlite3_parser::ast::Expr;

/// The functions that return an `integer` for any argument.
const COUNTS: &str = "length char_length octet_length strpos ntile json_array_length";

fn is_count(expr: &Expr<'_>) -> bool {
    let Expr::FunctionCall { name, .. } = expr else {
        return false;
    };
    let name = lowercase(name.0);
    COUNTS.split(' ').any(|known| known == name)
}

/// The width of the common type of some integers.
pub fn common_width<'a>(values: impl IntoIterator<Item = &'a Typed>) -> Option<Width> {
    let mut numbers = values.into_iter().filter(|value| !value.is_null());
    numbers.try_fold(Width::Int2, |widest, value| Some(widest.max(value.width()?)))
}

impl Typed {
    /// `None` unless it is an integer that is known to have fewer than 64 bits.
    pub fn width(&self) -> Option<Width> {
        match (&self.form, &self.constant) {
            _ if self.kind != Kind::Int4 => None,
            (Form::Narrow(width), _) => Some(*width),
            (_, Some(Value::Integer(number))) => Width::Int4.holds(*number).then_some(Width::Int4),
            _ => None,
        }
    }

    /// Sets the width, if it is an integer that can have one.
    pub fn with_width(self, width: Option<Width>) -> Self {
        match width {
            Some(width) if self.kind == Kind::Int4 => self.with_form(Form::Narrow(width)),
            _ => self,
        }
    }
}

impl Analyzer<'_> {
    /// Adds the width of a parameter, a count or a constant to an analyzed expression.
    pub fn with_known_width(&self, expr: &Expr<'_>, value: Typed) -> Typed {
        let width = match value.parameter.and_then(|index| self.dialect.parameters.get(index)) {
            Some(&Declared::SMALLINT) => Some(Width::Int2),
            Some(&Declared::INTEGER) => Some(Width::Int4),
            _ if value.kind == Kind::Int4 && is_count(expr) => Some(Width::Int4),
            // A constant keeps its width as the column of a subquery.
            _ => value.width(),
        };
        value.with_width(width)
    }

    /// Makes a result fail outside a range. A definition stays portable, and gets the exact result.
    pub fn check_range(&mut self, value: Typed, width: Option<Width>) -> Typed {
        match width {
            Some(width) if self.has_current_rules() && self.place != Place::Definition => {
                let sql = self.edit(format!("{}({})", width.function(), value.sql));
                value.derived(sql).with_width(Some(width))
            }
            _ => value,
        }
    }

    /// The result of an arithmetic operator, if both operands have fewer than 64 bits.
    pub fn narrow_arithmetic(&mut self, operator: &str, left: &Typed, right: &Typed) -> Option<Typed> {
        // An inferred parameter has the width of a column, but next to a literal it may be a wide value.
        let operand_width = |value: &Typed, other: &Typed| {
            let is_inferred = value.parameter.is_some() && value.kind == Kind::Int4;
            value.width().or(other.width().filter(|_| is_inferred && other.constant.is_none()))
        };
        let width = operand_width(left, right)?.max(operand_width(right, left)?);
        if !self.has_current_rules() {
            return None;
        }

        // One operation on such operands cannot overflow SQLite's 64 bits.
        let result = Typed::new(format!("{} {operator} {}", left.sql, right.sql), Kind::Int4, true);
        Some(match operator {
            "/" | "%" if is_safe_divisor(right) => result.with_width(Some(width)),
            "/" | "%" => {
                let sql = self.edit(format!("stead_integer('{operator}', {}, {})", left.sql, right.sql));
                self.check_range(result.derived(sql), Some(width))
            }
            _ => self.check_range(result, Some(width)),
        })
    }

    /// SQLite would generate an id for NULL, and PostgreSQL does so only for `DEFAULT`.
    pub fn reject_null_id(&mut self, value: Typed, table: &Table, column: &TableColumn) -> Typed {
        let applies = self.postgres && self.place == Place::Statement && table.is_stored();
        if !applies || value.not_null || !table.is_rowid(column) {
            return value;
        }

        let label = literal(&table.label(column));
        value.derived(self.edit(format!("coalesce({}, stead_null_key({label}))", value.sql)))
    }
}
