//! Authenticates a request, refuses what `dav-server` would handle unsafely, and passes on the rest.

use crate::NAME;
use crate::session::{Context, Session, segments};
use crate::times;

use bytes::Bytes;
use dav_server::DavHandler;
use dav_server::body::Body;
use dav_server::davpath::DavPath;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Request, Response, StatusCode, Uri};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use std::io;
use std::sync::Arc;
use stead_files::{Files, Kind};
use stead_metrics::CompletedRequest;
use stead_module::Host;
use stead_module::auth::{BodyError, Caller, ObjectError};
use stead_module::net::{Peer, Service, listen};
use stead_objects::Guarded;
use stead_objects::trash::mark_recursive_deletion;

const METHODS: [&str; 13] = [
    "GET",
    "HEAD",
    "PUT",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "COPY",
    "MOVE",
    "LOCK",
    "UNLOCK",
];
const MAX_XML_BYTES: usize = 64 << 10;
/// Also limits nesting, on which the XML parser recurses.
const MAX_XML_TAGS: usize = 400;
const READ_BYTES: usize = 256 << 10;

pub type Refusal = (StatusCode, String);

#[derive(Clone)]
pub struct Server {
    pub host: Host,
    pub files: Arc<Files>,
}

impl Service for Server {
    type Body = UnsyncBoxBody<Bytes, io::Error>;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Self::Body> {
        let context = self.host.context();
        let (started, operation) =
            (context.clock.instant(), METHODS.into_iter().find(|method| request.method() == *method));
        let mut response = self.respond(peer, request).await.unwrap_or_else(|(status, message)| {
            let mut response = Response::new(Body::from(message + "\n").boxed_unsync());
            *response.status_mut() = status;
            response
                .headers_mut()
                .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
            response
        });
        let (status, headers) = (response.status(), response.headers_mut());
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"Stead\", charset=\"UTF-8\""),
            );
        }
        // A stored page must not run with the credentials of the browser that opens it.
        headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let took = context.clock.instant() - started;
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: operation.unwrap_or("Other"),
            status: status.as_u16(),
            took,
        });
        response
    }
}

impl Server {
    async fn respond(
        &self,
        peer: Peer,
        request: Request<listen::Body>,
    ) -> Result<Response<<Self as Service>::Body>, Refusal> {
        let (parts, body) = request.into_parts();
        let unavailable = |message| (StatusCode::SERVICE_UNAVAILABLE, message);
        let caller = self.host.authenticate(peer, &parts, &[]).await.map_err(|error| match error {
            ObjectError::Plaintext => (StatusCode::FORBIDDEN, error.to_string()),
            error => unavailable(error.to_string()),
        })?;
        let hint = "Sign in with an access key as the user name and its secret as the password";
        let caller = caller.ok_or_else(|| (StatusCode::UNAUTHORIZED, hint.into()))?;
        let host = self.host.of(&caller).await.map_err(|failure| unavailable(failure.message))?;
        let files = host.require().map_err(|failure| unavailable(failure.message))?;
        let (context, who) = (host.context().read_only().clone(), caller.identity.clone());
        let server = Self { host, files };
        let response = context.until_revoked(&who, server.serve(caller, parts, body)).await;
        let response = response.map_err(|error| (StatusCode::FORBIDDEN, error.to_string()))??;
        let checked = context.clone();
        Ok(response.map(|body| {
            Guarded::new(&context, body, move || checked.check_not_revoked(&who))
                .map_err(io::Error::other)
                .boxed_unsync()
        }))
    }

