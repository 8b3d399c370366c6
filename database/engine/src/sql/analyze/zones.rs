//! The operations that depend on a time zone.
//!
//! In a session outside UTC, a statement passes the zone to the functions that need it. Definitions are stored
//! without the session's zone, so an index never depends on it. A write analyzes its table's defaults and checks
//! again to find those that do.

use super::typed::{Form, Typed, list};
use super::{Analyzer, Place, Result, parse, show, unsupported};
use crate::sql::lexer::Tokens;
use crate::sql::runtime::temporal;
use crate::sql::{Declared, Interval, Kind, Table, TableColumn, Zone, Zones, literal};
use crate::{Error, Value};
use sqlite3_parser::Bump;
use sqlite3_parser::ast::{Cmd, QualifiedName, Stmt};
use std::borrow::Cow;

#[derive(Default)]
pub struct ZoneState {
    session: Zone,
    /// The zone of literals without an offset. In a stored definition, it is UTC.
    pub literals: Zone,
    creates_view: bool,
    /// Whether the translation depends on the session's zone.
    used: bool,
}

fn text_of(value: &Typed) -> Option<&str> {
    match &value.constant {
        Some(Value::Text(text)) => Some(text),
        _ => None,
    }
}

/// The type that an argument of a translated call names.
fn named_kind(name: &Typed) -> Kind {
    let declared = text_of(name).and_then(|name| Declared::of_cast(name).ok());
    declared.unwrap_or_default().kind
}

