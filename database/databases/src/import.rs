//! Imports. An upload is stored first, so a slow client holds no lock, and then applied in one transaction.

use crate::api::Name;
use crate::table_file::{Format, Row, TableFile, at_line};
use futures::StreamExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::time::Duration;
use stead_database::rusqlite::{self, OptionalExtension, params_from_iter};
use stead_database::{Column, Context, Databases, Details, Error, Procedure, Session, Type, Value, quote};
use stead_module::Failure;
use stead_module::api::{Body, HeaderMap, Json, Path, Query, Service, body};
use stead_module::auth::Caller;
use stead_runtime::blocking;
use tokio::io::AsyncWriteExt;

const BATCH_BYTES: usize = 1 << 20;
/// Beside the kinds of a [`Column`]: an integer that a float would round.
const LARGE_INTEGER: u8 = 16;

#[derive(Deserialize, JsonSchema)]
pub struct RowsQuery {
    format: Format,
    /// Keeps the apostrophe before CSV text that a spreadsheet would run as a formula.
    #[serde(default)]
    raw: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportedRows {
    pub rows: u64,
    /// Whether the table is new.
    pub created: bool,
}

/// Receives the body if `allowed` has succeeded.
async fn receive<T>(
    databases: &Databases,
    allowed: Result<T, Error>,
    headers: &HeaderMap,
    content: Body,
) -> Result<(T, File), Error> {
    let mut content = Box::pin(body::stream(content).fuse());
    let receive = async {
        let (allowed, signed) = (allowed?, body::signed_hash(headers).map_err(Failure::from)?);
        let (mut file, mut hash) = (
            tokio::fs::File::from_std(databases.temporary_file()?),
            Sha256::new(),
        );
        while let Some(chunk) = content.next().await {
            let chunk = chunk.map_err(|error| Error::invalid(error.to_string()))?;
            databases.require_space(chunk.len())?;
            signed.inspect(|_| hash.update(&chunk));
            file.write_all(&chunk).await?;
        }
        if signed.is_some_and(|signed| hash.finalize()[..] != signed) {
            return Err(Error::invalid("the request body does not match its signature"));
        }
        file.flush().await?;
        Ok((allowed, file.into_std().await))
    };
    let result = receive.await;
    body::drain(content).await;
    result
}

pub async fn file(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    headers: HeaderMap,
    content: Body,
) -> Result<Json<Details>, Error> {
    let ((), file) = receive(
        &databases,
        databases.check_new(&caller, &name).await,
        &headers,
        content,
    )
    .await?;
    databases.import(&caller, &name, file).await?;
    databases.details(databases.show(&caller, &name).await?).map(Json)
}

/// In a file with decimal commas, `12.500` may mean 12500.
fn is_ambiguous(text: &str, decimal_comma: bool) -> bool {
    decimal_comma
        && text
            .split_once('.')
            .is_some_and(|(whole, rest)| (1..=4).contains(&whole.len()) && whole != "0" && rest.len() == 3)
}

/// Parses only text that the number would reproduce, so `007`, `+49` and long card numbers stay text.
fn number(text: &str, decimal_comma: bool) -> Option<Value> {
    let ambiguous = is_ambiguous(text, decimal_comma);
    let text = match decimal_comma && !text.contains('.') {
        true => text.replacen(',', ".", 1),
        false => text.to_owned(),
    };
    let (whole, fraction) = text
        .strip_prefix('-')
        .unwrap_or(&text)
        .split_once('.')
        .unwrap_or((text.trim_start_matches('-'), "0"));
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if ambiguous || !digits(whole) || !digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    match text.contains('.') {
        true => text
            .parse()
            .ok()
            .filter(|_| whole.len() + fraction.trim_start_matches('0').len() <= 18)
            .map(Value::Real),
        false => text.parse().ok().map(Value::Integer),
    }
}

/// Reads the whole file, and returns its columns with the narrowest types that fit.
fn infer(mut file: TableFile) -> Result<Vec<(String, &'static str)>, Error> {
    let mut kinds = Vec::new();
    while let Some((_, values)) = file.next_row()? {
        kinds.resize(file.columns.len(), 0);
        for (column, value) in values {
            let parsed = match &value {
                Value::Text(text) if file.format == Format::Csv => number(text, file.decimal_comma),
                _ => None,
            };
            kinds[column] |= match parsed.unwrap_or(value) {
                Value::Null => 0,
                Value::Integer(number) if number.unsigned_abs() > 1 << 53 => LARGE_INTEGER,
                Value::Integer(_) => Column::INTEGER,
                Value::Real(_) => Column::REAL,
                _ => Column::TEXT,
            };
        }
    }
    kinds.resize(file.columns.len(), 0);
    let narrowest = |kinds: u8| match kinds & !Column::INTEGER {
        0 | LARGE_INTEGER if kinds != 0 => "INTEGER",
        Column::REAL => "REAL",
        _ => "TEXT",
    };
    Ok(file
        .columns
        .into_iter()
        .zip(kinds.into_iter().map(narrowest))
        .collect())
}

/// A column of the table.
struct Target {
    declared: String,
    not_null: bool,
    generated: bool,
}

/// Inserts one batch.
#[derive(Serialize, Deserialize)]
pub struct Insert {
    table: String,
    columns: Vec<String>,
    format: Format,
    decimal_comma: bool,
    rows: Vec<Row>,
}

impl Insert {
    /// Converts text as the column's declared type requires. SQLite would silently store any text in a numeric column.
    fn convert(&self, value: &Value, target: &Target) -> Result<Value, String> {
        let (text, of) = match (value, Type::of_column(&target.declared)) {
            (Value::Null, Some(Type::Text)) if self.format == Format::Csv && target.not_null => {
                return Ok(Value::Text(String::new()));
            }
            (Value::Text(text), Some(of)) => (text, of),
            _ => return Ok(value.clone()),
        };
        if !matches!(of, Type::Int8 | Type::Float8 | Type::Numeric(_)) {
            return of.parse_allowing_unix_time(text).map_err(|error| error.message);
        }
        let text = text.trim();
        if is_ambiguous(text, self.decimal_comma) {
            return Err(format!(
                "{text:?} is ambiguous in a file with semicolons; write it without a dot"
            ));
        }
        let plain = match text.to_ascii_lowercase().as_str() {
            "false" => "0".into(),
            "true" => "1".into(),
            _ if self.decimal_comma => text.replacen(',', ".", 1),
            _ => text.into(),
        };
        // Spreadsheets may write an integer as `1.0` or `1e3`.
        match if of == Type::Int8 { Type::Numeric(0) } else { of }.parse(&plain) {
            Ok(Value::Real(real)) if of == Type::Int8 && (real.fract() != 0.0 || real.abs() > 9e18) => {
                Err(format!("\"{text:.40}\" is not a 64-bit integer"))
            }
            Err(error) if error.is("22P02") => Err(format!("{:?} is not a number", format!("{text:.40}"))),
            result => result.map_err(|error| error.message),
        }
    }
}

impl Procedure for Insert {
    const NAME: &'static str = "import.insert";
    type Output = ();

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<(), Error> {
        let mut lookup = db.prepare_cached("SELECT upper(type), [notnull], hidden > 1 FROM pragma_table_xinfo(?1) WHERE name = ?2 COLLATE NOCASE")?;
        let mut targets = Vec::new();
        for name in &self.columns {
            let target = |row: &rusqlite::Row<'_>| {
                Ok(Target {
                    declared: row.get(0)?,
                    not_null: row.get(1)?,
                    generated: row.get(2)?,
                })
            };
            let missing = || Error::new("42703", format!("table {} has no column {name:?}", self.table));
            targets.push(
                lookup
                    .query_row([&self.table, name], target)
                    .optional()?
                    .ok_or_else(missing)?,
            );
        }
        let is_stored = |(column, _): &&(usize, Value)| !targets[*column].generated;
        // Consecutive rows with the same columns share a statement.
        for rows in self.rows.chunk_by(|(_, a), (_, b)| {
            a.iter()
                .map(|(column, _)| column)
                .eq(b.iter().map(|(column, _)| column))
        }) {
            let names: Vec<_> = rows[0]
                .1
                .iter()
                .filter(is_stored)
                .map(|(column, _)| quote(&self.columns[*column]))
                .collect();
            let values = match names.len() {
                0 => "DEFAULT VALUES".to_owned(),
                count => format!("({}) VALUES ({})", names.join(","), vec!["?"; count].join(",")),
            };
            let mut insert = db.prepare_cached(&format!("INSERT INTO {} {values}", quote(&self.table)))?;
            for (line, values) in rows {
                let convert = |(column, value): &(usize, Value)| {
                    let invalid =
                        |cause| at_line(*line, format_args!("column {}: {cause}", self.columns[*column]));
                    self.convert(value, &targets[*column]).map_err(invalid)
                };
                let values: Vec<_> = values
                    .iter()
                    .filter(is_stored)
                    .map(convert)
                    .collect::<Result<_, _>>()?;
                let error = insert.execute(params_from_iter(values)).err().map(Error::from);
                if let Some(error) = error {
                    return Err(Error {
                        message: at_line(*line, &error.message).message,
                        ..error
                    });
                }
            }
        }
        Ok(())
    }
}

