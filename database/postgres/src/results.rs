//! Result sets: their types, and their encoding as rows.

use crate::connection::Connection;
use crate::sql::command::Command;
use crate::statement::Statement;
use crate::types::{INTERVAL_OID, PostgresType, Type, encode, encode_interval};
use crate::wire::{STALE_PLAN, protocol_error};
use pgwire::messages::data::{FieldDescription, NoData, RowDescription};
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};
use serde::{Deserialize, Serialize};
use stead_database::sql::Zone;
use stead_database::sql::{Declared, INFERRED, Kind, Output};
use stead_database::{Column, Context, Error, Procedure, Rows, Value};

#[derive(Clone, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    pub of: Type,
    /// An interval, whose `of` is text.
    pub is_interval: bool,
    /// The time zone of a `timestamptz` in text format.
    #[serde(skip)]
    pub zone: Zone,
}

/// A result column, as the gateway's own analysis describes it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Hint {
    /// The type to use if the primary reports none.
    pub inferred: Option<Type>,
    /// SQLite's name for an expression without an alias, and PostgreSQL's name for it.
    pub rename: Option<(String, String)>,
}

/// Hints for the result columns. `None` marks a `*` whose columns are unknown.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Hints(Vec<Option<Hint>>);

impl Hints {
    pub fn new(columns: Vec<Option<Output>>) -> Self {
        let hint = |output: Output| Hint {
            inferred: output.kind.stored(),
            rename: output.label.map(|label| (output.name, label)),
        };
        Self(columns.into_iter().map(|output| output.map(hint)).collect())
    }

    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.0.len() * 2 * size_of::<Hint>()
    }

    /// Items before the first `*` count from the start, and items after the last one from the end.
    pub fn get(&self, index: usize, columns: usize) -> Option<&Hint> {
        let leading = self.0.iter().map_while(Option::as_ref).nth(index);
        leading.or_else(|| self.0.iter().rev().map_while(Option::as_ref).nth(columns - 1 - index))
    }
}

/// The type that the primary reports for a column, and whether it was inferred for an expression.
pub fn reported(column: &Column) -> (Kind, bool) {
    let name = column.declared_type.as_deref().unwrap_or_default();
    match (name.strip_prefix(INFERRED), Declared::of_column(name.trim_start_matches(INFERRED)).kind) {
        (None, Kind::Int4) => (Kind::Int8, false),
        (inferred, kind) => (kind, inferred.is_some()),
    }
}

pub type Fields = Vec<Field>;

impl Field {
    pub fn new(name: String, of: Type) -> Self {
        Self { name, of, is_interval: false, zone: Zone::default() }
    }

    pub fn encode(&self, value: &Value, binary: bool, out: &mut Vec<u8>) -> Result<(), Error> {
        let encoded = if self.is_interval {
            encode_interval(value, binary, out)
        } else if self.of == Type::Timestamptz && !binary && !self.zone.is_utc() {
            self.zone.format(value).map(|text| out.extend(text.bytes()))
        } else {
            encode(value, self.of, binary, out)
        };
        encoded.ok_or_else(|| {
            let (name, expected, found) = (
                &self.name,
                if self.is_interval { "interval" } else { self.of.postgres().name() },
                value.to_json().to_string(),
            );
            let advice = "correct the value, or select it with a cast";
            Error::new(
                "42804",
                format!("column \"{name}\" has type {expected} but contains {found:.60}: {advice}"),
            )
        })
    }
}

/// The types of a result. If the client holds an `announced` description, they must be those.
pub fn fields_of(columns: &[Column], hints: &Hints, announced: Option<Fields>) -> Result<Fields, Error> {
    let field = |(index, column): (usize, &Column)| {
        let hint = hints.get(index, columns.len());
        let renamed = hint.and_then(|hint| hint.rename.as_ref()).filter(|(text, _)| *text == column.name);
        let (kind, is_inferred) = reported(column);
        let inferred = || kind.stored().or_else(|| hint?.inferred);
        let promised = announced.as_ref().and_then(|fields| Some(fields.get(index)?.of));
        // The scale of a parameter is known only when the statement runs.
        let is_numeric = matches!((kind, promised), (Kind::Numeric(_), Some(Type::Numeric(_))));
        let of = (kind.stored().filter(|_| !is_inferred || is_numeric))
            .or(promised)
            .or_else(|| Type::of_values(column.kinds, inferred()));
        Field {
            name: renamed.map_or(&column.name, |(_, label)| label).clone(),
            of: of.filter(|_| kind != Kind::Interval).unwrap_or(Type::Text),
            is_interval: kind == Kind::Interval,
            zone: Zone::default(),
        }
    };
    let fields: Fields = columns.iter().enumerate().map(field).collect();
    let same = |(old, new): (&Field, &Field)| {
        old.name == new.name && old.of.postgres() == new.of.postgres() && old.is_interval == new.is_interval
    };
    match announced {
        Some(old) if old.len() != fields.len() || !old.iter().zip(&fields).all(same) => {
            Err(Error::new("0A000", STALE_PLAN))
        }
        _ => Ok(fields),
    }
}

/// Whether a column or a parameter is binary. One format code applies to all, and none means text.
pub fn is_binary(formats: &[i16], index: usize) -> bool {
    formats.get(index).or(formats.first()) == Some(&1)
}

