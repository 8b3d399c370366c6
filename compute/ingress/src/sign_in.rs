//! Asks the `oidc` module whether a request may pass, and ends the request when its session does.

use crate::proxy::{Proxy, plain};
use crate::routes::Target;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use stead_module::api::{Body, InProcessApi};
use stead_module::auth::Identity;
use stead_module::net::Peer;

/// The headers that identify the user to the app. No client may supply them.
pub const USER_HEADERS: [&str; 4] = ["remote-user", "remote-groups", "remote-name", "remote-email"];
/// The interval between checks of an open request's session.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Completes when the user may no longer use the app.
pub type SessionEnd = BoxFuture<'static, ()>;

/// Waits for the end of a session. A request to an app without a sign-in has none.
pub async fn ended(session: &mut Option<SessionEnd>) {
    match session {
        Some(end) => end.await,
        None => std::future::pending().await,
    }
}

/// Ends with the first of two sessions.
pub fn earliest(one: Option<SessionEnd>, other: SessionEnd) -> SessionEnd {
    match one {
        Some(one) => futures::future::select(one, other).map(drop).fuse().boxed(),
        None => other,
    }
}

/// A forward-auth request that can be repeated.
struct Check {
    proxy: Proxy,
    application: String,
    peer: Peer,
    uri: Uri,
    cookies: Vec<HeaderValue>,
}

impl Check {
    async fn run(&self) -> Response<Body> {
        let mut request = Request::get(format!("/oidc/forward-auth/{}", self.application))
            .header("x-forwarded-uri", self.uri.to_string());
        for cookie in &self.cookies {
            request = request.header(header::COOKIE, cookie);
        }
        let api = self.proxy.0.host.registry().service::<Box<dyn InProcessApi>>();
        match (api, request.body(Body::empty())) {
            (Some(api), Ok(request)) => api.call(Identity::anonymous(), self.peer, request).await,
            _ => plain(StatusCode::SERVICE_UNAVAILABLE, "Sign-in is unavailable on this node."),
        }
    }

    async fn until_refused(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let status = self.run().await.status();
            // A leader election must not disconnect every user.
            if status != StatusCode::OK && !status.is_server_error() {
                return;
            }
        }
    }
}

impl Proxy {
    /// Answers the callback, which all routes of a host share. Only one application accepts its code.
    pub async fn finish_sign_in(
        &self,
        all: &[Target],
        peer: Peer,
        request: &mut Parts,
    ) -> Option<Response<Body>> {
        if request.uri.path() != "/.stead/callback" || request.uri.query().is_none() {
            return None;
        }
        let mut refusal = None;
        for target in all {
            let Some(name) = &target.sign_in else { continue };
            let response = Box::pin(self.sign_in(name, peer, request)).await.err()?;
            if response.status().is_redirection() {
                return Some(*response);
            }
            refusal = Some(*response);
        }
        refusal
    }

    /// Adds the user's headers, or returns the response that sends the browser to the sign-in page.
    pub async fn sign_in(
        &self,
        application: &str,
        peer: Peer,
        request: &mut Parts,
    ) -> Result<SessionEnd, Box<Response<Body>>> {
        let check = Check {
            proxy: self.clone(),
            application: application.to_owned(),
            peer,
            uri: request.uri.clone(),
            cookies: request.headers.get_all(header::COOKIE).iter().cloned().collect(),
        };
        let response = check.run().await;
        if response.status() != StatusCode::OK {
            return Err(Box::new(response));
        }
        for name in USER_HEADERS {
            request.headers.extend(
                response
                    .headers()
                    .get(name)
                    .map(|value| (header::HeaderName::from_static(name), value.clone())),
            );
        }
        Ok(check.until_refused().fuse().boxed())
    }
}

/// A response body that fails when its session ends.
pub struct SessionBody {
    pub body: Incoming,
    pub end: SessionEnd,
}

impl http_body::Body for SessionBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.end.poll_unpin(cx).is_ready() {
            return Poll::Ready(Some(Err(io::Error::other("the session has ended"))));
        }
        Pin::new(&mut self.body).poll_frame(cx).map_err(io::Error::other)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
