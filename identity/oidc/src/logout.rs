//! Logout at an application's request, and the notices that tell applications about ended sessions.

use crate::Provider;
use crate::clients::Client;
use crate::grant::Grant;
use crate::protocol::{Parameters, to_browser, with_query};
use futures::future::join_all;
use http::header::CONTENT_TYPE;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::errors::{SIGN_IN, has_code};
use stead_accounts::{Result, actor};
use stead_event::{Tenant, Via};
use stead_module::api::{ApiError, Body, Extension, Response, Service};
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use tokio::time::{sleep, timeout};

const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);
const BATCH: usize = 100;

pub async fn end_session(
    Service(provider): Service<Provider>,
    Extension(via): Extension<Via>,
    request: http::Request<Body>,
) -> Response {
    to_browser(async { provider.end_session(&Parameters::of(request).await?.0, &via).await }.await)
}

impl Provider {
    async fn end_session(&self, parameters: &Parameters, via: &Via) -> Result<String> {
        let key = self.signing_key().await?;
        // Any page could link here, so without proof the user must confirm.
        let Some(claims) = parameters.get("id_token_hint").and_then(|hint| key.verify(hint)) else {
            return Ok(format!("{}?logout", self.issuer()?));
        };
        let client = self.client(claims["aud"].as_str().unwrap_or_default())?;
        let location = match parameters.get("post_logout_redirect_uri") {
            None => format!("{}/signin?out", self.console()?),
            Some(uri) if client.config.post_logout_uris.iter().any(|own| own == uri) => {
                with_query(uri, &[("state", parameters.get("state"))])?
            }
            Some(uri) => {
                let message =
                    format!("the logout URI {uri:?} is not registered for application {}", client.id);
                return Err(
                    ApiError::invalid(message).next("an administrator can add it with `stead oidc set`")
                );
            }
        };
        // The application may already have revoked its tokens.
        let grant = self.store.rows()?.get::<Grant>(claims["sid"].as_str().unwrap_or_default())?;
        let signed_in = grant
            .map(|grant| self.accounts.session_account(&self.accounts.rows()?, &grant.session))
            .transpose()?
            .flatten();
        if let Some((account, session)) = signed_in {
            self.accounts.end_session(&account, &session.id, via).await?;
        }
        Ok(location)
    }

    /// Runs on every node with the module, because the leader may not have it. Only the node whose change commits sends a notice.
    pub(crate) async fn follow_sessions(self: Arc<Self>) {
        let (context, system) = (self.accounts.context(), Tenant::system());
        loop {
            let position = context.views.position(&system);
            if let Err(error) = self.retire_grants().await {
                tracing::debug!(%error, "cannot retire grants");
            }
            _ = timeout(Duration::from_secs(300), context.tail.wait_past(&system, position)).await;
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn retire_grants(&self) -> Result<()> {
        let context = self.accounts.context();
        let is_expired = |grant: &Grant| grant.expires < context.retention_now();
        let has_ended = |grant: &Grant| {
            !grant.revoked
                && grant.expires > context.now()
                && self.activate(grant.clone()).is_err_and(|error| has_code(&error, SIGN_IN))
        };
        let mut due = self.store.rows()?.list::<Grant>("")?;
        due.retain(|grant| is_expired(grant) || has_ended(grant));
        for batch in due.chunks(BATCH) {
            let ended = self
                .store
                .change(&actor("oidc", &Via::default()), |change| {
                    let mut ended = Vec::new();
                    for grant in batch {
                        match change.rows.get::<Grant>(&grant.id)? {
                            Some(grant) if is_expired(&grant) => change.remove("", "", &grant)?,
                            Some(grant) if has_ended(&grant) => {
                                change.put("", "", &grant.clone().into_revoked(context.now()))?;
                                ended.push(grant);
                            }
                            _ => {}
                        }
                    }
                    Ok(ended)
                })
                .await?;
            for (grant, result) in
                ended.iter().zip(join_all(ended.iter().map(|grant| self.notify(grant))).await)
            {
                if let Err(error) = result {
                    tracing::warn!(client = grant.client, %error, "cannot send a back-channel logout");
                }
            }
        }
        Ok(())
    }

    async fn notify(&self, grant: &Grant) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let client = self
            .store
            .rows()?
            .get::<Client>(&grant.client)?
            .filter(|client| client.nonce == grant.client_nonce);
        let Some(uri) = client.and_then(|client| client.config.backchannel_logout_uri) else {
            return Ok(());
        };
        let now = self.accounts.context().now().as_secs();
        let claims = json!({
            "iss": self.issuer()?, "aud": grant.client, "sub": grant.user, "sid": grant.id,
            "iat": now, "exp": now + 120, "jti": self.accounts.random_token(),
            "events": { "http://schemas.openid.net/event/backchannel-logout": {} },
        });
        let form = format!("logout_token={}", self.signing_key().await?.sign("logout+jwt", &claims)?);
        let request = http::Request::post(&url::Url::parse(&uri)?[url::Position::BeforePath..])
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let http: HttpClient = HttpClient::new(
            Endpoint::Tcp(TcpEndpoint::from_url(&uri)?),
            self.accounts.host().tasks().clone(),
        );
        let request = request.body(form.into())?;
        let status = timeout(NOTICE_TIMEOUT, http.send(request)).await??.status();
        status.is_success().then_some(()).ok_or_else(|| format!("status {status}").into())
    }
}
