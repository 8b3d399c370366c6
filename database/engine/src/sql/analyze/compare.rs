//! Gives the operands of a comparison, or the branches of a conditional, one representation.

use super::numbers::common_width;
use super::select::Query;
use super::typed::{Form, Typed, list};
use super::{Analyzer, Place, Result};
use crate::sql::Kind;
use crate::{Error, Type, Value};
use sqlite3_parser::ast::Expr;

/// The kind of a comparison, which determines how its operands are converted.
#[derive(Clone, Copy, PartialEq)]
pub enum Comparison<'a> {
    Equality,
    /// An order. For each operand, whether a decimal that no number holds may be rounded up, or else down.
    Range(&'a [bool]),
    /// An order that also detects equality, as between rows.
    Order,
}

/// One side of a comparison: a value, a row of values, or the columns of a subquery.
pub struct Side {
    pub values: Vec<Typed>,
    pub query: Option<Query>,
}

fn mismatch(values: &[Typed]) -> Error {
    let mut names: Vec<_> =
        values.iter().filter(|value| !value.kind.is_open()).map(|value| value.kind.name()).collect();
    names.dedup();
    names.truncate(2);
    Error::new("42883", format!("cannot compare values of type {}; add a cast", names.join(" and ")))
}

/// The common type of some values. The outer `None` means that there are no values.
fn common<'a>(values: impl Iterator<Item = &'a Typed>) -> Option<Option<Kind>> {
    values.map(|value| Some(value.kind)).reduce(|left, right| left?.common(right?))
}

/// Whether dates meet only literals such as `'2030-01'` or `''`, which SQLite compares correctly as text.
fn has_only_prefixes(values: &[Typed], kind: Kind) -> bool {
    let is_prefix = |value: &Typed| match &value.constant {
        Some(Value::Text(text)) => {
            text.is_empty() || text.len() == 7 && Type::Date.parse(&format!("{text}-01")).is_ok()
        }
        _ => false,
    };
    values.iter().any(is_prefix) && values.iter().all(|value| value.kind == kind || is_prefix(value))
}

/// Whether some alternative may have another number of decimal places than their common type.
fn has_mixed_scales(values: &[Typed], common: Kind) -> bool {
    let has_digits = values.iter().any(Typed::has_scale);
    let mut numbers = values.iter().filter(|value| !value.is_null());
    numbers.any(|value| {
        value.kind == Kind::Unknown || value.kind.scale() != common.scale() || value.has_scale() != has_digits
    })
}

