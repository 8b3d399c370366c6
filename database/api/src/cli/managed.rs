//! `stead db` for managed PostgreSQL databases, which the module `managed-postgres` serves.

use super::args::{Action, Location, NewDatabase};
use super::print;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use stead_cli::client::{self, Client, Url};
use stead_cli::output::{self, Align, Table, duration, moment, size};
use stead_cli::{Global, when};
use stead_event::Timestamp;
use stead_module::{Failure, codes};
use tokio::time::Instant;

const BASE: &str = "/api/v1/postgres";
const POLL: Duration = Duration::from_millis(100);
/// A slow start is explained after this time.
const QUIET: Duration = Duration::from_secs(10);
const LOG_LINES: usize = 3;

fn url(name: &str) -> Url {
    Url::new(BASE).segment(name)
}

/// The fields of a description that the commands read.
#[derive(Deserialize)]
struct Server {
    name: String,
    created: Timestamp,
    phase: String,
    ready: bool,
    message: String,
    rollback: Option<String>,
    app: String,
    node: Option<String>,
    image: Option<String>,
    major: Option<u32>,
    memory_bytes: Option<u64>,
    size_bytes: u64,
    history_secs: u64,
    oldest: Timestamp,
    history_bytes: u64,
    bucket: String,
    clients: Vec<String>,
}

#[derive(Deserialize)]
struct Credentials {
    user: String,
    password: String,
    database: String,
    addresses: Vec<Address>,
}

#[derive(Clone, Deserialize)]
struct Address {
    host: String,
    port: u16,
    tls: bool,
}

pub fn decode<T: serde::de::DeserializeOwned>(value: &Value) -> Result<T, Failure> {
    T::deserialize(value)
        .map_err(|error| Failure::new(codes::INTERNAL, format!("unexpected response: {error}")))
}

/// Describes a database. `None` also if the node has no such routes, or the caller may not use them.
pub async fn find(client: &Client, name: &str) -> Option<Value> {
    client.get(url(name)).await.ok()
}

/// The databases that the caller may list, with all fields of an embedded one.
pub async fn list(client: &Client) -> Result<Vec<Value>, Failure> {
    let mut all: Vec<Value> = match client.get(Url::new(BASE)).await {
        Err(failure) if failure.is(codes::ACCESS_DENIED) || failure.is(codes::INVALID) => Vec::new(),
        result => result?,
    };
    for one in &mut all {
        (one["journal_replicas"], one["history_max_bytes"]) = (json!([]), json!(0));
    }
    Ok(all)
}

fn show(server: Server) {
    let mut table = Table::new(&[("", Align::Left), ("", Align::Left)]);
    let package = || format!("package postgresql-{}", server.major.unwrap_or_default());
    let state = [Some(server.phase), Some(server.message).filter(|text| !text.is_empty())];
    let rows = [
        ("Name", Some(server.name)),
        ("Engine", Some(format!("PostgreSQL, {}", server.image.unwrap_or_else(package)))),
        ("State", Some(Vec::from_iter(state.into_iter().flatten()).join(": "))),
        ("Last change", server.rollback.map(|reason| format!("undone: {reason}"))),
        ("Node", server.node),
        ("Size", Some(size(server.size_bytes))),
        ("Memory limit", server.memory_bytes.map(size)),
        ("Created", Some(moment(server.created))),
        ("History", Some(format!("{}, back to {}", duration(server.history_secs), server.oldest))),
        ("WAL", Some(format!("{} in bucket {}", size(server.history_bytes), server.bucket))),
        ("Used by", Some(server.clients.join(", ")).filter(|text| !text.is_empty())),
        ("Logs", Some(format!("stead app logs {}", server.app))),
    ];
    for (label, value) in rows {
        if let Some(value) = value {
            table.row([label.to_owned(), value]);
        }
    }
    table.print();
}

