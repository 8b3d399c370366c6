//! The properties of a number that its [`Kind`] omits: the width of an integer, and whether a decimal has
//! lost its scale.
//!
//! An `integer` column from SQLite's dialect or an earlier release holds 64 bits. So an operation checks a
//! narrower range only if all its operands are known to have one.

use super::operators::is_safe_divisor;
use super::typed::{Form, Typed};
use super::{Analyzer, Place, Result, lowercase, unsupported};
use crate::Value;
use crate::sql::ranges::Width;
use crate::sql::{Declared, Kind, Table, TableColumn, literal};
use sqlite3_parser::ast::Expr;

/// The functions that return an `integer` for any argument.
const COUNTS: &str = "length char_length octet_length strpos ntile json_array_length";
/// The functions whose result has a scale that does not depend on their argument's.
const ROUNDINGS: &str = "round trunc ceil ceiling floor sign";

fn calls_any(expr: &Expr<'_>, names: &str) -> bool {
    let Expr::FunctionCall { name, .. } = expr else {
        return false;
    };
    let name = lowercase(name.0);
    names.split(' ').any(|known| known == name)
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
    /// Adds both properties to an analyzed expression. `reads_lost_scale` describes its operands.
    pub fn refine_number(&self, expr: &Expr<'_>, mut value: Typed, reads_lost_scale: bool) -> Typed {
        if value.kind.is_numeric() {
            value.lost_scale |= reads_lost_scale;
            value.lost_scale = value.lost_scale && value.size.is_none() && !calls_any(expr, ROUNDINGS);
            return value;
        }
        value.lost_scale = false;

        let width = match value.parameter.and_then(|index| self.dialect.parameters.get(index)) {
            Some(&Declared::SMALLINT) => Some(Width::Int2),
            Some(&Declared::INTEGER) => Some(Width::Int4),
            _ if value.kind == Kind::Int4 && calls_any(expr, COUNTS) => Some(Width::Int4),
            // A constant keeps its width as the column of a subquery.
            _ => value.width(),
        };
        value.with_width(width)
    }

    /// Refuses the text of a decimal that would have trailing zeros in PostgreSQL, if any were stored.
    pub fn check_scale(&self, value: &Typed, to: Kind) -> Result<()> {
        if value.lost_scale && to == Kind::Text && self.has_current_rules() {
            return Err(unsupported(
                "a numeric column without a scale keeps no trailing zeros, so choose the places of its text, \
                as in round(price, 2)",
            ));
        }
        Ok(())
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
