//! Compares, sorts and groups by a column's declared type, even if a stored value is not in its canonical
//! form.
//!
//! A comparison applies to the value's [key](functions::key), which no index holds. So it comes with a wider
//! condition on the column itself, which an index can answer. SQLite sorts numbers before text, so `column >=
//! ''` finds the text.

use super::{Builder, expression, json_text, literal};
use crate::catalog::{Column, Table};
use crate::kind::Kind;
use crate::query::{Operand, Test};
use crate::{Result, functions};
use stead_database::{Error, Type, Value, quote};

/// An operand whose stored values need a key.
struct Typed<'a> {
    of: Type,
    column: &'a Column,
    /// The SQL of the stored value, and of its key.
    stored: String,
    key: String,
    has_path: bool,
}

impl<'a> Typed<'a> {
    fn new(operand: &Operand<'a>, prefix: &str) -> Option<Self> {
        let column = Some(operand.column).filter(|column| column.declared.is_some())?;
        let of = match operand.kind() {
            Kind::Integer | Kind::Real | Kind::Canonical(Type::Numeric(_)) => Type::Float8,
            Kind::Boolean => Type::Bool,
            Kind::Json => Type::Jsonb,
            Kind::Canonical(of) => of,
            Kind::Text | Kind::Blob | Kind::Any => return None,
        };
        let name = format!("{prefix}{}", quote(&column.name));
        let value = match &operand.path {
            Some(path) => format!("{name} -> {}", literal(path)),
            None if of == Type::Jsonb => json_text(&name),
            None => name.clone(),
        };
        let key = format!(
            "{}({value}, {})",
            functions::key_function(of),
            literal(&column.name)
        );
        Some(Self {
            of,
            column,
            stored: expression(operand, prefix),
            key: if of == Type::Float8 {
                format!("iif({name} >= '', {key}, {name})")
            } else {
                key
            },
            has_path: operand.path.is_some(),
        })
    }

    fn is_timestamp(&self) -> bool {
        matches!(self.of, Type::Timestamp | Type::Timestamptz)
    }

    /// The key of text. A number, such as a Unix time in any unit, stays as it is.
    fn key_of_text(&self) -> String {
        format!("iif({0} >= '', {1}, {0})", self.stored, self.key)
    }
}

/// The SQL of a column's text form, unless a cast gives it.
pub fn text(column: &Column, stored: &str) -> Option<String> {
    let declared = literal(column.declared.as_ref()?);
    matches!(
        column.kind,
        Kind::Real | Kind::Boolean | Kind::Blob | Kind::Canonical(_)
    )
    .then(|| format!("CAST({}text({stored}, {declared}) AS TEXT)", functions::PREFIX))
}

/// The ORDER BY terms of an operand. An indexed column sorts by its stored values, so that a page needs no
/// scan.
pub fn sort_keys(operand: &Operand, level: usize) -> Vec<String> {
    let prefix = format!("t{level}.");
    let needs_key = |typed: &Typed| match typed.of {
        Type::Float8 => false,
        Type::Jsonb => true,
        _ => typed.column.index_position.is_none() || level > 0,
    };
    match Typed::new(operand, &prefix).filter(needs_key) {
        None => vec![expression(operand, &prefix)],
        // Text and Unix times meet as seconds, and the second term orders within a millisecond.
        Some(typed) if typed.is_timestamp() => {
            let Typed { stored, key, .. } = &typed;
            let seconds = format!("iif({stored} >= '', unixepoch({key}, 'subsec'), {stored})");
            vec![seconds, typed.key_of_text()]
        }
        Some(typed) => vec![typed.key],
    }
}

/// The GROUP BY term for an expression of the select list.
pub fn group_key(table: &Table, output: &str) -> String {
    let selected = table.columns.iter().map(Operand::new);
    let mut selected = selected.filter(|operand| super::output_expression(operand) == output);
    match selected.next().and_then(|operand| Typed::new(&operand, "")) {
        Some(typed) if typed.is_timestamp() => typed.key_of_text(),
        Some(typed) if typed.of != Type::Float8 => typed.key,
        _ => output.to_owned(),
    }
}

/// The date `days` after the date of a key. Every spelling of a timestamp starts within a day of its date in
/// UTC.
fn shifted_date(key: &Value, days: i64) -> Option<Value> {
    let Value::Text(text) = key else { return None };
    let date = Type::Date.parse_datetime(text, false)?;
    let shifted = date.checked_add(time::Duration::days(days))?;
    Some(Value::Text(Type::Date.format_datetime(shifted)))
}

/// The spellings of a UUID that an index lookup tries.
fn uuid_spellings(key: &Value) -> Vec<Value> {
    let Value::Text(text) = key else { return Vec::new() };
    let digits = text.replace('-', "");
    let spellings = [
        text.clone(),
        text.to_uppercase(),
        digits.to_uppercase(),
        digits.clone(),
    ];
    let blob = hex::decode(digits).ok().map(Value::Blob);
    spellings.into_iter().map(Value::Text).chain(blob).collect()
}

impl Builder {
    fn bind_all(&mut self, values: &[Value]) -> String {
        let parameters: Vec<_> = values.iter().map(|value| self.bind(value)).collect();
        parameters.join(", ")
    }

