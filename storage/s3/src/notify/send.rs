//! Signs and posts messages to one webhook.

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::Full;
use sha2::Sha256;
use std::path::PathBuf;
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use stead_objects::ReadContext;
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for one delivery, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A larger response closes the connection.
const RESPONSE_LIMIT: usize = 64 << 10;

/// A parsed webhook URL.
#[derive(Clone, Debug)]
pub struct WebhookUrl {
    authority: String,
    path: String,
    tls: bool,
}

impl WebhookUrl {
    /// Parses a webhook's URL.
    pub fn parse(url: &str) -> Result<Self, String> {
        let uri: Uri = url.parse().map_err(|_| format!("{url:?} is not a URL"))?;
        let tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(format!("{url:?} must begin with http:// or https://")),
        };
        let (Some(authority), Some(host)) = (uri.authority(), uri.host()) else {
            return Err(format!("{url:?} has no host"));
        };
        if authority.as_str().contains('@') || host.is_empty() {
            return Err(format!("{url:?} must not contain a user name"));
        }
        Ok(Self {
            authority: authority.to_string(),
            path: uri.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
            tls,
        })
    }
}

/// Sends to one webhook.
pub struct Sender {
    client: HttpClient,
    path: String,
    secret: Option<String>,
    context: ReadContext,
}

impl Sender {
    /// Creates a sender, which connects on first use.
    pub fn new(
        url: WebhookUrl,
        ca: Option<PathBuf>,
        secret: Option<String>,
        allow_private: bool,
        context: ReadContext,
    ) -> Self {
        let mut endpoint = TcpEndpoint::new(&url.authority);
        endpoint.tls = url.tls;
        endpoint.ca = ca;
        endpoint.allow_private = allow_private;
        endpoint.connect_timeout = CONNECT_TIMEOUT;
        Self {
            client: HttpClient::new(Endpoint::Tcp(endpoint), context.tasks.clone()),
            path: url.path,
            secret,
            context,
        }
    }

    /// Posts a message. Any status other than 2xx is a failure.
    pub async fn post(&self, message: Bytes) -> Result<(), String> {
        let request = self.request(message)?;
        let exchange = timeout(REQUEST_TIMEOUT, async {
            let response = self.client.send(request).await.map_err(|e| e.to_string())?;
            let status = response.status();
            // The body is read only so that the connection can be reused.
            let _ = read_body(response, RESPONSE_LIMIT).await;
            Ok::<_, String>(status)
        });
        let status = exchange
            .await
            .map_err(|_| format!("request timed out after {} seconds", REQUEST_TIMEOUT.as_secs()))??;
        match status {
            status if status.is_success() => Ok(()),
            status if status.is_redirection() => {
                Err(format!("the server returned {status}; redirects are not followed"))
            }
            StatusCode::GONE | StatusCode::NOT_FOUND => {
                Err(format!("the server returned {status}; check the URL"))
            }
            status => Err(format!("the server returned {status}")),
        }
    }

    fn request(&self, message: Bytes) -> Result<Request<Full<Bytes>>, String> {
        let mut request =
            Request::post(&self.path).header(USER_AGENT, "Stead").header(CONTENT_TYPE, "application/json");
        if let Some(secret) = &self.secret {
            let now = self.context.system_now().as_secs();
            let digest = sign(secret, now, &message);
            request = request.header("x-stead-signature", format!("t={now},v1={digest}"));
        }
        request.body(Full::new(message)).map_err(|e| e.to_string())
    }
}

/// HMAC-SHA256 of the time and the message, in hexadecimal.
fn sign(secret: &str, now: i64, message: &[u8]) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes a key of any length");
    mac.update(format!("{now}.").as_bytes());
    mac.update(message);
    hex::encode(mac.finalize().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_are_over_time_and_message() {
        let one = sign("secret", 1, b"message");
        assert_eq!(one.len(), 64);
        assert_ne!(one, sign("secret", 2, b"message"));
        assert_ne!(one, sign("other", 1, b"message"));
    }
}
