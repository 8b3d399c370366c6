//! `stead db sql`: scripts, the interactive shell, and the printing of results.

use super::args::Query;
use crate::query::{SqlRequest, SqlResponse, SqlResult};
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use serde_json::Value as Json;
use serde_json::value::{RawValue, to_raw_value};
use std::io::{IsTerminal, Read};
use stead_cli::client::Client;
use stead_cli::output::{self, count, escape_line};
use stead_cli::{Global, when};
use stead_database::split;
use stead_module::{Failure, encoding};
use stead_runtime::blocking;

/// The API's limit on a JSON request.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
const HELP: &str = "End a statement with a semicolon. Commands: .tables, .schema, .help, .quit";

fn print_result(result: &SqlResult) {
    if result.columns.is_empty() {
        if result.changes > 0 {
            output::line(format_args!("{} changed", count(result.changes, "row")));
        }
        return;
    }
    let cell = |json: &RawValue| match serde_json::from_str::<Option<String>>(json.get()) {
        Ok(None) => "NULL".to_owned(),
        Ok(Some(text)) if result.columns.len() == 1 => text,
        Ok(Some(text)) => escape_line(&text),
        // Any other value is a number, which keeps its digits.
        Err(_) => escape_line(json.get()),
    };
    let mut lines = vec![result.columns.iter().map(|name| escape_line(name)).collect::<Vec<_>>()];
    lines.extend(result.rows.iter().map(|row| row.iter().map(|json| cell(json)).collect()));
    let width =
        |column: usize| lines.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0).min(80);
    let widths: Vec<_> = (0..result.columns.len()).map(width).collect();
    for cells in &lines {
        let padded: Vec<_> =
            cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        output::line(padded.join("  ").trim_end());
    }
}

async fn send(
    global: &Global,
    client: &Client,
    name: &str,
    request: &SqlRequest,
) -> Result<SqlResponse, Failure> {
    let response: SqlResponse = client.post(super::url(name).segment("sql"), request).await?;
    super::print(global, &response, |response| response.results.iter().for_each(print_result));
    Ok(response)
}

fn read_script() -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(MAX_SCRIPT_BYTES + 1).read_to_end(&mut bytes);
    if bytes.len() as u64 > MAX_SCRIPT_BYTES {
        return Err(Failure::usage("the script exceeds 1 MiB")
            .next("load it with sqlite3 and use `stead db import`, or use psql"));
    }
    read.and_then(|_| encoding::utf8(bytes))
        .map_err(|error| Failure::io("cannot read standard input", &error))
}

pub async fn run(global: &Global, client: &Client, query: Query) -> Result<(), Failure> {
    let parameter = |text: &String| match serde_json::from_str(text) {
        Ok(Json::Number(number)) if number.to_string() == *text => Json::Number(number),
        _ => text.as_str().into(),
    };
    let parameters: Result<Vec<_>, _> =
        query.parameters.iter().map(|text| to_raw_value(&parameter(text))).collect();
    let mut request = SqlRequest {
        parameters: parameters.map_err(|error| Failure::usage(format!("invalid parameter: {error}")))?,
        at: query.at.parse()?,
        timeout_secs: query
            .timeout
            .as_deref()
            .map(when::duration)
            .transpose()?
            .map(|timeout| timeout.as_secs()),
        ..SqlRequest::default()
    };
    request.sql = match query.query {
        Some(sql) => sql,
        None if std::io::stdin().is_terminal() => return shell(global, client, &query.name, request).await,
        None => blocking(read_script).await?,
    };
    send(global, client, &query.name, &request).await.map(drop)
}

async fn shell(global: &Global, client: &Client, name: &str, mut request: SqlRequest) -> Result<(), Failure> {
    let terminal = |error| Failure::io("cannot use the terminal", &std::io::Error::other(error));
    (request.interactive, request.keep_session) = (true, true);
    request.transaction = send(global, client, name, &request).await?.session;
    let mut in_transaction = false;
    output::notice(HELP);
    let mut editor = DefaultEditor::new().map_err(terminal)?;
    loop {
        let state = if in_transaction { "*" } else { "" };
        let prompt = format!("{name}{state}{} ", if request.sql.is_empty() { ">" } else { "..." });
        let line;
        (line, editor) = blocking(move || (editor.readline(&prompt), editor)).await;
        match line.as_deref().map(|line| (line, if request.sql.is_empty() { line.trim() } else { "" })) {
            Err(ReadlineError::Interrupted) => request.sql.clear(),
            Err(_) | Ok((_, ".quit" | ".exit" | "\\q")) => break,
            Ok((_, ".tables")) => {
                request.sql =
                    "SELECT name, type FROM sqlite_schema WHERE type IN ('table', 'view') ORDER BY 1;"
                        .to_owned()
            }
            Ok((_, ".schema")) => {
                request.sql = "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL;".to_owned()
            }
            Ok((_, command)) if command.starts_with(['.', '\\']) => output::notice(HELP),
            Ok((line, _)) if request.sql.is_empty() && split(line).is_empty() => {}
            Ok((line, _)) => request.sql.extend([line, "\n"]),
        }
        // The text is complete if another word would start a new statement.
        if request.sql.is_empty() || split(&format!("{}x", request.sql)).last() != Some(&"x") {
            continue;
        }
        editor.add_history_entry(request.sql.trim()).map_err(terminal)?;
        // If the session is lost, the rest of a pasted script must not run without its transaction and settings.
        let response = send(global, client, name, &request).await?;
        if let Some(error) = response.error {
            output::notice(format_args!("error: {error}"));
        }
        in_transaction = response.transaction.is_some();
        request.sql.clear();
    }
    (request.sql, request.keep_session) = (if in_transaction { "ROLLBACK" } else { "" }.to_owned(), false);
    let closed = send(global, client, name, &request).await;
    if in_transaction {
        closed?;
        output::notice("The open transaction was rolled back.");
    }
    Ok(())
}
