//! Imports. An upload is stored first, so a slow client holds no lock, and then applied in one transaction.

mod convert;
mod date;
mod number;
mod survey;

use crate::api::Name;
use crate::table_file::{Cell, Format, Options, Row, TableFile, at_line};
use convert::{Rule, Target};
use date::Order;
use futures::StreamExt;
use number::Mark;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;
use stead_database::rusqlite::params_from_iter;
use stead_database::sql::Declared;
use stead_database::{Context, Databases, Error, Info, Procedure, Session, Value, quote};
use stead_module::Failure;
use stead_module::api::{Body, HeaderMap, Json, Path, Query, Service, body};
use stead_module::auth::Caller;
use stead_runtime::blocking;
use survey::Survey;
use tokio::io::AsyncWriteExt;

const BATCH_BYTES: usize = 1 << 20;

#[derive(Deserialize, JsonSchema)]
pub struct RowsQuery {
    format: Format,
    /// Keeps the apostrophe before CSV text that a spreadsheet would run as a formula.
    #[serde(default)]
    raw: bool,
    /// The decimal mark of numbers in text. By default it is detected.
    decimal: Option<Mark>,
    /// The order of day and month in dates such as 01/02/2030. By default, a column's other dates decide.
    dates: Option<Order>,
    /// The file's encoding, such as `windows-1252`, unless it has a byte order mark. Defaults to UTF-8.
    encoding: Option<String>,
    /// The line of a CSV file's header, or 0 if it has none. By default it is detected.
    header_line: Option<usize>,
}

impl RowsQuery {
    fn open(&self, file: impl Read + Send + 'static) -> Result<TableFile, Error> {
        let Self { format, raw, header_line, .. } = *self;
        TableFile::open(file, Options { format, raw, header_line, encoding: self.encoding.as_deref() })
    }

    /// Surveys the upload, and opens it again for the second pass.
    fn survey(&self, mut upload: File) -> Result<(Survey, TableFile), Error> {
        upload.rewind()?;
        let survey = Survey::read(self.open(upload.try_clone()?)?, self.decimal, self.dates)?;

        upload.rewind()?;
        Ok((survey, self.open(upload)?))
    }
}

