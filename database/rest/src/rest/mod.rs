//! The REST resources of a database: its table list, its tables and their change feeds.

pub mod body;
mod changes;
mod filter;
mod scanner;
mod table;
pub mod url;

use crate::Result;
use crate::connection::Connection;
use crate::message::{self, JSON, Request, Response};
use crate::server::Server;
use http::{Method, StatusCode};
use serde_json::json;
use stead_database::Error;

pub const MAX_BODY_BYTES: usize = 8 << 20;

pub async fn respond(
    server: &Server,
    connection: Connection,
    resource: &[&str],
    request: &mut Request,
) -> Result<Response> {
    let mut profiles =
        ["accept-profile", "content-profile"].into_iter().filter_map(|name| request.header(name));
    if profiles.any(|profile| !matches!(profile, "public" | "main")) {
        return Err(Error::new("PGRST106", "A database has only the schema \"public\""));
    }
    match resource {
        [] => list_tables(connection, request).await,
        [table] => table::respond(connection, table, request).await,
        [table, "changes"] => changes::respond(server, connection, table, request).await,
        _ => Err(invalid_path()),
    }
}

async fn list_tables(mut connection: Connection, request: &Request) -> Result<Response> {
    if !matches!(request.head.method, Method::GET | Method::HEAD) {
        return Err(message::method_not_allowed(&request.head.method));
    }
    connection.refresh().await?;
    let tables = connection.schema.catalog.tables.iter().map(|table| {
        let columns: Vec<_> = table.visible_columns().map(|column| &column.name).collect();
        json!({"name": table.name, "columns": columns, "primary_key": table.primary_key, "change_feed": table.feed.is_some()})
    });
    Ok(message::json(StatusCode::OK, JSON, tables.collect::<serde_json::Value>().to_string()))
}

pub fn invalid_path() -> Error {
    Error::new(
        "PGRST125",
        "The path must be /DATABASE, /DATABASE/TABLE, /DATABASE/TABLE/changes or /DATABASE/graphql",
    )
}

fn error_json(error: &Error) -> String {
    // Clients read the row count of this error from its details.
    let details = error.is("PGRST116").then_some(&error.message);
    json!({"code": error.sqlstate, "message": error.message, "details": details, "hint": null}).to_string()
}

pub fn error_response(error: &Error) -> Response {
    message::json(message::status(error), JSON, error_json(error))
}
