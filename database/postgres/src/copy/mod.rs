//! `COPY FROM STDIN` and `COPY TO STDOUT`. Both stream, and an import is one transaction.

pub mod format;
pub mod options;

pub use format::unescape;
pub use options::Copy;

use crate::connection::Connection;
use crate::results::{Field, encode_row};
use crate::sql::command::{Command, Verb};
use crate::types::{Type, decode_interval};
use crate::wire::protocol_error;
use crate::zone::decode_in;
use format::{BINARY_HEADER, BINARY_TRAILER, Reader, Record, write_line};
use options::{Format, Options, Source};
use pgwire::messages::PgWireFrontendMessage as Frontend;
use pgwire::messages::copy::{CopyDone, CopyInResponse, CopyOutResponse};
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::params_from_iter;
use stead_database::sql::{Declared, Dialect, Kind, TableColumn};
use stead_database::{Context, Error, Procedure, Value, quote};

const BATCH_BYTES: usize = 1 << 20;

/// Inserts a batch of rows.
#[derive(Serialize, Deserialize)]
pub struct InsertRows {
    table: String,
    columns: Vec<String>,
    /// The number of the first row in the input, where a header counts.
    first_row: u64,
    rows: Vec<Vec<Value>>,
    /// The comments that start the statement.
    dialect: String,
}

impl Procedure for InsertRows {
    const NAME: &'static str = "postgres.copy";
    type Output = ();

    fn writes(&self) -> bool {
        true
    }

    fn sql(&self) -> Option<&str> {
        Some(&self.dialect)
    }

    fn run(&self, db: &Context<'_>) -> Result<(), Error> {
        let (table, columns) = (quote(&self.table), quote_all(&self.columns));
        let placeholders = vec!["?"; self.columns.len()].join(", ");
        let mut insert = db.prepare_typed(&format!(
            "{}insert into {table} ({columns}) values ({placeholders})",
            self.dialect
        ))?;
        for (number, row) in (self.first_row..).zip(&self.rows) {
            db.check()?;
            insert
                .execute(params_from_iter(row))
                .map_err(|error| at_row(error.into(), &self.table, number))?;
        }
        Ok(())
    }
}

fn quote_all(names: &[String]) -> String {
    names.iter().map(|name| quote(name)).collect::<Vec<_>>().join(", ")
}

fn at_row(mut error: Error, table: &str, number: u64) -> Error {
    error.message = format!("COPY {table}, line {number}: {}", error.message);
    error
}

fn decode_row(record: Record, fields: &[Field], binary: bool) -> Result<Vec<Value>, Error> {
    let value = |(bytes, field): (Option<Vec<u8>>, &Field)| {
        let named =
            |error: Error| Error::new(&error.sqlstate, format!("column {}: {}", field.name, error.message));
        bytes.map_or(Ok(Value::Null), |bytes| {
            if field.is_interval {
                return decode_interval(&bytes, binary).map_err(named);
            }
            decode_in(&field.zone, &bytes, field.of, binary).map_err(named)
        })
    };
    record.into_iter().zip(fields).map(value).collect()
}

impl Connection {
    /// Returns the command tag.
    pub async fn copy(&mut self, copy: &Copy) -> Result<String, Error> {
        let count = match &copy.source {
            Source::Query(sql) => self.copy_out(sql, &copy.options).await?,
            Source::Table { name, columns } => {
                let mut fields = self.table_fields(name, columns, copy).await?;
                self.apply_zone(&mut fields);
                if copy.from_client {
                    self.copy_in(name, &fields, &copy.options).await?
                } else {
                    let columns: Vec<_> = fields.into_iter().map(|field| field.name).collect();
                    self.copy_out(
                        &format!("select {} from {}", quote_all(&columns), quote(name)),
                        &copy.options,
                    )
                    .await?
                }
            }
        };
        Ok(format!("COPY {count}"))
    }

    async fn table_fields(
        &mut self,
        table: &str,
        names: &[String],
        copy: &Copy,
    ) -> Result<Vec<Field>, Error> {
        let columns = self.tables(&[table.into()]).await?.pop().flatten().map(|table| table.columns);
        let columns = columns.ok_or_else(|| Error::new("42P01", format!("no such table: {table}")))?;
        let mut chosen: Vec<_> =
            columns.iter().filter(|column| names.is_empty() && column.insertable).collect();
        for name in names {
            let column = columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
            if chosen.iter().any(|column| column.name.eq_ignore_ascii_case(name)) {
                return Err(Error::new("42701", format!("column {name} is specified more than once")));
            }
            chosen.push(column.ok_or_else(|| Error::new("42703", format!("no such column: {name}")))?);
        }
        let binary_input = copy.from_client && copy.options.format == Format::Binary;
        let field = |column: &TableColumn| {
            let of = Type::of_column(&column.type_name);
            let is_interval = Declared::of_column(&column.type_name).kind == Kind::Interval;
            if binary_input && of.is_none() && !is_interval {
                return Err(Error::new(
                    "0A000",
                    format!("binary COPY requires a known type for column {}", column.name),
                ));
            }
            Ok(Field { is_interval, ..Field::new(column.name.clone(), of.unwrap_or(Type::Text)) })
        };
        chosen.into_iter().map(field).collect()
    }

