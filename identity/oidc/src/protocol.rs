//! The public routes below `/oidc/`, their parameters, and discovery.

use crate::{Provider, authorize, forward, logout, token};
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, LOCATION};
use serde_json::{Value, json};
use std::collections::HashMap;
use stead_accounts::Result;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, IntoResponse, Json, Response, Service, StatusCode, body, get, post,
};
use url::{Url, form_urlencoded};

const MAX_PARAMETER_BYTES: usize = 8 << 10;

pub fn routes() -> [Endpoint; 12] {
    const TAG: &str = "oidc";
    [
        get("/oidc/.well-known/openid-configuration", TAG, "The discovery document", discovery).any_json(),
        get("/oidc/jwks", TAG, "The public signing key", keys).any_json(),
        get("/oidc/authorize", TAG, "Starts the code flow", authorize::start).status(303),
        post("/oidc/authorize", TAG, "Starts the code flow", authorize::start).status(303),
        post("/oidc/token", TAG, "Exchanges a code or a refresh token", token::exchange).any_json(),
        post("/oidc/revoke", TAG, "Revokes the grant of a token", token::revoke).any_json(),
        get("/oidc/userinfo", TAG, "The claims for an access token", token::userinfo).any_json(),
        post("/oidc/userinfo", TAG, "The claims for an access token", token::userinfo).any_json(),
        get("/oidc/logout", TAG, "Ends the user's session", logout::end_session).status(303),
        post("/oidc/logout", TAG, "Ends the user's session", logout::end_session).status(303),
        get(
            "/oidc/forward-auth/{client}",
            TAG,
            "Authenticates a request for Caddy or Traefik",
            forward::check::<302>,
        )
        .status(200),
        get("/oidc/auth-request/{client}", TAG, "Authenticates a request for nginx", forward::check::<401>)
            .status(200),
    ]
    .map(|route| route.access(Access::Public))
}

/// The parameters in a query, or in the form of a POST.
pub struct Parameters(HashMap<String, String>);

impl Parameters {
    pub async fn of(request: http::Request<Body>) -> Result<(Self, http::HeaderMap)> {
        let (head, content) = request.into_parts();
        let parameters = match head.method {
            http::Method::POST => Self::parse(&body::whole(&head.headers, content).await?),
            _ => Self::parse(head.uri.query().unwrap_or_default().as_bytes()),
        };
        Ok((parameters?, head.headers))
    }

    pub fn parse(encoded: &[u8]) -> Result<Self> {
        if encoded.len() > MAX_PARAMETER_BYTES {
            return Err(ApiError::invalid("the parameters exceed 8 KiB"));
        }
        let mut all = HashMap::new();
        for (name, value) in form_urlencoded::parse(encoded).filter(|(_, value)| !value.is_empty()) {
            if all.insert(name.into_owned(), value.into_owned()).is_some() {
                return Err(ApiError::invalid("a parameter is repeated"));
            }
        }
        Ok(Self(all))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

/// Adds the parameters that have a value to a registered URI.
pub fn with_query(uri: &str, parameters: &[(&str, Option<&str>)]) -> Result<String> {
    let present = parameters.iter().filter_map(|(name, value)| Some((name, (*value)?)));
    let url = Url::parse_with_params(uri, present).map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok(url.as_str().trim_end_matches('?').into())
}

/// A redirect, or an error as text: a person reads it in the browser.
pub fn to_browser(location: Result<String>) -> Response {
    match location {
        Ok(location) => (StatusCode::SEE_OTHER, [(LOCATION, location)]).into_response(),
        Err(error) => {
            (error.status, format!("{}\nNext step: {}\n", error.body.detail, error.body.next)).into_response()
        }
    }
}

/// No route uses the console's cookie, so any page may read the response.
pub fn to_program(status: StatusCode, value: Value) -> Response {
    (status, [(ACCESS_CONTROL_ALLOW_ORIGIN, "*"), (CACHE_CONTROL, "no-store")], Json(value)).into_response()
}

async fn discovery(Service(provider): Service<Provider>) -> Result<Response> {
    let issuer = provider.issuer()?;
    let mut document = json!({
        "issuer": issuer,
        "scopes_supported": ["openid", "profile", "email", "groups", "offline_access"],
        "claims_supported": [
            "sub", "preferred_username", "nickname", "name", "given_name", "family_name", "email",
            "email_verified", "groups", "roles", "role", "sid", "auth_time",
        ],
        "response_types_supported": ["code"],
        "response_modes_supported": ["query"],
        "grant_types_supported": ["authorization_code", "refresh_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["RS256"],
        "code_challenge_methods_supported": ["S256"],
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post", "none"],
        "authorization_response_iss_parameter_supported": true,
        "request_uri_parameter_supported": false,
        "backchannel_logout_supported": true,
        "backchannel_logout_session_supported": true,
    });
    let endpoints = [
        ("authorization_endpoint", "authorize"),
        ("token_endpoint", "token"),
        ("userinfo_endpoint", "userinfo"),
        ("revocation_endpoint", "revoke"),
        ("end_session_endpoint", "logout"),
        ("jwks_uri", "jwks"),
    ];
    endpoints.into_iter().for_each(|(name, path)| document[name] = json!(format!("{issuer}/{path}")));
    Ok(to_program(StatusCode::OK, document))
}

async fn keys(Service(provider): Service<Provider>) -> Result<Response> {
    Ok(to_program(StatusCode::OK, json!({ "keys": [provider.signing_key().await?.jwk()] })))
}
