//! Forwards one request.

use crate::NAME;
use crate::routes::{Backend, Routes, is_ambiguous};
use crate::sign_in::{SessionBody, SessionEnd, USER_HEADERS, earliest, ended};
use arc_swap::ArcSwap;
use futures::FutureExt;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Request, Response, StatusCode, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_metrics::CompletedRequest;
use stead_module::Host;
use stead_module::api::Body;
use stead_module::net::client::HttpError;
use stead_module::net::listen::{self, SECURE_TRANSPORT, Upgrade};
use stead_module::net::{Peer, Service};
use stead_scheduler::Scheduler;
use tokio::io::AsyncWriteExt;

const HOP_BY_HOP: [&str; 6] =
    ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];
/// Instances that one request may try.
const MAX_ATTEMPTS: usize = 3;
/// Marks each pass to a LAN host, whose address may lead back to an ingress.
const HOP_HEADER: &str = "x-stead-hop";
const MAX_HOPS: usize = 4;

#[derive(Clone)]
pub struct Proxy(pub Arc<Inner>);

pub struct Inner {
    pub host: Host,
    pub scheduler: Arc<Scheduler>,
    pub routes: ArcSwap<Routes>,
    /// Signals each change of the routes.
    pub changed: tokio::sync::watch::Sender<()>,
}

pub fn plain(status: StatusCode, message: &'static str) -> Response<Body> {
    let mut response = Response::new(Body::from(format!("{message}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

/// Removes the headers of one connection, and those that `is_unwanted` selects.
fn strip(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let is_listed = |name: &str| {
        headers
            .get_all(header::CONNECTION)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|list| list.split(','))
            .any(|token| token.trim().eq_ignore_ascii_case(name))
    };
    let is_removed = |name: &&HeaderName| {
        HOP_BY_HOP.contains(&name.as_str()) || is_unwanted(name.as_str()) || is_listed(name.as_str())
    };
    for name in headers.keys().filter(is_removed).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

/// Headers that only the ingress may set. Many frameworks read `_` as `-`.
fn is_forged(name: &str) -> bool {
    let matches = |name: &str| {
        name.starts_with("x-forwarded-")
            || ["forwarded", "x-real-ip", "expect", "proxy"].contains(&name)
            || USER_HEADERS.contains(&name)
    };
    matches(name) || (name.contains('_') && matches(&name.replace('_', "-")))
}

/// The protocols in `Upgrade`, except versions of HTTP, whose requests would bypass the ingress's checks.
fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let is_http = |protocol: &&str| {
        let name = protocol.split('/').next().unwrap_or_default();
        ["h2c", "h2", "http", "tls"].iter().any(|known| name.eq_ignore_ascii_case(known))
    };
    let lists = headers.get_all(header::UPGRADE).iter().filter_map(|value| value.to_str().ok());
    let protocols = lists.flat_map(|list| list.split(',')).map(str::trim);
    let protocols = Vec::from_iter(protocols.filter(|protocol| !protocol.is_empty() && !is_http(protocol)));
    HeaderValue::try_from(protocols.join(", ")).ok().filter(|value| !value.is_empty())
}

/// The request's authority, and the host name in it.
pub fn authority(request: &Parts) -> Option<(String, HeaderValue)> {
    let authority = request
        .uri
        .authority()
        .and_then(|authority| HeaderValue::try_from(authority.as_str()).ok())
        .or_else(|| request.headers.get(header::HOST).cloned())?;
    let name = authority.to_str().ok()?.split(':').next()?;
    Some((name.trim_end_matches('.').to_ascii_lowercase(), authority))
}

pub fn unknown_host() -> Response<Body> {
    plain(StatusCode::NOT_FOUND, "No app has this host name.")
}

/// Turns a client's request into the one for the app.
fn rewrite(request: &mut Parts, peer: Peer, authority: HeaderValue) {
    let (scheme, headers) = (listen::scheme(&request.headers), &mut request.headers);
    let protocols = upgrade(headers);
    strip(headers, |name| is_forged(name) || name == SECURE_TRANSPORT);
    if let Some(address) =
        peer.remote.and_then(|remote| HeaderValue::try_from(remote.ip().to_canonical().to_string()).ok())
    {
        headers.insert(HeaderName::from_static("x-forwarded-for"), address.clone());
        headers.insert(HeaderName::from_static("x-real-ip"), address);
    }
    headers.insert(HeaderName::from_static("x-forwarded-proto"), HeaderValue::from_static(scheme));
    headers.insert(HeaderName::from_static("x-forwarded-host"), authority.clone());
    headers.insert(header::HOST, authority);
    if let Some(protocols) = protocols.filter(|_| request.version == Version::HTTP_11) {
        headers.extend([
            (header::UPGRADE, protocols),
            (header::CONNECTION, HeaderValue::from_static("upgrade")),
        ]);
    }
    // HTTP/2 splits cookies, which HTTP/1.1 does not allow.
    if headers.get_all(header::COOKIE).iter().nth(1).is_some() {
        let cookies = headers
            .get_all(header::COOKIE)
            .iter()
            .map(HeaderValue::as_bytes)
            .collect::<Vec<_>>()
            .join(&b"; "[..]);
        HeaderValue::try_from(cookies).ok().map(|cookies| headers.insert(header::COOKIE, cookies));
    }
    request.uri = request.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
    request.version = Version::HTTP_11;
    request.extensions.clear();
}

/// Removes a prefix that the request's path has, and names it in `X-Forwarded-Prefix`.
fn strip_path(request: &mut Parts, prefix: &str) -> Option<()> {
    let rest = request.uri.path_and_query()?.as_str().strip_prefix(prefix)?;
    request.uri = format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse().ok()?;
    request.headers.insert("x-forwarded-prefix", prefix.parse().ok()?);
    Some(())
}

impl Service for Proxy {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let context = self.0.host.context();
        let (started, response) = (context.clock.instant(), self.forward(peer, request).await);
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: "Proxy",
            status: response.status().as_u16(),
            took: context.clock.instant() - started,
        });
        response
    }
}

