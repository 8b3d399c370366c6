//! Change feeds. Triggers log the primary key of each changed row, and a reader joins it to the current row.
//!
//! Logging only keys bounds the log's size, and keeps the triggers valid when columns are added or dropped.

use crate::Result;
use crate::catalog::{Catalog, Relation, Table};
use crate::compile::{self, list};
use crate::connection::Connection;
use crate::execute::{Fields, Node, Outcome, Output, Shape, Sql, Step};
use crate::json::{Kind, json_string};
use crate::message::{Response, event_stream};
use crate::query::Query;
use crate::server::Server;
use futures::{StreamExt, stream};
use std::time::Duration;
use stead_database::sql::literal;
use stead_database::{Error, Value, quote};
use stead_module::Host;

/// Each stream holds one of the node's database sessions.
pub const MAX_STREAMS: usize = 128;
pub const INSERT_TRIGGER: &str = "stead_changes_insert_";
const RETAINED_CHANGES: i64 = 100_000;
const MAX_PAGE: i64 = 1000;
const KEYS: [&str; 8] = ["key1", "key2", "key3", "key4", "key5", "key6", "key7", "key8"];
const KEEPALIVE: Duration = Duration::from_secs(5);
const LAST: &str = "coalesce((SELECT seq FROM sqlite_sequence WHERE name = 'stead_changes'), 0)";

#[derive(Clone, Copy, Default)]
pub struct Cursor {
    /// Defaults to the end of the log. Zero is the start of the feed.
    pub after: Option<i64>,
    pub limit: Option<i64>,
}

pub enum PageField<'a> {
    Position,
    /// Whether more changes follow the page.
    Truncated,
    Constant(String),
    Changes(Vec<(String, ChangeField<'a>)>),
}

pub enum ChangeField<'a> {
    Position,
    Operation,
    Time,
    Key,
    Constant(String),
    Row(Query<'a>),
}

pub fn enable(catalog: &Catalog, table: &Table) -> Result<Step> {
    let key = &table.primary_key;
    if !table.is_ordinary || !(1..=KEYS.len()).contains(&key.len()) {
        let message =
            format!("A change feed needs a table with a primary key of at most {} columns", KEYS.len());
        return Err(Error::new("0A000", message));
    }
    if table.feed.is_some() {
        return Ok(script([]));
    }
    let mut label = table.name.clone();
    while catalog.tables.iter().flat_map(|table| &table.feed).any(|used| used.eq_ignore_ascii_case(&label)) {
        label.push('_');
    }
    let (old, new) = (list("OLD.", key), list("NEW.", key));
    let log = |operation: &str, values: &str, condition: &str| {
        format!(
            "INSERT INTO stead_changes (time, source, operation, {})
             SELECT strftime('%Y-%m-%dT%H:%M:%fZ'), {}, {operation}, {values} WHERE {condition};",
            KEYS[..key.len()].join(", "),
            literal(&label),
        )
    };
    let trigger = |event: &str, body: String| {
        format!(
            "CREATE TRIGGER {} AFTER {event} ON {} BEGIN {body} END",
            trigger_name(event, &label),
            quote(&table.name)
        )
    };
    let moved = format!("({old}) IS NOT ({new})");
    Ok(script([
        format!(
            "CREATE TABLE IF NOT EXISTS stead_changes (position INTEGER PRIMARY KEY AUTOINCREMENT,
             time TEXT, source TEXT, operation TEXT, {})",
            KEYS.join(", ")
        ),
        format!(
            "CREATE TRIGGER IF NOT EXISTS stead_changes_prune AFTER INSERT ON stead_changes
             BEGIN DELETE FROM stead_changes WHERE position <= NEW.position - {RETAINED_CHANGES}; END"
        ),
        // The log is complete for this table only after its latest start record.
        "CREATE INDEX IF NOT EXISTS stead_changes_starts ON stead_changes (source) WHERE operation = 'start'"
            .into(),
        // A new log starts at the time in microseconds, above the positions of one that a rewind has removed.
        format!(
            "INSERT INTO stead_changes (position, source, operation)
             VALUES (iif({LAST} = 0, CAST(unixepoch('subsec') * 1000000 AS INTEGER), NULL), {}, 'start')",
            literal(&label)
        ),
        trigger("insert", log("'insert'", &new, "1")),
        trigger(
            "update",
            log("'delete'", &old, &moved) + &log(&format!("iif({moved}, 'insert', 'update')"), &new, "1"),
        ),
        trigger("delete", log("'delete'", &old, "1")),
    ]))
}

