//! The OpenID Connect client: discovery, the code flow with PKCE, and the device flow.
//!
//! The state of a sign-in is a sealed token that its client keeps, so any node can finish it.

use crate::provider::Provider;
use crate::token::{Token, texts};
use crate::{Sso, is_loopback};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, DATE};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_accounts::errors::{PENDING, refused};
use stead_accounts::{DeviceRequest, Person, Result};
use stead_module::api::{ApiError, StatusCode};
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use url::{Position, Url, form_urlencoded};

const FLOW: &str = "sso flow";
const DEVICE: &str = "sso device";
const FLOW_SECONDS: i64 = 900;
const MAX_CLOCK_DIFFERENCE_SECONDS: u64 = 300;
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const METADATA_LIFETIME: Duration = Duration::from_secs(900);
/// A token with an unknown key reloads the metadata at most this often.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The metadata of each issuer.
pub type Cache = parking_lot::Mutex<HashMap<String, Arc<Metadata>>>;

pub struct Metadata {
    document: Value,
    pub keys: Vec<Value>,
    loaded: Instant,
}

#[derive(Serialize, Deserialize)]
struct Flow {
    provider: String,
    redirect_uri: String,
    state: String,
    nonce: String,
    verifier: String,
}

impl Metadata {
    pub fn endpoint(&self, name: &str) -> Result<&str, String> {
        self.document[name].as_str().ok_or_else(|| format!("its discovery document has no {name}"))
    }
}

fn scope(provider: &Provider) -> String {
    provider.config.scopes.iter().fold("openid profile email".to_owned(), |all, scope| all + " " + scope)
}

/// The groups claim, or null.
pub fn groups<'a>(provider: &Provider, claims: &'a Value) -> &'a Value {
    let name = provider.config.groups_claim.as_deref().unwrap_or("groups");
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

pub fn person(provider: &Provider, claims: &Value) -> Person {
    let (text, groups) =
        (|name: &str| claims[name].as_str().unwrap_or_default().to_owned(), texts(groups(provider, claims)));
    Person {
        provider: provider.name.clone(),
        tenant: provider.tenant.clone(),
        issuer: text("iss"),
        subject: text("sub"),
        name: ["preferred_username", "email", "sub"]
            .into_iter()
            .map(text)
            .find(|name| !name.is_empty())
            .unwrap_or_default(),
        display_name: text("name"),
        email: if claims["email_verified"] == true { text("email") } else { String::new() },
        roles: provider.roles(|group| groups.contains(&group)),
        groups: groups.into_iter().map(Into::into).collect(),
    }
}

/// The OAuth error in a response, if any.
fn oauth_error(response: &Value) -> Option<String> {
    let text = format!(
        "{} {}",
        response["error"].as_str()?,
        response["error_description"].as_str().unwrap_or_default()
    );
    Some(text.trim_end().chars().take(300).collect())
}

