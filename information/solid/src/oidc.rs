//! Verifies [Solid-OIDC](https://solidproject.org/TR/oidc) access tokens and their DPoP proofs (RFC 9449).

use crate::resource::{Store, locate};
use crate::{Solid, rdf};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use http::request::Parts;
use jsonwebtoken::{Algorithm, DecodingKey};
use oxrdf::{NamedNodeRef, TermRef};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::time::Duration;
use stead_module::net::Peer;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use url::Url;

const OIDC_ISSUER: NamedNodeRef<'_> =
    NamedNodeRef::new_unchecked("http://www.w3.org/ns/solid/terms#oidcIssuer");
/// The accepted difference between a proof's time and the node's.
const SKEW_SECS: i64 = 120;
const CACHE_SECS: i64 = 60;
const MAX_CACHED: usize = 64;
const MAX_PROOFS: usize = 200_000;
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// A fetched document's media type and content.
type Document = (String, Bytes);

pub struct Verifier {
    documents: Mutex<HashMap<String, (i64, Document)>>,
    /// The hashes of the ids of recent proofs, with their expiry.
    proofs: Mutex<HashMap<[u8; 32], i64>>,
    fetches: Semaphore,
}

impl Default for Verifier {
    fn default() -> Self {
        Self { documents: Mutex::default(), proofs: Mutex::default(), fetches: Semaphore::new(16) }
    }
}

struct Jwt<'a> {
    header: Value,
    claims: Value,
    message: &'a str,
    signature: &'a str,
}

impl<'a> Jwt<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let decode = |part: &str| serde_json::from_slice(&BASE64.decode(part).ok()?).ok();
        let (message, signature) = text.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        Some(Self { header: decode(header)?, claims: decode(claims)?, message, signature })
    }

    fn is_signed_by(&self, jwk: &Value) -> bool {
        let text = |name: &str| jwk[name].as_str().unwrap_or_default();
        let key = match (self.header["alg"].as_str().and_then(|name| name.parse().ok()), text("kty")) {
            (Some(algorithm @ (Algorithm::ES256 | Algorithm::ES384)), "EC") => {
                DecodingKey::from_ec_components(text("x"), text("y")).map(|key| (key, algorithm))
            }
            (Some(algorithm @ (Algorithm::RS256 | Algorithm::PS256)), "RSA") => {
                DecodingKey::from_rsa_components(text("n"), text("e")).map(|key| (key, algorithm))
            }
            _ => return false,
        };
        key.and_then(|(key, algorithm)| {
            jsonwebtoken::crypto::verify(self.signature, self.message.as_bytes(), &key, algorithm)
        })
        .unwrap_or(false)
    }
}

fn hash(text: &str) -> String {
    BASE64.encode(Sha256::digest(text))
}

/// RFC 7638.
fn thumbprint(jwk: &Value) -> String {
    let members: &[&str] = if jwk["kty"] == "EC" { &["crv", "kty", "x", "y"] } else { &["e", "kty", "n"] };
    hash(&format!(
        "{{{}}}",
        Vec::from_iter(members.iter().map(|name| format!("\"{name}\":{}", jwk[name]))).join(",")
    ))
}

fn require(holds: bool, problem: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(problem.to_owned()) }
}

impl Solid {
    /// The request's WebID, or `None` if it has no credentials.
    pub(crate) async fn authenticate(
        &self,
        peer: Peer,
        request: &Parts,
        origin: &str,
    ) -> Result<Option<String>, String> {
        let header = |name| request.headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let Some(authorization) = header("authorization") else {
            return Ok(None);
        };
        let text = authorization
            .split_once(' ')
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("dpop"))
            .map(|(_, text)| text)
            .ok_or("only DPoP-bound tokens are accepted")?;
        let (token, proof) = Jwt::parse(text)
            .zip(header("dpop").and_then(Jwt::parse))
            .ok_or("the token or its DPoP proof is missing or malformed")?;
        let (claims, now) = (&token.claims, self.host.context().system_now().as_secs());
        let target = proof.claims["htu"].as_str().and_then(|url| Url::parse(url).ok());
        let is_target = target.is_some_and(|url| {
            url.origin().ascii_serialization() == origin
                && locate(url.path()).ok() == locate(request.uri.path()).ok()
        });
        require(
            proof.header["typ"] == "dpop+jwt" && proof.is_signed_by(&proof.header["jwk"]),
            "the proof's signature is invalid",
        )?;
        require(
            is_target && proof.claims["htm"] == request.method.as_str(),
            &format!("the proof is for another request; this server's address is {origin}"),
        )?;
        require(
            proof.claims["iat"].as_i64().is_some_and(|issued| issued.abs_diff(now) <= SKEW_SECS as u64),
            "the proof is too old or too new; check the clocks",
        )?;
        require(
            claims["cnf"]["jkt"] == thumbprint(&proof.header["jwk"])
                && proof.claims.get("ath").is_none_or(|own| *own == hash(text)),
            "the proof is for another token",
        )?;
        require(
            claims["exp"].as_i64().is_some_and(|expiry| now < expiry)
                && claims["nbf"].as_i64().is_none_or(|start| start <= now + SKEW_SECS),
            "the token has expired, or is not valid yet",
        )?;
        require(
            claims["aud"] == "solid"
                || claims["aud"].as_array().is_some_and(|all| all.contains(&json!("solid"))),
            "the token's audience is not solid",
        )?;
        let (issuer, web_id) =
            claims["iss"].as_str().zip(claims["webid"].as_str()).ok_or("the token lacks iss or webid")?;
        self.check_issuer(issuer, &token).await?;
        self.check_profile(peer, web_id, issuer, origin).await?;

