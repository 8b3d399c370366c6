//! API routes of subscriptions.

use super::feed::Feed;
use super::webhook::{DEFAULT_ATTEMPTS, SECRET_PREFIX, parse};
use super::{MAX_SUBSCRIPTIONS, WebhookErrors, subject};
use crate::api::Reply;
use crate::append::check_label;
use crate::model::StreamEvent;
use crate::read::Selection;
use crate::state::{
    DEAD_LETTERS, Definition, Replayed, Retried, SUBSCRIPTIONS, Subscribed, Subscription, Unsubscribed,
    Webhook, numbered, prefix,
};
use crate::{Streams, WRITE, invalid, not_found};
use base64::prelude::{BASE64_STANDARD, Engine};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use stead_client::wire::LOCAL_START_HEADER;
use stead_event::Position;
use stead_module::api::{
    ApiError, Body, Endpoint, Extension, IntoResponse, Json, JsonBody, Path, Query, Response, Service,
    StatusCode, TokenExpiry, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::auth::access::Operation;
use stead_module::state::EventKind;

const MAX_PENDING: usize = 1000;
/// A quiet event stream gets a comment this often, so that clients and proxies see that it is alive.
const HEARTBEAT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSubscription {
    /// A stream, `PREFIX*` or `bucket/NAME`.
    pub source: String,
    /// The event types to deliver. The default is all.
    #[serde(default)]
    pub types: Vec<String>,
    /// Skip the events that exist. It applies only to a new subscription.
    #[serde(default)]
    pub from_now: bool,
    pub webhook: Option<String>,
    /// Rejections before an event becomes a dead letter: 1 to 100; 5 by default. If it is set, status 500 counts at once.
    pub attempts: Option<u32>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SubscriptionInfo {
    pub name: String,
    pub source: String,
    pub types: Vec<String>,
    /// The webhook's scheme, host and port.
    pub webhook: Option<String>,
    /// The signing secret. It is returned only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    pub owner: String,
    pub position: Position,
    /// The events that await delivery, counted up to 1,000.
    pub pending: usize,
    pub dead_letters: u64,
    pub error: Option<String>,
    /// Set if a new subscription may miss events before this position, because they were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<Position>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acknowledgement {
    /// The `id` field of a server-sent event. It also acknowledges all earlier events.
    pub receipt: String,
    /// Makes this event a dead letter.
    pub error: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct After {
    /// Start after this position.
    #[serde(default)]
    pub after: Position,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DeadLetterQuery")]
struct PageQuery {
    /// Start after this position.
    #[serde(default)]
    after: Position,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterInfo {
    pub position: Position,
    pub error: String,
    pub at: String,
    /// Null if the caller may not read it.
    pub event: Option<StreamEvent>,
}

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("streams", "/api/v1/subscriptions/{name}");
    vec![
        get("/api/v1/subscriptions", tag, "Lists subscriptions", list).json::<Vec<SubscriptionInfo>>(),
        put(one, tag, "Creates a subscription, or changes it and keeps its position", create).takes::<NewSubscription>().json::<SubscriptionInfo>(),
        delete(one, tag, "Deletes a subscription", remove).status(204),
        get("/api/v1/subscriptions/{name}/events", tag, "Streams the unacknowledged events", listen).events::<StreamEvent>(),
        post("/api/v1/subscriptions/{name}/ack", tag, "Acknowledges events", acknowledge).takes::<Acknowledgement>().status(204),
        post("/api/v1/subscriptions/{name}/replay", tag, "Delivers the events after a position again", replay).takes::<After>().status(204),
        get("/api/v1/subscriptions/{name}/dead-letters", tag, "Lists up to 100 dead letters", dead_letters).query::<PageQuery>().json::<Vec<DeadLetterInfo>>(),
        post("/api/v1/subscriptions/{name}/retry", tag, "Delivers the dead letters again", retry).status(204),
    ]
}

impl Streams {
    /// A subscription is its owner's and the administrators'. Changing it needs write access to its source.
    pub fn authorize_subscription(
        &self,
        caller: &Caller,
        definition: &Definition,
        write: bool,
    ) -> Result<(), ApiError> {
        if definition.owner != caller.identity.principal.0
            || Permission::OverrideOwner.allows(&caller.identity)
        {
            self.host.context().check_caller(&caller.identity)?;
            return Ok(Permission::OverrideOwner.require(&caller.identity)?);
        }
        if write {
            self.authorize_subscriber(caller, &definition.source)?;
        }
        self.authorize_source(caller, &definition.source).map(drop)
    }

    fn authorize_subscriber(&self, caller: &Caller, source: &str) -> Result<(), ApiError> {
        let operation = match source.strip_prefix("bucket/") {
            Some(bucket) => Operation::write(WRITE, bucket).on_kind(stead_module::auth::scope::BUCKET),
            None => Operation::write(WRITE, source),
        };
        Ok(self.host.context().authorize_granted(caller, operation)?)
    }

    fn subscription(&self, caller: &Caller, name: &str, write: bool) -> Result<Subscription, ApiError> {
        let own = self
            .tables()?
            .get(&SUBSCRIPTIONS, name)?
            .ok_or_else(|| not_found(format_args!("subscription {name:.100}")))?;
        self.authorize_subscription(caller, &own.definition, write).map(|()| own)
    }

    async fn change<E: EventKind>(
        &self,
        caller: &Caller,
        name: &str,
        event: E,
    ) -> Result<StatusCode, ApiError> {
        self.subscription(caller, name, true)?;
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(&subject(name), &event)?;
        Ok(transaction.commit().await.map(|_| StatusCode::NO_CONTENT)?)
    }

    /// A webhook, and its secret if that is new.
    pub(super) fn webhook(
        &self,
        caller: &Caller,
        name: &str,
        url: &str,
        chosen: Option<u32>,
        old: Option<&Webhook>,
    ) -> Result<(Webhook, Option<String>), ApiError> {
        let (context, who) = (self.host.context(), &caller.identity);
        let attempts = chosen.unwrap_or(DEFAULT_ATTEMPTS);
        if !(1..=100).contains(&attempts) {
            return Err(invalid("the number of attempts must be from 1 to 100"));
        }
        if !Permission::OutliveCredential.allows(who) && who.expires().is_some() {
            return Err(invalid(
                "a webhook has the rights of its creator's access key, so it needs a key that does not expire",
            ));
        }
        let seal = |text: &str| context.secrets.seal(name, text, &context.rng);
        let secret = format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(context.rng.bytes::<32>()));
        let webhook = Webhook {
            origin: parse(url)?.0.origin(),
            sealed_url: seal(url),
            sealed_secret: old.map_or_else(|| seal(&secret), |old| old.sealed_secret.clone()),
            attempts,
            explicit_attempts: chosen == Some(DEFAULT_ATTEMPTS),
            allow_private: Permission::ReachPrivateAddresses.allows(who),
            access_key: (!who.is_local() && who.expires().is_none()).then(|| who.access_key.clone()),
            administrator: who.expires().map(|_| who.canonical_id.clone()),
        };
        Ok((webhook, old.is_none().then_some(secret)))
    }
}

async fn describe(
    streams: &std::sync::Arc<Streams>,
    caller: &Caller,
    name: String,
    own: Subscription,
) -> SubscriptionInfo {
    let Definition { source, types, webhook, owner } = own.definition;
    let selection = Selection { source, types };
    let pending = streams.count(caller, &selection, own.position, MAX_PENDING).await;
    SubscriptionInfo {
        name,
        source: selection.source,
        types: selection.types,
        webhook: webhook.map(|webhook| webhook.origin),
        secret: None,
        owner,
        position: own.position,
        pending: pending.as_ref().copied().unwrap_or(0),
        dead_letters: own.dead_letters,
        error: pending.err().map(|error| error.body.detail),
        local_start: None,
    }
}

async fn list(Service(streams): Service<Streams>, caller: Caller) -> Reply<Vec<SubscriptionInfo>> {
    let reports = streams.host.request_all(&WebhookErrors, Duration::from_secs(1)).await;
    let mut errors = BTreeMap::from_iter(reports.into_iter().filter_map(|(_, report)| report.ok()).flatten());
    let mut all = Vec::new();
    for (name, own) in streams.subscriptions()? {
        if streams.authorize_subscription(&caller, &own.definition, false).is_ok() {
            let info = describe(&streams, &caller, name, own).await;
            all.push(SubscriptionInfo { error: errors.remove(&info.name).or(info.error), ..info });
        }
    }
    Ok(Json(all))
}

pub(super) fn check_definition(name: &str, types: &[String]) -> Result<(), ApiError> {
    if !(1..=100).contains(&name.len())
        || !name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
        || types.len() > 100
    {
        return Err(invalid(
            "a subscription has a name of 1 to 100 letters, digits, hyphens or underscores, and up to 100 types",
        ));
    }
    types.iter().try_for_each(|own| check_label("an event's type", own))
}

async fn create(
    Service(streams): Service<Streams>,
    caller: Caller,
    token: Option<Extension<TokenExpiry>>,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewSubscription>,
) -> Reply<SubscriptionInfo> {
    streams.authorize_subscriber(&caller, &new.source)?;
    // A webhook would outlive the token, with the full rights of its key. An administrator can create keys anyway.
    if new.webhook.is_some() && token.is_some() && !Permission::OutliveCredential.allows(&caller.identity) {
        let message = "this token cannot create or change a webhook, because the webhook would outlive it";
        return Err(ApiError::new(StatusCode::FORBIDDEN, stead_module::codes::ACCESS_DENIED, message)
            .next("sign the request with an access key that does not expire"));
    }

    check_definition(&name, &new.types)?;
    streams.check_selection(&caller, &Selection { source: new.source.clone(), types: new.types.clone() })?;
    let mut transaction = streams.host.state().transaction(&caller);
    // A late acknowledgement can leave a deleted subscription with a revision.
    let revision = streams.tables()?.revision(&subject(&name))?;
    let old = streams.tables()?.get(&SUBSCRIPTIONS, &name)?.map(|own| own.definition);
    match &old {
        Some(old)
            if old.owner != caller.identity.principal.0
                && !Permission::OverrideOwner.allows(&caller.identity) =>
        {
            let message = format!("subscription {name} belongs to another user");
            return Err(ApiError::new(StatusCode::FORBIDDEN, stead_module::codes::ACCESS_DENIED, message)
                .next("choose another name"));
        }
        Some(old) => {
            streams.authorize_subscription(&caller, old, true)?;
            if old.source != new.source {
                return Err(invalid(format!(
                    "subscription {name} exists with the source {}; delete it or choose another name",
                    old.source
                )));
            }
        }
        None if streams.subscriptions()?.len() >= MAX_SUBSCRIPTIONS => {
            return Err(invalid(format!("limit exceeded: at most {MAX_SUBSCRIPTIONS} subscriptions")));
        }
        None => transaction.expect(&subject(&name), revision),
    }
    let old_webhook = old.as_ref().and_then(|old| old.webhook.as_ref());
    let webhook = new.webhook.map(|url| streams.webhook(&caller, &name, &url, new.attempts, old_webhook));
    let (webhook, secret) = webhook.transpose()?.unzip();
    let owner = old.as_ref().map_or(&caller.identity.principal.0, |old| &old.owner).clone();
    let definition = Definition { source: new.source, types: new.types, webhook, owner };
    if old.as_ref() != Some(&definition) {
        transaction.append(
            &subject(&name),
            &Subscribed { definition, from: if new.from_now { streams.log_head() } else { 0 } },
        )?;
        transaction.commit().await?;
    }
    let own = streams.subscription(&caller, &name, false)?;
    // Archiving has kept the unread events of an existing subscription.
    let local_start = match old {
        Some(_) => None,
        None => streams.gap_before(&caller, &own.definition.source, own.position)?,
    };
    Ok(Json(SubscriptionInfo {
        secret: secret.flatten(),
        local_start,
        ..describe(&streams, &caller, name, own).await
    }))
}

async fn remove(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    streams.change(&caller, &name, Unsubscribed {}).await
}

async fn replay(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(After { after }): JsonBody<After>,
) -> Result<Response, ApiError> {
    let Subscription { position, definition, .. } = streams.subscription(&caller, &name, true)?;
    if after > position {
        return Err(invalid(format!(
            "subscription {name} is at position {position}, so starting after {after} would skip events"
        )));
    }
    let local_start = streams.gap_before(&caller, &definition.source, after)?;
    let status = streams.change(&caller, &name, Replayed { after }).await?;
    let header = local_start.map(|start| [(LOCAL_START_HEADER, start)]);
    Ok((status, header, ()).into_response())
}

async fn retry(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    streams.change(&caller, &name, Retried {}).await
}

async fn acknowledge(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(ack): JsonBody<Acknowledgement>,
) -> Result<StatusCode, ApiError> {
    let own = streams.subscription(&caller, &name, true)?;
    let (epoch, id) = ack.receipt.split_once('.').unwrap_or_default();
    // The event must exist, so a receipt from before a restore cannot skip newer events.
    let position = match streams.find(&caller, id) {
        Ok(event) => event.position,
        // The event may have been removed since it was sent.
        Err(_) => streams
            .removed_position(id)?
            .ok_or_else(|| invalid("invalid receipt; send the id field of a server-sent event"))?,
    };
    if epoch != own.epoch.to_string() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            stead_module::codes::CONFLICT,
            "the subscription has changed since this event was sent",
        )
        .next("connect again"));
    }
    streams
        .acknowledge(&caller, &name, (own.epoch, position), ack.error)
        .await
        .map(|()| StatusCode::NO_CONTENT)
}

