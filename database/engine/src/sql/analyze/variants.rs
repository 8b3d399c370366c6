//! PostgreSQL's rules for the types that share a [`Kind`] with another: `real`, `char(n)` and the types that
//! Stead lacks. A [`Form`] tells them apart, and SQLite's dialect ignores it.

use super::compare::{Comparison, Side};
use super::typed::{Form, Typed};
use super::{Analyzer, Place, Result};
use crate::Value;
use crate::sql::allowed::types::{Class, class, resolve};
use crate::sql::ranges::Width;
use crate::sql::runtime::variants::{compares_exactly, is_exact_real};
use crate::sql::types::Variant;
use crate::sql::{Declared, Kind, TableColumn, literal};

impl Form {
    pub fn of_type(declared: Declared) -> Self {
        match declared.variant {
            Variant::Real => Self::Single,
            Variant::Int2 => Self::Narrow(Width::Int2),
            Variant::Char => declared.size.map_or(Self::Spaced, Self::Padded),
            _ => Self::Canonical,
        }
    }

    pub fn of_column(column: &TableColumn) -> Self {
        if column.is_foreign {
            Self::Foreign(column.type_name.to_ascii_lowercase())
        } else if let Some(width) = column.width {
            Self::Narrow(width)
        } else if column.is_unrounded() {
            Self::Unrounded
        } else if column.is_named(&["varchar", "character varying"]) {
            Self::Varying
        } else {
            Self::of_type(column.declared)
        }
    }
}

impl Typed {
    pub fn is_real(&self) -> bool {
        matches!(self.form, Form::Single)
    }

    pub fn is_char(&self) -> bool {
        matches!(self.form, Form::Padded(_) | Form::Spaced)
    }

    /// Whether it is a `real`, or becomes one next to a `real`.
    fn adopts_real(&self) -> bool {
        self.kind == Kind::Unknown || matches!(self.form, Form::Single | Form::Unrounded)
    }

    /// The gateway declares a parameter as text if its context is any string.
    fn is_untyped_string(&self) -> bool {
        self.kind == Kind::Unknown || self.kind == Kind::Text && self.parameter.is_some() && !self.declared
    }

    /// The type of a new column for these values.
    pub fn column_type(&self) -> Declared {
        let (variant, size) = match self.form {
            Form::Single => (Variant::Real, None),
            Form::Padded(length) => (Variant::Char, Some(length)),
            Form::Spaced => (Variant::Char, None),
            _ => (Variant::Plain, self.size),
        };
        let kind = match self.visible_kind() {
            Kind::Numeric(_) if size.is_none() => Kind::Numeric(0),
            kind => kind,
        };
        Declared { kind, size, variant }
    }
}