    async fn serve(
        &self,
        mut caller: Caller,
        parts: Parts,
        mut body: listen::Body,
    ) -> Result<Response<<Self as Service>::Body>, Refusal> {
        // `check_paths` refuses invalid paths.
        if parts.method == "DELETE"
            && let Ok(path) = DavPath::new(parts.uri.path())
            && let Ok([bucket, names @ ..]) = segments(&path).as_deref()
        {
            mark_recursive_deletion(self.host.context(), &mut caller, bucket, &(names.join("/") + "/"))
                .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
        }

        let principal = caller.identity.access_key.clone();
        let session = Session(Arc::new(Context::new(self.clone(), caller, &parts)));
        check_paths(&session, &parts).await?;
        check_listing(&session, &parts).await?;
        let config = DavHandler::builder().principal(principal).autoindex(true).read_buf_size(READ_BYTES);
        let handler = config
            .filesystem(Box::new(session.clone()))
            .locksystem(Box::new(session.clone()))
            .build_handler();
        let method = parts.method.clone();
        let response = match method.as_str() {
            "PUT" | "PATCH" => {
                let is_waiting = parts.headers.contains_key(header::EXPECT);
                let mtime = times::of_upload(&parts.headers)?.map(|mtime| session.0.mtime.set(mtime));
                let mut response = handler.handle(Request::from_parts(parts, &mut body)).await;
                if mtime.is_some() && response.status().is_success() {
                    response.headers_mut().insert(times::HEADER, HeaderValue::from_static("accepted"));
                }
                // A client that is still sending does not read the error.
                if !response.status().is_success() && !is_waiting {
                    stead_module::api::body::drain(
                        body.into_data_stream().map_err(|error| BodyError::Interrupted(error.to_string())),
                    )
                    .await;
                }
                response
            }
            "PROPPATCH" => patch_properties(&session, &handler, parts, read_xml(body).await?).await?,
            _ => handler.handle(Request::from_parts(parts, Full::new(read_xml(body).await?))).await,
        };
        if response.status() == StatusCode::NO_CONTENT
            && let Err(error) = session.remove_postponed().await
        {
            let cause = session.message(&error);
            let message = format!("The copy is complete, but old files remain in the destination: {cause}");
            session.report(error);
            return Err((
                session.0.failure.get().map_or(StatusCode::CONFLICT, |(status, _)| *status),
                message,
            ));
        }
        // The library has no status for some errors, and no place for their cause.
        match session.0.failure.get().filter(|_| response.status().as_u16() >= 400) {
            Some(failure) => Err(failure.clone()),
            None if method == "PROPFIND" => Ok(response.map(|body| {
                // The library skips what it cannot list, and a sync client would take that for a deletion.
                let end = stream::once(async move {
                    session
                        .0
                        .failure
                        .get()
                        .map_or(Ok(Bytes::new()), |(_, cause)| Err(io::Error::other(cause.clone())))
                });
                StreamBody::new(body.chain(end).map_ok(Frame::data)).boxed_unsync()
            })),
            None if method == "GET" && response.status().is_success() => {
                // The first read precedes the headers, so that its error can still become a status.
                let (head, mut body) = response.into_parts();
                let first = body.next().await;
                if let (Some(Err(_)), Some(failure)) = (&first, session.0.failure.get()) {
                    return Err(failure.clone());
                }

                let frames = stream::iter(first).chain(body).map_ok(Frame::data);
                Ok(Response::from_parts(head, StreamBody::new(frames).boxed_unsync()))
            }
            None => Ok(response.map(BodyExt::boxed_unsync)),
        }
    }
}

/// Sets the time only after the library has checked the request's locks, conditions and other properties.
async fn patch_properties(
    session: &Session,
    handler: &DavHandler,
    parts: Parts,
    xml: Bytes,
) -> Result<Response<Body>, Refusal> {
    let (mtime, uri) = (times::of_patch(&xml)?, parts.uri.clone());
    let response = handler.handle(Request::from_parts(parts, Full::new(xml))).await;
    let Some(mtime) = mtime.filter(|_| response.status() == StatusCode::MULTI_STATUS) else {
        return Ok(response);
    };
    let (head, body) = response.into_parts();
    let statuses = BodyExt::collect(body)
        .await
        .map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
        .to_bytes();
    if times::is_applied(&statuses) {
        set_mtime(session, &uri, mtime).await?;
    }
    Ok(Response::from_parts(head, statuses.into()))
}

