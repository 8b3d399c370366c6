//! Explicit casts, and the conversion of a value for a column.

use super::typed::{Form, Typed};
use super::{Analyzer, Place, Result};
use crate::sql::ranges::Width;
use crate::sql::runtime::convert::Purpose;
use crate::sql::runtime::in_column;
use crate::sql::types::Variant;
use crate::sql::{Declared, Kind, Table, TableColumn, literal};
use crate::{Error, Value};

/// Whether any value of one type converts to the other.
fn converts(from: Kind, to: Kind) -> bool {
    let is_scalar = |kind: Kind| kind.is_number() || kind == Kind::Bool;
    from.is_open()
        || from.common(to).is_some()
        || from == Kind::Text
        || matches!(to, Kind::Any | Kind::Text)
        || matches!(
            (from, to),
            (Kind::Time, Kind::Interval)
                | (Kind::Interval, Kind::Time)
                | (Kind::Bytea, Kind::Uuid | Kind::Json | Kind::Jsonb)
        )
        || from.is_timestamp() && to == Kind::Time
        || from.is_json() && is_scalar(to)
        || is_scalar(from) && to.is_json()
}

impl Analyzer<'_> {
    /// The target of a conversion at run time. Other casts keep their text, which indexes may contain.
    fn target(&self, from: Kind, to: Declared) -> Declared {
        let parses_interval = from == Kind::Text && to.kind == Kind::Interval;
        if parses_interval || to.kind.is_json() || to.kind == Kind::Time && to.size.is_some() {
            return self.strict(to);
        }
        to
    }

    /// `name` is the type as it was written.
    pub fn cast(&mut self, value: Typed, to: Declared, name: &str) -> Result<Typed> {
        self.infer(&value, to.kind);
        if self.postgres && !self.in_unchecked_view && to.kind == Kind::Text && value.is_current_time() {
            return Err(Error::new("0A000", "CURRENT_TIME as text is not supported; cast it to time first"));
        }
        let value = self.convertible(value, to);
        let to = self.target(value.kind, to);
        if to.variant == Variant::Plain {
            let mut result = self.convert_explicitly(value, to, name)?;
            if self.postgres {
                result.size = to.size;
            } else if to.kind == Kind::Jsonb {
                result.form = Form::Document;
            }
            return Ok(result.with_width(Some(Width::Int4)));
        }
        let result = self.convert_explicitly(value, to, &to.to_string())?;
        Ok(result.with_form(Form::of_type(to)))
    }

    fn convert_explicitly(&mut self, value: Typed, to: Declared, name: &str) -> Result<Typed> {
        let reads_source = value.json.as_ref().is_some_and(|member| member.starts_with("stead_"));
        let value = if reads_source || to.kind == Kind::Text || to.kind.is_json() || to.kind.is_numeric() {
            self.json_text(value)
        } else {
            value
        };
        if !converts(value.kind, to.kind) {
            return Err(Error::new("42846", format!("cannot cast type {} to {to}", value.kind.name())));
        }
        let value = self.zoned(value, to.kind)?;
        self.edits += 1;
        if let Some(folded) = self.fold(&value, to, Purpose::Cast) {
            return folded;
        }
        let is_exact = value.kind.same(to.kind) && to == Declared::from(to.kind) && to.kind != Kind::Int4;
        if is_exact && (!value.is_column || to.kind.is_temporal()) && !self.is_irregular(&value)? {
            return Ok(Typed { sql: format!("({})", value.sql), declared: true, is_column: false, ..value });
        }
        let (sql, name) = (&value.sql, literal(name));
        Ok(match to.kind {
            Kind::Numeric(_) => {
                let kind = if to.size.is_some() { to.kind } else { Kind::Numeric(value.kind.scale()) };
                let sql = format!("pg_cast({sql}, {name}, {})", value.type_literal());
                Typed::new(sql, kind, true).with_form(Form::Digits)
            }
            // The short form matches the indexes that earlier releases created.
            _ if value.kind.is_open() || value.kind == Kind::Text => {
                Typed::new(format!("pg_cast({sql}, {name})"), to.kind, true)
            }
            _ => Typed::new(format!("pg_cast({sql}, {name}, {})", value.type_literal()), to.kind, true),
        })
    }

    /// The value to store in a column.
    pub fn assign(&mut self, value: Typed, table: &Table, column: &TableColumn) -> Result<Typed> {
        let may_overflow = value.may_overflow;
        let value = self.convert_for_column(value, table, column)?;
        let value = self.reject_null_id(value, table, column);
        let value = if may_overflow { self.without_overflow(value) } else { value };
        self.key_value(value, table, column)
    }

    /// Like [`Self::assign`], but the value keeps its spelling even if an equal key has another.
    pub fn convert_for_column(
        &mut self,
        mut value: Typed,
        table: &Table,
        column: &TableColumn,
    ) -> Result<Typed> {
        let mut to = column.declared;
        self.infer(&value, to.kind);
        if self.dialect.converted && value.parameter.is_some() && to.kind != Kind::Interval {
            value.kind = to.kind;
        }
        if self.postgres && column.is_foreign {
            let value = self.plain_unless_foreign(value);
            return Ok(self.guard("stead_verbatim", value, &column.type_name.to_ascii_lowercase()));
        }
        if value.is_real() && (to == Declared::REAL || column.is_unrounded()) {
            return Ok(value);
        }
        value = self.convertible(value, to);
        // Other programs can use a default or a trigger that relies on the column's affinity.
        let has_affinity = to.kind.is_integer() || to.kind == Kind::Float || to.kind.is_json();
        if self.place == Place::Definition
            && has_affinity
            && !value.declared
            && matches!(value.kind, Kind::Any | Kind::Text)
        {
            return Ok(value);
        }
        let is_bytea_literal = self.postgres && to.kind == Kind::Bytea && value.kind == Kind::Unknown;
        if !column.is_typed() && !is_bytea_literal || table.is_strict() && !value.is_wide() {
            return Ok(self.plain(value));
        }
        if to.kind == Kind::Text {
            self.refuse_bits(&value)?;
            if self.postgres && value.kind == Kind::Bytea && (value.declared || value.parameter.is_some()) {
                value = self.cast(value, Kind::Text.into(), "text")?;
            }
            if to.variant == Variant::Name {
                return self.cast(value, to, "name");
            }
            value = self.text(value)?;
            // The column's affinity converts a number.
            value.kind = Kind::Any;
            if to == Declared::from(Kind::Text) {
                return Ok(value);
            }
        } else if value.sql == "CURRENT_TIMESTAMP" && to.kind == Kind::Date {
            return Ok(Typed::new(self.edit("CURRENT_DATE".into()), Kind::Date, true));
        }
        let label = table.label(column);
        // SQLite applications store Unix times, and durations in seconds.
        let is_unix_time = value.kind.is_number() && (to.kind.is_timestamp() || to.kind == Kind::Interval);
        if is_unix_time && !self.postgres {
            value = self.plain(value);
            value.constant = None;
            if self.place == Place::Definition {
                return Ok(value);
            }
        } else if !converts(value.kind, to.kind) {
            let message =
                format!("column {label} has type {to}, but the value has type {}", value.kind.name());
            return Err(Error::new("42804", message));
        }
        value = self.zoned(value, to.kind)?;
        if self.place == Place::Statement {
            to = self.target(value.kind, to);
        }
        if to.variant == Variant::Plain && self.fits(&value, to)? {
            return Ok(value);
        }
        let keeps_spelling = self.keeps_spelling(&value, table, column)?;
        value = self.refuse_offset(value, to.kind).map_err(|error| in_column(error, &label))?;
        if keeps_spelling {
            let sql =
                format!("stead_keep({}, '{to}', {}, {})", value.sql, value.type_literal(), literal(&label));
            return Ok(Typed::new(self.edit(sql), to.kind, true).with_form(Form::Loose));
        }
        let is_binary_uuid = to.kind == Kind::Uuid && matches!(value.constant, Some(Value::Blob(_)));
        if !is_binary_uuid && let Some(folded) = self.fold(&value, to, Purpose::Assign) {
            return folded.map_err(|error| in_column(error, &label));
        }
        let sql =
            format!("stead_assign({}, '{to}', {}, {})", value.sql, value.type_literal(), literal(&label));
        Ok(Typed::new(self.edit(sql), to.kind, true))
    }

    /// Whether a value is stored as it is. Keys compare spellings, so an application that has stored its own
    /// must be able to continue with them, and to copy them.
    fn keeps_spelling(&mut self, value: &Typed, table: &Table, column: &TableColumn) -> Result<bool> {
        let Declared { kind, size, .. } = column.declared;
        let has_spellings = size.is_none() && (kind.has_date() || kind == Kind::Uuid);
        if self.postgres || self.place != Place::Statement || !has_spellings {
            return Ok(false);
        }
        Ok(match value.kind {
            Kind::Any | Kind::Unknown | Kind::Text => {
                table.is_stored() && !self.catalog.is_canonical(table, column)?
            }
            // It does not fit, so it comes from a column with other spellings.
            from => from == kind,
        })
    }

    /// Whether every value of an expression can be stored as it is.
    fn fits(&mut self, value: &Typed, to: Declared) -> Result<bool> {
        let (from, is_whole) = (value.kind, value.kind.is_integer() || value.kind == Kind::Bool);
        let has_size = to.size.is_none()
            || value.size == to.size && from.scale() == to.kind.scale()
            || value.sql == "CURRENT_TIMESTAMP";
        let has_type = match to.kind {
            // SQLite's own integer arithmetic overflows to a float.
            Kind::Int4 | Kind::Int8 => {
                is_whole && (value.declared || self.postgres || self.place == Place::Definition)
            }
            Kind::Numeric(_) => is_whole || from.is_numeric() && value.constant.is_none(),
            Kind::Float => from.is_number(),
            Kind::Text => true,
            Kind::Timestamp | Kind::Timestamptz => from.is_timestamp(),
            Kind::Json | Kind::Jsonb => from.is_json(),
            kind => from == kind,
        };
        Ok(has_type && has_size && !value.is_wide() && !self.is_irregular(value)?)
    }
}