    /// Returns `None` if the test applies to the stored value as it is.
    pub(super) fn typed_test(
        &mut self,
        table: &Table,
        operand: &Operand,
        test: &Test,
        level: usize,
        is_required: bool,
    ) -> Result<Option<String>> {
        let prefix = format!("t{level}.");
        let (operator, values) = match test {
            Test::Compare(operator, value) => (*operator, std::slice::from_ref(value)),
            Test::In(values) => ("IN", &values[..]),
            Test::Is(keyword) => return is_test(operand, &prefix, keyword),
            _ => return Ok(None),
        };
        let Some(typed) = Typed::new(operand, &prefix) else {
            return Ok(None);
        };
        let Typed { stored, key, .. } = &typed;
        let is_equality = matches!(operator, "=" | "IN");
        match typed.of {
            Type::Float8 if is_equality => return Ok(None),
            Type::Uuid
                if typed.column.index_position.is_some() && ["<", "<=", ">", ">="].contains(&operator) =>
            {
                return Ok(None);
            }
            _ => {}
        }
        let keys = values.iter().map(|value| functions::key(typed.of, value.clone()));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        let bound = self.bind_all(&keys);
        let exact = format!("{key} {operator} ({bound})");
        if typed.is_timestamp() && values.iter().all(|value| matches!(value, Value::Integer(_))) {
            let numbers = format!("{stored} {operator} ({})", self.bind_all(values));
            return Ok(Some(format!(
                "(({numbers} OR {stored} >= '') AND iif({stored} >= '', {exact}, {numbers}))"
            )));
        }
        let wider = match typed.of {
            Type::Float8 if operator != "<>" && operator != "IS NOT" => {
                Some(format!("{stored} {operator} {bound}"))
            }
            Type::Bool if operator == "=" => Some(truth(stored, keys[0] != Value::Integer(0))),
            Type::Uuid if is_equality && typed.column.index_position.is_some() && keys.len() <= 5000 => {
                let spellings: Vec<_> = keys.iter().flat_map(uuid_spellings).collect();
                Some(format!("{stored} IN ({})", self.bind_all(&spellings)))
            }
            Type::Jsonb if typed.has_path && is_equality && is_required => self.json_scalars(stored, values),
            Type::Date | Type::Timestamp | Type::Timestamptz => {
                self.date_range(table, &typed, operator, &keys)
            }
            _ => None,
        };
        Ok(Some(match wider {
            Some(wider) => format!("({wider} AND {exact})"),
            None => exact,
        }))
    }

    /// A condition that an index on a JSON path answers, if all values are strings or numbers.
    fn json_scalars(&mut self, stored: &str, values: &[Value]) -> Option<String> {
        let scalar = |value: &Value| {
            let Value::Text(json) = value else { return None };
            let json: serde_json::Value = serde_json::from_str(json).ok()?;
            (json.is_string() || json.is_i64()).then(|| Value::from_json(&json))
        };
        let scalars = values.iter().map(scalar).collect::<Option<Vec<_>>>()?;
        Some(format!("{stored} IN ({})", self.bind_all(&scalars)))
    }

    /// A range of an indexed column that contains every matching date or timestamp, and all numbers.
    fn date_range(&mut self, table: &Table, typed: &Typed, operator: &str, keys: &[Value]) -> Option<String> {
        let (position, stored, margin) = (
            typed.column.index_position?,
            &typed.stored,
            i64::from(typed.is_timestamp()),
        );
        let order = |key: &&Value| key.to_json().to_string();
        let lower = shifted_date(keys.iter().min_by_key(order)?, -margin);
        let upper = shifted_date(keys.iter().max_by_key(order)?, margin + 1);
        let lower = lower.filter(|_| ["=", "IN", ">", ">="].contains(&operator));
        let upper = upper.filter(|_| ["=", "IN", "<", "<="].contains(&operator));
        let upper = upper.map(|upper| format!("{stored} < {}", self.bind(&upper)));
        let Some(lower) = lower.map(|lower| self.bind(&lower)) else {
            return upper;
        };
        let upper = upper.map(|upper| format!(" AND {upper}")).unwrap_or_default();
        // A single range keeps the index's order, but the test for numbers is fast only on its first column.
        Some(match position {
            0 => format!(
                "{stored} >= iif(EXISTS (SELECT 1 FROM {} n WHERE n.{} < ''), -9e999, {lower}){upper}",
                quote(&table.name),
                quote(&typed.column.name),
            ),
            _ => format!("({stored} >= {lower}{upper} OR {stored} < '')"),
        })
    }
}

/// A condition that includes every stored form of true, or of false.
fn truth(stored: &str, value: bool) -> String {
    match value {
        true => format!("({stored} > 0 OR {stored} < 0)"),
        false => format!("({stored} = 0 OR {stored} >= '')"),
    }
}

fn is_test(operand: &Operand, prefix: &str, keyword: &str) -> Result<Option<String>> {
    let (is_null_test, typed) = (keyword.ends_with("NULL"), Typed::new(operand, prefix));
    let name = format!("{prefix}{}", quote(&operand.column.name));
    match (operand.kind(), &operand.path) {
        (Kind::Json, Some(path)) if is_null_test => {
            Ok(Some(format!("json_type({name}, {}) IS {keyword}", literal(path))))
        }
        (_, Some(path)) if !is_null_test => {
            let value = literal(&keyword.to_lowercase());
            Ok(Some(format!("json_type({name}, {}) IS {value}", literal(path))))
        }
        _ if is_null_test => Ok(None),
        (Kind::Boolean, _) => Ok(typed.map(|typed| format!("{} IS {keyword}", typed.key))),
        // SQLite applications often declare a flag as an integer.
        (Kind::Integer | Kind::Any, _) => Ok(None),
        _ => Err(Error::new(
            "42804",
            format!(
                "Column \"{}\" is not a boolean, so it is neither true nor false",
                operand.column.name
            ),
        )),
    }
}
