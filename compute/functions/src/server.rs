//! The listener, which calls a function at `/NAME/PATH`.

use crate::NAME;
use crate::api::refusal;
use crate::outgoing::boxed;
use crate::runtime::Functions;
use http::{HeaderValue, Request, Response, StatusCode, header};
use std::sync::Arc;
use stead_metrics::CompletedRequest;
use stead_module::api::{ApiError, Body, IntoResponse};
use stead_module::auth::access::Operation;
use stead_module::codes;
use stead_module::net::{Peer, Service, listen};

pub const INVOKE: &str = "functions:Invoke";
/// Tells a function why it runs: `request`, `schedule` or `event`.
pub const TRIGGER: &str = "x-stead-trigger";
const USER: &str = "x-stead-user";

#[derive(Clone)]
pub struct Server(pub Arc<Functions>);

impl Service for Server {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let context = self.0.host.context();
        let (started, mut response) =
            (context.clock.instant(), Box::pin(self.handle(peer, request)).await.into_response());
        if response.status() == StatusCode::UNAUTHORIZED
            && response.headers().get(header::WWW_AUTHENTICATE).is_some_and(|scheme| scheme == "Bearer")
        {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Stead\""));
        }
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: "Invoke",
            status: response.status().as_u16(),
            took: context.clock.instant() - started,
        });
        response
    }
}

impl Server {
    async fn handle(&self, peer: Peer, request: Request<listen::Body>) -> Result<Response<Body>, ApiError> {
        let (host, (mut request, body)) = (&self.0.host, request.into_parts());
        let target = request
            .uri
            .path_and_query()
            .map_or("", |target| target.as_str())
            .trim_start_matches('/')
            .to_owned();
        let (name, rest) = target.split_at(target.find(['/', '?']).unwrap_or(target.len()));
        let mut user = None;
        if !self.0.find(name).is_ok_and(|function| function.settings.public) {
            let denied = || {
                ApiError::new(
                    StatusCode::UNAUTHORIZED,
                    codes::ACCESS_DENIED,
                    "send an access key and its secret as Basic credentials",
                )
            };
            let caller = host.authenticate(peer, &request, &[]).await?.ok_or_else(denied)?;
            host.context().authorize_granted(&caller, Operation::write(INVOKE, name))?;
            // The function must not learn the caller's secret.
            request.headers.remove(header::AUTHORIZATION);
            user = HeaderValue::try_from(&caller.identity.principal.0).ok();
            request.extensions.insert(caller.identity);
        }
        let function = self.0.find(name).map_err(refusal)?;
        let authority =
            request.uri.authority().and_then(|authority| HeaderValue::try_from(authority.as_str()).ok());
        request
            .headers
            .entry(header::HOST)
            .or_insert(authority.unwrap_or(HeaderValue::from_static("localhost")));
        request.uri = format!("/{}", rest.trim_start_matches('/'))
            .parse()
            .map_err(|_| ApiError::invalid("invalid path"))?;
        request.headers.remove(USER);
        request.headers.extend(user.map(|user| (header::HeaderName::from_static(USER), user)));
        request.headers.insert(TRIGGER, HeaderValue::from_static("request"));
        let response =
            self.0.call(name, function, Request::from_parts(request, boxed(Body::new(body)))).await;
        Ok(response.map_err(refusal)?.map(Body::new))
    }
}