fn next_batch(file: &mut TableFile) -> Result<Vec<Row>, Error> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some(row) = file.next_row()?
    {
        bytes += size_of::<Row>() + row.1.iter().map(|(_, value)| value.size()).sum::<usize>();
        rows.push(row);
    }
    Ok(rows)
}

async fn load(
    mut session: Session,
    table: String,
    upload: File,
    RowsQuery { format, raw }: RowsQuery,
) -> Result<ImportedRows, Error> {
    let copy = upload.try_clone()?;
    let columns = blocking(move || infer(TableFile::open(copy, format, raw)?)).await?;
    let mut file = blocking(move || TableFile::open(upload, format, raw)).await?;
    session.set_timeout(Duration::from_secs(600));
    session.execute("BEGIN IMMEDIATE", Vec::new()).await?;
    let existing = session
        .execute(
            "SELECT 1 FROM pragma_table_info(?1)",
            vec![Value::Text(table.clone())],
        )
        .await?;
    let mut imported = ImportedRows {
        rows: 0,
        created: existing.rows.is_empty(),
    };
    if imported.created {
        if columns.is_empty() {
            return Err(Error::invalid("the file has no columns"));
        }
        let definitions: Vec<_> = columns
            .iter()
            .map(|(name, kind)| format!("{} {kind}", quote(name)))
            .collect();
        session
            .execute(
                &format!("CREATE TABLE {} ({})", quote(&table), definitions.join(", ")),
                Vec::new(),
            )
            .await?;
    }
    loop {
        let rows;
        (rows, file) = blocking(move || (next_batch(&mut file), file)).await;
        let batch = Insert {
            table: table.clone(),
            columns: file.columns.clone(),
            format,
            decimal_comma: file.decimal_comma,
            rows: rows?,
        };
        let count = batch.rows.len() as u64;
        session.call(batch).await?;
        imported.rows += count;
        if count == 0 {
            return session.execute("COMMIT", Vec::new()).await.map(|_| imported);
        }
    }
}

pub async fn rows(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path((name, table)): Path<(String, String)>,
    Query(query): Query<RowsQuery>,
    headers: HeaderMap,
    content: Body,
) -> Result<Json<ImportedRows>, Error> {
    let session = databases
        .connect(caller, &name)
        .await
        .and_then(|session| session.authorize(true).map(|()| session));
    let (session, upload) = receive(&databases, session, &headers, content).await?;
    load(session, table, upload, query).await.map(Json)
}
