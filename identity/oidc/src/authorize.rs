//! The authorization endpoint. It validates a request, and the console page completes it for the signed-in user.

use crate::grant::{Grant, LIFETIME_SECONDS};
use crate::protocol::{Parameters, to_browser, with_query};
use crate::{Provider, TAG};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::Result;
use stead_accounts::errors::{SIGN_IN_AGAIN, denied};
use stead_event::Timestamp;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, Json, JsonBody, Response, Service, StatusCode, post,
};
use stead_module::auth::Caller;

const REQUEST: &str = "oidc request";
const REQUEST_SECONDS: i64 = 1800;
const CODE: &str = "oidc code";
const CODE_SECONDS: i64 = 60;

/// A validated request.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Request {
    pub client: String,
    pub redirect_uri: String,
    pub scope: String,
    pub state: Option<String>,
    pub nonce: Option<String>,
    /// The S256 challenge of PKCE.
    pub challenge: Option<String>,
    /// The user must have signed in since then.
    pub signed_in_since: Option<Timestamp>,
    /// Whether a proxy started it. Its code is then no use at the token endpoint.
    pub is_forwarded: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Code {
    pub request: Request,
    pub grant: Grant,
}

#[derive(Deserialize, JsonSchema)]
struct OidcApproval {
    /// The `request` parameter of the console page.
    request: String,
}

#[derive(Serialize, JsonSchema)]
struct OidcRedirect {
    /// The application's redirect URI, with a code.
    url: String,
}

pub fn routes() -> [Endpoint; 1] {
    let route = post("/api/v1/oidc/authorizations", TAG, "Signs the caller in to an application", approve);
    [route.takes::<OidcApproval>().json::<OidcRedirect>().access(Access::Authenticated).for_tenants()]
}

impl Provider {
    /// The console page that completes a request.
    pub(crate) fn approval_page(&self, request: &Request) -> Result<String> {
        Ok(format!(
            "{}?request={}",
            self.issuer()?,
            self.accounts.seal_token(REQUEST, request, REQUEST_SECONDS)
        ))
    }

    pub(crate) fn open_code(&self, code: Option<&str>) -> Option<Code> {
        self.accounts.open_token(CODE, code?)
    }

    /// An error about the client or its URI must not be sent to that URI.
    fn authorize(&self, parameters: &Parameters) -> Result<String> {
        let (get, now) = (|name| parameters.get(name), self.accounts.context().now());
        let (client, redirect_uri) =
            (self.client(get("client_id").unwrap_or_default())?, get("redirect_uri").unwrap_or_default());
        if !client.config.redirect_uris.iter().any(|registered| registered == redirect_uri) {
            let message =
                format!("the redirect URI {redirect_uri:?} is not registered for application {}", client.id);
            return Err(ApiError::invalid(message).next("an administrator can add it with `stead oidc set`"));
        }
        let has = |name, word| get(name).is_some_and(|words| words.split(' ').any(|own| own == word));
        let max_age = get("max_age").map(str::parse::<u32>).transpose();
        let mistakes = [
            (
                get("response_type") != Some("code"),
                "unsupported_response_type",
                "only response_type=code is supported",
            ),
            (
                get("request").is_some() || get("request_uri").is_some(),
                "request_not_supported",
                "request objects are not supported",
            ),
            (
                get("response_mode").is_some_and(|mode| mode != "query"),
                "invalid_request",
                "only response_mode=query is supported",
            ),
            (!has("scope", "openid"), "invalid_scope", "the scope must include openid"),
            (
                client.config.public && get("code_challenge").is_none(),
                "invalid_request",
                "a public client must use PKCE",
            ),
            (
                get("code_challenge").is_some() && get("code_challenge_method") != Some("S256"),
                "invalid_request",
                "code_challenge_method must be S256",
            ),
            (max_age.is_err(), "invalid_request", "max_age must be a number of seconds"),
            (
                ["state", "nonce", "scope", "code_challenge"]
                    .iter()
                    .any(|name| get(name).is_some_and(|value| value.len() > 1024)),
                "invalid_request",
                "a parameter exceeds 1,024 bytes",
            ),
            (
                has("prompt", "none"),
                "interaction_required",
                "silent sign-in is not supported; use the refresh token",
            ),
        ];
        if let Some((_, error, description)) = mistakes.into_iter().find(|(is_made, ..)| *is_made) {
            return with_query(
                redirect_uri,
                &[
                    ("error", Some(error)),
                    ("error_description", Some(description)),
                    ("state", get("state")),
                    ("iss", Some(&self.issuer()?)),
                ],
            );
        }
        let max_age = if has("prompt", "login") { Some(0) } else { max_age.unwrap_or_default() };
        let [state, nonce, challenge] =
            ["state", "nonce", "code_challenge"].map(|name| get(name).map(str::to_owned));
        let scopes = ["openid", "profile", "email", "groups", "offline_access"]
            .into_iter()
            .filter(|scope| has("scope", scope));
        let signed_in_since = max_age.map(|seconds| now.plus_secs(-i64::from(seconds)));
        let (redirect_uri, scope) = (redirect_uri.to_owned(), Vec::from_iter(scopes).join(" "));
        self.approval_page(&Request {
            client: client.id,
            redirect_uri,
            scope,
            state,
            nonce,
            challenge,
            signed_in_since,
            is_forwarded: false,
        })
    }
}

pub async fn start(Service(provider): Service<Provider>, request: http::Request<Body>) -> Response {
    to_browser(Parameters::of(request).await.and_then(|(parameters, _)| provider.authorize(&parameters)))
}

async fn approve(
    Service(provider): Service<Provider>,
    caller: Caller,
    JsonBody(approval): JsonBody<OidcApproval>,
) -> Result<Json<OidcRedirect>> {
    let accounts = &provider.accounts;
    let (account, session) = accounts.signed_in(&accounts.rows()?, &caller)?;
    let request = accounts.open_token::<Request>(REQUEST, &approval.request);
    let request = request
        .ok_or_else(|| ApiError::invalid("the request has expired").next("open the application again"))?;
    let client = provider.client(&request.client)?;
    if !client.admits(&account) {
        return Err(denied(&caller, "use application", &client.id)
            .next("ask an administrator to add you to one of its groups"));
    }
    if request.signed_in_since.is_some_and(|since| session.created < since) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            SIGN_IN_AGAIN,
            "the application asks for a new sign-in",
        ));
    }
    let grant = Grant {
        id: accounts.random_token(),
        tenant: account.tenant,
        user: account.id,
        session: session.id,
        client: client.id,
        client_nonce: client.nonce,
        scope: request.scope.clone(),
        generation: 0,
        revoked: false,
        expires: accounts.context().now().plus_secs(if request.is_forwarded {
            86_400
        } else {
            LIFETIME_SECONDS
        }),
    };
    // The application gets its state back separately.
    let code = accounts.seal_token(
        CODE,
        &Code { request: Request { state: None, ..request.clone() }, grant },
        CODE_SECONDS,
    );
    let url = with_query(
        &request.redirect_uri,
        &[("code", Some(&code)), ("state", request.state.as_deref()), ("iss", Some(&provider.issuer()?))],
    )?;
    Ok(Json(OidcRedirect { url }))
}
