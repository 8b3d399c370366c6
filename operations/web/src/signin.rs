//! The requests that start and end a session, and the session's cookie.

use crate::challenge::KeyProof;
use crate::one_time::Kind;
use crate::service::{answer, foreign, problem, refuse};
use crate::sessions::{Refusal, Session, SignedIn};
use crate::{Answer, Web, boxed, guard};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue, ORIGIN, SET_COOKIE};
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use stead_auth::identity::via;
use stead_codes as codes;
use stead_module::MemberError;
use stead_module::api::IntoResponse;
use stead_net::listen::{Body, Peer, is_secure};

/// The largest body of a sign-in, in bytes.
const SIGN_IN_BYTES: usize = 4096;
/// A restore drill has the keys of the original cluster, and may run on the same machine, so its cookie has another name.
const DRILL_SUFFIX: &str = "-drill";

/// `POST /session`
#[derive(Deserialize)]
#[serde(untagged)]
enum SignInRequest {
    Link { token: String },
    Key(KeyProof),
}

/// The access key that a sign-in has proved, or the response that refuses it.
type Proof = Result<String, Box<Response<Answer>>>;

impl Web {
    /// The user of a request.
    pub(crate) async fn user_of(&self, parts: &Parts) -> Result<SignedIn, Refusal> {
        let session = self.session_of(parts).ok_or(Refusal::SignedOut)?;
        self.0.sessions.authenticate(session).await
    }

    /// The session in a request's cookie. It may have been signed out.
    fn session_of(&self, parts: &Parts) -> Option<Session> {
        // The sessions of a drill continue after its promotion.
        let names = [self.0.cookie.clone(), format!("{}{DRILL_SUFFIX}", self.0.cookie)];
        names.iter().find_map(|name| self.0.sessions.unseal(guard::cookie(&parts.headers, name)?))
    }

    pub(crate) async fn sign_in(&self, peer: Peer, parts: &Parts, body: Body) -> Response<Answer> {
        // Another origin cannot send JSON without a CORS preflight, which the console refuses.
        let content_type = parts.headers.get(CONTENT_TYPE);
        let is_json = content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
        let bytes = match Limited::new(body, SIGN_IN_BYTES).collect().await {
            Ok(whole) if is_json => whole.to_bytes(),
            _ => Bytes::new(),
        };

        let proof = match serde_json::from_slice(&bytes) {
            Ok(SignInRequest::Link { token }) => self.redeem_link(&token).await,
            Ok(SignInRequest::Key(proof)) => self.verify_key(peer, proof).await,
            Err(_) => Err(invalid_link().into()),
        };
        let access_key = match proof {
            Ok(access_key) => access_key,
            Err(refusal) => return *refusal,
        };

        // The new cookie replaces the previous one, so its session could not be signed out later.
        if let Some(previous) = self.session_of(parts)
            && !matches!(self.0.sessions.verify(&previous), Err(Refusal::SignedOut))
            && let Err(error) = self.0.sessions.end(&previous).await
        {
            tracing::warn!(%error, "cannot end the previous console session");
        }

        let Some(session) = self.0.sessions.open(&access_key, is_https(parts)) else {
            return too_many_requests("this access key has signed out too often");
        };
        let mut response = answer(StatusCode::OK, "application/json", "{}");
        self.set_cookie(&mut response, &self.0.sessions.seal(&session), session.secure);
        response
    }

    async fn redeem_link(&self, token: &str) -> Proof {
        let redeemed = self.0.tokens.redeem(Kind::Link, token).await;
        let access_key =
            redeemed.map_err(|error| issuer_unavailable(&error, "run `stead console` for a new link"))?;

        // The link's key may just have been created on another node.
        self.0.sessions.sync().await;
        access_key.ok_or_else(|| invalid_link().into())
    }

