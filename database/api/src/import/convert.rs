//! Converts a file's cells to the values of a table's columns.
//!
//! The node that has the file removes its notation, which takes a [survey](super::survey) of all rows. The
//! primary then applies the column's type.

use super::date::Moment;
use super::number::{Mark, Number, Storage, is_missing};
use super::survey::{CHOOSE_MARK, Notation, Survey};
use crate::table_file::{Cell, Format};
use stead_database::sql::{Declared, Kind};
use stead_database::{Type, Value};

/// A column of the table.
pub struct Target {
    pub declared: Declared,
    pub not_null: bool,
    pub is_key: bool,
    pub generated: bool,
}

fn is_number_type(of: Type) -> bool {
    matches!(of, Type::Int4 | Type::Int8 | Type::Float8 | Type::Numeric(_))
}

impl Notation {
    /// Returns the number in SQL's syntax.
    pub fn plain(self, text: &str) -> Result<String, String> {
        let problem = |problem: &str| format!("{:?} {problem}", format!("{:.40}", text.trim()));
        let Some(number) = Number::parse(text) else {
            return match text.trim().to_ascii_lowercase().as_str() {
                "false" => Ok("0".into()),
                "true" => Ok("1".into()),
                _ => Err(problem("is not a number")),
            };
        };
        if number.unit.is_some() && number.unit != self.unit {
            return Err(problem("has another unit than the values before it"));
        }
        let plain = match self.mark.filter(|_| self.is_forced) {
            Some(mark) => {
                number.reading(mark).ok_or_else(|| format!("is not a number with a decimal {}", mark.name()))
            }
            None => number.plain(self.mark).ok_or_else(|| format!("is ambiguous; {CHOOSE_MARK}")),
        };
        plain.map(str::to_owned).map_err(|cause| problem(&cause))
    }

    /// Returns the date or timestamp in ISO 8601.
    fn iso(self, text: &str, of: Type) -> Result<String, String> {
        let problem = |problem: &str| format!("{:?} {problem}", format!("{text:.40}"));
        let (moment, iso) = match Type::Timestamp.parse_datetime(text, false) {
            Some(moment) => (moment, text.to_owned()),
            None => Moment::parse(text)
                .ok_or_else(|| problem("is not a date; write it as 2030-01-31 or 2030-01-31 12:00:00"))?
                .resolve(self.order)
                .map_err(|cause| problem(&cause))?,
        };

        match of == Type::Date && moment.time() != jiff::civil::Time::midnight() {
            true => Err(problem("has a time of day, which a date column would drop")),
            false => Ok(iso),
        }
    }
}

/// The way in which the cells of one column are read.
pub enum Rule {
    /// Text, JSON and blobs.
    Verbatim,
    /// JSON values in a column without a type.
    Untyped,
    /// Numbers that determine the type of their column.
    Inferred(Notation),
    /// A declared type of which a blank or `N/A` is not a value.
    Typed { of: Type, notation: Notation, is_nullable: bool, format: Format },
}

/// `plain` is a number in SQL's syntax.
fn number_value(plain: &str) -> Option<Value> {
    plain.parse().map(Value::Integer).or_else(|_| plain.parse().map(Value::Real)).ok()
}

impl Rule {
    /// Chooses the rule and the notes for a column. `target` is `None` for a new table.
    pub fn choose(
        survey: &Survey,
        column: usize,
        target: Option<&Target>,
        format: Format,
    ) -> (Self, Vec<String>) {
        let notation = survey.notation(column);
        let rule = match target.map(|target| (target, target.declared.kind.stored())) {
            Some((target, _)) if target.generated => return (Self::Verbatim, Vec::new()),
            Some((_, Some(Type::Text | Type::Json | Type::Jsonb | Type::Bytea))) => Self::Verbatim,
            Some((target, Some(of))) => {
                Self::Typed { of, notation, is_nullable: !target.not_null && !target.is_key, format }
            }
            Some(_) if format == Format::Jsonl => Self::Untyped,
            _ => match Type::of_column(survey.infer(column)) {
                Some(of) if is_number_type(of) => Self::Inferred(notation),
                Some(of @ (Type::Date | Type::Timestamp)) => {
                    Self::Typed { of, notation, is_nullable: true, format }
                }
                _ => {
                    let notes = survey.text_note(column).into_iter().chain(survey.row_notes(column));
                    return (Self::Verbatim, notes.collect());
                }
            },
        };
        let mut notes = match rule {
            Self::Verbatim => return (rule, survey.row_notes(column)),
            Self::Untyped => return (rule, Vec::new()),
            Self::Typed { of, .. } if !is_number_type(of) => Vec::from_iter(survey.date_note(column)),
            _ => survey.number_notes(column),
        };
        notes.extend(survey.missing_note(column));
        (rule, notes)
    }

