//! The token, revocation and user information endpoints.

use crate::Provider;
use crate::authorize::Code;
use crate::clients::Client;
use crate::grant::{Active, Grant, LIFETIME_SECONDS};
use crate::protocol::{Parameters, to_program};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use stead_accounts::errors::{SIGN_IN, has_code, refused};
use stead_accounts::{Result, actor};
use stead_event::Via;
use stead_module::api::{ApiError, Body, Extension, HeaderMap, Response, Service, StatusCode};
use stead_module::auth::throttle::Attempt;
use stead_module::net::listen::is_secure;

const ACCESS: &str = "oidc access token";
const REFRESH: &str = "oidc refresh token";
const ACCESS_SECONDS: i64 = 3600;

/// An error of RFC 6749. `refusal` is its code if a credential was refused.
fn oauth_error(refusal: &str, error: ApiError) -> Response {
    let (status, code) = match error.status {
        _ if has_code(&error, SIGN_IN) && refusal == "invalid_grant" => (StatusCode::BAD_REQUEST, refusal),
        _ if has_code(&error, stead_module::codes::PLAINTEXT) => (StatusCode::BAD_REQUEST, "invalid_request"),
        StatusCode::UNAUTHORIZED => (error.status, refusal),
        StatusCode::BAD_REQUEST => (error.status, "invalid_request"),
        StatusCode::NOT_IMPLEMENTED => (StatusCode::BAD_REQUEST, "unsupported_grant_type"),
        status => (status, "temporarily_unavailable"),
    };
    let mut response = to_program(status, json!({ "error": code, "error_description": error.body.detail }));
    if code == "invalid_token" {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static(r#"Bearer error="invalid_token""#));
    }
    response
}

fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (own, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    own.eq_ignore_ascii_case(scheme).then_some(value.trim())
}

impl Provider {
    async fn authenticate(&self, request: http::Request<Body>, via: &Via) -> Result<(Client, Parameters)> {
        let (parameters, headers) = Parameters::of(request).await?;
        let basic = authorization(&headers, "basic")
            .and_then(|text| String::from_utf8(BASE64_STANDARD.decode(text).ok()?).ok());
        let (id, secret) = match basic.as_deref().and_then(|text| text.split_once(':')) {
            Some((id, secret)) => {
                [id, secret].map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned()).into()
            }
            None => <(String, String)>::from(
                ["client_id", "client_secret"]
                    .map(|name| parameters.get(name).unwrap_or_default().to_owned()),
            ),
        };
        if !secret.is_empty() {
            self.accounts.context().plaintext().check(via, is_secure(&headers))?;
        }

        let client = self.store.rows()?.get::<Client>(&id)?;
        let name = client.as_ref().map(|client| (client.tenant.clone(), client.id.clone()));
        let attempt = Attempt {
            via,
            subject: &format!("client {}", name.as_ref().map_or("", |(_, id)| id)),
            is_password: false,
        };
        let verify = async {
            client
                .filter(|client| client.has_secret(&secret))
                .ok_or_else(|| refused("the client id or secret is wrong"))
        };
        Ok((self.accounts.throttled(&attempt, name, verify).await?, parameters))
    }

    async fn exchange(&self, client: &Client, parameters: &Parameters, via: &Via) -> Result<Value> {
        let get = |name| parameters.get(name);
        // Nothing is used up if the response cannot be signed.
        let key = self.signing_key().await?;
        let (active, nonce) = match get("grant_type") {
            Some("authorization_code") => {
                let code = self
                    .open_code(get("code"))
                    .filter(|code| code.request.client == client.id && !code.request.is_forwarded);
                let Code { request, grant } =
                    code.ok_or_else(|| refused("the code is invalid or has expired"))?;
                if get("redirect_uri") != Some(&request.redirect_uri) {
                    return Err(refused("the redirect URI differs from that of the authorization request"));
                }
                if get("code_verifier")
                    .map(|verifier| BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(verifier)))
                    != request.challenge
                {
                    return Err(refused("the code verifier does not match the challenge"));
                }
                (self.redeem(grant, via).await?, request.nonce)
            }
            Some("refresh_token") => {
                let (active, generation) = self.open(REFRESH, get("refresh_token"))?;
                if active.grant.client != client.id {
                    return Err(refused("the refresh token belongs to another client"));
                }
                (self.rotate(active, generation, via).await?, None)
            }
            _ => {
                return Err(ApiError::invalid("use authorization_code or refresh_token")
                    .status(StatusCode::NOT_IMPLEMENTED));
            }
        };
        let (grant, now, mut claims) =
            (&active.grant, self.accounts.context().now().as_secs(), self.claims(&active)?);
        let own = json!({
            "iss": self.issuer()?, "aud": client.id, "iat": now, "exp": now + ACCESS_SECONDS,
            "auth_time": active.session.created.as_secs(), "sid": grant.id, "nonce": nonce,
        });
        own.as_object()
            .into_iter()
            .flatten()
            .filter(|(_, value)| !value.is_null())
            .for_each(|(name, value)| claims[name] = value.clone());
        let seal =
            |purpose, seconds| self.accounts.seal_token(purpose, &(&grant.id, grant.generation), seconds);
        Ok(json!({
            "token_type": "Bearer",
            "access_token": seal(ACCESS, ACCESS_SECONDS),
            "expires_in": ACCESS_SECONDS,
            "refresh_token": seal(REFRESH, LIFETIME_SECONDS),
            "id_token": key.sign("JWT", &claims)?,
            "scope": grant.scope,
        }))
    }

    /// The grant of a token, and the token's generation.
    fn open(&self, purpose: &str, token: Option<&str>) -> Result<(Active, u64)> {
        let opened = self.accounts.open_token::<(String, u64)>(purpose, token.unwrap_or_default());
        let (grant, generation) = opened.ok_or_else(|| refused("the token is invalid or has expired"))?;
        Ok((self.active(&grant)?, generation))
    }

    async fn revoke(&self, client: &Client, token: Option<&str>, via: &Via) -> Result<Value> {
        let opened = [REFRESH, ACCESS]
            .into_iter()
            .find_map(|purpose| self.accounts.open_token::<(String, u64)>(purpose, token?));
        let (id, _) = opened.unwrap_or_default();
        self.store
            .change(&actor(&client.id, via), |change| match change.rows.get::<Grant>(&id)? {
                Some(grant) if grant.client == client.id && !grant.revoked => {
                    change.put("", "", &grant.into_revoked(self.accounts.context().now()))
                }
                _ => Ok(()),
            })
            .await?;
        Ok(json!({}))
    }
}

fn respond(refusal: &str, result: Result<Value>) -> Response {
    result.map_or_else(|error| oauth_error(refusal, error), |value| to_program(StatusCode::OK, value))
}

pub async fn exchange(
    Service(provider): Service<Provider>,
    Extension(via): Extension<Via>,
    request: http::Request<Body>,
) -> Response {
    match provider.authenticate(request, &via).await {
        Ok((client, parameters)) => {
            respond("invalid_grant", provider.exchange(&client, &parameters, &via).await)
        }
        Err(error) => oauth_error("invalid_client", error),
    }
}

pub async fn revoke(
    Service(provider): Service<Provider>,
    Extension(via): Extension<Via>,
    request: http::Request<Body>,
) -> Response {
    let revoke = async {
        let (client, parameters) = provider.authenticate(request, &via).await?;
        provider.revoke(&client, parameters.get("token"), &via).await
    };
    respond("invalid_client", revoke.await)
}

pub async fn userinfo(Service(provider): Service<Provider>, headers: HeaderMap) -> Response {
    respond(
        "invalid_token",
        provider
            .open(ACCESS, authorization(&headers, "bearer"))
            .and_then(|(active, _)| provider.claims(&active)),
    )
}
