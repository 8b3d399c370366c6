//! An analyzed expression, and the forms in which an operation can ask for its value.

use super::{Analyzer, Place, Result};
use crate::Value;
use crate::sql::ranges::Width;
use crate::sql::runtime::convert::{Purpose, convert};
use crate::sql::runtime::decimal::Decimal;
use crate::sql::types::Variant;
use crate::sql::{Declared, Kind, Table, literal};
use std::sync::Arc;

/// How SQLite holds the value of an expression.
#[derive(Clone, Default)]
pub enum Form {
    /// Equal values are identical, and SQLite orders them correctly.
    #[default]
    Canonical,
    /// The column of a table, by index. It is canonical unless an import or an earlier release stored other
    /// spellings.
    Stored(Arc<Table>, usize),
    /// Any spelling.
    Loose,
    /// A decimal that is a blob if no number holds it exactly. SQLite can test it for equality, but cannot
    /// order it.
    Wide,
    /// A decimal as text with its scale. SQLite cannot even test it for equality.
    Digits,
    /// An integer whose type has fewer than 64 bits.
    Narrow(Width),
    /// A `real`, as the double with the same shortest digits.
    Single,
    /// A double in a column or a parameter that is declared as `real`.
    Unrounded,
    /// A `char` of this length, without its padding.
    Padded(u32),
    /// A `char` of any length, with its padding.
    Spaced,
    /// A `varchar` column without a limit.
    Varying,
    /// A cast to `jsonb`, which has PostgreSQL's order in both dialects.
    Document,
    /// A stored column of a type that Stead lacks, with that type's name.
    Foreign(String),
}

#[derive(Clone, Default)]
pub struct Typed {
    pub sql: String,
    pub kind: Kind,
    pub form: Form,
    /// Whether its type comes from a column or a cast. If not, SQLite's dialect leaves it alone.
    pub declared: bool,
    /// The size in the declared type of a column.
    pub size: Option<u32>,
    pub not_null: bool,
    /// The table and index of a stored `jsonb` column.
    pub document: Option<(Arc<Table>, usize)>,
    /// Whether it is an integer that SQLite's own operators may have turned into a float.
    pub may_overflow: bool,
    /// Whether it is a table's column, which has an affinity and may have an index.
    pub is_column: bool,
    /// The value of a literal. A decimal is text.
    pub constant: Option<Value>,
    pub parameter: Option<usize>,
    /// For `->>`, the matching `->`. PostgreSQL's result is always text, and SQLite's has the JSON value's
    /// type.
    pub json: Option<String>,
    /// Whether it is the result of a `->>` that SQLite's own operator cannot replace.
    pub is_postgres_member: bool,
}

impl Typed {
    pub fn new(sql: String, kind: Kind, declared: bool) -> Self {
        Self { sql, kind, declared, ..Self::default() }
    }

    pub fn with_form(self, form: Form) -> Self {
        Self { form, ..self }
    }

    /// Another expression with the same type and form.
    pub fn derived(&self, sql: String) -> Self {
        Self::new(sql, self.kind, self.declared).with_form(self.form.clone())
    }

    pub fn is_wide(&self) -> bool {
        matches!(self.form, Form::Wide | Form::Digits)
    }

    pub fn has_scale(&self) -> bool {
        matches!(self.form, Form::Digits)
    }

    /// In PostgreSQL, such a value is a `timetz`, whose text has an offset.
    pub fn is_current_time(&self) -> bool {
        self.kind == Kind::Time && !self.declared && self.sql.contains("CURRENT_TIME")
    }

    pub fn is_null(&self) -> bool {
        self.constant == Some(Value::Null)
    }

    /// The type once no context can give it one.
    pub fn visible_kind(&self) -> Kind {
        match (self.kind, &self.constant) {
            (Kind::Unknown, Some(Value::Text(_))) => Kind::Text,
            (Kind::Unknown, _) => Kind::Any,
            (kind, _) => kind,
        }
    }

    /// The type, as an argument of a function.
    pub fn type_literal(&self) -> String {
        format!("'{}'", Declared::from(self.kind))
    }

    /// A literal with a converted value.
    pub fn of_value(value: Value, kind: Kind) -> Self {
        let (sql, kind, form) = match (&value, kind.is_numeric().then(|| Decimal::of(&value))) {
            (Value::Null, _) | (_, None | Some(Err(_))) => (sql_of(&value), kind, Form::Canonical),
            (_, Some(Ok(number))) => {
                let kind = Kind::Numeric(u8::try_from(number.scale()).unwrap_or(u8::MAX));
                match number.to_stored() {
                    Some(stored) => (sql_of(&stored), kind, Form::Canonical),
                    None => (literal(&number.to_string()), kind, Form::Digits),
                }
            }
        };
        Self { not_null: value != Value::Null, constant: Some(value), form, ..Self::new(sql, kind, true) }
    }
}

