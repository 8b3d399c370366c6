//! Delivers the log's events to one webhook, and stores its position.

use super::document::{DOCUMENT, Notification};
use super::send::{Sender, WebhookUrl};
use super::{State, Webhook, Webhooks, cursor, record};
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::directory::{Account, Directory};
use stead_auth::{Caller, Identity};
use stead_event::{Event, Position, Tenant, Via};
use stead_metrics::Metrics;
use stead_module::Failure;
use stead_module::api::{ApiError, Authorizer};
use stead_module::delivery::{self, Attempt, Consumer};
use stead_module::log_archive::read_kept;
use stead_objects::{ObjectError, Objects};
use stead_runtime::blocking;
use stead_view::BucketRecord;

/// The name under which it acts.
const NAME: &str = "notify";
/// Lines of the log that are read at once.
const LINES: usize = 1000;
/// Records in one message at most.
const BATCH: usize = 100;
/// The minimum interval between writes of the position.
const REMEMBER: Duration = Duration::from_secs(3);
/// How often a follower checks whether it has become the leader.
const TURN: Duration = Duration::from_secs(1);

/// The cached configuration of a bucket that has notifications.
struct Bucket {
    told: Notification,
    record: BucketRecord,
}

/// For each bucket, the position up to which its events have been delivered.
type Floors = HashMap<String, Position>;

/// The bucket, position and records of each event in one request.
type Message = Vec<(String, Position, Vec<Value>)>;

/// One webhook's task.
pub struct Pump {
    webhooks: Webhooks,
    name: String,
    objects: Objects,
    region: String,
    sender: Sender,
    tenant: Tenant,
    /// The cached buckets, and the configuration count for which they are valid.
    known: (u64, HashMap<String, Option<Arc<Bucket>>>),
    floors: Floors,
    /// The buckets with deliveries since the position was last stored.
    told: BTreeSet<String>,
    /// The last position that was read.
    position: Position,
}

impl Pump {
    /// Creates the worker of a webhook.
    pub fn new(
        webhooks: Webhooks,
        webhook: Webhook,
        objects: Objects,
        region: String,
    ) -> Result<Self, String> {
        let context = objects.context().read_only().clone();
        let url = WebhookUrl::parse(&webhook.url)?;
        Ok(Self {
            webhooks,
            region,
            tenant: context.tenant.clone(),
            position: 0,
            sender: Sender::new(url, webhook.ca, webhook.secret, webhook.allow_private, context),
            name: webhook.name,
            known: (u64::MAX, HashMap::new()),
            floors: Floors::new(),
            told: BTreeSet::new(),
            objects,
        })
    }

    /// Runs until the node stops.
    pub async fn run(mut self) {
        let mut stop = self.objects.context().tasks.shutdown_signal();
        tokio::select! {
            () = self.follow() => {}
            () = stop.wait() => {}
        }
        self.remember().await;
    }

    /// Only the leader delivers. A new leader resumes from the stored position, so an event may be repeated but is
    /// never lost.
    async fn follow(&mut self) {
        loop {
            while !self.objects.context().is_leader() {
                tokio::time::sleep(TURN).await;
            }
            if let Err(failure) = self.deliver().await {
                tracing::warn!(
                    webhook = self.name,
                    error = failure.message,
                    "cannot read notifications; retrying"
                );
                tokio::time::sleep(REMEMBER).await;
            }
            self.report(None);
            self.remember().await;
        }
    }

    /// Delivers from the stored positions while this node is the leader.
    async fn deliver(&mut self) -> Result<(), Failure> {
        self.floors.clear();
        self.known = (u64::MAX, HashMap::new());
        self.position = self.begin()?;
        let rng = self.objects.context().rng.clone();
        delivery::run(self, &rng).await
    }

    fn metrics(&self) -> &Metrics {
        &self.objects.context().metrics
    }

    /// Waits for new events, and stores the position meanwhile.
    async fn wait(&mut self, position: Position) {
        let tail = self.objects.context().tail.clone();
        let more = tail.wait_past(&self.tenant, position);
        if self.told.is_empty() {
            more.await;
        } else {
            let _ = tokio::time::timeout(REMEMBER, more).await;
        }
    }

    /// The position to resume from: the lowest of all buckets, or the end of the log if there are none.
    fn begin(&mut self) -> Result<Position, ObjectError> {
        let names = self.objects.context().views.names()?;
        let end = names.position()?;
        for (bucket, _) in names.buckets()? {
            self.bucket(&bucket)?;
        }
        Ok(self.floors.values().copied().min().unwrap_or(end).min(end))
    }

    /// A bucket's configuration, if it uses this webhook.
    fn bucket(&mut self, bucket: &str) -> Result<Option<Arc<Bucket>>, ObjectError> {
        let views = &self.objects.context().views;
        let at = views.configured(); // before the views are read, so that nothing newer is kept as older
        if self.known.0 != at {
            self.known = (at, HashMap::new());
        }
        if let Some(known) = self.known.1.get(bucket) {
            return Ok(known.clone());
        }
        let names = views.names()?;
        let document = names.config(bucket, DOCUMENT)?;
        let told: Option<Notification> = document.and_then(|text| {
            // The parser's error is omitted, because it can quote the document.
            serde_json::from_str(&text)
                .inspect_err(|_| tracing::warn!(bucket, "cannot parse notification rules; skipping events"))
                .ok()
        });
        let told = told.filter(|told| told.webhooks().any(|webhook| webhook == self.name));
        let found = match (told, names.bucket(bucket)?) {
            (Some(told), Some(record)) => {
                let floor = names.config(bucket, &cursor(&self.name))?;
                let floor = floor.and_then(|text| text.parse().ok()).unwrap_or(0);
                let known = self.floors.entry(bucket.to_owned()).or_insert(floor);
                *known = floor.max(*known);
                Some(Arc::new(Bucket { told, record }))
            }
            _ => None,
        };
        self.known.1.insert(bucket.to_owned(), found.clone());
        Ok(found)
    }