impl Sso {
    /// Sends a GET, or a POST of `form`. A response with an OAuth error is not a failure.
    async fn fetch(
        &self,
        provider: &Provider,
        url: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Value, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{url}: {error}");
        let (parsed, mut endpoint) = (
            Url::parse(url).map_err(|error| failed(&error))?,
            TcpEndpoint::from_url(url).map_err(|error| failed(&error))?,
        );
        let is_local = is_loopback(&parsed) && provider.config.url.starts_with("http:");
        if !(endpoint.tls || is_local || provider.config.allow_plaintext) {
            return Err(failed(
                &"HTTPS is required; if a proxy is in front of the provider, it must send X-Forwarded-Proto",
            ));
        }
        endpoint.ca = self.ca_file(provider)?;
        let mut request = http::Request::builder()
            .uri(&parsed[Position::BeforePath..Position::AfterQuery])
            .header(ACCEPT, "application/json");
        // A cache may keep the date of a GET.
        let form_sent = form.is_some();
        if form_sent {
            request = request.method("POST").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(form.unwrap_or_default().into()).map_err(|error| failed(&error))?;
        let client: HttpClient =
            HttpClient::new(Endpoint::Tcp(endpoint), self.accounts.host().tasks().clone());
        let response = client.send(request).await.map_err(|error| failed(&error))?;
        let date =
            response.headers().get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        if let Some(theirs) = date.and_then(|date| date.duration_since(std::time::UNIX_EPOCH).ok())
            && let difference = self.accounts.context().now().as_secs().abs_diff(theirs.as_secs() as i64)
            && difference > MAX_CLOCK_DIFFERENCE_SECONDS
            && form_sent
        {
            return Err(format!("its clock differs from the cluster's by {difference} s"));
        }
        let (status, body) = (
            response.status(),
            read_body(response, MAX_RESPONSE_BYTES).await.map_err(|error| failed(&error))?,
        );
        let json = serde_json::from_slice(&body).ok().filter(|json: &Value| {
            json.is_object()
                && (status.is_success() || (status.is_client_error() && oauth_error(json).is_some()))
        });
        json.ok_or_else(|| failed(&format_args!("unexpected response with status {status}")))
    }

    /// The provider's discovery document and keys, loaded within `max_age`.
    pub(crate) async fn metadata(&self, provider: &Provider, max_age: Duration) -> Result<Arc<Metadata>> {
        let (issuer, now) = (&provider.config.url, self.accounts.context().clock.instant());
        if provider.config.is_ldap() {
            return Err(ApiError::invalid(format!("{} is an LDAP provider", provider.name))
                .next("sign in with your user name and password"));
        }
        if let Some(cached) = self.metadata.lock().get(issuer).filter(|cached| now < cached.loaded + max_age)
        {
            return Ok(cached.clone());
        }
        self.call(provider, async {
            let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
            let mut metadata = Metadata {
                document: self.fetch(provider, &url, None, None).await?,
                keys: Vec::new(),
                loaded: now,
            };
            if metadata.endpoint("issuer")? != issuer {
                return Err(format!(
                    "its issuer is {}, not \"{issuer}\"; they must match exactly",
                    metadata.document["issuer"]
                ));
            }
            let keys = self.fetch(provider, metadata.endpoint("jwks_uri")?, None, None).await?;
            metadata.keys = keys["keys"]
                .as_array()
                .filter(|keys| !keys.is_empty())
                .ok_or("it publishes no signing key")?
                .clone();
            let metadata = Arc::new(metadata);
            self.metadata.lock().insert(issuer.clone(), metadata.clone());
            Ok(metadata)
        })
        .await
    }

    /// The claims of a token that the provider issued for one of `audiences`.
    pub(crate) async fn verify(
        &self,
        provider: &Provider,
        token: Token<'_>,
        audiences: &[&str],
    ) -> Result<Value> {
        let mut metadata = self.metadata(provider, METADATA_LIFETIME).await?;
        if !token.is_signed_by(&metadata.keys) {
            metadata = self.metadata(provider, RELOAD_INTERVAL).await?;
        }
        token
            .verify(&metadata.keys, &provider.config.url, audiences, self.accounts.context().now().as_secs())
            .map_err(refused)
    }

    /// Posts to an endpoint as the registered client.
    pub(crate) async fn post(
        &self,
        provider: &Provider,
        endpoint: &str,
        fields: &[(&str, &str)],
    ) -> Result<Value> {
        let (metadata, client) = (self.metadata(provider, METADATA_LIFETIME).await?, &provider.config.client);
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", client)
            .extend_pairs(fields)
            .finish();
        let encode = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
        let basic = self.secret(provider)?.map(|secret| {
            format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", encode(client), encode(&secret))))
        });
        self.call(provider, async {
            let response = self.fetch(provider, metadata.endpoint(endpoint)?, basic, Some(form)).await?;
            if response["error"] == "invalid_client" {
                Err("it refuses the client id or secret".into())
            } else {
                Ok(response)
            }
        })
        .await
    }

    /// The person in a response of the token endpoint.
    async fn authenticated(
        &self,
        provider: &Provider,
        tokens: &Value,
        nonce: Option<&str>,
    ) -> Result<Person> {
        if let Some(error) = oauth_error(tokens) {
            return Err(refused(format!("provider {} refused the sign-in: {error}", provider.name)));
        }
        let (token, client) = (
            Token::parse(tokens["id_token"].as_str().unwrap_or_default()).map_err(refused)?,
            provider.config.client.as_str(),
        );
        let mut claims = self.verify(provider, token, &[client]).await?;
        if nonce.is_some_and(|nonce| claims["nonce"] != nonce)
            || claims["azp"].as_str().is_some_and(|party| party != client)
        {
            return Err(refused("the token belongs to another sign-in"));
        }
        let metadata = self.metadata(provider, METADATA_LIFETIME).await?;
        if groups(provider, &claims).is_null()
            && let Ok(url) = metadata.endpoint("userinfo_endpoint")
        {
            let bearer = format!("Bearer {}", tokens["access_token"].as_str().unwrap_or_default());
            let info = self.call(provider, self.fetch(provider, url, Some(bearer), None)).await?;
            if info["sub"] != claims["sub"] {
                return Err(refused("the provider's user information does not match the token"));
            }
            info.as_object()
                .into_iter()
                .flatten()
                .filter(|(name, _)| *name != "iss")
                .for_each(|(name, value)| claims[name] = value.clone());
        }
        Ok(person(provider, &claims))
    }

    /// Returns the URL to send the browser to, and the token that [`Self::finish`] needs.
    pub(crate) async fn start(&self, provider: &Provider, redirect_uri: String) -> Result<(String, String)> {
        let metadata = self.metadata(provider, METADATA_LIFETIME).await?;
        let [state, nonce, verifier] = std::array::from_fn(|_| self.accounts.random_token());
        let url = metadata.endpoint("authorization_endpoint").and_then(|url| {
            Url::parse(url)
                .ok()
                .filter(|url| url.scheme().starts_with("http"))
                .ok_or_else(|| "its authorization endpoint is invalid".into())
        });
        let mut url = self.call(provider, async { url }).await?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &provider.config.client),
            ("redirect_uri", &redirect_uri),
            ("scope", &scope(provider)),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier))),
            ("code_challenge_method", "S256"),
        ]);
        let flow = Flow { provider: provider.name.clone(), redirect_uri, state, nonce, verifier };
        Ok((url.into(), self.accounts.seal_token(FLOW, &flow, FLOW_SECONDS)))
    }

    /// `query` is the query with which the provider sent the browser back.
    pub(crate) async fn finish(&self, provider: &Provider, flow: &str, query: &str) -> Result<Person> {
        let reply =
            Value::from_iter(form_urlencoded::parse(query.trim_start_matches('?').as_bytes()).into_owned());
        let flow = self
            .accounts
            .open_token::<Flow>(FLOW, flow)
            .filter(|flow| flow.provider == provider.name && reply["state"] == flow.state);
        let flow = flow.ok_or_else(|| {
            refused("the sign-in has expired, or was started in another tab").next("start again")
        })?;
        if reply["iss"].as_str().is_some_and(|issuer| issuer != provider.config.url) {
            return Err(refused("the reply is from another issuer"));
        }
        let Some(code) = reply["code"].as_str() else {
            return self
                .authenticated(
                    provider,
                    &serde_json::json!({ "error": oauth_error(&reply).unwrap_or_default() }),
                    None,
                )
                .await;
        };
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &flow.redirect_uri),
            ("code_verifier", &flow.verifier),
        ];
        self.authenticated(
            provider,
            &self.post(provider, "token_endpoint", &fields).await?,
            Some(&flow.nonce),
        )
        .await
    }

    pub(crate) async fn begin_device(&self, provider: &Provider) -> Result<DeviceRequest> {
        let unsupported = |cause: String| {
            ApiError::invalid(format!("provider {} has no device flow: {cause}", provider.name))
                .next("run `stead login` without --provider, and approve in the console")
        };
        self.metadata(provider, METADATA_LIFETIME)
            .await?
            .endpoint("device_authorization_endpoint")
            .map_err(unsupported)?;
        let response =
            self.post(provider, "device_authorization_endpoint", &[("scope", &scope(provider))]).await?;
        let text = |name: &str| response[name].as_str().map(str::to_owned);
        let request = || {
            let seconds = response["expires_in"].as_i64()?.min(FLOW_SECONDS);
            Some(DeviceRequest {
                device_code: self.accounts.seal_token(
                    DEVICE,
                    &(&provider.name, text("device_code")?),
                    seconds,
                ),
                user_code: text("user_code")?,
                url: text("verification_uri_complete").or_else(|| text("verification_uri"))?,
                interval_secs: response["interval"].as_u64().unwrap_or(5).clamp(1, 60),
            })
        };
        request().ok_or_else(|| unsupported(oauth_error(&response).unwrap_or_default()))
    }

    pub(crate) async fn redeem_device(&self, provider: &Provider, device_code: &str) -> Result<Person> {
        let opened = self
            .accounts
            .open_token::<(String, String)>(DEVICE, device_code)
            .filter(|(name, _)| *name == provider.name);
        let (_, code) =
            opened.ok_or_else(|| refused("the code has expired").next("run `stead login` again"))?;
        let tokens = self
            .post(
                provider,
                "token_endpoint",
                &[("grant_type", "urn:ietf:params:oauth:grant-type:device_code"), ("device_code", &code)],
            )
            .await?;
        match tokens["error"].as_str() {
            Some("authorization_pending" | "slow_down") => {
                Err(ApiError::new(StatusCode::CONFLICT, PENDING, "the code has not been approved"))
            }
            _ => self.authenticated(provider, &tokens, None).await,
        }
    }
}