        let (id, mut proofs) =
            (proof.claims["jti"].as_str().ok_or("the proof lacks jti")?, self.verifier.proofs.lock());
        if proofs.len() == proofs.capacity() || proofs.len() == MAX_PROOFS {
            proofs.retain(|_, expiry| *expiry >= now);
        }
        require(proofs.len() < MAX_PROOFS, "too many requests; try again")?;
        require(
            proofs.insert(Sha256::digest(id).into(), now + 2 * SKEW_SECS).is_none(),
            "the proof was already used",
        )?;
        Ok(Some(web_id.to_owned()))
    }

    async fn check_issuer(&self, issuer: &str, token: &Jwt<'_>) -> Result<(), String> {
        let json = async |url: &str| {
            serde_json::from_slice::<Value>(&self.fetch(url, "application/json").await?.1)
                .map_err(|_| "the issuer did not return JSON".to_owned())
        };
        let configuration =
            json(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))).await?;
        require(configuration["issuer"] == issuer, "the issuer's configuration names another issuer")?;
        let keys = json(configuration["jwks_uri"].as_str().unwrap_or_default()).await?;
        require(
            keys["keys"].as_array().into_iter().flatten().take(16).any(|key| token.is_signed_by(key)),
            "the token's signature is invalid",
        )
    }

    async fn check_profile(
        &self,
        peer: Peer,
        web_id: &str,
        issuer: &str,
        origin: &str,
    ) -> Result<(), String> {
        let (subject, url) = (
            NamedNodeRef::new(web_id).map_err(|_| "the WebID is not a URL")?,
            web_id.split('#').next().unwrap_or_default(),
        );
        let graph = match url.strip_prefix(origin).filter(|path| path.starts_with('/')) {
            Some(path) => self.local_profile(peer, path).await.ok(),
            None => {
                let (media_type, bytes) = self.fetch(url, rdf::TURTLE).await?;
                rdf::parse(&bytes, &media_type, url).ok()
            }
        };
        let is_issuer = |own: TermRef<'_>| matches!(own, TermRef::NamedNode(own) if own.as_str().trim_end_matches('/') == issuer.trim_end_matches('/'));
        require(
            graph.is_some_and(|graph| {
                graph.objects_for_subject_predicate(subject, OIDC_ISSUER).any(is_issuer)
            }),
            "the WebID's profile does not name the token's issuer",
        )
    }

    async fn local_profile(
        &self,
        peer: Peer,
        path: &str,
    ) -> Result<oxrdf::Graph, stead_module::api::ApiError> {
        let (bucket, key) = locate(path)?;
        let store = Store::open(self, peer, bucket)?;
        match store.head(&key)? {
            Some(record) => store.graph(&key, &record).await,
            None => Ok(Default::default()),
        }
    }

    async fn fetch(&self, url: &str, accept: &str) -> Result<Document, String> {
        let now = self.host.context().system_now().as_secs();
        let is_fresh = |at: &i64| (0..CACHE_SECS).contains(&(now - at));
        if let Some((_, document)) = self.verifier.documents.lock().get(url).filter(|(at, _)| is_fresh(at)) {
            return Ok(document.clone());
        }
        let download = timeout(FETCH_TIMEOUT, self.download(url, accept))
            .await
            .unwrap_or_else(|_| Err("timed out".into()));
        let document = download.map_err(|error| {
            format!("cannot fetch {url:.200}: {error}")
                .replace("set allow_private =", "set solid.allow_private_issuers =")
        })?;
        let mut documents = self.verifier.documents.lock();
        documents.retain(|_, (at, _)| is_fresh(at));
        if documents.len() < MAX_CACHED {
            documents.insert(url.to_owned(), (now, document.clone()));
        }
        Ok(document)
    }

    /// Anyone can choose the URL, so by default it must be public and use TLS.
    async fn download(
        &self,
        url: &str,
        accept: &str,
    ) -> Result<Document, Box<dyn std::error::Error + Send + Sync>> {
        let (_permit, allow_private) = (
            self.verifier.fetches.acquire().await?,
            self.settings().map_err(|failure| failure.message)?.allow_private_issuers,
        );
        let mut url = Url::parse(url)?;
        for _ in 0..4 {
            require(
                allow_private || url.scheme() == "https",
                "HTTPS is required; see solid.allow_private_issuers",
            )?;
            let mut endpoint = TcpEndpoint::from_url(url.as_str())?;
            endpoint.allow_private = allow_private;
            let client: HttpClient = HttpClient::new(Endpoint::Tcp(endpoint), self.host.tasks().clone());
            let request = http::Request::get(&url[url::Position::BeforePath..url::Position::AfterQuery])
                .header("accept", accept)
                .body(Default::default())?;
            let response = client.send(request).await?;
            let header = |name| {
                response
                    .headers()
                    .get(name)
                    .and_then(|value| value.to_str().ok())
                    .unwrap_or_default()
                    .to_owned()
            };
            match response.status() {
                status if status.is_redirection() => url = url.join(&header("location"))?,
                status if status.is_success() => {
                    return Ok((header("content-type"), read_body(response, MAX_DOCUMENT_BYTES).await?));
                }
                status => return Err(status.to_string().into()),
            }
        }
        Err("too many redirects".into())
    }
}
