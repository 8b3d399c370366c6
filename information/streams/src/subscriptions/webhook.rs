//! Delivers subscriptions to webhooks, in order, on the leader. Signatures follow <https://www.standardwebhooks.com>.

use super::feed::Feed;
use crate::model::StreamEvent;
use crate::state::{SUBSCRIPTIONS, Webhook, live_event};
use crate::{Settings, Streams, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hmac::{Hmac, KeyInit, Mac};
use http::{Request, StatusCode, Uri};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::directory::{Account, Directory};
use stead_module::auth::identity::Conditions;
use stead_module::auth::{Caller, Identity};
use stead_module::delivery::{self, Attempt, Consumer};
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};

pub const SECRET_PREFIX: &str = "whsec_";
const TIMEOUT: Duration = Duration::from_secs(30);
pub const DEFAULT_ATTEMPTS: u32 = 5;
/// Status 500 usually means an outage. By default, it counts as a rejection only after this long.
const OUTAGE_LIMIT: Duration = Duration::from_hours(72);

/// Runs one worker for each subscription that has a webhook.
pub async fn supervise(streams: Arc<Streams>) {
    let (context, mut names, mut workers) =
        (streams.host.context(), BTreeSet::new(), FuturesUnordered::new());
    loop {
        let head = streams.log_head();
        let listing = streams.subscriptions();
        let must_retry = listing.is_err();
        if let Err(error) = &listing {
            tracing::warn!(%error, "cannot list the subscriptions; retrying");
        }
        for (name, own) in listing.unwrap_or_default() {
            if own.definition.webhook.is_some() && names.insert(name.clone()) {
                workers.push(Box::pin(work(streams.clone(), name)));
            }
        }
        let changed = async {
            if !must_retry {
                context.tail.wait_past(&context.tenant, head).await;
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        };
        tokio::select! {
            Some(name) = workers.next() => drop(names.remove(&name)),
            () = changed => {}
        }
    }
}

/// Shows a webhook's error for as long as this node retries it.
struct Reported<'a>(&'a Streams, &'a str);

impl Reported<'_> {
    fn set(&self, error: &str) {
        self.0.errors.lock().insert(self.1.to_owned(), error.to_owned());
    }
}

impl Drop for Reported<'_> {
    fn drop(&mut self) {
        self.0.errors.lock().remove(self.1);
    }
}

/// Delivers until the subscription changes or the node has an error, and returns its name.
async fn work(streams: Arc<Streams>, name: String) -> String {
    let reported = Reported(&streams, &name);
    if let Err(failure) = deliver_all(&streams, &name).await {
        tracing::warn!(subscription = name, error = failure.message, "webhook delivery is paused");
        reported.set(&failure.message);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    drop(reported);
    tokio::task::yield_now().await;
    name
}

async fn deliver_all(streams: &Arc<Streams>, name: &str) -> Result<(), Failure> {
    let context = streams.host.context();
    context.caught_up().await?;
    let Some(own) = streams.tables()?.get(&SUBSCRIPTIONS, name)? else {
        return Ok(());
    };
    let Some(webhook) = own.definition.webhook.clone() else {
        return Ok(());
    };
    let feed = Feed::new(streams.clone(), name.into(), own);
    delivery::run(&mut Target::new(streams, name, feed, webhook)?, &context.rng).await
}

struct Target<'a> {
    streams: &'a Streams,
    name: &'a str,
    feed: Feed,
    webhook: Webhook,
    path: String,
    signer: Hmac<sha2::Sha256>,
    /// The client, and whether it may reach private addresses.
    client: Option<(HttpClient, bool)>,
}

/// The endpoint and the path of a webhook's URL. Errors omit the URL, which may hold a token.
pub fn parse(url: &str) -> Result<(TcpEndpoint, String), ApiError> {
    let path = url.parse::<Uri>().ok().and_then(|uri| Some(uri.path_and_query()?.to_string()));
    let parsed = TcpEndpoint::from_url(url).ok().zip(path).filter(|_| url.len() <= 2000);
    parsed.ok_or_else(|| {
        invalid("the webhook must be an http:// or https:// URL of at most 2,000 bytes, without credentials")
    })
}

impl<'a> Target<'a> {
    fn new(streams: &'a Streams, name: &'a str, feed: Feed, webhook: Webhook) -> Result<Self, ApiError> {
        let unseal = |sealed| {
            streams
                .host
                .context()
                .secrets
                .unseal(name, sealed)
                .map_err(|_| invalid("this node cannot decrypt the webhook's settings"))
        };
        let secret = unseal(&webhook.sealed_secret)?;
        let key = BASE64_STANDARD
            .decode(secret.trim_start_matches(SECRET_PREFIX))
            .map_err(|_| invalid("the webhook's secret is damaged"))?;
        let signer = Hmac::new_from_slice(&key).map_err(|error| ApiError::internal(error.to_string()))?;
        let (_, path) = parse(&unseal(&webhook.sealed_url)?)?;
        Ok(Self { streams, name, feed, webhook, path, signer, client: None })
    }

    /// The webhook's creator, with its current rights.
    fn caller(&self) -> Result<Caller, ApiError> {
        let credentials = self.streams.host.context().credentials();
        let identity = match (&self.webhook.access_key, &self.webhook.administrator) {
            (Some(key), _) => credentials.find(&credentials.successor(key)).ok(),
            (None, Some(id)) => self.administrator(id)?.map(Arc::new),
            (None, None) => return Ok(self.streams.system.clone()),
        };
        let identity = identity.ok_or_else(|| {
            invalid("its creator's access was revoked or disabled; restore it, or create the subscription again under the same name")
        })?;
        let conditions =
            Conditions { secure: self.webhook.origin.starts_with("https:"), ..Conditions::default() };
        Ok(Caller::new(identity, Default::default()).with_conditions(conditions))
    }