/// SQLite's own functions return UTC without an offset.
pub fn is_sqlite_time(value: &Typed) -> bool {
    let name = value.sql.split('(').find(|part| !part.is_empty()).unwrap_or_default();
    !value.declared && ["datetime", "strftime"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

impl Analyzer<'_> {
    /// Call this before analyzing a statement.
    pub fn enter_zone(&mut self, statement: &Stmt<'_>) -> Result<()> {
        let zones = Zones::named(&self.dialect.zones)?;
        self.zone.session = zones.session;
        self.zone.literals = zones.literals;
        self.zone.creates_view = matches!(statement, Stmt::CreateView { .. });
        match statement {
            Stmt::Insert { tbl_name, .. } | Stmt::Update { tbl_name, .. } if self.has_zone() => {
                self.refuse_zoned_checks(tbl_name)
            }
            _ => Ok(()),
        }
    }

    /// Whether expressions are evaluated in a zone other than UTC.
    pub fn has_zone(&self) -> bool {
        self.place == Place::Statement && !self.zone.session.is_utc()
    }

    /// Calls a function with the session's zone as its last argument.
    fn in_zone(&mut self, function: &str, arguments: &str, kind: Kind) -> Typed {
        self.zone.used = true;
        let sql = format!("{function}({arguments}, {})", literal(self.zone.session.name()));
        Typed::new(self.edit(sql), kind, true)
    }

    /// Applies the step of a conversion that depends on the zone. Applying it twice changes nothing.
    pub fn zoned(&mut self, value: Typed, to: Kind) -> Result<Typed> {
        if value.kind == Kind::Unknown && to == Kind::Timestamptz && value.constant.is_some() {
            return self.zoned_literal(value);
        }
        if self.zone.session.is_utc() || self.dialect.converted && value.parameter.is_some() {
            return Ok(value);
        }
        let (function, kind) = match (value.kind, to) {
            (Kind::Timestamptz, Kind::Date | Kind::Time | Kind::Timestamp) => {
                ("stead_to_zone", Kind::Timestamp)
            }
            (Kind::Timestamptz, Kind::Text) => ("stead_zone_text", Kind::Text),
            (_, Kind::Timestamptz) if is_sqlite_time(&value) => return Ok(value),
            (Kind::Date | Kind::Timestamp, Kind::Timestamptz) => ("stead_from_zone", to),
            (Kind::Any | Kind::Unknown | Kind::Text, Kind::Timestamptz) => ("stead_zone_input", value.kind),
            _ => return Ok(value),
        };
        match self.place {
            Place::Statement => Ok(self.in_zone(function, &value.sql, kind)),
            // The constant would be converted now, in UTC, and a write could not tell.
            Place::Definition if text_of(&value).is_some() => Err(unsupported(
                "outside UTC, a definition cannot convert a constant to or from timestamptz: remove its cast",
            )),
            _ => Ok(value),
        }
    }

    fn zoned_literal(&mut self, value: Typed) -> Result<Typed> {
        let Cow::Owned(text) = self.zone.literals.qualify(text_of(&value).unwrap_or_default())? else {
            return Ok(value);
        };
        // A view is stored as written, so the literal would lose its zone.
        if self.zone.creates_view {
            return Err(unsupported(format!(
                "outside UTC, a timestamptz literal in a view needs an offset: write '{text:.60}'"
            )));
        }
        self.edits += 1;
        Ok(Typed::of_value(Value::Text(text), Kind::Unknown))
    }

    /// The local date at the start of the transaction.
    pub fn current_date(&mut self) -> Typed {
        if !self.postgres || self.place != Place::Statement {
            return Typed::new("CURRENT_DATE".into(), Kind::Date, self.has_zone());
        }
        let now = self.now();
        let local = self.in_zone("stead_to_zone", &now.sql, Kind::Timestamp);
        Typed::new(format!("substr({}, 1, 10)", local.sql), Kind::Date, true)
    }

    /// Arithmetic on dates and times. `kind` is the type of the result.
    pub fn time_operation(&mut self, operator: &str, mut pair: [Typed; 2], kind: Kind) -> Result<Typed> {
        if self.has_zone() && kind == Kind::Timestamptz {
            let amount = pair[1].constant.as_ref().and_then(|value| Interval::of(value).ok());
            if amount.is_none_or(|amount| amount.months != 0 || amount.days != 0) {
                let arguments = format!("'{operator}', {}", list(&pair));
                return Ok(self.in_zone("stead_zone_shift", &arguments, kind));
            }
        }
        if pair.iter().any(|value| value.kind == Kind::Timestamptz) {
            self.each(&mut pair, |this, value| this.zoned(value, Kind::Timestamptz))?;
        }
        let types = pair.each_ref().map(Typed::type_literal).join(", ");
        let sql = format!("stead_time('{operator}', {}, {types})", list(&pair));
        Ok(Typed::new(self.edit(sql), kind, true))
    }

    /// Translates a call if its result depends on a zone.
    pub fn zoned_call(&mut self, name: &str, values: &mut [Typed]) -> Result<Option<Typed>> {
        let is_instant = |value: &Typed| value.kind == Kind::Timestamptz || !value.kind.is_temporal();
        let result = match (name, &*values) {
            ("timezone", [zone, value]) => self.at_time_zone(value.clone(), zone)?,
            _ if !self.has_zone() => return Ok(None),
            ("date", [value]) if value.kind == Kind::Timestamptz => self.coerce(value.clone(), Kind::Date)?,
            ("date_trunc", [unit, value]) if is_instant(value) || value.kind == Kind::Date => {
                let value = self.coerce(value.clone(), Kind::Timestamptz)?;
                self.in_zone("stead_zone_trunc", &list([unit, &value]), Kind::Timestamptz)
            }
            ("extract" | "date_part" | "stead_extract", [unit, value, ..])
                if value.kind == Kind::Timestamptz && text_of(unit) != Some("epoch") =>
            {
                let number = self.in_zone("stead_zone_extract", &list([unit, value]), Kind::Numeric(0));
                let number = number.with_form(Form::Digits);
                match name {
                    "date_part" => self.coerce(number, Kind::Float)?,
                    _ => number,
                }
            }
            ("extract" | "date_part", [unit, value]) if !value.kind.is_temporal() => {
                let value = self.coerce(value.clone(), Kind::Timestamptz)?;
                return self.zoned_call(name, &mut [unit.clone(), value]);
            }
            _ => return self.stored_call(name, values),
        };
        Ok(Some(result))
    }

    fn at_time_zone(&mut self, value: Typed, zone: &Typed) -> Result<Typed> {
        self.infer(zone, Kind::Text);
        let has_types = (zone.kind.is_open() || zone.kind == Kind::Text)
            && (value.kind.is_open() || value.kind.has_date());
        if !has_types {
            return Err(unsupported("AT TIME ZONE requires a timestamp and the name of a zone"));
        }
        let known = text_of(zone).map(Zone::of_operand).transpose()?;
        if self.place == Place::Index && !known.as_ref().is_some_and(Zone::is_fixed) {
            return Err(unsupported(
                "an index can use only UTC or a fixed offset, because other zones change",
            ));
        }
        let name = match known {
            Some(known) => literal(known.name()),
            None => format!("stead_zone_name({})", zone.sql),
        };
        let (function, value, kind) = match value.kind {
            Kind::Timestamp => ("stead_from_zone", value, Kind::Timestamptz),
            _ => ("stead_to_zone", self.coerce(value, Kind::Timestamptz)?, Kind::Timestamp),
        };
        Ok(Typed::new(self.edit(format!("{function}({}, {name})", value.sql)), kind, true))
    }

    /// Applies the zone to a call in a stored definition, which was translated for UTC.
    fn stored_call(&mut self, name: &str, values: &mut [Typed]) -> Result<Option<Typed>> {
        let kind = match (name, &mut *values) {
            ("stead_to_zone", _) => Kind::Timestamp,
            ("stead_from_zone", _) => Kind::Timestamptz,
            ("stead_date_key", [value]) => value.kind,
            ("stead_time", [operator, left, right, left_type, right_type]) => {
                left.kind = named_kind(left_type);
                right.kind = named_kind(right_type);
                let operator = text_of(operator).unwrap_or_default();
                let pair = [left.clone(), right.clone()];
                let kind = temporal::result(operator, left.kind, right.kind);
                return kind.map(|kind| self.time_operation(operator, pair, kind)).transpose();
            }
            ("pg_cast" | "stead_assign" | "stead_convert", [value, to, from, ..])
                if named_kind(from).has_date() || named_kind(to).has_date() =>
            {
                value.kind = named_kind(from);
                *value = self.zoned(value.clone(), named_kind(to))?;
                from.sql = value.type_literal();
                named_kind(to)
            }
            _ => return Ok(None),
        };
        Ok(Some(Typed::new(format!("{name}({})", list(&*values)), kind, true)))
    }

    /// Analyzes a query that selects one stored expression. Returns the expression if it depends on the zone, or if
    /// its conversion to `kind` does.
    fn stored_expression(&mut self, query: &str, kind: Kind) -> Result<Option<Typed>> {
        let arena = Bump::new();
        let command = parse(&arena, query)?;
        let Cmd::Stmt(Stmt::Select(select)) = &command else {
            return Err(Error::internal("expected a query"));
        };
        let mut inner = Analyzer::new(&mut *self.catalog, self.dialect);
        // The stored text already has the changes that its dialect required.
        inner.postgres = false;
        inner.zone.session = self.zone.session.clone();
        let field = inner.select(select, false)?.fields.pop().unwrap_or_default();
        let value = inner.zoned(field.value, kind)?;
        Ok(inner.zone.used.then_some(value))
    }

    /// The value to store instead of a column's default, if the default depends on the session's zone.
    pub fn zoned_default(&mut self, table: &Table, column: &TableColumn) -> Result<Option<Typed>> {
        let Some(default) = column.default.as_ref().filter(|_| self.has_zone()) else {
            return Ok(None);
        };
        let kind = column.declared.kind;
        let text = default.to_ascii_lowercase();
        let is_instant = kind == Kind::Timestamptz && matches!(text.as_str(), "now()" | "current_timestamp");
        if is_instant || !text.contains("now()") && !text.contains("current_") {
            return Ok(None);
        }
        // A conversion to any other type is explicit in the stored text.
        let implicit = if kind.is_temporal() { kind } else { Kind::Any };
        let value = self.stored_expression(&format!("SELECT {default}"), implicit)?;
        self.edits += usize::from(value.is_some());
        value.map(|value| self.assign(value, table, column)).transpose()
    }

    /// SQLite would evaluate such a check in UTC.
    fn refuse_zoned_checks(&mut self, name: &QualifiedName<'_>) -> Result<()> {
        let table = self.table(name)?.unwrap_or_default();
        if !table.is_stored() || !table.sql.to_ascii_lowercase().contains("check") {
            return Ok(());
        }
        let tokens = Tokens::new(&table.sql)?;
        let is_instant = |at: usize| {
            let word = tokens.at(at).lowercase();
            let is_column = |column: &TableColumn| {
                column.declared.kind == Kind::Timestamptz && column.name.eq_ignore_ascii_case(&word)
            };
            matches!(word.as_str(), "now" | "current_timestamp" | "timestamptz")
                || table.columns.iter().any(is_column)
        };
        for at in (0..tokens.len()).filter(|&at| tokens.matches(at, "check (")) {
            let test = tokens.inside(at + 1);
            if !test.clone().any(is_instant) {
                continue;
            }
            let query = format!("SELECT {} FROM {}", tokens.text(test), show(name));
            if self.stored_expression(&query, Kind::Any)?.is_some() {
                return Err(unsupported(format!(
                    "a check of table {} depends on the time zone: use SET TIME ZONE 'UTC' to write to it",
                    table.name
                )));
            }
        }
        Ok(())
    }
}