/// A server's log after a cursor, or its end. It is null unless the caller may read it.
async fn logs(client: &Client, app: &str, cursor: Option<&str>) -> Value {
    let url = Url::new("/api/v1/apps").segment(app).segment("logs");
    client.get(url.maybe("cursor", cursor)).await.unwrap_or_default()
}

/// The last errors in a log.
fn recent_errors(logs: &Value) -> String {
    let lines = logs["lines"].as_array().into_iter().flatten().filter_map(|line| line["text"].as_str());
    let is_error = |line: &&str| {
        ["FATAL:", "PANIC:", "error:", "not found", "stead: "].iter().any(|mark| line.contains(mark))
            && !line.contains("the database system is")
    };
    let mut errors = Vec::from_iter(lines.filter(is_error));
    errors.dedup();
    let last = &errors[errors.len().saturating_sub(LOG_LINES)..];
    last.iter().map(|line| format!("\n  {}", output::escape_line(line))).collect()
}

/// Waits until the latest change has finished, and returns the description.
async fn wait(client: &Client, name: &str) -> Result<Value, Failure> {
    let (started, mut reported, mut earlier) = (Instant::now(), None, None);
    loop {
        let description = client.get(url(name)).await?;
        let server: Server = decode(&description)?;
        if earlier.is_none() {
            earlier = Some(logs(client, &server.app, None).await);
        }
        let problem = match (&server.rollback, server.phase.as_str()) {
            (None, _) if server.ready => return Ok(description),
            (Some(reason), phase) if phase != "pending" => {
                Some(format!("database {name} keeps its previous state, because the change failed: {reason}"))
            }
            (_, "failed" | "stopped") => Some(format!("database {name} did not start: {}", server.message)),
            _ => None,
        };
        if let Some(problem) = problem {
            let cursor = earlier.as_ref().and_then(|logs| logs["cursor"].as_str());
            let message = problem + &recent_errors(&logs(client, &server.app, cursor).await);
            let hint = match server.rollback {
                Some(_) => String::new(),
                None => format!("; the database exists until you run `stead db delete {name}`"),
            };
            let next = format!("read `stead app logs {}`{hint}", server.app);
            return Err(Failure::new(codes::CONFLICT, message).next(next));
        }
        if started.elapsed() >= QUIET && reported.as_ref() != Some(&server.message) {
            let reason = if server.message.is_empty() { "it is starting" } else { &server.message };
            output::notice(format_args!(
                "waiting for database {name}: {reason} (it continues if you press Ctrl-C)"
            ));
            reported = Some(server.message);
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn finish(global: &Global, client: &Client, action: &str, name: &str) -> Result<(), Failure> {
    print(global, wait(client, name).await?, |_| output::line(format_args!("{action} database {name}")));
    Ok(())
}

async fn change(client: &Client, name: &str, request: &Value) -> Result<Value, Failure> {
    client::read(client.send(client::json_request(Method::PUT, url(name), request)?).await?).await
}

pub async fn create(global: &Global, client: &Client, new: &NewDatabase) -> Result<(), Failure> {
    let request = json!({ "image": new.image, "major": new.major, "memory_bytes": new.memory });
    client.post::<Value>(url(&new.name), &request).await?;
    finish(global, client, "created", &new.name).await?;
    if !global.json {
        output::notice(format_args!("Connect with: psql \"$(stead db url {})\"", new.name));
    }
    Ok(())
}

pub async fn upgrade(
    global: &Global,
    client: &Client,
    name: &str,
    image: Option<&str>,
) -> Result<(), Failure> {
    change(client, name, &json!({ "upgrade": true, "image": image })).await?;
    finish(global, client, "upgraded", name).await
}

pub async fn print_url(global: &Global, client: &Client, location: &Location) -> Result<(), Failure> {
    let response = client.post(url(&location.name).segment("credentials"), &json!({})).await;
    let mut response: Value = response.map_err(|failure| match failure.is(codes::ACCESS_DENIED) {
        true => failure,
        false => failure.next("run `stead db list`; for an embedded database, log in with an access key"),
    })?;
    let Credentials { user, password, database, mut addresses } = decode(&response)?;
    let Some(first) = addresses.first().cloned() else {
        return Err(Failure::new(codes::UNAVAILABLE, "no node forwards connections to PostgreSQL")
            .next("start the nodes with `--enable apps,postgres`"));
    };
    if !location.all_nodes {
        let host = location.host.clone().unwrap_or(first.host);
        addresses = vec![Address { host, ..first }];
    }
    let hosts = addresses.iter().map(|Address { host, port, .. }| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    });
    let mode = match (&location.root_cert, first.tls) {
        (Some(_), false) => {
            return Err(Failure::new(codes::INVALID, "the nodes do not use TLS")
                .next("see docs/reference/security.md"));
        }
        (Some(file), true) => {
            let path = std::path::absolute(file).map_err(|error| Failure::io("invalid path", &error))?;
            let path = path.to_string_lossy();
            let path = percent_encoding::utf8_percent_encode(&path, percent_encoding::NON_ALPHANUMERIC);
            format!("verify-full&sslrootcert={path}")
        }
        (None, true) => "require".into(),
        (None, false) => "disable".into(),
    };
    let hosts = Vec::from_iter(hosts).join(",");
    let text = format!("postgresql://{user}:{password}@{hosts}/{database}?sslmode={mode}");
    response["url"] = json!(text);
    print(global, response, |_| output::line(text));
    Ok(())
}

/// The error for a command that only the embedded engine has.
pub fn unsupported(name: &str) -> Failure {
    Failure::new(codes::INVALID, format!("{name} is a PostgreSQL database"))
        .next(format!("use PostgreSQL's own tools, such as psql \"$(stead db url {name})\""))
}

/// Runs a command on an existing database, whose description is given.
pub async fn run(
    global: &Global,
    client: &Client,
    action: Action,
    description: Value,
) -> Result<(), Failure> {
    let server: Server = decode(&description)?;
    let name = server.name.clone();
    match action {
        Action::Show { .. } => print(global, description, |_| show(server)),
        Action::Branch { name: branch, at, .. } => {
            client.post::<Value>(url(&branch), &json!({ "from": name, "at": at.parse()? })).await?;
            finish(global, client, "created", &branch).await?;
        }
        Action::Set { history_size: Some(_), .. } => {
            return Err(Failure::new(
                codes::INVALID,
                "the history of a PostgreSQL database has no size limit",
            )
            .next("use --history"));
        }
        Action::Set { history, memory, new_password, reset_settings, .. } => {
            let secs = history.as_deref().map(when::duration).transpose()?.map(|history| history.as_secs());
            let request = json!({ "history_secs": secs, "memory_bytes": memory, "new_password": new_password,
                "reset_settings": reset_settings });
            let changed = change(client, &name, &request).await?;
            match new_password
                || reset_settings
                || memory.is_some_and(|bytes| bytes != server.memory_bytes.unwrap_or(0))
            {
                true => finish(global, client, "changed", &name).await?,
                false => print(global, changed, |_| output::line(format_args!("changed database {name}"))),
            }
            for app in server.clients.iter().filter(|_| new_password) {
                output::notice(format_args!("Run `stead app restart {app}` to give it the new password."));
            }
        }
        Action::Rewind { at, .. } => {
            let at = when::at(Some(&at))?.unwrap_or_default();
            let rewound: Value = client.post(url(&name).segment("rewind"), &json!({ "at": at })).await?;
            wait(client, &name).await?;
            super::report_rewind(global, &name, &at, decode(&rewound)?);
        }
        Action::Delete { .. } => {
            client.call(Method::DELETE, url(&name)).await?;
            print(global, json!({ "deleted": name }), |_| {
                output::line(format_args!("deleted database {name} (postgres/{name})"))
            });
        }
        _ => return Err(unsupported(&name)),
    }
    Ok(())
}