pub fn disable(table: &Table) -> Step {
    script(table.feed.iter().flat_map(|label| {
        ["insert", "update", "delete"]
            .map(|event| format!("DROP TRIGGER IF EXISTS {}", trigger_name(event, label)))
    }))
}

fn trigger_name(event: &str, label: &str) -> String {
    quote(&format!("stead_changes_{event}_{label}"))
}

fn script(statements: impl IntoIterator<Item = String>) -> Step {
    let statements = statements.into_iter().map(|text| Sql::new(text, Vec::new())).collect();
    Step::write(Node { statements, fields: Vec::new(), shape: Shape::Object })
}

/// The log position of the cluster's last restore or recovery, or 0. A database then reuses the positions of the
/// changes that it has lost. The module `locks` records each such event, because fencing tokens have the same need.
pub fn epoch(host: &Host, catalog: &Catalog) -> Result<u64> {
    if catalog.tables.iter().all(|table| table.feed.is_none()) || !host.registry().is_running("locks") {
        return Ok(0);
    }

    let context = host.context();
    Ok(context.views.module("locks", &context.tenant)?.revision("tokens")?)
}

/// The offset of the positions that clients see. Fibonacci hashing puts the ranges of different databases far apart,
/// even if one is a copy of the other. It has 52 bits, so that JavaScript represents positions exactly.
fn origin(catalog: &Catalog, table: &Table, label: &str) -> u64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

    let mut origin = (catalog.database_id ^ catalog.epoch.rotate_left(24)).wrapping_mul(GOLDEN_RATIO);
    // A renamed table may have replaced another, whose followers must not continue in its feed.
    if label != table.name {
        origin = label.bytes().fold(origin, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(GOLDEN_RATIO));
    }
    origin >> 12
}

/// Reads one page. The step's summary is the position to continue from.
pub fn page(
    catalog: &Catalog,
    table: &Table,
    cursor: Cursor,
    selection: &[(String, PageField)],
) -> Result<Step> {
    let Some(label) = &table.feed else {
        return Err(Error::new("55000", format!("The change feed of \"{}\" is not enabled", table.name)));
    };
    let limit = cursor.limit.unwrap_or(MAX_PAGE);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(Error::invalid(format!("The limit of a change feed must be between 1 and {MAX_PAGE}")));
    }
    let sql = |text: String| Sql::new(text, vec![cursor.after.map_or(Value::Null, Value::Integer)]);
    let origin = origin(catalog, table, label);
    let label = literal(label);
    let start =
        format!("(SELECT max(position) FROM stead_changes WHERE source = {label} AND operation = 'start')");
    let after = format!("iif(?1 = 0, coalesce({start}, -1), ?1 - {origin})");
    let changes =
        format!("FROM stead_changes WHERE position > {after} AND source = {label} ORDER BY position");
    let next = || {
        sql(format!(
            "SELECT {origin} + coalesce((SELECT position {changes} LIMIT 1 OFFSET {limit} - 1), {LAST}),
                (SELECT position {changes} LIMIT 1 OFFSET {limit}) IS NOT NULL"
        ))
    };
    let mut fields = Vec::new();
    for (key, field) in selection {
        let output = match field {
            PageField::Position => Output::Column(0, Kind::Integer),
            PageField::Truncated => Output::Column(1, Kind::Boolean),
            PageField::Constant(text) => Output::Json(json_string(text)),
            PageField::Changes(selection) => {
                let text = format!(
                    "SELECT {origin} + position, operation, time, {} {changes} LIMIT {limit}",
                    KEYS.join(", ")
                );
                let fields = change_fields(table, selection)?;
                Output::Nested(Vec::new(), Node { statements: vec![sql(text)], fields, shape: Shape::List })
            }
        };
        fields.push((json_string(key), output));
    }
    let check = sql(format!(
        "SELECT '72000', format('Position %d is not in this change feed, which covers positions %d to %d; '
            || 'get the current position and read the table again', ?1, oldest + {origin}, newest + {origin})
         FROM (SELECT coalesce({start}, (SELECT min(position) - 1 FROM stead_changes), {LAST}) AS oldest, {LAST} AS newest)
         WHERE {after} NOT BETWEEN oldest AND newest"
    ));
    let node = Node { statements: vec![next()], fields, shape: Shape::Object };
    Ok(Step { check: Some(check), summary: Some(next()), ..Step::read(node) })
}

