//! Functions in `FROM`. SQLite and PostgreSQL share `generate_series` and `json_each`, with other meanings.

use super::numbers::common_width;
use super::scope::{Access, Field, fields_of, opaque};
use super::typed::{Typed, list};
use super::{Analyzer, Result, lowercase, show, unquote, unsupported};
use crate::sql::Kind;
use crate::sql::ranges::Width;
use crate::{Error, Value};
use sqlite3_parser::ast::{Expr, QualifiedName};

/// SQLite's series does not check its counter for overflow.
const MAX_SERIES_VALUE: u64 = 1 << 62;

impl Analyzer<'_> {
    /// The text and the columns of a call.
    pub fn table_function(
        &mut self,
        name: &QualifiedName<'_>,
        arguments: Option<&[Expr<'_>]>,
        alias: Option<&str>,
    ) -> Result<(String, Vec<Field>)> {
        let function = lowercase(name.name.0);
        let mut values = self.expressions(arguments.unwrap_or_default())?;
        let mut fields = match self.table(name)? {
            Some(table) => fields_of(&table),
            None if self.postgres && !self.catalog.is_partial() => {
                return Err(unsupported(format!("function {function:.63} is not supported in FROM")));
            }
            None => opaque(),
        };
        match (function.as_str(), &values[..]) {
            ("generate_series", _) => {
                self.series(&mut values, &mut fields)?;
                if let Some(field) = fields.first_mut().filter(|_| self.postgres) {
                    field.label = Some(unquote(alias.unwrap_or(&function)));
                }
            }
            ("json_each" | "jsonb_each", [document]) if self.is_checked() => {
                let accepted = if function == "json_each" { Kind::Json } else { Kind::Jsonb };
                let is_shared = document.kind == accepted || document.kind == Kind::Unknown;
                if is_shared && let Some(field) = fields.iter_mut().find(|field| field.name == "value") {
                    field.access = Access::JsonValue;
                }
            }
            _ => {}
        }
        self.each(&mut values, |this, value| Ok(this.plain(value)))?;
        Ok((format!("{}({})", show(name), list(&values)), fields))
    }

    fn series(&mut self, values: &mut [Typed], fields: &mut [Field]) -> Result<()> {
        if values.iter().any(|value| value.kind.is_temporal() || self.postgres && value.kind.is_numeric()) {
            return Err(unsupported("generate_series supports only integers"));
        }
        values.iter().for_each(|value| self.infer(value, Kind::Int8));
        let is_bigint = self.is_checked() && values.iter().any(|value| value.kind == Kind::Int8);
        let kind = if is_bigint { Kind::Int8 } else { Kind::Int4 };
        let width = common_width(&*values).map(|_| Width::Int4);
        for field in fields {
            field.value =
                Typed { not_null: true, ..Typed::new(String::new(), kind, is_bigint) }.with_width(width);
        }
        if !self.is_checked() {
            return Ok(());
        }

        self.each(values, |this, value| match value.constant {
            Some(Value::Text(_)) => this.coerce(value, Kind::Int8),
            Some(Value::Integer(number)) if number.unsigned_abs() >= MAX_SERIES_VALUE => {
                Err(unsupported("generate_series supports only values below 2^62"))
            }
            _ => Ok(value),
        })?;
        let [start, stop, step] = values else {
            return Ok(());
        };
        match step.constant {
            Some(Value::Integer(0)) => return Err(Error::new("22023", "step size cannot equal zero")),
            Some(Value::Integer(1..)) => return Ok(()),
            _ => {}
        }
        // With a negative step, SQLite still expects the lowest value first, and counts down to it.
        let [first, last, step] = [&start.sql, &stop.sql, &step.sql].map(|sql| format!("({sql})"));
        let lowest = format!("{last} + max({first} - {last}, 0) % {step}");
        start.sql = self.edit(format!("iif({step} < 0, {lowest}, {first})"));
        stop.sql = format!("iif({step} < 0, {first}, {last})");
        Ok(())
    }
}
