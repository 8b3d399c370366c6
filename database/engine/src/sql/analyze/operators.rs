//! Arithmetic and the other operators.

use super::numbers::common_width;
use super::typed::{Form, Typed};
use super::{Analyzer, Place, Result, show};
use crate::sql::ranges::Width;
use crate::sql::runtime::temporal;
use crate::sql::{Kind, literal};
use crate::{Error, Value};
use sqlite3_parser::ast::{Expr, Literal, Operator, UnaryOperator};

fn missing(operator: &str, left: Kind, right: Kind) -> Error {
    Error::new("42883", format!("operator does not exist: {} {operator} {}", left.name(), right.name()))
}

/// Whether dividing by a value cannot fail.
pub fn is_safe_divisor(value: &Typed) -> bool {
    value.constant.is_some() && value.sql.parse::<f64>().is_ok_and(|number| number > 0.0)
}

impl Analyzer<'_> {
    pub fn unary(&mut self, operator: UnaryOperator, expr: &Expr<'_>) -> Result<Typed> {
        match (operator, expr) {
            (UnaryOperator::Not, _) => {
                return Ok(Typed::new(format!("NOT {}", self.condition(expr)?), Kind::Bool, false));
            }
            (UnaryOperator::Negative, Expr::Literal(Literal::Numeric(text))) => {
                return self.number(&format!("-{text}"));
            }
            _ => {}
        }
        let value = self.operand(expr)?;
        let minus_one = Typed::of_value(Value::Integer(-1), Kind::Int4).with_width(Some(Width::Int2));
        self.check_operator(&show(&operator), &[&value])?;
        Ok(match (operator, value.kind) {
            (UnaryOperator::Positive, _) => {
                Typed { sql: format!("+ {}", value.sql), is_column: false, ..value }
            }
            (UnaryOperator::BitwiseNot, _) => {
                let kind = if value.kind.is_integer() { value.kind } else { Kind::Int8 };
                let declared = self.postgres && value.declared;
                let width = value.width();
                Typed::new(format!("~ {}", self.plain(value).sql), kind, declared).with_width(width)
            }
            // SQLite subtracts from zero, which gives no negative zero.
            (_, Kind::Float) if self.postgres => value.derived(self.edit(format!("({} * -1.0)", value.sql))),
            (_, Kind::Numeric(_) | Kind::Float) if !value.is_wide() => {
                value.derived(format!("- {}", value.sql))
            }
            (_, kind) if value.declared && kind != Kind::Text || self.postgres && !kind.is_open() => {
                let product = self.arithmetic("*", value, minus_one)?;
                Typed { sql: self.edit(format!("({})", product.sql)), ..product }
            }
            (_, kind) => {
                Typed::new(format!("- {}", value.sql), if kind.is_number() { kind } else { Kind::Any }, false)
            }
        })
    }

    pub fn binary(&mut self, left: &Expr<'_>, operator: Operator, right: &Expr<'_>) -> Result<Typed> {
        let symbol = show(&operator);
        match operator {
            Operator::And | Operator::Or => {
                let sql = format!("{} {symbol} {}", self.condition(left)?, self.condition(right)?);
                Ok(Typed::new(sql, Kind::Bool, false))
            }
            Operator::Add
            | Operator::Subtract
            | Operator::Multiply
            | Operator::Divide
            | Operator::Modulus => {
                let (left, right) = self.listed_operands(left, &symbol, right)?;
                self.arithmetic(&symbol, left, right)
            }
            Operator::Concat => {
                let (left, right) = self.listed_operands(left, &symbol, right)?;
                self.concatenate(left, right)
            }
            Operator::ArrowRight | Operator::ArrowRightShift => {
                let (left, right) = self.listed_operands(left, &symbol, right)?;
                let key = self.settle(right);
                let key = self.json_text(key);
                self.json_member(left, operator == Operator::ArrowRightShift, &key)
            }
            Operator::BitwiseAnd | Operator::BitwiseOr | Operator::LeftShift | Operator::RightShift => {
                let (left, right) = self.listed_operands(left, &symbol, right)?;
                Ok(self.bitwise(&symbol, left, right))
            }
            _ => self.comparison(left, operator, right),
        }
    }

    /// Analyzes the operands of a binary operator, and checks their types against the allow list.
    fn listed_operands(&mut self, left: &Expr<'_>, symbol: &str, right: &Expr<'_>) -> Result<(Typed, Typed)> {
        let left = self.operand(left)?;
        let right = self.operand(right)?;
        self.check_operator(symbol, &[&left, &right])?;
        Ok((left, right))
    }

    fn bitwise(&mut self, symbol: &str, left: Typed, right: Typed) -> Typed {
        let [left, right] = [left, right].map(|value| {
            self.infer(&value, Kind::Int8);
            self.plain(value)
        });
        let kind = left.kind.common(right.kind).filter(|kind| kind.is_integer());
        let is_typed = |value: &Typed| value.kind.is_integer() || value.kind == Kind::Unknown;
        let is_shift = matches!(symbol, "<<" | ">>");
        let width = if is_shift { left.width() } else { common_width([&left, &right]) };
        let sql = if self.postgres && is_shift && is_typed(&left) && is_typed(&right) {
            let narrow = width.filter(|_| self.has_current_rules()).unwrap_or(Width::Int4);
            let bits = if left.kind == Kind::Int8 { 64 } else { narrow as u8 };
            self.edit(format!("stead_shift('{symbol}', {} | 0, {} | 0, {bits})", left.sql, right.sql))
        } else {
            format!("{} {symbol} {}", left.sql, right.sql)
        };
        Typed::new(sql, kind.unwrap_or(Kind::Int8), left.declared || right.declared).with_width(width)
    }

    fn concatenate(&mut self, left: Typed, right: Typed) -> Result<Typed> {
        let both = |kind| {
            let kinds = [left.kind, right.kind];
            self.postgres
                && kinds.contains(&kind)
                && kinds.iter().all(|other| [kind, Kind::Unknown].contains(other))
        };
        if both(Kind::Bytea) {
            let (left, right) = (self.coerce(left, Kind::Bytea)?, self.coerce(right, Kind::Bytea)?);
            let sql = self.edit(format!("CAST({} || {} AS BLOB)", left.sql, right.sql));
            return Ok(Typed::new(sql, Kind::Bytea, true));
        }
        let sql = format!("{} || {}", self.text_part(left)?.sql, self.text_part(right)?.sql);
        Ok(Typed::new(sql, Kind::Text, false))
    }

    pub fn arithmetic(&mut self, operator: &str, left: Typed, right: Typed) -> Result<Typed> {
        if let Some(result) = self.real_arithmetic(operator, &left, &right)? {
            return Ok(result);
        }
        let is_declared = |value: &Typed| value.declared || value.sql.starts_with("CURRENT_");
        let is_strict = is_declared(&left)
            || is_declared(&right)
            || self.postgres && left.kind != Kind::Any && right.kind != Kind::Any;
        if is_strict && (left.kind.is_temporal() || right.kind.is_temporal()) {
            return Ok(self.time_arithmetic(operator, left, right)?.with_width(Some(Width::Int4)));
        }
        let number = |other: &Typed| {
            if other.kind.is_number() { other.kind } else { Kind::Float }
        };
        let (for_left, for_right) = (number(&right), number(&left));
        self.infer(&left, for_left);
        self.infer(&right, for_right);
        if !is_strict {
            let (left, right) = (self.plain(left), self.plain(right));
            let kind = match left.kind.common(right.kind) {
                Some(Kind::Bool | Kind::Int4 | Kind::Int8) => Kind::Int8,
                Some(Kind::Numeric(_) | Kind::Float) => Kind::Float,
                _ => Kind::Any,
            };
            return Ok(Typed::new(format!("{} {operator} {}", left.sql, right.sql), kind, false));
        }
        if [left.kind, right.kind].iter().any(|kind| matches!(kind, Kind::Uuid | Kind::Bytea)) {
            return Err(missing(operator, left.kind, right.kind));
        }
        let mut resolve = |value: Typed, kind: Kind| match value.kind {
            Kind::Unknown if value.constant.is_some() => {
                self.coerce(value, if self.postgres || kind == Kind::Float { kind } else { Kind::Numeric(0) })
            }
            Kind::Bool => self.checked(value).map(|value| Typed { kind: Kind::Int4, ..value }),
            _ => Ok(value),
        };
        let (left, right) = (resolve(left, for_left)?, resolve(right, for_right)?);
        let divides = matches!(operator, "/" | "%");
        let (function, kind, is_native) = if left.kind == Kind::Float || right.kind == Kind::Float {
            let are_numbers = left.kind.is_number() && right.kind.is_number();
            let is_safe = are_numbers && (!divides || operator == "/" && is_safe_divisor(&right));
            match self.postgres && operator != "%" {
                true => ("stead_double", Kind::Float, false),
                false => ("stead_float", Kind::Float, is_safe),
            }
        } else if left.kind.is_numeric() || right.kind.is_numeric() {
            let (one, other) = (left.kind.scale(), right.kind.scale());
            let scale = if operator == "*" { one.saturating_add(other) } else { one.max(other) };
            return Ok(self.decimal(operator, &left, &right, scale));
        } else if let Some(result) = self.narrow_arithmetic(operator, &left, &right) {
            return Ok(result);
        } else {
            let kind = left.kind.common(right.kind).filter(|kind| kind.is_integer());
            let is_safe = if divides { is_safe_divisor(&right) } else { self.place == Place::Definition };
            ("stead_integer", kind.unwrap_or_default(), kind.is_some() && is_safe)
        };
        let (left, right) = (self.plain(left).sql, self.plain(right).sql);
        let sql = match is_native {
            true => format!("{left} {operator} {right}"),
            false => self.edit(format!("{function}('{operator}', {left}, {right})")),
        };
        Ok(Typed::new(sql, kind, true))
    }

    /// Applies an operator or a function to decimals. `scale` is the minimum scale of the result.
    pub fn decimal(&mut self, operation: &str, left: &Typed, right: &Typed, scale: u8) -> Typed {
        self.decimal_call("stead_decimal", operation, [left, right], scale)
    }

    pub fn decimal_call(
        &mut self,
        function: &str,
        operation: &str,
        [left, right]: [&Typed; 2],
        scale: u8,
    ) -> Typed {
        let digits = |value: &Typed| match &value.constant {
            Some(Value::Text(digits)) => literal(digits),
            _ => value.sql.clone(),
        };
        let (operands, scales) = ([digits(left), digits(right)], [left.kind.scale(), right.kind.scale()]);
        let sql = format!("{function}('{operation}', {}, {}, {})", operands.join(", "), scales[0], scales[1]);
        Typed::new(self.edit(sql), Kind::Numeric(scale), true).with_form(Form::Digits)
    }

    fn time_arithmetic(&mut self, operator: &str, mut left: Typed, mut right: Typed) -> Result<Typed> {
        // The operators are defined with the more specific operand on the left.
        let rank = |kind: Kind| {
            u8::from(kind.is_temporal()) + u8::from(kind == Kind::Time) + 2 * u8::from(kind.has_date())
        };
        if matches!(operator, "+" | "*") && rank(left.kind) < rank(right.kind) {
            std::mem::swap(&mut left, &mut right);
        }
        if left.kind == Kind::Unknown {
            left = self.coerce(left, right.kind)?;
        }
        let is_dynamic = right.kind == Kind::Any || right.parameter.is_some() && !self.postgres;
        let is_text = |value: &Typed| matches!(value.constant, Some(Value::Text(_)));
        right = match (left.kind, operator) {
            _ if !right.kind.is_open() => right,
            (Kind::Date, _) if is_dynamic => Typed { kind: Kind::Int4, ..right },
            (Kind::Interval, "*" | "/") => self.coerce(right, Kind::Float)?,
            _ if is_dynamic => right,
            (Kind::Date, "+") if !is_text(&right) => self.coerce(right, Kind::Int4)?,
            (_, "+") => self.coerce(right, Kind::Interval)?,
            (kind, _) => self.coerce(right, kind)?,
        };
        let (left, right) = (self.plain(left), self.plain(right));
        if let Some(kind) = temporal::result(operator, left.kind, right.kind) {
            return self.time_operation(operator, [left, right], kind);
        }
        // A column may hold Unix times, or durations in seconds.
        let may_be_number =
            |value: &Typed| value.declared && (value.kind.is_timestamp() || value.kind == Kind::Interval);
        if self.postgres
            || [&left, &right].iter().any(|value| value.kind.is_temporal() && !may_be_number(value))
        {
            return Err(missing(operator, left.kind, right.kind));
        }
        let [left, right] = [left, right].map(|value| match value.kind.is_temporal() {
            true => self.edit(format!("stead_unix_time({})", value.sql)),
            false => format!("({})", value.sql),
        });
        Ok(Typed::new(format!("{left} {operator} {right}"), Kind::Any, false))
    }
}