impl Proxy {
    async fn forward(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let ((mut request, body), routes) = (request.into_parts(), self.0.routes.load_full());
        let found =
            authority(&request).and_then(|(name, authority)| Some((routes.hosts.get(&name)?, authority)));
        let Some((targets, authority)) = found else {
            return unknown_host();
        };
        rewrite(&mut request, peer, authority);
        if let Some(response) = self.open_link(targets, &request) {
            return response;
        }
        if let Some(response) = self.finish_sign_in(targets, peer, &mut request).await {
            return response;
        }
        let path = request.uri.path();
        let Some(target) = targets.iter().find(|target| target.location.matches(path)) else {
            return plain(StatusCode::NOT_FOUND, "No app has this path.");
        };
        if targets.iter().any(|target| !target.location.path.is_empty()) {
            if is_ambiguous(targets, target, path) {
                return plain(StatusCode::BAD_REQUEST, "The path is ambiguous.");
            }
            // Some frameworks let these headers replace the path.
            let names = ["x-original-url", "x-rewrite-url"];
            let is_override = |name: &&HeaderName| names.contains(&name.as_str().replace('_', "-").as_str());
            let overrides: Vec<_> = request.headers.keys().filter(is_override).cloned().collect();
            for name in overrides {
                request.headers.remove(name);
            }
        }
        if target.is_lan {
            request.headers.append(HOP_HEADER, HeaderValue::from_static("1"));
            if request.headers.get_all(HOP_HEADER).iter().count() > MAX_HOPS {
                return plain(StatusCode::LOOP_DETECTED, "The route leads back to the ingress.");
            }
        }
        let mut session = match self.check_hold(targets, target, peer, &mut request) {
            Ok(session) => session,
            Err(response) => return *response,
        };
        if let Some(application) = &target.sign_in {
            match Box::pin(self.sign_in(application, peer, &mut request)).await {
                Ok(end) => session = Some(earliest(session, end)),
                Err(response) => return *response,
            }
        }
        if target.location.strip && strip_path(&mut request, &target.location.path).is_none() {
            return plain(StatusCode::BAD_REQUEST, "The path is invalid.");
        }
        if target.backends.is_empty() {
            return plain(StatusCode::SERVICE_UNAVAILABLE, "The app has no instance that is ready.");
        }
        // A body can be sent only once.
        let (mut body, first) =
            ((!body.is_end_stream()).then(|| Body::new(body)), target.next.fetch_add(1, Ordering::Relaxed));
        for attempt in 0..if body.is_some() { 1 } else { MAX_ATTEMPTS } {
            let backend = &target.backends[(first % target.backends.len() + attempt) % target.backends.len()];
            let sent =
                backend.client.send(Request::from_parts(request.clone(), body.take().unwrap_or_default()));
            let outcome = tokio::select! {
                outcome = backend.gone.run_until_cancelled(sent) => outcome,
                () = ended(&mut session) => return plain(StatusCode::FORBIDDEN, "The session has ended."),
            };
            match outcome {
                Some(Ok(response)) => {
                    if target.is_lan {
                        *backend.failure.lock() = None;
                    }
                    let may_upgrade = request.headers.contains_key(header::UPGRADE);
                    return self.respond(response, backend, may_upgrade, session);
                }
                Some(Err(HttpError::Connect(error))) => *backend.failure.lock() = Some(error),
                _ if request.method.is_safe() => {}
                _ => break,
            }
        }
        plain(StatusCode::BAD_GATEWAY, "The app did not respond.")
    }

    fn respond(
        &self,
        mut response: Response<Incoming>,
        backend: &Backend,
        may_upgrade: bool,
        mut session: Option<SessionEnd>,
    ) -> Response<Body> {
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            strip(response.headers_mut(), |_| false);
            *response.version_mut() = Version::HTTP_11;
            return response.map(|body| match session {
                Some(end) => Body::new(SessionBody { body, end }),
                None => Body::new(body),
            });
        }
        if !may_upgrade {
            return plain(StatusCode::BAD_GATEWAY, "The app switched protocols without a request.");
        }
        let (upgraded, gone, mut shutdown) =
            (hyper::upgrade::on(&mut response), backend.gone.clone(), self.0.host.tasks().shutdown_signal());
        response.extensions_mut().insert(Upgrade::new(move |mut client, read| {
            let relay = async move {
                let mut app = TokioIo::new(upgraded.await.map_err(std::io::Error::other)?);
                app.write_all(&read).await?;
                tokio::io::copy_bidirectional(&mut client, &mut app).await
            };
            async move {
                tokio::select! {
                    _ = relay => {}
                    () = gone.cancelled() => {}
                    () = ended(&mut session) => {}
                    () = shutdown.wait() => {}
                }
            }
            .boxed()
        }));
        response.map(|_| Body::empty())
    }
}
