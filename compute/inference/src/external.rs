//! Models on external OpenAI-compatible servers.

use crate::invalid;
use crate::local::parts_of;
use crate::routing::{Operation, Reply, unavailable};
use crate::service::{Models, Result};
use crate::state::ExternalServer;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, Request};
use http_body_util::Full;
use serde_json::Value;
use std::time::Duration;
use stead_module::Failure;
use stead_module::api::StatusCode;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use tokio::time::timeout;
use url::Url;

/// The time limit for a response, and for each part of it. It is that of OpenAI's clients.
const TIMEOUT: Duration = Duration::from_secs(600);
const MAX_FIELD_BYTES: usize = 512;

impl ExternalServer {
    /// The server, and the path of its API.
    fn address(&self) -> Result<(TcpEndpoint, String), Failure> {
        // The URL is stored as plain text, so it must have no place for a key.
        let url = Url::parse(&self.url).ok().filter(|url| url.query().or(url.fragment()).is_none());
        let address = url.and_then(|url| {
            let endpoint = TcpEndpoint::from_url(url.as_str()).ok()?;
            Some((endpoint, url.path().trim_end_matches('/').to_owned()))
        });
        address.ok_or_else(|| {
            invalid("the endpoint must be an http:// or https:// URL without credentials or a query")
        })
    }
}

impl Models {
    fn authorization(&self, secret: &str) -> Result<HeaderValue, Failure> {
        let key = self.scheduler.secret(&self.system, secret)?;
        let value = HeaderValue::try_from(format!("Bearer {}", stead_text::strip_bom(&key).trim()));
        let mut value = value.map_err(|_| invalid(format!("secret {secret:?} must be one line of text")))?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// Checks the description of a server, without contacting it.
    pub fn check_external(&self, server: &ExternalServer) -> Result<(), Failure> {
        if server.model.is_empty() || server.url.len().max(server.model.len()) > MAX_FIELD_BYTES {
            return Err(invalid(format!(
                "the URL and the remote model must have 1 to {MAX_FIELD_BYTES} bytes"
            )));
        }
        server.address()?;
        server.secret.iter().try_for_each(|secret| self.authorization(secret).map(drop))
    }

    /// Forwards a request with the server's own key and model name. None of the client's headers is sent.
    pub async fn call_external(
        &self,
        name: &str,
        server: &ExternalServer,
        operation: Operation,
        mut body: Value,
    ) -> Result<Reply> {
        let fail = |reason: &dyn std::fmt::Display| unavailable(name, reason).status(StatusCode::BAD_GATEWAY);
        let (endpoint, base) = server.address()?;
        body["model"] = server.model.clone().into();
        let mut request = Request::post(base + operation.path().trim_start_matches("/v1"))
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, "stead");
        if let Some(secret) = &server.secret {
            let value = self.authorization(secret).map_err(|failure| fail(&failure.message))?;
            request = request.header(AUTHORIZATION, value);
        }
        let request = request.body(Full::new(Bytes::from(body.to_string())));
        let client = HttpClient::new(Endpoint::Tcp(endpoint), self.host.tasks().clone());
        let response = timeout(TIMEOUT, client.send(request.map_err(|error| fail(&error))?)).await;
        let response = response.map_err(|_| fail(&"its server did not respond"))?;
        let parts = stream::unfold(parts_of(response.map_err(|error| fail(&error))?), |mut parts| async {
            Some((timeout(TIMEOUT, parts.next()).await.ok()??, parts))
        });
        let reply = Reply::start(name, parts.boxed()).await;
        reply.map_err(|_| fail(&"its response is incomplete"))
    }
}