/// Reads the input as CSV and as JSON.
///
/// # Panics
/// If a value does not fit the type that was inferred for its column.
pub fn fuzz_import(input: &[u8]) {
    for format in [Format::Csv, Format::Jsonl] {
        let options = Options { format, raw: false, encoding: None, header_line: None };
        let open = || TableFile::open(std::io::Cursor::new(input.to_vec()), options);
        let Ok(survey) = open().and_then(|file| Survey::read(file, None, None)) else {
            continue;
        };

        let rule = |column| Rule::choose(&survey, column, None, format).0;
        let rules = Vec::from_iter((0..survey.columns.len()).map(rule));
        open().and_then(|mut file| next_batch(&mut file, &rules)).expect("a surveyed file converts");
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportedRows {
    pub rows: u64,
    /// Whether the table is new.
    pub created: bool,
    /// The guesses that the import has made. Each names its column, except for a skipped title.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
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
        let (mut file, mut hash) = (tokio::fs::File::from_std(databases.temporary_file()?), Sha256::new());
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
) -> Result<Json<Info>, Error> {
    let ((), file) =
        receive(&databases, databases.check_new(&caller, &name).await, &headers, content).await?;
    databases.import(&caller, &name, file).await?;
    databases.show(&caller, &name).await.map(Json)
}

/// Selects the [`Target`] of each column of a table.
const TARGETS: &str = "SELECT name, type, [notnull], pk > 0, hidden > 1 FROM pragma_table_xinfo(?1)";

/// Finds a column in the rows of [`TARGETS`].
fn target(rows: &[Vec<Value>], table: &str, name: &str) -> Result<Target, Error> {
    let found = rows.iter().find_map(|row| match &row[..] {
        [Value::Text(known), Value::Text(declared), not_null, is_key, generated]
            if known.eq_ignore_ascii_case(name) =>
        {
            Some(Target {
                declared: Declared::of_column(declared),
                not_null: *not_null != Value::Integer(0),
                is_key: *is_key != Value::Integer(0),
                generated: *generated != Value::Integer(0),
            })
        }
        _ => None,
    });
    found.ok_or_else(|| Error::new("42703", format!("table {table} has no column {name:?}")))
}

fn in_column(line: u64, column: &str, cause: String) -> Error {
    at_line(line, format_args!("column {column}: {cause}"))
}

/// Inserts one batch.
#[derive(Serialize, Deserialize)]
pub struct Insert {
    table: String,
    columns: Vec<String>,
    format: Format,
    /// Always false. A primary of release 1d823f41 requires the field.
    #[serde(skip_deserializing)]
    decimal_comma: bool,
    rows: Vec<Row<Value>>,
}

impl Procedure for Insert {
    const NAME: &'static str = "import.insert";
    type Output = ();

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<(), Error> {
        let columns = db.query(TARGETS, &[Value::Text(self.table.clone())])?.rows;
        let targets = self.columns.iter().map(|name| target(&columns, &self.table, name));
        let targets = targets.collect::<Result<Vec<_>, _>>()?;
        let is_stored = |(column, _): &&(usize, Value)| !targets[*column].generated;
        // Consecutive rows with the same columns share a statement.
        for rows in self.rows.chunk_by(|(_, a), (_, b)| {
            a.iter().map(|(column, _)| column).eq(b.iter().map(|(column, _)| column))
        }) {
            let names: Vec<_> =
                rows[0].1.iter().filter(is_stored).map(|(column, _)| quote(&self.columns[*column])).collect();
            let values = match names.len() {
                0 => "DEFAULT VALUES".to_owned(),
                count => format!("({}) VALUES ({})", names.join(","), vec!["?"; count].join(",")),
            };
            let mut insert = db.prepare_typed(&format!("INSERT INTO {} {values}", quote(&self.table)))?;
            for (line, values) in rows {
                let convert = |(column, value): &(usize, Value)| {
                    let stored = targets[*column].store(value, self.format);
                    stored.map_err(|cause| in_column(*line, &self.columns[*column], cause))
                };
                let values: Vec<_> =
                    values.iter().filter(is_stored).map(convert).collect::<Result<_, _>>()?;
                let error = insert.execute(params_from_iter(values)).err().map(Error::from);
                if let Some(error) = error {
                    return Err(Error { message: at_line(*line, &error.message).message, ..error });
                }
            }
        }
        Ok(())
    }
}

fn next_batch(file: &mut TableFile, rules: &[Rule]) -> Result<Vec<Row<Value>>, Error> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some((line, cells)) = file.next_row()?
    {
        let convert = |(column, cell): (usize, Cell)| match rules[column].apply(cell) {
            Ok(value) => Ok((column, value)),
            Err(cause) => Err(in_column(line, &file.columns[column], cause)),
        };
        let values = cells.into_iter().map(convert).collect::<Result<Vec<_>, _>>()?;
        bytes += size_of::<Row<Value>>() + values.iter().map(|(_, value)| value.size()).sum::<usize>();
        rows.push((line, values));
    }
    Ok(rows)
}

/// Without a header, the fields go to the table's columns in order.
fn names_in_order(existing: &[Vec<Value>], table: &str, fields: usize) -> Result<Vec<String>, Error> {
    let name = |row: &Vec<Value>| match row.first() {
        Some(Value::Text(name)) => Some(name.clone()),
        _ => None,
    };
    let names = Vec::from_iter(existing.iter().filter_map(name));
    match names.len() {
        columns if columns == fields => Ok(names),
        columns => {
            Err(Error::invalid(format!("table {table} has {columns} columns, but the file has {fields}")))
        }
    }
}

/// Creates the table if it is missing, and chooses how each column of the file is read.
async fn prepare(
    session: &mut Session,
    table: &str,
    survey: &mut Survey,
    format: Format,
    header_line: Option<usize>,
) -> Result<(Vec<Rule>, ImportedRows), Error> {
    let existing = session.execute(TARGETS, vec![Value::Text(table.to_owned())]).await?.rows;
    let created = existing.is_empty();
    match (header_line, survey.value_in_header()) {
        _ if survey.is_json => {}
        (Some(0), _) if !created => survey.columns = names_in_order(&existing, table, survey.columns.len())?,
        (None, Some(name)) if target(&existing, table, name).is_err() => {
            return Err(Error::invalid(format!(
                "the header has the name {:?}, which looks like a value; pass --header-line 0 if the file \
                 has no header, or else the header's line",
                format!("{name:.40}")
            )));
        }
        _ => {}
    }

    let title = survey
        .title
        .iter()
        .map(|title| format!("skipped the title {title}; if it is the header, pass --header-line 1"));
    let mut notes = Vec::from_iter(title);
    let mut rules = Vec::new();
    for (column, name) in survey.columns.iter().enumerate() {
        let renamed = survey.renamed.get(&column);
        let target = (!created).then(|| target(&existing, table, name)).transpose();
        let target = target.map_err(|error| match renamed {
            Some(reason) => Error::new(&error.sqlstate, format!("{}: {reason}", error.message)),
            None => error,
        })?;
        let (rule, remarks) = Rule::choose(survey, column, target.as_ref(), format);
        rules.push(rule);
        notes.extend(renamed.into_iter().chain(&remarks).map(|remark| format!("column {name:?}: {remark}")));
    }
    if created {
        if rules.is_empty() {
            return Err(Error::invalid("the file has no columns"));
        }
        let define = |(column, name): (usize, &String)| format!("{} {}", quote(name), survey.infer(column));
        let definitions: Vec<_> = survey.columns.iter().enumerate().map(define).collect();
        let create = format!("CREATE TABLE {} ({})", quote(table), definitions.join(", "));
        session.execute(&create, Vec::new()).await?;
    }
    Ok((rules, ImportedRows { rows: 0, created, notes }))
}

async fn load(
    mut session: Session,
    table: String,
    upload: File,
    query: RowsQuery,
) -> Result<ImportedRows, Error> {
    // Both JSON formats convert alike, and a primary of release 1d823f41 knows only one.
    let format = if query.format == Format::Csv { Format::Csv } else { Format::Jsonl };
    let header_line = query.header_line;
    let (mut survey, mut file) = blocking(move || query.survey(upload)).await?;

    session.set_timeout(Duration::from_secs(600));
    session.execute("BEGIN IMMEDIATE", Vec::new()).await?;
    let (mut rules, mut imported) = prepare(&mut session, &table, &mut survey, format, header_line).await?;
    loop {
        let rows;
        (rows, file, rules) = blocking(move || (next_batch(&mut file, &rules), file, rules)).await;
        let batch = Insert {
            table: table.clone(),
            columns: survey.columns.clone(),
            format,
            decimal_comma: false,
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
    let session =
        databases.connect(caller, &name).await.and_then(|session| session.authorize(true).map(|()| session));
    let (session, upload) = receive(&databases, session, &headers, content).await?;
    load(session, table, upload, query).await.map(Json)
}
