//! Asks the `oidc` module whether a request may pass.

use crate::proxy::{Proxy, plain};
use http::request::Parts;
use http::{Request, Response, StatusCode, header};
use stead_module::api::{Body, InProcessApi};
use stead_module::auth::Identity;
use stead_module::net::Peer;

/// The headers that identify the user to the app. No client may supply them.
pub const USER_HEADERS: [&str; 4] = ["remote-user", "remote-groups", "remote-name", "remote-email"];

impl Proxy {
    /// Adds the user's headers, or returns the response that sends the browser to the sign-in page.
    pub async fn sign_in(
        &self,
        application: &str,
        peer: Peer,
        request: &mut Parts,
    ) -> Result<(), Box<Response<Body>>> {
        let unavailable = || {
            Box::new(plain(
                StatusCode::SERVICE_UNAVAILABLE,
                "Sign-in is unavailable on this node.",
            ))
        };
        let api = self
            .0
            .host
            .registry()
            .service::<Box<dyn InProcessApi>>()
            .ok_or_else(unavailable)?;
        let mut check = Request::get(format!("/oidc/forward-auth/{application}"))
            .header("x-forwarded-uri", request.uri.to_string());
        for cookie in request.headers.get_all(header::COOKIE) {
            check = check.header(header::COOKIE, cookie);
        }
        let response = api
            .call(
                Identity::anonymous(),
                peer,
                check.body(Body::empty()).map_err(|_| unavailable())?,
            )
            .await;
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
        Ok(())
    }
}
