//! Forward authentication: a reverse proxy asks whether a request may pass.
//!
//! The application comes from the route and its address from its registration, so no header can select another one.

use crate::Provider;
use crate::authorize::{Code, Request};
use crate::clients::Client;
use crate::grant::Active;
use crate::protocol::{Parameters, to_browser};
use http::header::{COOKIE, HeaderName, HeaderValue, LOCATION, SET_COOKIE};
use serde_json::Value;
use sha2::{Digest, Sha256};
use stead_accounts::Result;
use stead_accounts::errors::{SIGN_IN, has_code, refused};
use stead_event::Via;
use stead_module::api::{ApiError, Extension, HeaderMap, IntoResponse, Path, Response, Service, StatusCode};

const SESSION: &str = "forward session";
const SESSION_SECONDS: i64 = 86_400;
/// A path of the application. Its requests end here.
const CALLBACK: &str = "/.stead/callback";

/// The cookies of one application. Browsers ignore ports, so the names include the client.
struct Cookies<'a> {
    headers: &'a HeaderMap,
    prefix: String,
    secure: bool,
}

impl Cookies<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let mut pairs = self
            .headers
            .get_all(COOKIE)
            .iter()
            .filter_map(|value| str::from_utf8(value.as_bytes()).ok())
            .flat_map(|text| text.split(';'));
        pairs.find_map(|pair| pair.trim().strip_prefix(&self.prefix)?.strip_prefix(name)?.strip_prefix('='))
    }

    fn set(&self, name: &str, value: &str, seconds: i64) -> String {
        format!(
            "{}{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{}",
            self.prefix,
            if self.secure { "; Secure" } else { "" }
        )
    }
}

/// `STATUS` is that of a redirect: nginx passes on only a 401.
pub async fn check<const STATUS: u16>(
    Service(provider): Service<Provider>,
    Extension(via): Extension<Via>,
    Path(client): Path<String>,
    headers: HeaderMap,
) -> Response {
    let redirect = |location, cookie| {
        (
            StatusCode::from_u16(STATUS).unwrap_or(StatusCode::FOUND),
            [(LOCATION, location), (SET_COOKIE, cookie)],
        )
            .into_response()
    };
    let result = async { provider.forward(&provider.client(&client)?, &headers, &via, redirect).await }.await;
    result.unwrap_or_else(|error| {
        to_browser(Err(if has_code(&error, SIGN_IN) { error.status(StatusCode::FORBIDDEN) } else { error }))
    })
}

impl Provider {
    async fn forward(
        &self,
        client: &Client,
        headers: &HeaderMap,
        via: &Via,
        redirect: impl Fn(String, String) -> Response,
    ) -> Result<Response> {
        let origin = client.config.origin.as_ref().ok_or_else(|| {
            ApiError::invalid("the application has no origin")
                .next("add one with `stead oidc set NAME --origin URL`")
        })?;
        let target = headers
            .get("x-forwarded-uri")
            .and_then(|value| value.to_str().ok())
            .filter(|target| target.starts_with('/'));
        let target = target.ok_or_else(|| {
            ApiError::invalid("the proxy did not send X-Forwarded-Uri").next("see docs/reference/sso.md")
        })?;
        let secure = origin.starts_with("https:");
        let cookies = Cookies {
            headers,
            prefix: format!("{}stead-{}-", if secure { "__Host-" } else { "" }, client.id.replace('@', "%")),
            secure,
        };
        // Binds a code to the browser that asked for it.
        let challenge = |state: &str| hex::encode(Sha256::digest(state));

        if let Some(query) = target.strip_prefix(CALLBACK).and_then(|rest| rest.strip_prefix('?')) {
            let parameters = Parameters::parse(query.as_bytes())?;
            let is_ours = |code: &Code| {
                code.request.is_forwarded
                    && code.request.client == client.id
                    && code.request.challenge == cookies.get("state").map(challenge)
            };
            let code = self
                .open_code(parameters.get("code"))
                .filter(is_ours)
                .ok_or_else(|| refused("the sign-in has expired").next(format!("open {origin} again")))?;
            let session = self.accounts.seal_token(
                SESSION,
                &self.redeem(code.grant, via).await?.grant.id,
                SESSION_SECONDS,
            );
            return Ok(redirect(
                format!("{origin}{}", code.request.nonce.unwrap_or_default()),
                cookies.set("session", &session, SESSION_SECONDS),
            ));
        }
        let grant =
            cookies.get("session").and_then(|token| self.accounts.open_token::<String>(SESSION, token));
        match grant.map(|grant| self.active(&grant)) {
            Some(Ok(active)) if active.grant.client == client.id => return self.identify(&active),
            Some(Err(error)) if !has_code(&error, SIGN_IN) => return Err(error),
            _ => {}
        }
        let state = cookies
            .get("state")
            .filter(|state| state.len() <= 64)
            .map_or_else(|| self.accounts.random_token(), str::to_owned);
        let request = Request {
            client: client.id.clone(),
            redirect_uri: format!("{origin}{CALLBACK}"),
            scope: "profile email".into(),
            // Carries the page to return to.
            nonce: Some(target.to_owned()).filter(|target| target.len() <= 1024),
            challenge: Some(challenge(&state)),
            is_forwarded: true,
            ..Request::default()
        };
        Ok(redirect(self.approval_page(&request)?, cookies.set("state", &state, 1800)))
    }

    /// Every header is present, so that a proxy replaces the client's own.
    fn identify(&self, active: &Active) -> Result<Response> {
        let claims = self.claims(active)?;
        let text = |value: &Value| {
            value
                .as_array()
                .map_or(std::slice::from_ref(value), Vec::as_slice)
                .iter()
                .filter_map(Value::as_str)
                .collect::<Vec<_>>()
                .join(",")
        };
        let headers = [
            ("remote-user", "preferred_username"),
            ("remote-groups", "groups"),
            ("remote-name", "name"),
            ("remote-email", "email"),
        ];
        let value = |claim| {
            HeaderValue::from_bytes(text(&claims[claim]).as_bytes()).unwrap_or(HeaderValue::from_static(""))
        };
        Ok(HeaderMap::from_iter(headers.map(|(name, claim)| (HeaderName::from_static(name), value(claim))))
            .into_response())
    }
}