pub fn check_formats(formats: &[i16], count: usize) -> Result<(), Error> {
    match (formats.len() <= 1 || formats.len() == count)
        && formats.iter().all(|format| matches!(format, 0 | 1))
    {
        true => Ok(()),
        false => Err(protocol_error("invalid format codes")),
    }
}

/// Appends a row as `DataRow` and binary `COPY` have it.
pub fn encode_row(fields: &[Field], row: &[Value], formats: &[i16], out: &mut Vec<u8>) -> Result<(), Error> {
    out.extend((row.len() as u16).to_be_bytes());
    for (index, (field, value)) in fields.iter().zip(row).enumerate() {
        out.extend((-1_i32).to_be_bytes());
        let start = out.len();
        if *value != Value::Null {
            field.encode(value, is_binary(formats, index), out)?;
            let length = (out.len() - start) as u32;
            out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        }
    }
    Ok(())
}

/// An autocommit write with `RETURNING`. It checks the types before the commit, so a mismatch changes nothing.
#[derive(Serialize, Deserialize)]
pub struct Returning {
    pub sql: String,
    pub parameters: Vec<Value>,
    pub hints: Hints,
    pub announced: Option<Fields>,
}

impl Procedure for Returning {
    const NAME: &'static str = "postgres.returning";
    type Output = (Fields, Vec<Vec<Value>>, u64);

    fn writes(&self) -> bool {
        true
    }

    fn sql(&self) -> Option<&str> {
        Some(&self.sql)
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        let result = db.query(&self.sql, &self.parameters)?;
        let fields = fields_of(&result.columns, &self.hints, self.announced.clone())?;
        result.rows.iter().try_for_each(|row| encode_row(&fields, row, &[1], &mut Vec::new()))?;
        Ok((fields, result.rows, result.changes))
    }
}

/// The rows that are not yet sent.
pub struct Cursor {
    pub fields: Fields,
    chunk: std::vec::IntoIter<Vec<Value>>,
    source: Option<Rows>,
    changes: u64,
}

impl Cursor {
    pub fn new(fields: Fields, mut rows: Rows) -> Self {
        let chunk = std::mem::take(&mut rows.rows).into_iter();
        Self { fields, chunk, changes: rows.changes, source: Some(rows) }
    }

    pub fn of_values(fields: Fields, rows: Vec<Vec<Value>>, changes: u64) -> Self {
        Self { fields, chunk: rows.into_iter(), source: None, changes }
    }
}

pub enum Outcome {
    Empty,
    /// A command tag.
    Done(String),
    Rows(Cursor),
}

impl Outcome {
    pub fn fields(&self) -> &[Field] {
        match self {
            Self::Rows(cursor) => &cursor.fields,
            _ => &[],
        }
    }
}

impl Connection {
    pub async fn next_row(&mut self, cursor: &mut Cursor) -> Result<Option<Vec<Value>>, Error> {
        while let Some(rows) = cursor.source.as_mut().filter(|rows| rows.more && cursor.chunk.len() == 0) {
            self.check_cancelled()?;
            self.session.fetch(rows).await?;
            cursor.chunk = std::mem::take(&mut rows.rows).into_iter();
        }
        self.wire.flush_if_full().await?;
        Ok(cursor.chunk.next())
    }

    pub fn send_description(&mut self, fields: &[Field], formats: &[i16]) -> Result<(), Error> {
        if fields.is_empty() {
            self.wire.send(NoData::new());
            return Ok(());
        }
        check_formats(formats, fields.len())?;
        let describe = |(index, field): (usize, &Field)| {
            let (oid, size) = if field.is_interval {
                (INTERVAL_OID, 16)
            } else {
                (field.of.postgres().oid(), field.of.size())
            };
            let format = is_binary(formats, index).into();
            FieldDescription::new(field.name.clone(), 0, 0, oid, size, -1, format)
        };
        self.wire.send(RowDescription::new(fields.iter().enumerate().map(describe).collect()));
        Ok(())
    }

    /// Sends at most `limit` rows, and then the message that ends or suspends the result.
    pub async fn send_outcome(
        &mut self,
        statement: &Statement,
        outcome: &mut Outcome,
        formats: &[i16],
        limit: u64,
    ) -> Result<(), Error> {
        match outcome {
            Outcome::Empty => self.wire.send(EmptyQueryResponse::new()),
            Outcome::Done(tag) => self.wire.send(CommandComplete::new(tag.clone())),
            Outcome::Rows(cursor) => {
                let (mut count, mut body) = (0, Vec::new());
                while count < limit
                    && let Some(row) = self.next_row(cursor).await?
                {
                    body.clear();
                    encode_row(&cursor.fields, &row, formats, &mut body)?;
                    self.wire.send_body(b'D', &body);
                    count += 1;
                }
                match &statement.command {
                    _ if count == limit => self.wire.send(PortalSuspended::new()),
                    Command::Sql(verb) => {
                        self.wire.send(CommandComplete::new(verb.tag(count, cursor.changes)))
                    }
                    _ => self.wire.send(CommandComplete::new("SHOW".into())),
                }
            }
        }
        Ok(())
    }
}
