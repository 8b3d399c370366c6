//! `stead transaction`, `search`, `doc`, `series`, `graph` and `attachment`.

mod args;
mod attachment;
mod show;

use crate::Operation;
use crate::api::OperationResults;
use crate::documents::{DocPut, Object, value};
use crate::json::{self, to_text};
use crate::series::{SeriesExpire, SeriesWrite};
use args::{Command, Doc, Graph, In, Search, Series};
use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::io::Read;
use std::path::PathBuf;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::{Global, output, when};
use stead_database::{MAX_VALUE_BYTES, numbers};
use stead_module::codes;
use stead_module::failure::{self, Failure};

pub fn parse_object(text: &str) -> Result<Object, String> {
    json::parse_object(text).map_err(|error| error.message)
}

fn url(database: &str, endpoint: &str) -> Url {
    Url::new("/api/v1/databases").segment(database).segment(endpoint)
}

/// Reads a file or standard input, without a byte order mark.
fn read_input(file: Option<PathBuf>) -> Result<String, Failure> {
    let file = file.filter(|path| path.as_os_str() != "-");
    let name = file.as_ref().map_or("standard input".into(), |path| path.display().to_string());
    let failed = |error| Failure::io(format_args!("cannot read {name}"), &error);
    let source: Box<dyn Read> = match file {
        Some(path) => Box::new(std::fs::File::open(path).map_err(failed)?),
        None => Box::new(std::io::stdin()),
    };
    let mut bytes = Vec::new();
    source.take(MAX_VALUE_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > MAX_VALUE_BYTES {
        return Err(Failure::new(codes::INVALID, format!("{name} exceeds 16 MiB"))
            .next("split it into smaller files"));
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        Failure::new(codes::INVALID, format!("{name} is not UTF-8: {error}")).next("save it as UTF-8")
    })?;
    Ok(stead_text::strip_bom(&text).into())
}

fn parse_documents(text: &str) -> Result<Vec<Object>, Failure> {
    numbers::check(text).map_err(|error| Failure::new(codes::INVALID, error.to_string()))?;
    let text = &*numbers::protect(text);
    let documents = match text.trim_start().starts_with('[') {
        true => serde_json::from_str(text),
        false => serde_json::Deserializer::from_str(text).into_iter().collect(),
    };
    documents.map_err(|error| {
        Failure::new(codes::INVALID, format!("invalid document: {error}"))
            .next("give a JSON object, an array of objects, or one object per line")
    })
}

/// Sends the JSON text of a transaction. Numbers keep their digits in both directions.
async fn transact(client: &Client, url: Url, operations: String) -> Result<OperationResults, Failure> {
    let request = client::request(Method::POST, url, client::bytes_body(operations.into()))?;
    let body = client::read_bytes(client.send(request).await?).await?;
    Ok(value::parse(&numbers::protect(&String::from_utf8_lossy(&body)))?)
}

async fn send(client: &Client, database: &str, operation: impl Serialize) -> Result<Json, Failure> {
    let mut response = transact(client, url(database, "transaction"), to_text(&[operation])?).await?;
    Ok(response.results.pop().unwrap_or_default())
}

/// Names the option that reads the rest of a truncated list.
fn note_truncated(operation: &Json, result: &Json) {
    if operation["op"] == "series.query" {
        return output::notice(
            "note: some points of this range were rolled up; add --every or --aggregate to include them",
        );
    }

    let count = result.as_array().map_or(0, Vec::len) as u64;
    let next = operation["offset"].as_u64().unwrap_or(0) + count;

    output::notice(format_args!(
        "note: more results follow; raise --limit, or continue with --offset {next}"
    ));
}

