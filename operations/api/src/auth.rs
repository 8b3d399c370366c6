//! Who asks: the owner over the Unix socket, whoever signed, whoever holds a token, or whoever another part
//! of this process says it is.

use crate::{ACTOR_HEADER, ApiError, SERVICE};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, header};
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use stead_auth::sigv4::{self, AuthError, Signable, SigningKeys};
use stead_auth::{Caller, Identity};
use stead_codes as codes;
use stead_event::Via;
use stead_module::api::Endpoint;
use stead_net::listen::{Peer, is_secure};
use stead_objects::{ObjectError, ReadContext, tokens};

pub(crate) use stead_module::api::TokenExpiry as Until;

/// Put into a request's extensions by whoever shares this process and has identified the caller already: the
/// web console. Nothing that comes over a connection can have it.
#[derive(Clone)]
pub struct Vouched(pub Arc<Identity>);

/// Identifies the caller of a request.
pub(crate) fn caller(
    route: &Endpoint,
    peer: Peer,
    request: &Parts,
    context: &ReadContext,
    keys: &SigningKeys,
    id: &str,
) -> Result<(Caller, Option<Until>), ApiError> {
    let mut via = via(peer, &request.headers, id);
    let (identity, until) = if let Some(Vouched(identity)) = request.extensions.get() {
        let outer = request.extensions.get::<Via>();
        via.protocol = outer.map_or_else(|| "web".into(), |outer| outer.protocol.clone());
        (identity.clone(), None)
    } else if let Some((key, secret)) = bearer_key(request).filter(|_| route.accepts_bearer_keys()) {
        let caller = match context.authenticate(key, secret, via.clone(), is_secure(&request.headers)) {
            Err(ObjectError::Denied { .. }) => {
                let message = "the access key or its secret is wrong";
                return Err(ApiError::new(StatusCode::UNAUTHORIZED, codes::ACCESS_DENIED, message).next(
                    "send `Authorization: Bearer ACCESS_KEY:SECRET_KEY` with a key that is not revoked",
                ));
            }
            caller => caller?,
        };
        (caller.identity, None)
    } else if let Some(token) = token(request)? {
        let (identity, until) = tokens::verify(context, &token)?;
        (identity, Some(Until(until)))
    } else if peer.is_local() {
        (Identity::local(&actor(&request.headers)), None)
    } else {
        (signed(request, context, keys, &via)?, None)
    };
    Ok((Caller::for_request(&identity, via, stead_module::api::conditions(request)), until))
}

/// Whether a request to a public route identifies its caller. Other schemes, such as Basic, are meant for a proxy.
pub(crate) fn has_credentials(peer: Peer, request: &Parts) -> bool {
    let authorization = request.headers.get(header::AUTHORIZATION);
    let is_signed = authorization.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"));
    peer.is_local() || is_signed || bearer(request).is_some()
}

fn bearer(request: &Parts) -> Option<&str> {
    let value = request.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    value.strip_prefix("Bearer ").map(str::trim)
}

/// An access key and its secret. No token has a colon.
fn bearer_key(request: &Parts) -> Option<(&str, &str)> {
    bearer(request)?.split_once(':')
}

/// The token of a request: in its header, or for reading in its URL, where a header cannot be set.
fn token(request: &Parts) -> Result<Option<String>, ApiError> {
    if let Some(token) = bearer(request) {
        return Ok(Some(token.to_owned()));
    }
    let query = request.uri.query().unwrap_or_default();
    let Some(token) = query.split('&').find_map(|pair| pair.strip_prefix("token=")) else {
        return Ok(None);
    };
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Err(ApiError::invalid(
            "a token in the URL allows only reads; send it as `Authorization: Bearer`",
        ));
    }
    Ok(Some(percent_decode_str(token).decode_utf8_lossy().into_owned()))
}

/// Whether a request's URL holds a token, so that its answer must not be kept or its address told.
pub(crate) fn token_in_url(request: &Parts) -> bool {
    let query = request.uri.query().unwrap_or_default();
    query.split('&').any(|pair| pair.starts_with("token="))
}

fn signed(
    request: &Parts,
    context: &ReadContext,
    keys: &SigningKeys,
    via: &Via,
) -> Result<Arc<Identity>, ApiError> {
    let signable = Signable {
        method: &request.method,
        path: request.uri.path(),
        query: request.uri.query().unwrap_or_default(),
        headers: &request.headers,
    };
    let claim = sigv4::parse(&signable)?;
    if claim.service != SERVICE {
        return Err(AuthError::Malformed("the service in its scope must be `stead`").into());
    }
    context.check_throttle(&claim.access_key, via)?;
    let verified =
        context.credentials().find_in_any_tenant(&claim.access_key).map_err(ApiError::from).and_then(
            |identity| {
                sigv4::verify(&signable, &claim, identity.secret(), context.system_now(), keys)?;
                Ok(identity)
            },
        );
    let is_wrong = |error: &ApiError| {
        [codes::SIGNATURE, codes::UNKNOWN_KEY].iter().any(|code| error.body.code == code.to_string())
    };
    if verified.as_ref().err().is_none_or(is_wrong) {
        context.record_attempt(&claim.access_key, via, verified.is_ok());
    }
    verified
}

/// Over the socket the owner says who acts; it is a name for the log, not a right.
fn actor(headers: &HeaderMap) -> String {
    let told = headers.get(ACTOR_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let name = percent_decode_str(told).decode_utf8_lossy();
    let name: String = name.chars().filter(|c| !c.is_control()).take(64).collect();
    if name.is_empty() { "owner".to_owned() } else { name }
}

pub(crate) fn via(peer: Peer, headers: &HeaderMap, id: &str) -> Via {
    let agent: Option<String> = headers
        .get(http::header::USER_AGENT)
        .and_then(|value| value.to_str().ok())
        .map(|text| text.chars().take(200).collect());
    let command_line = agent.as_deref().is_some_and(|agent| agent.starts_with("stead/"));
    Via {
        protocol: if command_line { "cli".into() } else { "api".into() },
        remote: peer.remote.map(|address| address.to_string()),
        agent,
        request: Some(id.to_owned()),
    }
}