    fn records(&mut self, bucket: &str, event: &Event) -> Result<Vec<Value>, ObjectError> {
        let Some(known) = self.bucket(bucket)? else {
            return Ok(Vec::new());
        };
        let floor = self.floors.get(bucket).copied().unwrap_or(0);
        if event.seq <= floor {
            return Ok(Vec::new());
        }
        let Some(happened) = record::happened(event, &known.record) else {
            return Ok(Vec::new());
        };
        let told = known.told.told(&self.name, happened.name, happened.key);
        let records = told.map(|target| happened.record(event, &known.record, &target.id, &self.region));
        let records = Vec::from_iter(records);

        if records.is_empty()
            || self.is_visible(&known, event).map_err(|error| ObjectError::State(error.body.detail))?
        {
            return Ok(records);
        }
        Ok(Vec::new())
    }

    /// Whether file permissions show an event to the user who configured the notifications, or else to the bucket's owner.
    fn is_visible(&self, bucket: &Bucket, event: &Event) -> Result<bool, ApiError> {
        let context = self.objects.context().read_only();
        let reader = bucket.told.reader.as_ref();
        let Some(id) = reader.or(bucket.record.owner_id.as_ref()).filter(|id| !id.is_empty()) else {
            return Ok(true);
        };
        if reader.is_none() && context.access().users()?.unix_user(id).is_none() {
            return Ok(true);
        }

        let directory = Directory::open(&context.views)?;
        let who = match directory.of_tenant::<Account>(&self.tenant, id)? {
            Some(account) => Arc::new(context.credentials().of_account(&directory, &account, None)?),
            None => Identity::anonymous(),
        };
        Authorizer::for_delivery(context, who).sees_event(event)
    }

    /// Stores the position of each bucket.
    async fn remember(&mut self) {
        let via = Via { protocol: NAME.into(), ..Via::default() };
        for bucket in std::mem::take(&mut self.told) {
            let Some(floor) = self.floors.get(&bucket).map(Position::to_string) else {
                continue;
            };
            let caller = Caller::new(Identity::local(NAME), via.clone());
            let done = self.objects.configure_bucket(&bucket, &cursor(&self.name), Some(floor), caller).await;
            match done {
                Ok(_) => {}
                Err(ObjectError::NoSuchBucket(_)) => {
                    self.floors.remove(&bucket);
                }
                Err(error) => {
                    // At worst, some events are delivered again.
                    tracing::warn!(webhook = self.name, bucket, %error, "cannot save the delivery position");
                    self.told.insert(bucket);
                }
            }
        }
    }
}

impl Consumer for Pump {
    type Message = Message;
    const SAVE_DELAY: Duration = REMEMBER;

    async fn next(&mut self) -> Result<Vec<Message>, Failure> {
        let (tail, tenant, position) =
            (self.objects.context().tail.clone(), self.tenant.clone(), self.position);
        self.webhooks.update(&self.name, |state| state.position = position);
        self.metrics().webhook_at(&self.name, position);
        self.wait(position).await;
        let lines = blocking(move || read_kept(&tail, &tenant, position + 1, LINES)).await;
        let mut messages: Vec<Message> = Vec::new();
        for line in lines.map_err(|error| ObjectError::Internal(error.to_string()))? {
            self.position = line.seq;
            // A newer release may have written an unknown kind.
            let Ok(event) = line.event() else { continue };
            let Some(bucket) = record::about(&event) else {
                continue;
            };
            let records = self.records(bucket, &event)?;
            if records.is_empty() {
                continue;
            }
            let entry = (bucket.to_owned(), event.seq, records);
            match messages.last_mut() {
                Some(message) if message.len() < BATCH => message.push(entry),
                _ => messages.push(vec![entry]),
            }
        }
        Ok(messages)
    }

    async fn send(&mut self, message: &Message, _: Duration) -> Result<Attempt, Failure> {
        let records = Vec::from_iter(message.iter().flat_map(|(_, _, records)| records));
        let (count, body) = (records.len() as u64, Bytes::from(json!({ "Records": records }).to_string()));
        if let Err(why) = self.sender.post(body).await {
            self.metrics().webhook_retried(&self.name);
            tracing::warn!(webhook = self.name, why, "webhook delivery failed");
            return Ok(Attempt::Failed(why));
        }
        self.metrics().webhook_delivered(&self.name, count);
        self.webhooks.update(&self.name, |state| state.delivered += count);
        for (bucket, position, _) in message {
            self.floors.insert(bucket.clone(), *position);
            self.told.insert(bucket.clone());
        }
        Ok(Attempt::Delivered)
    }

    /// A failure is only logged, so that deletes on a full disk are still reported.
    async fn save(&mut self, _: &Message, _: Option<&str>) -> Result<(), Failure> {
        self.remember().await;
        Ok(())
    }

    fn report(&self, error: Option<&str>) {
        self.webhooks.update(&self.name, |state| match error {
            Some(why) => failed(state, why),
            None => state.failing = None,
        });
    }

    fn is_current(&self) -> bool {
        self.objects.context().is_leader()
    }
}

fn failed(state: &mut State, why: &str) {
    let times = state.failing.as_ref().map_or(0, |(times, _)| *times);
    state.failing = Some((times + 1, why.to_owned()));
}