impl Analyzer<'_> {
    pub fn each(
        &mut self,
        values: &mut [Typed],
        mut change: impl FnMut(&mut Self, Typed) -> Result<Typed>,
    ) -> Result<()> {
        for value in values {
            *value = change(self, std::mem::take(value))?;
        }
        Ok(())
    }

    pub fn side(&mut self, expr: &Expr<'_>) -> Result<Side> {
        let overflows = self.overflows;
        let values = match expr {
            Expr::Parenthesized(row) if row.len() > 1 => self.expressions(row)?,
            Expr::Subquery(select) => match self.select(select, false)? {
                query if query.fields.len() == 1 => vec![self.scalar(query)],
                query => {
                    return Ok(Side { values: query.references(), query: Some(query) });
                }
            },
            _ => vec![self.expression(expr)?],
        };
        Ok(Side { values: self.compared_without_overflow(values, overflows), query: None })
    }

    pub fn print_side(&mut self, side: Side) -> String {
        match side.query {
            Some(query) => format!("({})", self.project(&query, &side.values)),
            None if side.values.len() == 1 => list(&side.values),
            None => format!("({})", list(&side.values)),
        }
    }

    /// Makes sides comparable, column by column, and prints them.
    pub fn align(&mut self, mut sides: Vec<Side>, comparison: Comparison<'_>) -> Result<Vec<String>> {
        let width = sides.first().map_or(0, |side| side.values.len());
        let comparison =
            if width > 1 && comparison != Comparison::Equality { Comparison::Order } else { comparison };
        // SQLite reports sides of different widths.
        for index in
            (0..width).filter(|_| sides.iter().all(|side| side.values.len() == width)).collect::<Vec<_>>()
        {
            let mut values: Vec<_> =
                sides.iter_mut().map(|side| std::mem::take(&mut side.values[index])).collect();
            self.comparable(&mut values, comparison)?;
            sides.iter_mut().zip(values).for_each(|(side, value)| side.values[index] = value);
        }
        Ok(sides.into_iter().map(|side| self.print_side(side)).collect())
    }

    pub fn comparable(&mut self, values: &mut [Typed], comparison: Comparison<'_>) -> Result<()> {
        if self.postgres {
            self.compare_variants(values, comparison)?;
        }
        // BETWEEN is two comparisons, so an untyped bound has the type of the tested value.
        if self.postgres
            && let [tested, low, high] = values
            && comparison != Comparison::Equality
            && tested.kind.has_date()
        {
            for bound in [low, high].into_iter().filter(|bound| bound.kind == Kind::Unknown) {
                *bound = self.coerce(std::mem::take(bound), tested.kind)?;
            }
        }
        // Outside PostgreSQL's dialect, a number next to a time is a Unix time.
        let unix = !self.postgres
            && values.iter().any(|value| value.kind.has_date() || value.kind == Kind::Interval);
        let decides = |value: &&Typed| {
            !(value.kind.is_open()
                || matches!(value.kind, Kind::Text | Kind::Json)
                || unix && value.kind.is_number())
        };
        let declared = values.iter().filter(decides).any(|value| value.declared);
        match common(values.iter().filter(decides)) {
            None => self.compare_text(values, comparison),
            Some(_) if !declared && !self.postgres => self.each(values, |this, value| Ok(this.plain(value))),
            Some(Some(kind)) if kind.has_date() && !self.postgres && has_only_prefixes(values, kind) => {
                self.each(values, Self::canonical)
            }
            Some(None) => Err(mismatch(values)),
            Some(Some(kind)) if kind.is_number() => self.compare_numbers(values, kind, comparison),
            Some(Some(Kind::Jsonb)) if comparison != Comparison::Equality => {
                self.each(values, |this, value| {
                    let value = this.coerce(value, Kind::Jsonb)?;
                    this.sort_key(value.with_form(Form::Document))
                })
            }
            Some(Some(kind)) => self.compare_as(values, kind, declared),
        }
    }

    fn compare_text(&mut self, values: &mut [Typed], comparison: Comparison<'_>) -> Result<()> {
        // Only a JSON string can equal such a literal, so SQLite's `->>` is right, and can use an index.
        let is_plain_string = |value: &Typed| match &value.constant {
            Some(Value::Text(text)) => serde_json::from_str::<serde::de::IgnoredAny>(text).is_err(),
            _ => value.json.is_some() && !value.is_postgres_member || value.is_null(),
        };
        let is_equality = comparison == Comparison::Equality;
        let members = values.iter().filter(|value| value.json.is_some()).count();
        if !(is_equality && members <= 1 && values.iter().all(is_plain_string)) {
            self.each(values, |this, value| Ok(this.json_text(value)))?;
        }
        if values.iter().any(|value| value.kind == Kind::Text) {
            values.iter().for_each(|value| self.infer(value, Kind::Text));
        }
        Ok(())
    }

    fn compare_numbers(
        &mut self,
        values: &mut [Typed],
        kind: Kind,
        comparison: Comparison<'_>,
    ) -> Result<()> {
        let is_equality = comparison == Comparison::Equality;
        // SQLite ranks any text above any number, unless a column's affinity converts one. A text column
        // sorts as text.
        let has_column =
            values.iter().any(|value| value.is_column && (is_equality || value.kind != Kind::Text));
        if self.postgres && !has_column && values.iter().any(|value| value.kind == Kind::Text) {
            return Err(mismatch(values));
        }
        if self.postgres && kind == Kind::Float {
            self.round_bigints(values)?;
        }
        let wanted = if self.postgres || kind == Kind::Float { kind } else { Kind::Numeric(0) };
        self.each(values, |this, value| {
            let value = match value.kind {
                Kind::Unknown => match this.coerce(value.clone(), wanted) {
                    // `n <> ''` finds the text that an import has left in a column of numbers.
                    Err(_) if is_equality && !this.postgres => value,
                    converted => converted?,
                },
                _ if value.json.is_some() => this.text_as_number(value),
                _ => this.checked(value)?,
            };
            Ok(if kind == Kind::Float { this.plain(value) } else { value })
        })?;
        match comparison {
            _ if is_equality || !values.iter().any(Typed::is_wide) => {}
            Comparison::Range(up) if !values[0].is_wide() || values.len() == 2 && !values[1].is_wide() => {
                for (value, up) in values.iter_mut().zip(up).filter(|(value, _)| value.is_wide()) {
                    value.sql = self.edit(format!("stead_bound({}, {})", value.sql, u8::from(*up)));
                }
            }
            _ => self.each(values, |this, value| {
                Ok(this.apply("stead_key", &Typed { kind: Kind::Numeric(0), ..value }))
            })?,
        }
        Ok(())
    }

    /// Text that is used as a number must be one. SQLite would read `12,426` as 12, or rank it above all numbers.
    pub fn text_as_number(&mut self, value: Typed) -> Typed {
        let is_text = value.kind == Kind::Text && value.declared || self.postgres && value.json.is_some();
        if !is_text || self.place != Place::Statement {
            return value;
        }
        Typed::new(self.edit(format!("stead_text_number({})", value.sql)), Kind::Any, false)
    }

    fn compare_as(&mut self, values: &mut [Typed], kind: Kind, declared: bool) -> Result<()> {
        if kind == Kind::Timestamptz {
            self.each(values, |this, value| this.zoned(value, kind))?;
        }
        // A column of dates stays as it is, so that its index works.
        let has_column =
            |wanted: fn(Kind) -> bool| values.iter().any(|value| value.is_column && wanted(value.kind));
        let by_date =
            kind.is_timestamp() && has_column(|kind| kind == Kind::Date) && !has_column(Kind::is_timestamp);
        let mut irregular = false;
        for value in values.iter() {
            irregular |= self.is_irregular(value)?;
        }
        let error = mismatch(values);
        self.each(values, |this, mut value| {
            let is_typed = value.kind.common(kind).is_some();
            value = match value.kind {
                _ if is_typed => this.checked(value)?,
                Kind::Any | Kind::Text if !declared || kind == Kind::Bytea => return Ok(value),
                // Such a column may hold numbers.
                _ if kind == Kind::Date && irregular => {
                    this.infer(&value, kind);
                    let value = Typed { kind, ..this.plain(value) };
                    this.apply("stead_key", &value)
                }
                from if from.is_number() && kind == Kind::Date => return Err(error.clone()),
                _ => {
                    let value = this.plain(value);
                    let from = if value.kind.is_number() { Kind::Any } else { value.kind };
                    let constant = value.constant.clone().filter(|_| from == Kind::Unknown);
                    this.coerce(Typed { kind: from, constant, ..value }, kind)?
                }
            };
            Ok(match value.kind {
                Kind::Interval | Kind::Json | Kind::Jsonb => this.apply("stead_key", &value),
                Kind::Date if kind.is_timestamp() && !by_date => this.coerce(value, kind)?,
                Kind::Timestamp | Kind::Timestamptz if by_date => {
                    value.derived(this.edit(format!("stead_date_key({})", value.sql)))
                }
                _ => value,
            })
        })
    }

    /// Gives each alternative its own scale: in `coalesce(price, 0)`, the zero has no decimal places.
    fn unify_scales(&mut self, values: &mut [Typed]) -> Result<Typed> {
        let unified = Typed::new(String::new(), Kind::Numeric(0), true).with_form(Form::Digits);
        self.each(values, |this, mut value| {
            if !value.kind.is_number() {
                value = this.cast(value, unified.kind.into(), "numeric")?;
            }
            Ok(unified.derived(this.stringify(&value)))
        })?;
        Ok(unified)
    }

    /// Converts alternatives to their common type, and returns an expression of that type without text.
    pub fn unify(&mut self, values: &mut [Typed]) -> Result<Typed> {
        if !values.iter().any(|value| value.kind.is_number()) {
            self.each(values, |this, value| Ok(this.json_text(value)))?;
        }
        if self.postgres
            && let Some(unified) = self.unify_variants(values)?
        {
            return Ok(unified);
        }
        let declared = values.iter().any(|value| value.declared);
        let is_strict = declared || self.postgres;
        let kind =
            match common(values.iter().filter(|value| !value.kind.is_open() && value.kind != Kind::Text)) {
                None if values.iter().any(|value| value.visible_kind() == Kind::Text) => Some(Kind::Text),
                other => other.flatten(),
            };
        values.iter().for_each(|value| self.infer(value, kind.unwrap_or_default()));
        // Whether the type of a value is known only when the statement runs.
        let is_dynamic = |value: &Typed| match value.kind {
            Kind::Unknown => value.constant.is_none() && !self.postgres,
            from => from == Kind::Any || from == Kind::Text && kind != Some(Kind::Text),
        };
        let dynamic: Vec<bool> = values.iter().map(is_dynamic).collect();
        let has_dynamic = dynamic.contains(&true);
        let usable = |kind: &Kind| match is_strict {
            true => {
                !has_dynamic || kind.is_numeric() && declared || kind.is_temporal() || *kind == Kind::Uuid
            }
            false => values.iter().all(|value| value.is_null() || value.visible_kind() == *kind),
        };
        if let Some(kind) = kind.filter(usable) {
            let keeps_scale = kind.is_numeric() && !has_dynamic;
            if keeps_scale
                && self.postgres
                && self.place == Place::Statement
                && has_mixed_scales(values, kind)
            {
                return self.unify_scales(values);
            }
            let convert = |(value, dynamic): (&Typed, &bool)| match *dynamic
                || !is_strict
                || keeps_scale && value.has_scale()
            {
                true => self.refuse_offset(value.clone(), kind),
                false => self.coerce(value.clone(), kind),
            };
            match values.iter().zip(&dynamic).map(convert).collect::<Result<Vec<_>>>() {
                Ok(converted) => {
                    let is_loose =
                        has_dynamic || converted.iter().any(|value| matches!(value.form, Form::Loose));
                    let form = match converted.iter().any(Typed::is_wide) {
                        true if converted.iter().any(Typed::has_scale) => Form::Digits,
                        true => Form::Wide,
                        false if is_loose && !kind.is_number() => Form::Loose,
                        false => Form::Canonical,
                    };
                    values.clone_from_slice(&converted);
                    let unified = Typed::new(String::new(), kind, declared).with_form(form);
                    return Ok(unified.with_width(common_width(&converted)));
                }
                // SQLite allows `coalesce(day, 'never')`.
                Err(error) if self.postgres || !error.is("22P02") => return Err(error),
                Err(_) => {}
            }
        }
        self.each(values, |this, value| Ok(this.plain(value)))?;
        Ok(Typed::new(String::new(), Kind::Any, declared))
    }
}
