//! The listener: authenticates a request, dispatches it, and adds the headers that every response has.

use crate::access::Granted;
use crate::resource::{ACL, Store, is_container, locate};
use crate::{NAME, Solid, patch, refuse};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use std::sync::Arc;
use stead_metrics::CompletedRequest;
use stead_module::api::{ApiError, Body, IntoResponse};
use stead_module::net::{Peer, Service, listen};

const EXPOSED: &str = "accept-patch, accept-post, accept-put, allow, content-range, etag, last-modified, link, location, wac-allow, www-authenticate";

#[derive(Clone)]
pub struct Server(pub Arc<Solid>);

/// An authenticated request for one resource.
pub struct Call {
    pub store: Store,
    pub key: String,
    pub agent: Option<String>,
    pub granted: Granted,
    pub request: Parts,
}

impl Call {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
    }
}

pub fn add(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.append(name, value);
    }
}

impl Service for Server {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let (context, mut headers) = (self.0.host.context(), HeaderMap::new());
        let started = context.clock.instant();
        // Credentials are never ambient, so every origin may send requests.
        for (name, source) in [
            ("access-control-allow-origin", "origin"),
            ("access-control-allow-headers", "access-control-request-headers"),
            ("access-control-allow-methods", "access-control-request-method"),
        ] {
            request.headers().get(source).map(|value| headers.insert(name, value.clone()));
        }
        let mut response = Box::pin(self.handle(peer, request, &mut headers)).await.into_response();
        if response.status() == StatusCode::UNAUTHORIZED {
            add(&mut headers, "www-authenticate", r#"DPoP realm="Stead", algs="ES256 ES384 RS256 PS256""#);
        }
        for (name, value) in [
            ("access-control-allow-credentials", "true"),
            ("access-control-expose-headers", EXPOSED),
            ("vary", "accept, authorization, origin"),
            ("cache-control", "no-cache"),
            ("content-security-policy", "sandbox"),
            ("x-content-type-options", "nosniff"),
        ] {
            add(&mut headers, name, value);
        }
        response.headers_mut().extend(headers);
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: "Solid",
            status: response.status().as_u16(),
            took: context.clock.instant() - started,
        });
        response
    }
}

impl Server {
    async fn handle(
        &self,
        peer: Peer,
        request: Request<listen::Body>,
        headers: &mut HeaderMap,
    ) -> Result<Response<Body>, ApiError> {
        let (request, body) = request.into_parts();
        if request.method == Method::OPTIONS && request.headers.contains_key("access-control-request-method")
        {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        let (bucket, key) = locate(request.uri.path())?;
        self.0.host.context().caught_up().await?;
        let store = Store::open(&self.0, peer, bucket)?;
        let methods = describe(&store, &key, headers);
        let agent = self
            .0
            .authenticate(peer, &request, &store.origin)
            .await
            .map_err(|problem| refuse(StatusCode::UNAUTHORIZED, problem))?;
        let granted = store.granted(&key, agent.as_deref()).await?;
        add(headers, "wac-allow", &granted.header());
        let (method, call, body) =
            (request.method.clone(), Call { store, key, agent, granted, request }, Body::new(body));
        let who = call.store.caller.identity.clone();
        let response = async {
            match method.as_str() {
                other if !methods.split(", ").any(|own| own == other) => {
                    Err(refuse(StatusCode::METHOD_NOT_ALLOWED, format!("this resource allows {methods}")))
                }
                "GET" | "HEAD" => call.get().await,
                "PUT" => call.put(body).await,
                "POST" => call.post(body).await,
                "PATCH" => call.patch(body).await,
                "DELETE" => call.delete().await,
                _ => Ok(StatusCode::NO_CONTENT.into_response()),
            }
        };
        self.0.host.context().until_revoked(&who, Box::pin(response)).await?
    }
}

/// Adds the resource's links and capabilities, and returns its methods.
fn describe(store: &Store, key: &str, headers: &mut HeaderMap) -> &'static str {
    const LDP: &str = "http://www.w3.org/ns/ldp#";
    let (methods, types): (_, &[&str]) = match key {
        "" => ("GET, HEAD, OPTIONS, POST", &["Resource", "Container", "BasicContainer"]),
        _ if is_container(key) => {
            ("GET, HEAD, OPTIONS, POST, PUT, DELETE", &["Resource", "Container", "BasicContainer"])
        }
        _ => ("GET, HEAD, OPTIONS, PUT, PATCH, DELETE", &["Resource"]),
    };
    let mut links = Vec::from_iter(types.iter().map(|name| format!(r#"<{LDP}{name}>; rel="type""#)));
    links.extend((!key.ends_with(ACL)).then(|| format!(r#"<{}{ACL}>; rel="acl""#, store.url(key))));
    links.extend(key.is_empty().then(|| format!(r#"<http://www.w3.org/ns/pim/space#Storage>; rel="type", <{}>; rel="http://www.w3.org/ns/solid/terms#owner""#, store.owner)));
    add(headers, "link", &links.join(", "));
    add(headers, "allow", methods);
    match is_container(key) {
        true => {
            add(headers, "accept-post", "application/ld+json, application/activity+json, text/turtle, */*")
        }
        false => [("accept-put", "*/*"), ("accept-patch", &format!("{}, {}", patch::N3, patch::SPARQL))]
            .into_iter()
            .for_each(|(name, value)| add(headers, name, value)),
    }
    methods
}