fn sql_of(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) if number.is_infinite() => format!("{}e999", number.signum()),
        Value::Real(number) => format!("{number:?}"),
        Value::Text(text) => literal(text),
        Value::Blob(bytes) => format!("x'{}'", hex::encode(bytes)),
    }
}

pub fn list<'a>(values: impl IntoIterator<Item = &'a Typed>) -> String {
    values.into_iter().map(|value| value.sql.as_str()).collect::<Vec<_>>().join(", ")
}

impl Analyzer<'_> {
    /// Notes a change, and returns the new text.
    pub fn edit(&mut self, sql: String) -> String {
        self.edits += 1;
        sql
    }

    /// Calls a function with a value and its type. The result is canonical.
    pub fn apply(&mut self, function: &str, value: &Typed) -> Typed {
        let sql = self.edit(format!("{function}({}, {})", value.sql, value.type_literal()));
        Typed { not_null: value.not_null, ..Typed::new(sql, value.kind, value.declared) }
    }

    /// Gives a parameter without a type the one that its context expects.
    pub fn infer(&mut self, value: &Typed, of: impl Into<Declared>) {
        let of: Declared = of.into();
        let slot = value.parameter.and_then(|index| self.parameters.get_mut(index));
        if let Some(slot) = slot.filter(|slot| slot.kind == Kind::Unknown && !of.kind.is_open()) {
            *slot = of;
        }
    }

    /// Drops the scale of a decimal and the padding of a `char`, so that equal values are identical.
    pub fn settle(&mut self, value: Typed) -> Typed {
        match value.form {
            Form::Digits => {
                Typed { sql: self.edit(format!("stead_number({})", value.sql)), form: Form::Wide, ..value }
            }
            Form::Spaced if self.postgres => {
                Typed::new(self.edit(format!("rtrim({})", value.sql)), Kind::Text, true)
                    .with_form(Form::Padded(0))
            }
            _ => value,
        }
    }

    /// The value for SQLite's own functions and operators, which approximates a decimal.
    pub fn plain(&mut self, value: Typed) -> Typed {
        if !value.is_wide() {
            return self.widen(value);
        }
        let value = self.settle(value);
        let sql = self.edit(format!("stead_plain({}, {})", value.sql, u8::from(value.kind.scale() > 0)));
        Typed::new(sql, value.kind, value.declared)
    }

    /// Whether equal values may differ in their spelling.
    pub fn is_irregular(&mut self, value: &Typed) -> Result<bool> {
        Ok(match &value.form {
            Form::Stored(table, index) => {
                let column = &table.columns[*index];
                !column.has_canonical_default() || !self.catalog.is_canonical(table, column)?
            }
            form => matches!(form, Form::Loose),
        })
    }

    /// The value in its canonical spelling, if it has one.
    pub fn canonical(&mut self, value: Typed) -> Result<Typed> {
        Ok(match self.is_irregular(&value)? {
            true => self.apply("stead_canonical", &value).with_form(Form::Loose),
            false => self.settle(value),
        })
    }

    /// The value for `DISTINCT` and grouping, which must still have its type.
    pub fn distinct(&mut self, value: Typed) -> Result<Typed> {
        let value = self.json_text(value);
        match value.kind {
            // A collation keeps the trailing zeros or spaces in the result.
            _ if self.postgres && (value.has_scale() || value.kind == Kind::Jsonb) => {
                let text = self.stringify(&value);
                Ok(value.derived(format!("({text} COLLATE stead_unscaled)")))
            }
            _ if self.postgres && matches!(value.form, Form::Spaced) => {
                Ok(value.derived(self.edit(format!("({} COLLATE RTRIM)", value.sql))))
            }
            _ if self.postgres
                && let Form::Foreign(name) = &value.form =>
            {
                Ok(self.guard("stead_verbatim", value.clone(), name))
            }
            Kind::Jsonb => Ok(self.apply("stead_key", &value)),
            Kind::Interval => Ok(value.derived(self.edit(format!("({} COLLATE stead_interval)", value.sql)))),
            _ => self.canonical(value),
        }
    }

    /// The expression for PostgreSQL's text of a value.
    pub fn stringify(&mut self, value: &Typed) -> String {
        self.edit(format!("pg_cast({}, 'text', {})", value.sql, value.type_literal()))
    }

    /// The value for `ORDER BY`.
    pub fn sort_key(&mut self, value: Typed) -> Result<Typed> {
        if value.kind == Kind::Jsonb && (self.postgres || matches!(value.form, Form::Document)) {
            return Ok(value.derived(self.edit(format!("stead_jsonb_key({})", value.sql))));
        }
        if matches!(value.form, Form::Spaced | Form::Foreign(_)) {
            return Ok(self.widen(value));
        }
        Ok(match value.is_wide() || value.kind == Kind::Interval || self.is_irregular(&value)? {
            true => self.apply("stead_sort_key", &value),
            false => self.json_text(value),
        })
    }

    /// The value for a comparison or a condition. A stored value that does not have its type is an error.
    pub fn checked(&mut self, value: Typed) -> Result<Typed> {
        // The error names the column. A flag keeps the short form, which stored partial indexes contain.
        if let Form::Stored(table, index) = &value.form
            && self.place == Place::Statement
            && value.kind != Kind::Bool
            && self.is_irregular(&value)?
        {
            let name = literal(&table.columns[*index].name);
            let sql = format!("stead_column_key({}, {}, {name})", value.sql, value.type_literal());
            return Ok(Typed::new(self.edit(sql), value.kind, value.declared));
        }
        let value = self.widen(value);
        Ok(match self.is_irregular(&value)? {
            true => self.apply("stead_key", &value),
            false => self.settle(value),
        })
    }

    /// The result of `->>` as PostgreSQL defines it.
    pub fn json_text(&mut self, value: Typed) -> Typed {
        match &value.json {
            Some(json) => Typed::new(self.edit(format!("stead_unquote({json})")), Kind::Text, true),
            None => value,
        }
    }

    /// The value for an operation on text.
    pub fn text(&mut self, value: Typed) -> Result<Typed> {
        self.infer(&value, Kind::Text);
        let differs = value.kind.is_numeric()
            || value.is_current_time()
            || matches!(value.kind, Kind::Bool | Kind::Float | Kind::Timestamptz | Kind::Jsonb);
        let is_wide_parameter = value.parameter.is_some() && value.has_scale();
        match self.postgres && (differs || value.json.is_some()) || is_wide_parameter {
            true => self.cast(value, Kind::Text.into(), "text"),
            false => Ok(self.plain(value)),
        }
    }

    /// Adds PostgreSQL's checks of input to a type that has some.
    pub fn strict(&self, to: Declared) -> Declared {
        let has_checks =
            to.kind.is_json() || matches!(to.kind, Kind::Float | Kind::Date | Kind::Time | Kind::Interval);
        if self.postgres && has_checks && to.variant == Variant::Plain {
            return Declared { variant: Variant::Strict, ..to };
        }
        to
    }

    /// Converts a literal now. The text stays if it already is the converted value.
    pub fn fold(&mut self, value: &Typed, to: Declared, purpose: Purpose) -> Option<Result<Typed>> {
        let converted = convert(value.constant.clone()?, value.kind, self.strict(to), purpose);
        Some(converted.map(|converted| {
            let mut folded = Typed::of_value(converted, to.kind);
            let is_same = folded.sql == value.sql
                || to.kind == Kind::Bool && value.kind == Kind::Bool
                || value.is_null()
                || (value.kind.is_numeric() && to.kind.is_numeric() && !value.is_wide() && !folded.is_wide())
                    && folded.sql.parse::<f64>().is_ok_and(|number| value.sql.parse() == Ok(number))
                    && folded.sql.len() < 16;
            folded.sql = if is_same { value.sql.clone() } else { self.edit(folded.sql) };
            folded
        }))
    }

    /// Converts a value implicitly.
    pub fn coerce(&mut self, value: Typed, kind: Kind) -> Result<Typed> {
        self.infer(&value, kind);
        let value = self.refuse_offset(value, kind)?;
        let value = self.zoned(value, kind)?;
        let from = value.kind;
        let is_kept = from.same(kind)
            || (from.is_integer() || from == Kind::Bool) && (kind.is_integer() || kind.is_numeric())
            || from.is_timestamp() && kind.is_timestamp()
            || from.is_json() && kind.is_json();
        if is_kept || kind.is_open() || from == Kind::Unknown && kind == Kind::Text {
            let value = self.canonical(value)?;
            return Ok(Typed { kind: if from.same(kind) { from } else { kind }, ..value });
        }
        if let Some(folded) = self.fold(&value, kind.into(), Purpose::Compare) {
            return Ok(self.settle(folded?));
        }
        let sql =
            self.edit(format!("stead_convert({}, '{}', {})", value.sql, kind.name(), value.type_literal()));
        let form = if kind.is_numeric() { Form::Wide } else { Form::Canonical };
        Ok(Typed::new(sql, kind, true).with_form(form))
    }
}
