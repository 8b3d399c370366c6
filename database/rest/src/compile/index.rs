//! Conditions on stored values, which let an index serve a typed comparison.
//!
//! The translator converts JSON, and columns with imported spellings, row by row. A wider condition on the
//! stored value limits those rows. SQLite sorts numbers before text, so `column < ''` finds the numbers.

use super::{Builder, stored};
use crate::catalog::Table;
use crate::json::Kind;
use crate::query::Operand;
use stead_database::{Type, Value, quote};

/// The start of the year 10000. A larger Unix time has a smaller unit.
const MAX_UNIX_SECONDS: i64 = 253_402_300_800;
/// With all their spellings, more UUIDs would exceed SQLite's limit on parameters.
const MAX_UUIDS: usize = 5000;

pub struct Lookup<'a> {
    pub table: &'a Table,
    pub operand: &'a Operand<'a>,
    /// The SQL of the operand's stored value.
    pub stored: String,
    pub operator: &'a str,
    pub values: &'a [Value],
    /// The placeholders of the values.
    pub parameters: Vec<String>,
    /// Whether no OR or NOT encloses the comparison.
    pub is_required: bool,
}

impl Lookup<'_> {
    /// Combines the typed comparison with a condition for the index, if there is one.
    pub(super) fn restrict(&self, builder: &mut Builder, exact: String) -> String {
        let Self { operand, stored, operator, values, .. } = self;
        let is_equality = matches!(*operator, "=" | "IN");
        let is_indexed = operand.column.index_position.is_some();
        let direct = format!("{stored} {operator} ({})", self.parameters.join(", "));
        let mut one_of = |values: &[Value]| format!("{stored} IN ({})", builder.bind_all(values).join(", "));
        let wider = match (operand.kind(), *values) {
            // SQLite chooses a partial index only for a parameter that is not converted.
            (Kind::Integer, _) if is_equality && operand.column.inferred.is_none() => return direct,
            (Kind::Integer | Kind::Real | Kind::Canonical(Type::Numeric(_)), [_])
                if operand.column.inferred.is_none() =>
            {
                Some(direct)
            }
            (Kind::Boolean, [Value::Integer(0)]) if is_equality => {
                Some(format!("({stored} = 0 OR {stored} >= '')"))
            }
            (Kind::Boolean, [_]) if is_equality => Some(format!("({stored} > 0 OR {stored} < 0)")),
            (Kind::Canonical(Type::Uuid), _) if is_equality && is_indexed && values.len() <= MAX_UUIDS => {
                let spellings: Vec<_> = values.iter().flat_map(uuid_spellings).collect();
                Some(one_of(&spellings))
            }
            (Kind::Json, _) if operand.path.is_some() && is_equality && self.is_required => {
                let scalars: Option<Vec<_>> = values.iter().map(json_scalar).collect();
                scalars.map(|scalars| one_of(&scalars))
            }
            // Unix times of one unit compare as numbers, which also keeps their nanoseconds.
            (kind, _)
                if kind.is_timestamp()
                    && let Some((low, high)) = common_unit(values) =>
            {
                let others = format!("unlikely({stored} < {low}) OR unlikely({stored} >= {high})");
                return format!("(({direct} OR {others}) AND iif({others}, {exact}, {direct}))");
            }
            (Kind::Canonical(Type::Date | Type::Timestamp | Type::Timestamptz), _) => {
                self.date_range(builder)
            }
            _ => None,
        };
        match wider {
            Some(wider) => format!("({wider} AND {exact})"),
            None => exact,
        }
    }

    /// A range of an indexed column that contains every matching date or timestamp, and all numbers.
    fn date_range(&self, builder: &mut Builder) -> Option<String> {
        let column = self.operand.column;
        let position = column.index_position?;
        let dates = self.values.iter().map(|value| match value {
            Value::Text(text) => Type::Date.parse_datetime(text, false),
            _ => None,
        });
        let dates: Vec<_> = dates.collect::<Option<_>>()?;
        // Every spelling of a timestamp starts within a day of its date in UTC.
        let day = jiff::SignedDuration::from_hours(24);
        let margin = day * i32::from(column.kind.is_timestamp());
        let lower = dates.iter().min()?.checked_sub(margin).ok();
        let lower = lower.filter(|_| matches!(self.operator, "=" | "IN" | ">" | ">="));
        let upper = dates.iter().max()?.checked_add(margin + day).ok();
        let upper = upper.filter(|_| matches!(self.operator, "=" | "IN" | "<" | "<="));

        let value = &self.stored;
        let mut bind = |date| builder.bind(&Value::Text(Type::Date.format_datetime(date)));
        let upper = upper.map(|upper| format!("{value} < {}", bind(upper)));
        let Some(lower) = lower.map(bind) else {
            return upper;
        };
        let upper = upper.map(|upper| format!(" AND {upper}")).unwrap_or_default();
        // A single range keeps the index's order, but the test for numbers is fast only on its first column.
        Some(match position {
            0 => format!(
                "{value} >= iif(EXISTS (SELECT 1 FROM {} n WHERE {} < ''), -9e999, {lower}){upper}",
                quote(&self.table.name),
                stored(&format!("n.{}", quote(&column.name))),
            ),
            _ => format!("({value} >= {lower}{upper} OR {value} < '')"),
        })
    }
}

/// The range of Unix times in seconds, or in a smaller unit, that contains all values.
fn common_unit(values: &[Value]) -> Option<(i64, i64)> {
    let limits = [-1, 1, 1000, 1_000_000, i64::MAX].map(|factor| MAX_UNIX_SECONDS.saturating_mul(factor));
    let mut ranges = limits.windows(2).map(|pair| (pair[0], pair[1]));
    ranges.find(|&(low, high)| {
        values.iter().all(|value| matches!(value, Value::Integer(number) if (low..high).contains(number)))
    })
}

fn uuid_spellings(value: &Value) -> Vec<Value> {
    let Value::Text(text) = value else {
        return Vec::new();
    };
    let digits = text.replace('-', "");
    let blob = hex::decode(&digits).ok().map(Value::Blob);
    let spellings = [text.clone(), text.to_uppercase(), digits.to_uppercase(), digits];
    spellings.into_iter().map(Value::Text).chain(blob).collect()
}

/// The value that an index on a JSON path holds for a string or an integer.
fn json_scalar(value: &Value) -> Option<Value> {
    let Value::Text(json) = value else { return None };
    let json: serde_json::Value = serde_json::from_str(json).ok()?;
    (json.is_string() || json.is_i64()).then(|| Value::from_json(&json))
}
