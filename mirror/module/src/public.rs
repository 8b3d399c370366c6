//! Dispatches the requests on the `mirror` endpoint that are not for a local tree.

use crate::redirect::{self, Format};
use crate::service::Mirror;
use crate::{status_page, upgrade};
use bytes::Bytes;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HOST, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use std::sync::Arc;
use stead_mirror_edge::{Site, protocol};
use stead_mirror_fleet::Upgrade;
use stead_net::Peer;

pub type Response = http::Response<Bytes>;

pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// Returns `None` to leave the request to the file server.
pub async fn handle(
    mirror: Arc<Mirror>,
    site: Site,
    peer: Peer,
    request: Request<Bytes>,
) -> Option<Response> {
    let (path, headers) = (request.uri().path(), request.headers());
    let target = path.strip_prefix('/')?;
    let (first, rest) = target.split_once('/').unwrap_or((target, ""));
    let (allowed, methods) = match path == protocol::PATH || first == "trigger" {
        true => (request.method() == Method::POST, "POST"),
        false => (matches!(*request.method(), Method::GET | Method::HEAD), "GET, HEAD"),
    };
    if !allowed {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, format!("allowed methods: {methods}"));
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
        return Some(response);
    }
    if mirror.snapshot().serial == 0 && mirror.refresh().await.is_err() {
        return Some(text(StatusCode::SERVICE_UNAVAILABLE, "the mirror fleet is not loaded yet"));
    }
    let route = |format, target| redirect::route(&mirror, &site, peer, headers, format, target);
    match (first, rest) {
        _ if path == protocol::PATH => Some(mirror.poll(request.body()).await),
        _ if path.starts_with(Upgrade::PATH) => Some(upgrade::download(&mirror, path).await),
        ("trigger", project) => Some(mirror.push(project, headers).await),
        ("status", "") => Some(status_page::html(&mirror.view())),
        ("status", "tunasync.json") => Some(status_page::tunasync(&mirror)),
        ("status", "mirrorz.json") => Some(status_page::mirrorz(&mirror, headers)),
        ("metalink", target) => route(Format::Metalink, target).await,
        ("mirrorlist", target) => route(Format::List, target).await,
        _ if mirror.snapshot().is_local() => None,
        ("", "") => Some(status_page::html(&mirror.view())),
        _ => route(Format::Redirect, target).await,
    }
}

impl Mirror {
    /// The configured URL of the `mirror` endpoint.
    pub fn public_url(&self) -> Option<String> {
        let snapshot = self.snapshot();
        let url = snapshot.fleet.site.url.as_ref().or(self.settings.url.as_ref())?;
        Some(url.trim_end_matches('/').into())
    }

    /// The URL for links in a response.
    pub fn base_url(&self, headers: &HeaderMap) -> String {
        let requested = || {
            let host = Authority::try_from(headers.get(HOST)?.as_bytes()).ok()?;
            Some(format!("{}://{host}", stead_net::listen::scheme(headers)))
        };
        self.public_url().or_else(requested).unwrap_or_else(|| self.endpoint())
    }
}

/// A response that must not be cached, because it depends on the client and on the rotation.
pub fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("10"));
    }
    response
}

pub fn text(status: StatusCode, message: impl std::fmt::Display) -> Response {
    respond(status, PLAIN_TEXT, format!("{message}\n"))
}

pub fn no_quorum() -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, "this member cannot reach a quorum or write to the log")
}