    async fn verify_key(&self, peer: Peer, proof: KeyProof) -> Proof {
        let context = &self.0.context;
        let via = via("web", peer);
        let redeemed = self.0.tokens.redeem(Kind::Challenge, &proof.challenge).await;
        let is_fresh = redeemed.map_err(|error| issuer_unavailable(&error, "try again"))?.is_some();

        // A sign-in with a password may just have created the key on another node.
        self.0.sessions.sync().await;

        // No await separates the check from the count, so parallel guesses cannot all pass the throttle.
        context
            .check_throttle(&proof.access_key, &via)
            .map_err(|blocked| too_many_requests(&blocked.to_string()))?;
        let identity = context.credentials().find_in_any_tenant(&proof.access_key);
        let is_valid = is_fresh && identity.is_ok_and(|identity| proof.is_signed_with(identity.secret()));
        context.record_attempt(&proof.access_key, &via, is_valid);

        match is_valid {
            true => Ok(proof.access_key),
            false => Err(invalid_key(peer).into()),
        }
    }

    pub(crate) async fn sign_out(&self, parts: &Parts) -> Response<Answer> {
        // A node that cannot verify a session yet can still end it.
        let is_open = |session: &Session| !matches!(self.0.sessions.verify(session), Err(Refusal::SignedOut));
        let Some(session) = self.session_of(parts).filter(is_open) else {
            return refuse(Refusal::SignedOut);
        };
        if !guard::has_token(&parts.headers, &session.csrf) {
            return foreign();
        }

        let mut response = match self.0.sessions.end(&session).await {
            Ok(()) => answer(StatusCode::OK, "application/json", "{}"),
            Err(error) => error.into_response().map(boxed),
        };
        self.set_cookie(&mut response, "", session.secure);
        response
    }

    /// Gives the browser a cookie with the time of this request, so that every node knows that the session is in use.
    pub(crate) fn renew_cookie(&self, response: &mut Response<Answer>, session: &Session, is_https: bool) {
        if let Some(mut renewed) = self.0.sessions.renewed(session) {
            renewed.secure |= is_https;
            self.set_cookie(response, &self.0.sessions.seal(&renewed), renewed.secure);
        }
    }

    /// An empty value deletes the cookie. It is `Secure` only over TLS, because some browsers drop it on plain loopback.
    fn set_cookie(&self, response: &mut Response<Answer>, value: &str, secure: bool) {
        let suffix = if self.0.assets.modules.is_drill() { DRILL_SUFFIX } else { "" };
        let secure = if secure { "; Secure" } else { "" };
        let age = if value.is_empty() { "; Max-Age=0" } else { "" };

        let text =
            format!("{}{suffix}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{age}", self.0.cookie);
        response.headers_mut().extend(HeaderValue::from_str(&text).map(|value| (SET_COOKIE, value)));
    }
}

/// Whether the browser uses HTTPS. An untrusted proxy may have terminated TLS.
pub(crate) fn is_https(parts: &Parts) -> bool {
    let origin = parts.headers.get(ORIGIN);
    is_secure(&parts.headers) || origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https:"))
}

fn invalid_link() -> Response<Answer> {
    tracing::info!("rejected a used, expired or invalid sign-in link");
    problem(
        StatusCode::FORBIDDEN,
        codes::EXPIRED,
        "this link has already been used or has expired",
        "run `stead console` for a new one",
    )
}

/// The response does not reveal whether the key exists. The log omits the key, which may be a misplaced secret.
fn invalid_key(peer: Peer) -> Response<Answer> {
    tracing::info!(remote = ?peer.remote, "rejected a console sign-in with an invalid key");
    problem(
        StatusCode::FORBIDDEN,
        codes::SIGNATURE,
        "the access key or secret key is incorrect, or the key was revoked",
        "check both and try again",
    )
}

fn issuer_unavailable(error: &MemberError, next: &str) -> Response<Answer> {
    tracing::info!(%error, "cannot redeem a sign-in token at the node that issued it");
    let detail = "the node that started this sign-in is not responding";
    problem(StatusCode::SERVICE_UNAVAILABLE, codes::UNAVAILABLE, detail, next)
}

fn too_many_requests(detail: &str) -> Response<Answer> {
    problem(StatusCode::TOO_MANY_REQUESTS, codes::ACCESS_DENIED, detail, "wait, and try again")
}
