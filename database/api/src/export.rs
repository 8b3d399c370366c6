//! Exports a database as a SQLite file, or a table as CSV, JSON Lines or a JSON array.

use crate::api::{Name, connect, time};
use crate::table_file::{Format, is_formula};
use futures::stream;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as JsonValue;
use std::time::Duration;
use stead_database::sql::json_digits;
use stead_database::{Column, Databases, Error, Rows, Value, quote};
use stead_module::api::{Body, IntoResponse, Path, Query, Response, Service};
use stead_module::auth::Caller;

#[derive(Deserialize, JsonSchema)]
pub struct FileQuery {
    /// An RFC 3339 time. Defaults to now.
    at: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub struct RowsQuery {
    format: Format,
    /// An RFC 3339 time. Defaults to now.
    at: Option<String>,
    /// Writes CSV text unchanged, even if a spreadsheet would run it as a formula.
    #[serde(default)]
    raw: bool,
}

pub async fn file(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path(name): Name,
    Query(query): Query<FileQuery>,
) -> Result<Response, Error> {
    let (size, content) = databases.export(&caller, &name, time(query.at.as_deref())?).await?;
    let headers =
        [("content-type", "application/vnd.sqlite3".to_owned()), ("content-length", size.to_string())];
    Ok((headers, Body::from_stream(content)).into_response())
}

fn csv_line(output: &mut String, columns: &[Column], values: &[Value], raw: bool) {
    for (index, (column, value)) in columns.iter().zip(values).enumerate() {
        output.extend((index > 0).then_some(','));
        if let Some(digits) = json_digits::digits(column, value) {
            output.push_str(digits);
            continue;
        }
        match value.to_json() {
            JsonValue::Null if values.len() > 1 => {}
            JsonValue::Null => output.push_str("\"\""),
            JsonValue::String(text) => {
                let formula = !raw && matches!(value, Value::Text(_)) && is_formula(&text);
                let text = if formula { format!("'{text}") } else { text };
                match text.is_empty() || text.contains([',', ';', '|', '\t', '"', '\r', '\n']) {
                    true => output.push_str(&quote(&text)),
                    false => output.push_str(&text),
                }
            }
            number => output.push_str(&number.to_string()),
        }
    }
    output.push_str("\r\n");
}

/// `header` is present for the first chunk.
fn render(chunk: &Rows, query: &RowsQuery, header: Option<String>) -> String {
    let is_array = query.format == Format::Json;
    let mut separator = if header.is_some() { "" } else { "," };
    let mut output = header.unwrap_or_default();

    for row in &chunk.rows {
        if query.format == Format::Csv {
            csv_line(&mut output, &chunk.columns, row, query.raw);
            continue;
        }
        let fields = chunk.columns.iter().zip(row).map(|(column, value)| {
            format!("{}:{}", JsonValue::from(&*column.name), json_digits::write(column, value))
        });
        let object = format!("{{{}}}", fields.collect::<Vec<_>>().join(","));
        output.extend(if is_array { [separator, "\n", &object] } else { ["", &object, "\n"] });
        separator = ",";
    }

    output.extend((is_array && !chunk.more).then_some("\n]\n"));
    output
}

pub async fn rows(
    Service(databases): Service<Databases>,
    caller: Caller,
    Path((name, table)): Path<(String, String)>,
    Query(query): Query<RowsQuery>,
) -> Result<Response, Error> {
    let mut session = connect(&databases, caller, &name, query.at.as_deref()).await?;
    session.set_timeout(Duration::MAX);
    let (request, values) = json_digits::bind(&format!("SELECT * FROM {}", quote(&table)), &[]);
    let chunk = session.execute(&request, values).await?;
    let mut header = String::new();
    if query.format == Format::Csv {
        let names: Vec<_> = chunk.columns.iter().map(|column| Value::Text(column.name.clone())).collect();
        csv_line(&mut header, &chunk.columns, &names, query.raw);
    }
    header.extend((query.format == Format::Json).then_some('['));

    let content = stream::try_unfold(
        (session, chunk, query, Some(header)),
        |(mut session, mut chunk, query, header)| async move {
            match header {
                Some(_) => {}
                None if chunk.more => session.fetch(&mut chunk).await?,
                None => return Ok::<_, Error>(None),
            }
            Ok(Some((render(&chunk, &query, header), (session, chunk, query, None))))
        },
    );
    Ok(([("content-type", "application/octet-stream")], Body::from_stream(content)).into_response())
}
