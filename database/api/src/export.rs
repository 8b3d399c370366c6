//! Exports a database as a SQLite file, or a table as CSV or JSON Lines.

use crate::api::{Name, connect, time};
use crate::table_file::{Format, is_formula};
use futures::stream;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as JsonValue;
use std::time::Duration;
use stead_database::{Databases, Error, Rows, Value, quote};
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

fn csv_line(output: &mut String, values: &[Value], raw: bool) {
    for (index, value) in values.iter().enumerate() {
        output.extend((index > 0).then_some(','));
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

fn render(chunk: &Rows, query: &RowsQuery, mut output: String) -> String {
    for row in &chunk.rows {
        if query.format == Format::Csv {
            csv_line(&mut output, row, query.raw);
            continue;
        }
        let fields = chunk
            .columns
            .iter()
            .zip(row)
            .map(|(column, value)| format!("{}:{}", JsonValue::from(&*column.name), value.to_json()));
        output.extend(["{", &fields.collect::<Vec<_>>().join(","), "}\n"]);
    }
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
    let (chunk, mut header) =
        (session.execute(&format!("SELECT * FROM {}", quote(&table)), Vec::new()).await?, String::new());
    if query.format == Format::Csv {
        let names: Vec<_> = chunk.columns.iter().map(|column| Value::Text(column.name.clone())).collect();
        csv_line(&mut header, &names, query.raw);
    }
    let content = stream::try_unfold(
        (session, chunk, query, Some(header)),
        |(mut session, mut chunk, query, header)| async move {
            match header {
                Some(_) => {}
                None if chunk.more => session.fetch(&mut chunk).await?,
                None => return Ok::<_, Error>(None),
            }
            Ok(Some((render(&chunk, &query, header.unwrap_or_default()), (session, chunk, query, None))))
        },
    );
    Ok(([("content-type", "application/octet-stream")], Body::from_stream(content)).into_response())
}