async fn set_mtime(session: &Session, uri: &Uri, nanos: i64) -> Result<(), Refusal> {
    let path = DavPath::new(uri.path()).map_err(|_| (StatusCode::BAD_REQUEST, "Invalid path".to_owned()))?;
    session.set_mtime(&path, nanos).await.map_err(|error| {
        let refusal =
            (StatusCode::FORBIDDEN, format!("Cannot set the modification time: {}", session.message(&error)));
        session.report(error);
        session.0.failure.get().cloned().unwrap_or(refusal)
    })
}

async fn read_xml(body: listen::Body) -> Result<Bytes, Refusal> {
    let too_large =
        |_| (StatusCode::PAYLOAD_TOO_LARGE, "The body is incomplete or exceeds 64 KiB".to_owned());
    let xml = Limited::new(body, MAX_XML_BYTES).collect().await.map_err(too_large)?.to_bytes();
    check_xml(&xml).map(|()| xml)
}

pub fn check_xml(xml: &[u8]) -> Result<(), Refusal> {
    // Without its zero bytes, UTF-16 can be searched like UTF-8.
    let text: Vec<u8> = xml.iter().copied().filter(|byte| *byte != 0).collect();
    if text.iter().filter(|byte| **byte == b'<').count() > MAX_XML_TAGS {
        return Err((StatusCode::PAYLOAD_TOO_LARGE, format!("The body exceeds {MAX_XML_TAGS} tags")));
    }
    match text.windows(8).any(|window| window == b"<!ENTITY") {
        true => Err((StatusCode::BAD_REQUEST, "XML entities are not supported".into())),
        false => Ok(()),
    }
}

/// The library sends the status of a listing before it reads the folder.
async fn check_listing(session: &Session, parts: &Parts) -> Result<(), Refusal> {
    let lists = parts.method == "PROPFIND" && parts.headers.get("depth").is_none_or(|depth| depth != "0");
    match DavPath::new(parts.uri.path()) {
        Ok(path) if lists && session.is_closed_folder(&path).await => {
            Err((StatusCode::FORBIDDEN, "You may not list this folder".into()))
        }
        _ => Ok(()),
    }
}

/// The library deletes a collection's contents, and a destination, before it learns that the rest is impossible.
async fn check_paths(session: &Session, parts: &Parts) -> Result<(), Refusal> {
    let method = parts.method.as_str();
    if !matches!(method, "DELETE" | "COPY" | "MOVE") {
        return Ok(());
    }
    let (invalid, forbidden) = (
        || (StatusCode::BAD_REQUEST, "Invalid path".to_owned()),
        |message: &str| Err((StatusCode::FORBIDDEN, message.to_owned())),
    );
    let source_path = DavPath::new(parts.uri.path()).map_err(|_| invalid())?;
    let source = segments(&source_path).map_err(|_| invalid())?;
    if source.len() < 2 && method != "COPY" {
        return forbidden("A bucket cannot be deleted or moved over WebDAV");
    }
    if method == "DELETE" {
        return Ok(());
    }
    let uri = parts
        .headers
        .get("destination")
        .and_then(|value| Uri::try_from(value.as_bytes()).ok())
        .ok_or_else(invalid)?;
    let destination_path = DavPath::new(uri.path()).map_err(|_| invalid())?;
    let destination = segments(&destination_path).map_err(|_| invalid())?;
    if destination.len() < 2 || source.starts_with(&destination) || destination.starts_with(&source) {
        return forbidden(
            "The destination must be in a bucket, and must neither contain the source nor be inside it",
        );
    }
    let changes_bucket = method == "MOVE" && source.first() != destination.first();
    if changes_bucket && session.stat(&source_path).await.is_ok_and(|stat| stat.kind == Kind::Directory) {
        return Err((
            StatusCode::BAD_GATEWAY,
            "A directory cannot move to another bucket; copy it instead".into(),
        ));
    }
    session.0.destination.protect(&destination);
    if method == "COPY" {
        session.0.copy.get_or_init(|| (source, destination.len()));
    }
    Ok(())
}
