//! `/DATABASE/TABLE/changes`: enables, disables, reads and streams a table's change feed.

use super::{error_json, url};
use crate::Result;
use crate::catalog::Catalog;
use crate::connection::Connection;
use crate::execute::Step;
use crate::feed::{self, ChangeField, Cursor, PageField, Subscriber};
use crate::message::{self, EVENT_STREAM, JSON, Parameters, Request, Response, non_negative};
use crate::server::Server;
use http::{Method, StatusCode};
use stead_database::Error;

struct Reader {
    table: String,
    parameters: Parameters,
}

impl Subscriber for Reader {
    fn plan(&self, catalog: &Catalog, cursor: Cursor) -> Result<Step> {
        let table = catalog.table(&self.table)?;
        let change = vec![
            ("position".into(), ChangeField::Position),
            ("time".into(), ChangeField::Time),
            ("operation".into(), ChangeField::Operation),
            ("key".into(), ChangeField::Key),
            ("row".into(), ChangeField::Row(url::parse(catalog, table, &self.parameters)?)),
        ];
        let page = [
            ("position".into(), PageField::Position),
            ("truncated".into(), PageField::Truncated),
            ("changes".into(), PageField::Changes(change)),
        ];
        feed::page(catalog, table, cursor, &page)
    }

    fn event(&self, page: &str) -> String {
        format!("data: {page}\n\n")
    }

    fn error_event(&self, error: &Error) -> String {
        format!("event: error\ndata: {}\n\n", error_json(error))
    }
}

pub async fn respond(
    server: &Server,
    mut connection: Connection,
    table: &str,
    request: &mut Request,
) -> Result<Response> {
    match request.head.method {
        Method::GET => return read(server, connection, table, request).await,
        Method::PUT | Method::DELETE => connection.session.authorize(true)?,
        _ => return Err(message::method_not_allowed(&request.head.method)),
    }
    let change = connection.run(|catalog| match request.head.method {
        Method::PUT => feed::enable(catalog, catalog.table(table)?),
        _ => Ok(feed::disable(catalog.table(table)?)),
    });
    change.await.map(|_| message::empty(StatusCode::NO_CONTENT))
}

async fn read(
    server: &Server,
    mut connection: Connection,
    table: &str,
    request: &mut Request,
) -> Result<Response> {
    let resumed = request.last_event_id()?;
    let mut number = |name| request.take_parameter(name).map(|text| non_negative(&text, name)).transpose();
    let cursor = Cursor { after: resumed.or(number("after")?), limit: number("limit")? };
    if request.parameters.iter().any(|(key, _)| key != "select") {
        return Err(Error::new(
            "PGRST100",
            "A change feed takes only the parameters after, limit and select",
        ));
    }
    let reader = Reader { table: table.into(), parameters: std::mem::take(&mut request.parameters) };
    if request.accepts(EVENT_STREAM) {
        return feed::subscribe(server, connection, cursor, reader).await;
    }
    let page = connection.run(|catalog| reader.plan(catalog, cursor)).await?;
    Ok(message::json(StatusCode::OK, JSON, page.json))
}
