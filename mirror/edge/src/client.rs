//! Sends polls to the cluster, and fails over between its members.

use crate::Site;
use crate::protocol::{Contact, Identity, MAX_WAIT, PATH, Poll, Reply};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::{Builder, Request};
use std::error::Error;
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use stead_runtime::Backoff;
use stead_runtime::Rng;
use tokio::time::{sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = MAX_WAIT.saturating_add(Duration::from_secs(10));
const MAX_RESPONSE_BYTES: usize = 16 << 20;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
const SEQUENCE_ATTEMPTS: usize = 3;

/// A URL, and the CA to verify it with.
#[derive(Clone, PartialEq)]
struct Member {
    url: String,
    ca: Option<String>,
}

/// A verified response.
pub(crate) struct Response {
    pub reply: Reply,
    pub signed: String,
}

pub(crate) struct Client {
    pub identity: Identity,
    site: Site,
    /// The first one is in use.
    members: Vec<Member>,
    connection: Option<HttpClient>,
    sequence: u64,
    failures: usize,
    rng: Rng,
}

impl Client {
    pub fn new(identity: Identity, site: Site) -> Self {
        Self {
            members: members(&[&identity.contact]),
            identity,
            site,
            connection: None,
            sequence: 0,
            failures: 0,
            rng: Rng::system(),
        }
    }

    /// Uses these members in addition to those of the token.
    pub fn set_contact(&mut self, contact: &Contact) {
        let mut members = members(&[contact, &self.identity.contact]);
        match members.iter().position(|member| Some(member) == self.members.first()) {
            Some(current) => members.rotate_left(current),
            None => self.connection = None,
        }
        self.members = members;
    }

    /// Sends one poll to the current member. Safe to cancel.
    pub async fn poll(&mut self, poll: Poll) -> Result<Response, String> {
        let result = timeout(RESPONSE_TIMEOUT, self.exchange(poll)).await;
        let response = result.map_err(|_| "the request timed out")?.map_err(|error| error.to_string())?;
        if !matches!(response.reply, Reply::Refused(_)) && std::mem::take(&mut self.failures) > 0 {
            tracing::info!("connected to the cluster");
        }
        Ok(response)
    }

    /// Switches to the next member. After all have failed, waits with exponential backoff and jitter.
    pub async fn fail_over(&mut self, error: &str) {
        let count = self.members.len().max(1);
        let round = self.failures / count + 1;
        if let Some(member) = self.members.first() {
            if round.is_power_of_two() {
                tracing::warn!(url = member.url, error, "cannot poll the cluster; retrying");
            }
            self.members.rotate_left(1);
        }
        self.connection = None;
        self.failures += 1;
        if self.failures.is_multiple_of(count) {
            sleep(BACKOFF.delay(round as u32 + 1, &self.rng)).await;
        }
    }

    /// Downloads unsigned data from the current member.
    pub async fn get(&mut self, path: &str) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        timeout(RESPONSE_TIMEOUT, self.send(Request::builder(), path, Bytes::new())).await?
    }

    async fn send(
        &mut self,
        request: Builder,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        let member = self.members.first().ok_or("the token has no URL")?;
        let connection = match &mut self.connection {
            Some(connection) => connection,
            empty => {
                let mut endpoint = TcpEndpoint::from_url(&member.url)?;
                endpoint.connect_timeout = CONNECT_TIMEOUT;
                endpoint.ca =
                    self.site.store.ca_file(member.ca.as_deref()).await.map_err(|failure| failure.message)?;
                empty.insert(HttpClient::new(Endpoint::Tcp(endpoint), self.site.runtime.tasks.clone()))
            }
        };
        let path = format!("{}{path}", member.url.parse::<http::Uri>()?.path().trim_end_matches('/'));
        let response = connection.send(request.uri(path).body(body.into())?).await?;
        let status = response.status();
        let body = read_body(response, MAX_RESPONSE_BYTES).await?;
        if !status.is_success() {
            return Err(format!("{status}: {:.200}", String::from_utf8_lossy(&body).trim()).into());
        }
        Ok(body)
    }

    async fn exchange(&mut self, mut poll: Poll) -> Result<Response, Box<dyn Error + Send + Sync>> {
        for _ in 0..SEQUENCE_ATTEMPTS {
            (poll.nonce, poll.sequence) = (self.rng.bytes(), self.sequence);
            self.sequence = self.sequence.wrapping_add(1);
            let body = Bytes::from(self.identity.request(poll.clone()));
            let request = Request::builder().method("POST").header(CONTENT_TYPE, "application/json");
            let signed = String::from_utf8_lossy(&self.send(request, PATH, body).await?).into_owned();
            match self.identity.open(signed.as_bytes(), Some(poll.nonce))? {
                Reply::Retry(sequence) => self.sequence = sequence,
                reply => return Ok(Response { reply, signed }),
            }
        }
        Err("sequence mismatch: another edge has this key, or a proxy spreads requests over several members"
            .into())
    }
}

/// An HTTPS URL is tried with the cluster's CA and then with the system's, because it may belong to a proxy.
fn members(contacts: &[&Contact]) -> Vec<Member> {
    let mut members = Vec::new();
    for contact in contacts {
        for ca in [&contact.ca, &None] {
            for url in &contact.urls {
                let member =
                    Member { url: url.clone(), ca: ca.clone().filter(|_| url.starts_with("https:")) };
                if !members.contains(&member) {
                    members.push(member);
                }
            }
        }
    }
    members
}