    /// `None` unless the account is still an active administrator.
    fn administrator(&self, id: &str) -> Result<Option<Identity>, ApiError> {
        let context = self.streams.host.context();
        let directory = Directory::open(&context.views)?;
        match directory.of_tenant::<Account>(&context.tenant, id)? {
            Some(account) if directory.is_active(&account)? => {
                let identity = context.credentials().of_account(&directory, &account, None)?;
                Ok(Some(identity).filter(|who| Permission::OutliveCredential.allows(who)))
            }
            _ => Ok(None),
        }
    }

    async fn post(&mut self, caller: &Caller, event: &StreamEvent) -> Result<StatusCode, String> {
        let host = &self.streams.host;
        let allow_private = (self.webhook.allow_private
            && Permission::ReachPrivateAddresses.allows(&caller.identity)
            && host.context().check_caller(&caller.identity).is_ok())
            || host
                .watch_settings::<Settings>()
                .is_ok_and(|settings| settings.current().allow_private_webhooks);
        let (client, _) = match &mut self.client {
            Some(client) if client.1 == allow_private => client,
            other => {
                let (mut endpoint, _) = parse(&self.webhook.origin).map_err(|error| error.body.detail)?;
                endpoint.allow_private = allow_private;
                other.insert((HttpClient::new(Endpoint::Tcp(endpoint), host.tasks().clone()), allow_private))
            }
        };
        let (body, timestamp) = (
            serde_json::to_string(event).map_err(|error| error.to_string())?,
            host.context().system_now().as_secs(),
        );
        let signature = self
            .signer
            .clone()
            .chain_update(format!("{}.{timestamp}.{body}", event.id))
            .finalize()
            .into_bytes();
        let request = Request::post(&self.path)
            .header("content-type", "application/json")
            .header("webhook-id", &event.id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(signature)))
            .body(body.into());
        let exchange = async {
            let response = client
                .send(request.map_err(|error| error.to_string())?)
                .await
                .map_err(|error| error.to_string())?;
            let status = response.status();
            // Reading the body keeps the connection open.
            let _ = read_body(response, 64 << 10).await;
            Ok(status)
        };
        tokio::time::timeout(TIMEOUT, exchange)
            .await
            .unwrap_or_else(|_| Err("the webhook did not respond within 30 s".into()))
    }
}

impl Consumer for Target<'_> {
    type Message = StreamEvent;

    async fn next(&mut self) -> Result<Vec<StreamEvent>, Failure> {
        Ok(self.feed.next(&self.caller()?).await?.unwrap_or_default())
    }

    async fn send(&mut self, event: &StreamEvent, failing: Duration) -> Result<Attempt, Failure> {
        let caller = self.caller()?;
        self.streams.authorize_source(&caller, &event.stream)?;
        // A policy may have denied the object while its event was waiting.
        if event.version.is_none() && self.streams.event_at(&caller, event.position)?.is_none() {
            return Ok(Attempt::Delivered);
        }
        // A forced deletion ends the retries of its events.
        if event.version.is_some() && live_event(&self.streams.tables()?, event.position)?.is_none() {
            return Ok(Attempt::Delivered);
        }
        let attempt = match self.post(&caller, event).await {
            Ok(status) if status.is_success() => {
                self.streams.counters.delivered.inc();
                return Ok(Attempt::Delivered);
            }
            Ok(status) => {
                let error = format!("the webhook returned {status}");
                let has_limit = self.webhook.explicit_attempts || self.webhook.attempts != DEFAULT_ATTEMPTS;
                match status.as_u16() {
                    400 | 409 | 413 | 415 | 422 => Attempt::Rejected(error),
                    500 if has_limit || failing >= OUTAGE_LIMIT => Attempt::Rejected(error),
                    // The subscriber is down or misconfigured, whatever the event.
                    _ => Attempt::Failed(error),
                }
            }
            Err(error) => {
                Attempt::Failed(error.replace("set allow_private =", "set streams.allow_private_webhooks ="))
            }
        };
        self.streams.counters.failures.inc();
        tracing::warn!(subscription = self.name, position = event.position, "a webhook delivery failed");
        Ok(attempt)
    }

    async fn save(&mut self, event: &StreamEvent, error: Option<&str>) -> Result<(), Failure> {
        let (streams, position) = (self.streams, (self.feed.subscription.epoch, event.position));
        streams.acknowledge(&streams.system, self.name, position, error.map(str::to_owned)).await?;
        if error.is_some() {
            tracing::warn!(
                subscription = self.name,
                position = event.position,
                "an event became a dead letter"
            );
        }
        Ok(())
    }

    fn report(&self, error: Option<&str>) {
        let mut errors = self.streams.errors.lock();
        match error {
            Some(error) => errors.insert(self.name.to_owned(), error.to_owned()),
            None => errors.remove(self.name),
        };
    }

    fn is_current(&self) -> bool {
        matches!(self.feed.stored(), Ok(Some(_)))
    }

    fn max_rejections(&self) -> u32 {
        self.webhook.attempts
    }

    fn is_dead_letter(&self, event: &StreamEvent) -> bool {
        event.position <= self.feed.subscription.position
    }
}