impl Analyzer<'_> {
    /// Checks the types of the columns from index `first` on, and gives them the names to store.
    pub fn declare_types(&self, columns: &mut [TableColumn], first: usize, is_sqlite: bool) -> Result<()> {
        if !self.postgres {
            return Ok(());
        }
        // In a definition that only SQLite accepts, `real` is a double and `integer` has 64 bits.
        let is_sqlite = is_sqlite || columns.iter().any(|column| class(&column.type_name) == Class::Sqlite);
        for column in columns.iter_mut().skip(first) {
            if is_sqlite && class(&column.type_name) != Class::Foreign {
                continue;
            }
            // An integer column keeps its type's name, and gets a check.
            column.width = column.width.or(Width::of_name(&column.type_name));
            if let Some(declared) = resolve(&column.type_name)?.filter(|to| !to.kind.is_integer()) {
                column.declared = declared;
                column.type_name = declared.to_string();
            }
        }
        Ok(())
    }

    /// Checks the type that a cast names. Returns the cast if that name needs a replacement.
    pub fn listed_cast(&mut self, value: &Typed, name: &str) -> Result<Option<Typed>> {
        // A view of an earlier release keeps its meaning.
        if !self.postgres || self.in_unchecked_view {
            return Ok(None);
        }
        if Declared::of_cast(name).is_ok_and(|to| to.kind == Kind::Text || to.kind.is_integer()) {
            self.refuse_bits(value)?;
        }
        match resolve(name)? {
            Some(to) => self.cast(value.clone(), to, &to.to_string()).map(Some),
            None => Ok(None),
        }
    }

    fn wrap(&mut self, function: &str, value: &Typed, kind: Kind) -> Typed {
        Typed::new(self.edit(format!("{function}({})", value.sql)), kind, true)
    }

    /// Passes a value to a function that checks it against a type that Stead lacks.
    pub fn guard(&mut self, function: &str, value: Typed, name: &str) -> Typed {
        if self.place != Place::Statement || self.in_unchecked_view {
            return value;
        }
        let sql = self.edit(format!("{function}({}, {})", value.sql, literal(name)));
        value.derived(sql)
    }

    /// Applies the implicit cast from `real` to a double, or from `char(n)` to text.
    pub fn widen(&mut self, value: Typed) -> Typed {
        let value = match &value.form {
            _ if !self.postgres => return value,
            Form::Single => self.wrap("stead_real_double", &value, Kind::Float),
            Form::Spaced => self.settle(value),
            Form::Padded(_) | Form::Unrounded | Form::Varying => value,
            Form::Foreign(name) => self.guard("stead_opaque", value.clone(), name),
            _ => return value,
        };
        value.with_form(Form::Canonical)
    }

    /// The operand of a cast or an assignment.
    pub fn convertible(&mut self, value: Typed, to: Declared) -> Typed {
        match (&value.form, to.kind) {
            _ if !self.postgres => value,
            (Form::Single, Kind::Text) => self.wrap("stead_real_text", &value, Kind::Text),
            (Form::Single, Kind::Numeric(_)) => {
                self.wrap("stead_real_numeric", &value, Kind::Numeric(0)).with_form(Form::Digits)
            }
            (Form::Single, _) if to == Declared::REAL => value,
            // Only an `inet` has another text than its output.
            (Form::Foreign(name), Kind::Text) if name != "inet" => value.with_form(Form::Canonical),
            (Form::Padded(_) | Form::Spaced, kind) if kind != Kind::Text || to.variant == Variant::Char => {
                self.padded(value)
            }
            _ => self.widen(value),
        }
    }

    /// A `char(n)` as text with its padding, which results, patterns and `concat` see.
    pub fn padded(&mut self, value: Typed) -> Typed {
        match value.form {
            _ if !self.postgres => value,
            Form::Padded(length) => {
                Typed::new(self.edit(format!("stead_pad({}, {length})", value.sql)), Kind::Text, true)
            }
            Form::Spaced => value.with_form(Form::Canonical),
            _ => value,
        }
    }

    /// Rounds a number to a `real`.
    pub fn real(&mut self, value: Typed) -> Result<Typed> {
        if value.is_real() {
            return Ok(value);
        }
        self.infer(&value, Declared::REAL);
        self.cast(value, Declared::REAL, "real")
    }

    /// The result of an operator, if it is a `real`. With any other number, it is a double.
    pub fn real_arithmetic(&mut self, operator: &str, left: &Typed, right: &Typed) -> Result<Option<Typed>> {
        let has_real = left.is_real() || right.is_real();
        if !(self.postgres && has_real && left.adopts_real() && right.adopts_real()) {
            return Ok(None);
        }
        let left = self.real(left.clone()).map(|value| self.widen(value))?;
        let right = self.real(right.clone()).map(|value| self.widen(value))?;
        let result = self.arithmetic(operator, left, right)?;
        self.real(result).map(Some)
    }

    /// In `value IN (a, b)`, several constants take the type of a `real` value.
    pub fn real_list(&mut self, sides: &mut [Side]) -> Result<()> {
        let has_real = matches!(&sides[0].values[..], [value] if value.is_real());
        if !(self.postgres && has_real) {
            return Ok(());
        }
        let items = sides[1..].iter_mut().flat_map(|side| &mut side.values);
        let constants: Vec<_> =
            items.filter(|item| item.constant.is_some() || item.parameter.is_some()).collect();
        if constants.len() > 1 && constants.iter().all(|item| converts_to_real(item)) {
            for item in constants {
                *item = self.real(std::mem::take(item))?;
            }
        }
        Ok(())
    }

    /// Converts the operands of a comparison, so that the rules of their kinds apply.
    pub fn compare_variants(&mut self, values: &mut [Typed], comparison: Comparison<'_>) -> Result<()> {
        let has_real = values.iter().any(Typed::is_real);
        let has_char = values.iter().any(Typed::is_char);
        let foreign = values.iter().find_map(|value| match &value.form {
            Form::Foreign(name) => Some(name.clone()),
            _ => None,
        });
        if !has_real && !has_char && foreign.is_none() {
            return Ok(());
        }
        // Held values have the order of the exact ones, so an index works.
        let are_reals = values
            .iter()
            .all(|value| value.adopts_real() || value.constant.as_ref().is_some_and(is_exact_real));
        self.each(values, |this, mut value| {
            if let (Some(name), Comparison::Equality) = (&foreign, comparison) {
                value = this.plain_unless_foreign(value);
                return Ok(this.guard("stead_verbatim", value, name));
            }
            if has_real && value.adopts_real() {
                value = this.real(value)?;
                if are_reals {
                    value.form = Form::Canonical;
                }
            }
            // A `varchar` converts to `char`, but `text` keeps its trailing spaces.
            let has_limit = value.kind == Kind::Text && value.size.is_some() && !value.is_char();
            let is_varchar = has_limit || matches!(value.form, Form::Varying);
            let is_trimmed = matches!(&value.constant, Some(Value::Text(text)) if !text.ends_with(' '));
            if has_char && !is_trimmed && (is_varchar || value.is_untyped_string()) {
                this.infer(&value, Kind::Text);
                value = this.wrap("rtrim", &value, Kind::Text);
            }
            Ok(this.widen(value))
        })
    }

    /// PostgreSQL rounds a `bigint` that it compares with a float, and SQLite does not.
    pub fn round_bigints(&mut self, values: &mut [Typed]) -> Result<()> {
        let has_column = values.iter().any(|value| value.kind == Kind::Int8 && value.is_column);
        let mut floats = values.iter().filter(|value| value.kind == Kind::Float);
        let keeps_index = has_column
            && floats.all(|value| {
                value.parameter.is_some() || value.constant.as_ref().is_some_and(compares_exactly)
            });
        self.each(values, |this, value| {
            Ok(match value.kind {
                Kind::Float if keeps_index && value.parameter.is_some() => {
                    this.wrap("stead_integer_bound", &value, Kind::Float)
                }
                Kind::Int8 if !keeps_index => {
                    Typed::new(this.edit(format!("CAST({} AS REAL)", value.sql)), Kind::Float, true)
                }
                _ => value,
            })
        })
    }

    /// Like [`Self::plain`], but a value of a type that Stead lacks is only copied.
    pub fn plain_unless_foreign(&mut self, value: Typed) -> Typed {
        match value.form {
            Form::Foreign(_) => value.with_form(Form::Canonical),
            _ => self.plain(value),
        }
    }

    /// Converts alternatives. Returns their common type, unless the rules of their kinds decide it.
    pub fn unify_variants(&mut self, values: &mut [Typed]) -> Result<Option<Typed>> {
        let result = |kind, form| Ok(Some(Typed::new(String::new(), kind, true).with_form(form)));
        if values.iter().any(Typed::is_real) && values.iter().all(converts_to_real) {
            self.each(values, Self::real)?;
            return result(Kind::Float, Form::Single);
        }
        // String types convert to each other implicitly, so the first one decides.
        let first = values.iter().find(|value| !value.is_untyped_string());
        let are_strings = values.iter().all(|value| matches!(value.kind, Kind::Text | Kind::Unknown));
        let Some(first) = first.filter(|first| first.is_char() && are_strings) else {
            self.each(values, |this, value| Ok(this.widen(value)))?;
            return Ok(None);
        };
        if values.iter().all(|value| value.is_null() || value.column_type() == first.column_type()) {
            return result(Kind::Text, first.form.clone());
        }
        self.each(values, |this, value| {
            this.infer(&value, Kind::Text);
            Ok(this.padded(value).with_form(Form::Spaced))
        })?;
        result(Kind::Text, Form::Spaced)
    }
}

/// Whether `real` is the common type of a `real` and this value.
fn converts_to_real(value: &Typed) -> bool {
    value.adopts_real() || value.kind.is_integer() || value.kind.is_numeric()
}