    pub fn apply(&self, cell: Cell) -> Result<Value, String> {
        Ok(match (self, cell) {
            (_, Cell::Null) => Value::Null,
            (Self::Untyped | Self::Inferred(_), Cell::Boolean(value)) => Value::Integer(value.into()),
            (_, Cell::Boolean(value)) => Value::Text(value.to_string()),
            (Self::Untyped | Self::Inferred(_), Cell::Number(text)) => number_value(&text)
                .filter(|_| Storage::of(&text) != Storage::Inexact)
                .unwrap_or(Value::Text(text)),
            (_, Cell::Number(text)) | (Self::Verbatim | Self::Untyped, Cell::Text(text)) => Value::Text(text),
            (Self::Inferred(_) | Self::Typed { is_nullable: true, .. }, Cell::Text(text))
                if is_missing(&text) =>
            {
                Value::Null
            }
            (_, Cell::Text(text)) if text.trim().is_empty() => Value::Null,
            (Self::Inferred(notation), Cell::Text(text)) => {
                number_value(&notation.plain(&text)?).unwrap_or(Value::Text(text))
            }
            (Self::Typed { of, notation, format, .. }, Cell::Text(text)) => {
                Value::Text(typed_text(text.trim(), *of, *notation, *format)?)
            }
        })
    }
}

fn typed_text(text: &str, of: Type, notation: Notation, format: Format) -> Result<String, String> {
    match of {
        _ if is_number_type(of) && text.contains('%') => {
            Err(format!("\"{text:.40}\" may mean a fraction or a percentage; remove the percent sign"))
        }
        _ if is_number_type(of) => notation.plain(text),
        // Such as 20300131, or a spreadsheet's count of days.
        Type::Timestamp | Type::Timestamptz
            if format == Format::Csv
                && matches!(text.len(), 4..=8 | 14)
                && text.bytes().all(|byte| byte.is_ascii_digit()) =>
        {
            Err(format!("{text:?} is not a plausible Unix time; write it as 2030-01-31 12:00:00"))
        }
        Type::Timestamp | Type::Timestamptz if text.parse::<i64>().is_ok() => Ok(text.to_owned()),
        Type::Date | Type::Timestamp | Type::Timestamptz => notation.iso(text, of),
        _ => Ok(text.to_owned()),
    }
}

impl Target {
    /// Converts text as the declared type requires. SQLite would silently store any text in a numeric column.
    pub fn store(&self, value: &Value, format: Format) -> Result<Value, String> {
        let (text, of) = match (value, self.declared.kind.stored()) {
            (Value::Null, Some(Type::Text)) if format == Format::Csv && self.not_null => {
                return Ok(Value::Text(String::new()));
            }
            (Value::Text(text), Some(of)) => (text.as_str(), of),
            _ => return Ok(value.clone()),
        };
        if !is_number_type(of) {
            return self.declared.parse(text).map_err(|error| error.message);
        }
        let notation = Notation {
            mark: (!text.contains(',')).then_some(Mark::Point),
            is_forced: false,
            unit: None,
            order: None,
        };
        let plain = notation.plain(text)?;
        if matches!(of, Type::Int4 | Type::Int8) {
            // Spreadsheets may write an integer as `1.0` or `1e3`.
            return match Declared::from(Kind::Numeric(0)).parse(&plain) {
                Ok(integer @ Value::Integer(_)) => Ok(integer),
                _ => Err(format!("\"{plain:.40}\" is not a 64-bit integer")),
            };
        }
        match self.declared.parse(&plain) {
            Ok(Value::Real(real)) if of == Type::Float8 && !is_faithful(real, &plain) => {
                Err(format!("\"{plain:.40}\" does not fit a float; use an integer or text column"))
            }
            result => result.map_err(|error| error.message),
        }
    }
}

/// False if the float has overflowed, has underflowed, or has rounded an integer.
fn is_faithful(real: f64, plain: &str) -> bool {
    let mantissa = plain.split(['e', 'E']).next().unwrap_or_default();
    let has_digits = mantissa.contains(|digit| ('1'..='9').contains(&digit));
    match plain.contains(['.', 'e', 'E']) || real.abs() < 9e15 {
        true => !has_digits || real.is_finite() && real != 0.0,
        false => !has_digits || real.to_string() == plain || format!("{real:.0}") == plain,
    }
}
