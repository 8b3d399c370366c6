//! Delivers one message by HTTP or SMTP. Errors never quote the URL.

use crate::message::Message;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use percent_encoding::percent_decode_str;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use url::{Position, Url};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_URL_BYTES: usize = 2048;
const MAX_RECIPIENTS: usize = 20;
/// ntfy treats a body of 4 KiB as an attachment.
const NTFY_MAX_BYTES: usize = 4000;

type Smtp = AsyncSmtpTransport<Tokio1Executor>;
type Error = Box<dyn std::error::Error + Send + Sync>;

/// The protocol, address and credentials of an alert receiver.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
#[schemars(rename = "AlertDestination")]
pub(crate) enum Destination {
    Webhook { url: String },
    Ntfy { url: String },
    Smtp { url: String, from: String, to: Vec<String> },
}

impl Destination {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Webhook { .. } => "webhook",
            Self::Ntfy { .. } => "ntfy",
            Self::Smtp { .. } => "smtp",
        }
    }

    /// The scheme, host and port.
    pub fn redacted(&self) -> String {
        let origin = |url: Url| format!("{}://{}", url.scheme(), authority(&url));
        self.url().map(origin).unwrap_or_default()
    }

    /// The receiver's port, if its address means the machine that sends.
    pub fn loopback_port(&self) -> Option<u16> {
        let url = self.url().ok()?;
        let host = url.host_str()?.trim_matches(['[', ']']).to_ascii_lowercase();
        let is_loopback = match host.parse::<IpAddr>() {
            Ok(address) => address.to_canonical().is_loopback(),
            Err(_) => host == "localhost" || host.ends_with(".localhost"),
        };

        let smtp_port = match (url.scheme(), url.query()) {
            ("smtps", _) => 465,
            (_, None) => 587,
            (_, Some(_)) => 25,
        };
        is_loopback.then(|| url.port_or_known_default().unwrap_or(smtp_port))
    }

    fn url(&self) -> Result<Url, String> {
        let (text, schemes) = match self {
            Self::Webhook { url } | Self::Ntfy { url } => (url, ["http", "https"]),
            Self::Smtp { url, .. } => (url, ["smtp", "smtps"]),
        };
        if text.len() > MAX_URL_BYTES {
            return Err(format!("the URL exceeds {MAX_URL_BYTES} bytes"));
        }
        if let Some(found) = text.chars().find(|c| c.is_whitespace() || c.is_control() || *c == '#') {
            return Err(format!("the URL contains {found:?}; remove or percent-encode it"));
        }
        let expected = format!("expected {}://HOST or {}://HOST", schemes[0], schemes[1]);
        match Url::parse(text) {
            Ok(url) if schemes.contains(&url.scheme()) && url.has_host() => Ok(url),
            Ok(_) => Err(format!("invalid URL: {expected}")),
            Err(error) => {
                Err(format!("invalid URL ({error}): {expected}, with any password percent-encoded"))
            }
        }
    }

    pub fn validate(&self) -> Result<(), String> {
        let url = self.url()?;
        match self {
            Self::Ntfy { .. } if url.path().ends_with('/') => {
                Err("an ntfy URL must end with the topic".into())
            }
            Self::Smtp { to, .. } if !(1..=MAX_RECIPIENTS).contains(&to.len()) => {
                Err(format!("email needs 1 to {MAX_RECIPIENTS} recipients"))
            }
            Self::Smtp { from, to, .. } => {
                to.iter().chain([from]).try_for_each(|address| mailbox(address).map(drop))?;
                smtp_transport(&url).map(drop).map_err(|error| error.to_string())
            }
            _ => Ok(()),
        }
    }

    pub async fn send(&self, message: &Message, tasks: &Tasks) -> Result<(), String> {
        match tokio::time::timeout(TIMEOUT, self.exchange(message, tasks)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response within {TIMEOUT:?}")),
        }
    }

    async fn exchange(&self, message: &Message, tasks: &Tasks) -> Result<(), Error> {
        let url = self.url()?;
        let mut request = http::Request::post(&url[Position::BeforePath..]).header(USER_AGENT, "Stead");
        if let Some((user, password)) = credentials(&url) {
            let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
            request = request.header(AUTHORIZATION, format!("Basic {encoded}"));
        }
        let request = match self {
            Self::Smtp { from, to, .. } => return send_email(&url, from, to, message).await,
            Self::Webhook { .. } => {
                request.header(CONTENT_TYPE, "application/json").body(serde_json::to_string(message)?.into())
            }
            Self::Ntfy { .. } => request
                .header("title", &message.title)
                .header("priority", if message.is_critical() { "urgent" } else { "default" })
                .body(message.text[..message.text.floor_char_boundary(NTFY_MAX_BYTES)].to_owned().into()),
        };
        let mut endpoint = TcpEndpoint::new(authority(&url));
        endpoint.tls = url.scheme() == "https";
        let client: HttpClient = HttpClient::new(Endpoint::Tcp(endpoint), tasks.clone());
        match client.send(request?).await?.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("the server returned {status}").into()),
        }
    }
}

fn authority(url: &Url) -> &str {
    &url[Position::BeforeHost..Position::AfterPort]
}

fn credentials(url: &Url) -> Option<(String, String)> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (user, password) = (decode(url.username()), decode(url.password().unwrap_or_default()));
    (!user.is_empty() || !password.is_empty()).then_some((user, password))
}

fn mailbox(address: &str) -> Result<Mailbox, String> {
    address.parse().map_err(|_| format!("{address:?} is not an email address"))
}

fn smtp_transport(url: &Url) -> Result<Smtp, Error> {
    if url.path().len() > 1 {
        return Err("an SMTP URL has no path; write a slash in the password as %2F".into());
    }
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let login = credentials(url);
    let mut builder = match (url.scheme(), url.query()) {
        ("smtps", None) => Smtp::relay(host)?,
        ("smtp", None) => Smtp::starttls_relay(host)?,
        ("smtp", Some("tls=off")) if login.is_none() => Smtp::builder_dangerous(host),
        _ => return Err("the only option is `?tls=off`, for smtp:// without a password".into()),
    };
    if let Some(port) = url.port() {
        builder = builder.port(port);
    }
    if let Some((user, password)) = login {
        builder = builder.credentials(Credentials::new(user, password));
    }
    Ok(builder.build())
}

async fn send_email(url: &Url, from: &str, to: &[String], message: &Message) -> Result<(), Error> {
    let mut email = lettre::Message::builder()
        .from(mailbox(from)?)
        .subject(&message.title)
        .message_id(None)
        .header(ContentType::TEXT_PLAIN);
    for address in to {
        email = email.to(mailbox(address)?);
    }
    let (transport, email) = (smtp_transport(url)?, email.body(message.text.clone())?);
    transport.send(email).await?;
    Ok(())
}
