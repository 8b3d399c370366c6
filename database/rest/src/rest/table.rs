//! Reads and writes of a table, with their `Prefer`, `Accept` and `Range` headers.

use super::scanner::Scanner;
use super::{body, url};
use crate::connection::Connection;
use crate::execute::{Shape, Step};
use crate::message::{self, JSON, Request, Response, non_negative, set_header};
use crate::query::{Conflict, Write};
use crate::{Result, compile};
use http::{Method, StatusCode, header};
use stead_database::Error;

const OBJECT: &str = "application/vnd.pgrst.object+json";

#[derive(Default)]
struct Preferences {
    single: bool,
    count: bool,
    representation: bool,
    use_defaults: bool,
    rollback: bool,
    /// Whether to merge or to ignore duplicates.
    merge: Option<bool>,
    max_affected: Option<i64>,
}

impl Preferences {
    fn parse(request: &Request) -> Result<Self> {
        let mut preferences = Self { single: request.accepts(OBJECT), ..Self::default() };
        let json_types = [JSON, "application/vnd.pgrst.array+json", "application/*", "*/*"];
        let accepts_json =
            request.header("accept").is_none() || json_types.iter().any(|name| request.accepts(name));
        if !preferences.single && !accepts_json {
            return Err(Error::new("PGRST107", format!("The supported media types are {JSON} and {OBJECT}")));
        }
        let is_strict = request.header_items("prefer").any(|item| item == "handling=strict");
        for item in request.header_items("prefer") {
            match item.split_once('=').unwrap_or_default() {
                ("count", "exact" | "planned" | "estimated") => preferences.count = true,
                ("return", "representation") => preferences.representation = true,
                ("missing", "default") => preferences.use_defaults = true,
                ("tx", "rollback") => preferences.rollback = true,
                ("resolution", "merge-duplicates") => preferences.merge = Some(true),
                ("resolution", "ignore-duplicates") => preferences.merge = Some(false),
                ("max-affected", limit) => {
                    preferences.max_affected = Some(non_negative(limit, "max-affected")?)
                }
                ("return", "minimal") | ("missing", "null") | ("tx", "commit") | ("handling", _) => {}
                _ if is_strict => {
                    return Err(Error::new("PGRST122", format!("The preference {item} is not supported")));
                }
                _ => {}
            }
        }
        Ok(preferences)
    }

    fn shape(&self) -> Shape {
        if self.single { Shape::Object } else { Shape::List }
    }

    fn response(
        &self,
        status: StatusCode,
        json: Option<String>,
        first: i64,
        rows: i64,
        total: Option<i64>,
    ) -> Response {
        let mut response = match json {
            Some(json) => message::json(status, if self.single { OBJECT } else { JSON }, json),
            None => message::empty(status),
        };
        let range = if rows > 0 { format!("{first}-{}", first + rows - 1) } else { "*".into() };
        let total = total.filter(|_| self.count).map_or("*".into(), |total| total.to_string());
        set_header(&mut response, header::CONTENT_RANGE, &format!("{range}/{total}"));
        response
    }
}

pub async fn respond(connection: Connection, table: &str, request: &mut Request) -> Result<Response> {
    let preferences = Preferences::parse(request)?;
    match request.head.method {
        Method::GET | Method::HEAD => read(connection, table, request, &preferences).await,
        Method::POST | Method::PATCH | Method::DELETE => {
            write(connection, table, request, &preferences).await
        }
        _ => Err(message::method_not_allowed(&request.head.method)),
    }
}

/// The offset and limit that the parameters and the `Range` header have in common.
fn page(request: &mut Request) -> Result<(i64, Option<i64>)> {
    let mut number = |name| request.take_parameter(name).map(|text| non_negative(&text, name)).transpose();
    let mut first = number("offset")?.unwrap_or(0);
    let mut end = number("limit")?.map(|limit| first.saturating_add(limit));
    if let Some(range) = request.header("range") {
        let parse = || {
            let (from, to) = range.trim_start_matches("items=").split_once('-')?;
            let (from, to): (i64, i64) =
                (from.parse().ok()?, if to.is_empty() { i64::MAX } else { to.parse().ok()? });
            (from <= to).then_some((from, to.saturating_add(1)))
        };
        let (from, to) =
            parse().ok_or_else(|| Error::new("PGRST103", "The Range must be FIRST-LAST, such as 0-9"))?;
        (first, end) = (first.max(from), Some(end.map_or(to, |end| end.min(to))));
    }
    Ok((first, end.map(|end| (end - first).max(0))))
}

