//! Calls a function for the log events that match its trigger. A failed call is repeated, so no event is skipped.

use crate::runtime::Functions;
use crate::state::{Delivered, FUNCTIONS, Function};
use crate::triggers::matches;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Event, Position, Timestamp};
use stead_module::api::Authorizer;
use stead_module::auth::identity::CredentialError;
use stead_module::auth::{Identity, ObjectError};
use stead_module::delivery::{self, Attempt, Consumer};
use stead_module::log_archive::{LogReaders, PendingReader, read_kept};
use stead_module::{Failure, FollowsKeys, codes};
use stead_runtime::blocking;
use tokio::time::sleep;

const BATCH: usize = 256;
/// Lets events accumulate between batches.
const BATCH_DELAY: Duration = Duration::from_millis(20);
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// A cursor that has passed this many events without a match is stored, which bounds the work after a restart.
const MAX_UNSAVED: u64 = 100_000;

struct Trigger<'a> {
    functions: &'a Arc<Functions>,
    name: &'a str,
    function: Function,
    cursor: Position,
}

/// Runs until it is cancelled.
pub async fn deliver(functions: Arc<Functions>, name: String, deployed: Timestamp) {
    let (functions, name) = (&functions, name.as_str());
    loop {
        if let Ok(function) = functions.find(name)
            && function.deployed == deployed
        {
            let mut trigger = Trigger { functions, name, cursor: function.cursor, function };
            functions.note(name, &delivery::run(&mut trigger, &functions.host.context().rng).await);
        }
        sleep(RESTART_DELAY).await;
    }
}

fn is_wanted(function: &Function, kind: &str, stream: &str) -> bool {
    function.settings.events.iter().any(|pattern| {
        let (kinds, streams) = pattern.split_once(':').unwrap_or((pattern, "*"));
        matches(kinds, kind) && matches(streams, stream)
    })
}

/// Keeps a put and a delete for each key of a renamed folder, in the buckets that trigger a function.
pub fn follows_keys() -> FollowsKeys {
    FollowsKeys::new(|context, bucket| {
        let (stream, tables) =
            (format!("bucket/{bucket}"), context.views.module(crate::NAME, &context.tenant));
        let all = tables.and_then(|tables| tables.scan(&FUNCTIONS, b"", None, usize::MAX));
        let all = all.map_err(|error| ObjectError::State(error.to_string()))?;
        let follows =
            |function| ["object.put", "object.deleted"].iter().any(|kind| is_wanted(function, kind, &stream));
        Ok(all.iter().any(|(_, function)| follows(function)))
    })
}

/// Keeps the events that a trigger has not handled when their segment is archived.
pub fn log_readers() -> LogReaders {
    LogReaders(|_, views, tenant| {
        let all = views.module(crate::NAME, tenant)?.scan(&FUNCTIONS, b"", None, usize::MAX)?;
        let reader = |(_, function): (_, Function)| PendingReader {
            position: function.cursor,
            matches: Box::new(move |kind, stream| {
                stream != "ext/functions" && is_wanted(&function, kind, stream)
            }),
        };
        Ok(all.into_iter().map(reader).collect())
    })
}

fn damaged(error: impl ToString) -> Failure {
    Failure::new(codes::LOG_DAMAGED, error.to_string())
}

impl Trigger<'_> {
    /// Whether file permissions show an event to the function's key. Without a key, it has its administrator's reach.
    fn is_visible(&self, event: &Event) -> Result<bool, Failure> {
        let Some(key) = &self.function.settings.key else {
            return Ok(true);
        };

        let context = self.functions.host.context().read_only();
        let credentials = context.credentials();
        let who = match credentials.find(&credentials.successor(key)) {
            Err(CredentialError::Unknown(_)) => Identity::anonymous(),
            found => found.map_err(ObjectError::from)?,
        };
        Ok(Authorizer::for_delivery(context, who).sees_event(event)?)
    }
}

impl Consumer for Trigger<'_> {
    type Message = (Position, Bytes);

    async fn next(&mut self) -> Result<Vec<Self::Message>, Failure> {
        let (context, cursor) = (self.functions.host.context().clone(), self.cursor);
        if cursor >= self.functions.find(self.name)?.cursor + MAX_UNSAVED {
            self.functions.append(self.name, None, &Delivered { cursor }).await?;
        }
        sleep(BATCH_DELAY).await;
        context.tail.wait_past(&context.tenant, cursor).await;
        let lines = blocking(move || read_kept(&context.tail, &context.tenant, cursor + 1, BATCH)).await;
        let mut messages = Vec::new();
        for line in lines.map_err(damaged)? {
            let event = line.event().map_err(damaged)?;
            self.cursor = line.seq;
            // The cursor's own events would trigger it forever.
            if event.stream != "ext/functions"
                && is_wanted(&self.function, event.body.kind(), &event.stream)
                && self.is_visible(&event)?
            {
                messages.push((line.seq, line.bytes));
            }
        }
        Ok(messages)
    }

    async fn send(&mut self, (_, line): &Self::Message, _: Duration) -> Result<Attempt, Failure> {
        let call = self.functions.trigger(self.name, self.function.clone(), "event", line.clone());
        Ok(call.await.map_or_else(|failure| Attempt::Failed(failure.message), |()| Attempt::Delivered))
    }

    async fn save(&mut self, &(cursor, _): &Self::Message, _: Option<&str>) -> Result<(), Failure> {
        self.functions.append(self.name, None, &Delivered { cursor }).await
    }

    fn report(&self, error: Option<&str>) {
        self.functions
            .note(self.name, &error.map_or(Ok(()), |error| Err(Failure::new(crate::FAILED, error))));
    }

    fn is_current(&self) -> bool {
        self.functions.find(self.name).is_ok_and(|now| now.deployed == self.function.deployed)
    }
}
