//! Authenticates and routes requests.

use crate::connection::{Connection, Schemas};
use crate::message::{self, Request, Response, set_header};
use crate::{NAME, Result, graphql, rest};
use futures::StreamExt;
use http::{Method, StatusCode, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use std::sync::Arc;
use stead_database::{Databases, Error};
use stead_event::Timestamp;
use stead_metrics::CompletedRequest;
use stead_module::Host;
use stead_module::auth::{Caller, ObjectError};
use stead_module::net::{Peer, Service, listen};
use tokio::sync::Semaphore;

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

#[derive(Clone)]
pub struct Server {
    pub host: Host,
    pub databases: Arc<Databases>,
    pub schemas: Arc<Schemas>,
    pub streams: Arc<Semaphore>,
}

impl Service for Server {
    type Body = message::Body;

    async fn call(&self, peer: Peer, request: http::Request<listen::Body>) -> Response {
        let context = self.host.context();
        let started = context.clock.instant();
        let (head, body) = request.into_parts();
        let is_graphql = head.uri.path().trim_matches('/').split('/').skip(1).eq(["graphql"]);
        let method = METHODS.into_iter().find(|method| head.method == *method);
        let mut request = Request { head, parameters: Vec::new(), body: Vec::new() };
        let mut response = match self.respond(peer, &mut request, body, is_graphql).await {
            Ok(response) => response,
            Err(error) if is_graphql => graphql::error_response(&request, &error),
            Err(error) => rest::error_response(&error),
        };
        if response.status() == StatusCode::UNAUTHORIZED {
            set_header(&mut response, header::WWW_AUTHENTICATE, "Basic realm=\"Stead\", charset=\"UTF-8\"");
        }
        // With a wildcard origin, browsers do not let other sites use stored credentials.
        set_header(&mut response, header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        set_header(&mut response, header::ACCESS_CONTROL_EXPOSE_HEADERS, "Content-Range");
        set_header(&mut response, header::CACHE_CONTROL, "no-store");
        set_header(&mut response, header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: if is_graphql { "GraphQL" } else { method.unwrap_or("Other") },
            status: response.status().as_u16(),
            took: context.clock.instant() - started,
        });
        response
    }
}

impl Server {
    async fn respond(
        &self,
        peer: Peer,
        request: &mut Request,
        body: listen::Body,
        is_graphql: bool,
    ) -> Result<Response> {
        if request.head.method == Method::OPTIONS {
            return Ok(preflight(request));
        }
        let caller = self.authenticate(peer, request).await?;
        request.parameters = message::parse_parameters(request.head.uri.query().unwrap_or_default())?;
        let path = request.head.uri.path().trim_matches('/').split('/').map(message::decode);
        let path = path.collect::<Result<Vec<_>>>()?;
        let path: Vec<_> = path.iter().map(String::as_str).collect();
        let (database, resource) = match path.as_slice() {
            [database, resource @ ..] if !database.is_empty() => (*database, resource),
            _ => return Err(rest::invalid_path()),
        };
        // The body is read first, so that a slow client does not hold a session.
        let limit = if is_graphql { graphql::MAX_BODY_BYTES } else { rest::MAX_BODY_BYTES };
        let (context, who) = (self.host.context().clone(), caller.identity.clone());
        let read = context.until_revoked(&who, request.read_body(body, limit)).await;
        read.map_err(|error| Error::new("28000", error.to_string()))??;
        let connection = self.connect(caller, database, request).await?;
        let response = match is_graphql {
            true => graphql::respond(self, connection, request).await?,
            false => rest::respond(self, connection, resource, request).await?,
        };
        if response
            .headers()
            .get(header::CONTENT_TYPE)
            .is_none_or(|kind| !kind.as_bytes().starts_with(message::EVENT_STREAM.as_bytes()))
        {
            return Ok(response);
        }
        let revoked = async move { context.revoked(&who).await };
        Ok(response.map(|body| StreamBody::new(BodyStream::new(body).take_until(revoked)).boxed_unsync()))
    }

    async fn connect(&self, caller: Caller, database: &str, request: &mut Request) -> Result<Connection> {
        let header = request
            .head
            .headers
            .get("stead-at")
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into());
        let at = request.take_parameter("_at").or(header).map(|text| text.parse::<Timestamp>()).transpose();
        let at = at.map_err(|_| {
            Error::new("22007", "The time must be in RFC 3339 format, such as 2030-01-31T12:00:00Z")
        })?;
        let session = match at {
            Some(at) => self.databases.connect_at(caller, database, at).await?,
            None => self.databases.connect(caller, database).await?,
        };
        Connection::new(session, self, at.is_none()).await
    }

    async fn authenticate(&self, peer: Peer, request: &Request) -> Result<Caller> {
        let caller = self.host.authenticate(peer, &request.head, &["bearer"]).await;
        let hint = "Send a valid access key and secret, as Basic credentials or as \"Bearer KEY:SECRET\"";
        caller
            .map_err(|error| match error {
                ObjectError::Plaintext => Error::new("42501", error.to_string()),
                error => Error::new("57P03", error.to_string()),
            })?
            .ok_or_else(|| Error::new("28000", hint))
    }
}

fn preflight(request: &Request) -> Response {
    let mut response = message::empty(StatusCode::NO_CONTENT);
    let headers = request.header("access-control-request-headers").unwrap_or_default();
    set_header(&mut response, header::ACCESS_CONTROL_ALLOW_METHODS, &METHODS.join(", "));
    set_header(&mut response, header::ACCESS_CONTROL_ALLOW_HEADERS, headers);
    set_header(&mut response, header::ACCESS_CONTROL_MAX_AGE, "3600");
    response
}