    async fn copy_in(&mut self, table: &str, fields: &[Field], options: &Options) -> Result<u64, Error> {
        self.session.authorize(true)?;
        let binary = options.format == Format::Binary;
        let formats = vec![binary.into(); fields.len()];
        self.wire.send(CopyInResponse::new(binary.into(), fields.len() as i16, formats));
        self.wire.flush().await?;
        let mut reader = Reader::new(options.clone(), fields.len());
        let (mut rows, mut bytes, mut end) = (Vec::new(), 0, false);
        while !end {
            match self.wire.receive().await? {
                Frontend::CopyData(message) => reader.push(&message.data),
                Frontend::CopyDone(_) => end = true,
                Frontend::CopyFail(fail) => {
                    return Err(Error::new("57014", format!("COPY failed: {}", fail.message)));
                }
                Frontend::Flush(_) | Frontend::Sync(_) => {}
                _ => return Err(protocol_error("unexpected message during COPY")),
            }
            self.check_cancelled()?;
            while let Some(record) =
                reader.next(end).map_err(|error| at_row(error, table, reader.rows + 1))?
            {
                bytes += record
                    .iter()
                    .map(|field| size_of::<Value>() + field.as_ref().map_or(0, Vec::len))
                    .sum::<usize>();
                rows.push(
                    decode_row(record, fields, binary).map_err(|error| at_row(error, table, reader.rows))?,
                );
                if bytes >= BATCH_BYTES {
                    // An import that fits one batch needs no transaction, and takes the write lock only at its end.
                    self.transaction.begin_implicit();
                    self.insert(table, fields, std::mem::take(&mut rows), reader.rows).await?;
                    bytes = 0;
                }
            }
        }
        self.insert(table, fields, rows, reader.rows).await?;
        Ok(reader.rows.saturating_sub(options.header.into()))
    }

    async fn insert(
        &mut self,
        table: &str,
        fields: &[Field],
        rows: Vec<Vec<Value>>,
        last_row: u64,
    ) -> Result<(), Error> {
        self.enter(true).await?;
        let columns = fields.iter().map(|field| field.name.clone()).collect();
        let dialect = self.in_zone(Dialect::CONVERTED, self.variables.zone()).into_owned();
        let first_row = last_row + 1 - rows.len() as u64;
        self.session.call(InsertRows { table: table.into(), columns, first_row, rows, dialect }).await
    }

    async fn copy_out(&mut self, sql: &str, options: &Options) -> Result<u64, Error> {
        let statement = self.prepare(sql, &[]).await?;
        if !matches!(statement.command, Command::Sql(Verb::Select)) && !statement.has_returning {
            return Err(Error::new("0A000", "COPY requires a query that returns rows"));
        }
        let mut cursor = self.run_sql(&statement, Vec::new(), true).await?;
        let (binary, columns) = (options.format == Format::Binary, cursor.fields.len());
        self.wire.send(CopyOutResponse::new(binary.into(), columns as i16, vec![binary.into(); columns]));
        // Clients expect the binary header in the same message as the first row.
        let (mut count, mut body) = (0, if binary { BINARY_HEADER.to_vec() } else { Vec::new() });
        if options.header {
            let mut line = Vec::new();
            write_line(
                options,
                &cursor.fields.iter().map(|field| Some(field.name.clone().into())).collect(),
                &mut line,
            );
            self.wire.send_body(b'd', &line);
        }
        while let Some(row) = self.next_row(&mut cursor).await? {
            let text = |(field, value): (&Field, &Value)| {
                let mut text = Vec::new();
                if *value == Value::Null {
                    Ok(None)
                } else {
                    field.encode(value, false, &mut text).map(|()| Some(text))
                }
            };
            match binary {
                true => encode_row(&cursor.fields, &row, &[1], &mut body)?,
                false => write_line(
                    options,
                    &cursor.fields.iter().zip(&row).map(text).collect::<Result<_, _>>()?,
                    &mut body,
                ),
            }
            self.wire.send_body(b'd', &body);
            body.clear();
            count += 1;
        }
        if binary {
            self.wire.send_body(b'd', &[&body, BINARY_TRAILER].concat());
        }
        self.wire.send(CopyDone::new());
        Ok(count)
    }
}