fn change_fields(table: &Table, selection: &[(String, ChangeField)]) -> Result<Fields> {
    let key_columns = || (3..).zip(&table.primary_key);
    let by_key = Relation {
        target: 0,
        columns: table.primary_key.clone(),
        target_columns: table.primary_key.clone(),
        junction: None,
        is_outgoing: true,
        is_to_one: true,
        hint: String::new(),
    };
    let output = |field: &ChangeField| -> Result<Output> {
        Ok(match field {
            ChangeField::Position => Output::Column(0, Kind::Integer),
            ChangeField::Operation => Output::Column(1, Kind::Text),
            ChangeField::Time => Output::Column(2, Kind::Text),
            ChangeField::Constant(text) => Output::Json(json_string(text)),
            ChangeField::Key => {
                let member = |(index, name): (usize, &String)| {
                    Ok((json_string(name), Output::Column(index, table.column(name)?.kind)))
                };
                Output::Object(key_columns().map(member).collect::<Result<_>>()?)
            }
            ChangeField::Row(query) => {
                let node = compile::select(query, Some(&by_key), Shape::Object)?;
                Output::Nested(key_columns().map(|(index, _)| index).collect(), node)
            }
        })
    };
    selection.iter().map(|(key, field)| Ok((json_string(key), output(field)?))).collect()
}

/// A protocol's part of an event stream.
pub trait Subscriber: Send + Sync + 'static {
    fn plan(&self, catalog: &Catalog, cursor: Cursor) -> Result<Step>;
    fn event(&self, page: &str) -> String;
    fn error_event(&self, error: &Error) -> String;
}

/// Streams pages as server-sent events. An error in the first page is an ordinary response.
pub async fn subscribe(
    server: &Server,
    mut connection: Connection,
    mut cursor: Cursor,
    subscriber: impl Subscriber,
) -> Result<Response> {
    let permit = server.streams.clone().try_acquire_owned();
    let permit = permit
        .map_err(|_| Error::new("53300", format!("This node already serves {MAX_STREAMS} event streams")))?;
    let first = read(&mut connection, &mut cursor, &subscriber).await?;
    let first = page_event(&subscriber, &first);
    let rest = stream::unfold(Some((connection, cursor, subscriber, permit, false)), |state| async {
        let (mut connection, mut cursor, subscriber, permit, is_caught_up) = state?;
        let previous = cursor.after;
        let page = async {
            if is_caught_up {
                let version = connection.session.version();
                connection.session.changed(version, KEEPALIVE).await?;
            }
            read(&mut connection, &mut cursor, &subscriber).await
        };
        let event = match page.await {
            Err(error) => return Some((subscriber.error_event(&error), None)),
            Ok(page) if page.has_nested_rows => page_event(&subscriber, &page),
            // Changes to other tables advance the position, which would otherwise expire.
            Ok(page) if page.summary != previous => format!("id: {}\n\n", page.summary.unwrap_or(0)),
            Ok(_) => ":\n\n".to_owned(),
        };
        Some((event, Some((connection, cursor, subscriber, permit, cursor.after == previous))))
    });
    let mut shutdown = server.host.tasks().shutdown_signal();
    let events = stream::iter([first]).chain(rest).take_until(async move { shutdown.wait().await });
    Ok(event_stream(events))
}

/// Reads a page and advances the cursor. Retries a page that exceeds the response limit with fewer changes.
async fn read(
    connection: &mut Connection,
    cursor: &mut Cursor,
    subscriber: &impl Subscriber,
) -> Result<Outcome> {
    let mut attempt = *cursor;
    loop {
        let limit = attempt.limit.unwrap_or(MAX_PAGE);
        match connection.run(|catalog| subscriber.plan(catalog, attempt)).await {
            Err(error) if error.is("54000") && limit > 1 => attempt.limit = Some((limit / 8).max(1)),
            result => return result.inspect(|page| cursor.after = page.summary),
        }
    }
}

fn page_event(subscriber: &impl Subscriber, page: &Outcome) -> String {
    // A JSON column can contain line breaks between its tokens.
    let event = subscriber.event(&page.json.replace(['\r', '\n'], " "));
    format!("id: {}\n{event}", page.summary.unwrap_or(0))
}