async fn dead_letters(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
    Query(PageQuery { after }): Query<PageQuery>,
) -> Result<Response, ApiError> {
    const PAGE: usize = 100;

    streams.subscription(&caller, &name, false)?;
    let letters =
        streams.tables()?.scan(&DEAD_LETTERS, &prefix(&name), Some(&numbered(&name, after)), PAGE + 1)?;
    let headers = [(stead_module::api::wire::TRUNCATED_HEADER, (letters.len() > PAGE).to_string())];

    let described = letters.into_iter().take(PAGE).map(|(_, own)| {
        Ok(DeadLetterInfo {
            position: own.position,
            error: own.error,
            at: own.at.to_string(),
            event: streams.event_at(&caller, own.position)?,
        })
    });
    Ok((headers, Json(described.collect::<Result<Vec<_>, ApiError>>()?)).into_response())
}

async fn listen(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let own = streams.subscription(&caller, &name, false)?;
    streams.authorize_source(&caller, &own.definition.source)?;
    if own.definition.webhook.is_some() {
        return Err(invalid(format!("subscription {name} delivers to a webhook")));
    }
    let next = |(mut feed, caller): (Feed, Caller)| async move {
        let (started, mut text) = (feed.streams.host.context().clock.instant(), String::new());
        while text.is_empty() && started.elapsed() < HEARTBEAT {
            for event in feed.next(&caller).await.ok()?? {
                text += &format!(
                    "id: {}.{}\ndata: {}\n\n",
                    feed.subscription.epoch,
                    event.id,
                    serde_json::to_string(&event).ok()?
                );
            }
        }
        if text.is_empty() {
            // A node without a quorum receives no events. Ending the stream lets the client try another node.
            feed.streams.host.context().caught_up().await.ok()?;
            text += ":\n\n";
        }
        Some((Ok::<_, Infallible>(text), (feed, caller)))
    };
    let body = Body::from_stream(futures::stream::unfold((Feed::new(streams, name, own), caller), next));
    Ok((
        [("content-type", "text/event-stream"), ("cache-control", "no-store"), ("x-accel-buffering", "no")],
        body,
    )
        .into_response())
}