async fn read(
    mut connection: Connection,
    table: &str,
    request: &mut Request,
    preferences: &Preferences,
) -> Result<Response> {
    let (offset, limit) = page(request)?;
    // HEAD only counts, so the response limits do not apply to it.
    let only_count = request.head.method == Method::HEAD && !preferences.single;
    let outcome = connection.run(|catalog| {
        let mut query = url::parse(catalog, catalog.table(table)?, &request.parameters)?;
        (query.offset, query.limit) = (offset, if only_count { Some(0) } else { limit });
        let summary = (preferences.count || only_count).then(|| compile::count(&query, None)).transpose()?;
        let step = Step::read(compile::select(&query, None, preferences.shape())?);
        Ok(Step { summary, exactly_one: preferences.single, ..step })
    });
    let outcome = outcome.await?;
    let (json, rows) = match outcome.summary {
        Some(total) if only_count => (None, (total - offset).clamp(0, limit.unwrap_or(i64::MAX))),
        _ => (Some(outcome.json), outcome.rows),
    };
    let status = match outcome.summary.filter(|_| preferences.count) {
        Some(total) if offset > total => {
            return Err(Error::new(
                "PGRST103",
                format!("The offset is {offset}, but there are only {total} rows"),
            ));
        }
        Some(total) if rows < total => StatusCode::PARTIAL_CONTENT,
        _ => StatusCode::OK,
    };
    Ok(preferences.response(status, json, offset, rows, outcome.summary))
}

async fn write(
    mut connection: Connection,
    table: &str,
    request: &mut Request,
    preferences: &Preferences,
) -> Result<Response> {
    connection.session.authorize(true)?;
    if request.header("range").is_some() {
        return Err(Error::new("0A000", "A write does not support the Range header"));
    }
    let (columns, unique) = (names(request, "columns")?, names(request, "on_conflict")?);
    if preferences.rollback {
        connection.session.execute("BEGIN IMMEDIATE", Vec::new()).await?;
    }
    let outcome = connection.run(|catalog| {
        let table = catalog.table(table)?;
        let query = url::parse(catalog, table, &request.parameters)?;
        let rows = || body::rows(table, &request.body, columns.as_deref(), preferences.use_defaults);
        let write = match request.head.method {
            Method::POST => {
                let conflict = |merge| Conflict { columns: unique.clone().unwrap_or_default(), merge };
                Write::Insert(rows()?, preferences.merge.map(conflict))
            }
            Method::PATCH => match <[_; 1]>::try_from(rows()?) {
                Ok([row]) => Write::Update(row),
                Err(_) => {
                    return Err(Error::new("PGRST102", "The body of an update must be one JSON object"));
                }
            },
            _ => Write::Delete,
        };
        let step = Step::write(compile::write(
            &query,
            write,
            preferences.representation.then(|| preferences.shape()),
        )?);
        Ok(Step { exactly_one: preferences.single, max_affected: preferences.max_affected, ..step })
    });
    let outcome = outcome.await?;
    if preferences.rollback {
        connection.session.execute("ROLLBACK", Vec::new()).await?;
    }
    let status = match request.head.method {
        Method::POST => StatusCode::CREATED,
        _ if preferences.representation => StatusCode::OK,
        _ => StatusCode::NO_CONTENT,
    };
    let json = preferences.representation.then_some(outcome.json);
    Ok(preferences.response(status, json, 0, outcome.rows, Some(outcome.rows)))
}

fn names(request: &mut Request, parameter: &str) -> Result<Option<Vec<String>>> {
    let Some(text) = request.take_parameter(parameter).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let mut scanner = Scanner::new(&text);
    let mut names = scanner.separated(Scanner::name)?;
    names.sort();
    names.dedup();
    scanner.finish().map(|()| Some(names))
}