fn split<T: Args + Into<Operation>>(arguments: In<T>, show: fn(&Json)) -> (String, Operation, fn(&Json)) {
    (arguments.database, arguments.operation.into(), show)
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let (database, operation, show) = match command {
        Command::Transaction { database, file, at } => {
            let url = url(&database, "transaction").maybe("at", when::at(at.as_deref())?.as_deref());
            let response = transact(&client, url, read_input(file)?).await?;
            let status = print(global, &json!(response), |response| {
                response["results"].as_array().into_iter().flatten().for_each(show::json)
            });

            for index in response.truncated {
                let number = index + 1;
                output::notice(format_args!(
                    "note: operation {number} has more results; raise its limit or offset, or aggregate its rollups"
                ));
            }
            return status;
        }
        Command::Attachment(action) => return attachment::run(global, &client, action).await,
        Command::Search(Search::Create(arguments)) => split(arguments, show::fields),
        Command::Search(Search::Query(arguments)) => split(arguments, show::matches),
        Command::Search(Search::Drop(arguments)) => split(arguments, show::fields),
        Command::Doc(Doc::Put { database, collection, file }) => {
            let operation = DocPut { collection, documents: parse_documents(&read_input(file)?)? };
            (database, operation.into(), (|result| show::lines(&result["ids"])) as fn(&Json))
        }
        Command::Doc(Doc::Get(arguments)) => split(arguments, show::lines),
        Command::Doc(Doc::Find(arguments)) => split(arguments, show::lines),
        Command::Doc(Doc::Count(arguments)) => split(arguments, show::lines),
        Command::Doc(Doc::Patch(arguments)) => split(arguments, show::fields),
        Command::Doc(Doc::Delete(arguments)) => split(arguments, show::fields),
        Command::Doc(Doc::Index(arguments)) => split(arguments, show::fields),
        Command::Series(Series::Write { database, file, precision }) => {
            (database, SeriesWrite { lines: read_input(file)?, precision }.into(), show::fields as fn(&Json))
        }
        Command::Series(Series::List(arguments)) => split(arguments, show::series),
        Command::Series(Series::Query { mut query, tag }) => {
            query.operation.tags.extend(tag);
            split(query, show::points)
        }
        Command::Series(Series::Promql(In { database, operation })) => {
            let url = url(&database, "promql")
                .with("query", &operation.query)
                .maybe("from", operation.from.as_deref())
                .maybe("to", operation.to.as_deref())
                .maybe("step", operation.step.as_deref());
            return print(global, &client.get(url).await?, show::promql);
        }
        Command::Series(Series::Retention(arguments)) => split(arguments, show::policies),
        Command::Series(Series::Expire(In { database, .. })) => {
            let mut deleted = 0;
            loop {
                let result = send(&client, &database, Operation::from(SeriesExpire {})).await?;
                deleted += result["deleted"].as_u64().unwrap_or(0);
                if result["more"] != true {
                    return print(global, &json!({ "deleted": deleted }), show::fields);
                }
            }
        }
        Command::Graph(Graph::Node(arguments)) => split(arguments, show::fields),
        Command::Graph(Graph::Edge(arguments)) => split(arguments, show::fields),
        Command::Graph(Graph::Get(arguments)) => split(arguments, show::lines),
        Command::Graph(Graph::Delete(arguments)) => split(arguments, show::fields),
        Command::Graph(Graph::Neighbors(arguments)) => split(arguments, show::edges),
        Command::Graph(Graph::Traverse(arguments)) => split(arguments, show::nodes),
        Command::Graph(Graph::Path(arguments)) => split(arguments, show::path),
    };

    let mut response = transact(&client, url(&database, "transaction"), to_text(&[&operation])?).await?;
    let result = response.results.pop().unwrap_or_default();
    if [Json::Null, json!([]), json!(0), json!({ "deleted": 0 }), json!({ "patched": 0 })].contains(&result) {
        note_unknown_name(&client, &database, json!(operation)).await;
    }

    let status = print(global, &result, show);
    if !response.truncated.is_empty() {
        note_truncated(&json!(operation), &result);
    }
    status
}

/// Explains an empty result if the operation's collection or measurement does not exist.
async fn note_unknown_name(client: &Client, database: &str, operation: Json) {
    let (what, found) = if let Some(name) = operation["collection"].as_str() {
        let sql = "SELECT 1 FROM sqlite_schema WHERE name = 'stead_docs_' || ?1";
        let found = send(client, database, json!({ "op": "sql", "sql": sql, "parameters": [name] })).await;
        (format!("collection {name:?}"), found.map(|found| found["rows"].clone()))
    } else if let Some(name) = operation["measurement"].as_str() {
        let list = json!({ "op": "series.list", "measurement": name, "limit": 1 });
        (format!("measurement {name:?}"), send(client, database, list).await)
    } else {
        return;
    };
    if found.is_ok_and(|found| found == json!([])) {
        output::notice(format_args!("note: database {database} has no {what}"));
    }
}

/// A null result, such as a missing document, makes the command fail.
fn print(global: &Global, result: &Json, show: fn(&Json)) -> Result<u8, Failure> {
    match (global.json, result.is_null()) {
        (true, _) => show::json(result),
        (false, true) => output::notice("not found"),
        (false, false) => show(result),
    }
    Ok(if result.is_null() { failure::FAILED } else { failure::OK })
}
