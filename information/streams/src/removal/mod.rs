//! Deletes streams and enforces their retention rules. The lines of removed events stay in the log.

pub mod fold;

use crate::model::Retention;
use crate::read::Selection;
use crate::state::{
    DEAD_LETTERS, Deleted, RetentionSet, STREAMS, Stored, Subscription, TO_TRIM, Trimmed, live_event,
    numbered, prefix,
};
use crate::{DELETE, Streams, existing_stream, invalid};
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::auth::access::Operation;
use stead_module::resources::conflict;
use stead_module::retention::{Holds, RetentionHeld};
use stead_module::state::StateError;
use stead_runtime::blocking;

/// The pause between two passes over the streams that have something to remove.
const INTERVAL: Duration = Duration::from_secs(10);
/// No stream has this name, so a trim conflicts with no append.
const TRIM_SUBJECT: &str = "*";

impl Streams {
    /// A removal bypasses the trash, so a key's scope alone does not allow it. A role must.
    fn authorize_removal(&self, caller: &Caller, name: &str) -> Result<(), ApiError> {
        let by_role = Permission::ActionOnAny { action: DELETE, by_key: false };
        let operation = match by_role.allows(&caller.identity) {
            true => Operation::write(DELETE, name),
            false => Operation::administer(DELETE, name),
        };
        Ok(self.host.context().authorize_granted(caller, operation)?)
    }

    /// Hides a stream's events at once. The leader removes those that exceed one step.
    pub async fn delete(self: &Arc<Self>, caller: &Caller, name: &str, force: bool) -> Result<(), ApiError> {
        self.authorize_removal(caller, name)?;
        let tables = self.tables()?;
        existing_stream(&tables, name)?;
        let revision = tables.revision(name)?;
        let subscribers = fold::subscribers(&tables, name)?;
        drop(tables);
        let mut holders = Vec::new();
        for (subscriber, subscription) in &subscribers {
            if self.holds_events(subscriber, subscription, name).await? {
                if force {
                    self.authorize_subscription(caller, &subscription.definition, true)?;
                }
                holders.push(subscriber.as_str());
            }
        }
        if !force && !holders.is_empty() {
            return Err(conflict(
                format!(
                    "stream {name} has pending events or dead letters in these subscriptions: {}",
                    holders.join(", ")
                ),
                "let them finish, or delete the stream with --force",
            ));
        }
        let mut transaction = self.host.state().transaction(caller);
        // An event that was appended since the check would be lost to the other subscribers.
        if holders.len() < subscribers.len() {
            transaction.expect(name, revision);
        }
        transaction.append(name, &Deleted {})?;
        match transaction.commit().await {
            Ok(_) => Ok(()),
            Err(StateError::Conflict) => Err(conflict(
                format!("stream {name} changed while its subscriptions were checked"),
                "stop its writers, and repeat the command",
            )),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether a subscription has pending events or dead letters from a stream.
    async fn holds_events(
        self: &Arc<Self>,
        subscriber: &str,
        subscription: &Subscription,
        stream: &str,
    ) -> Result<bool, ApiError> {
        let selection = Selection { source: stream.to_owned(), types: subscription.definition.types.clone() };
        if self.count(&self.system, &selection, subscription.position, 1).await? > 0 {
            return Ok(true);
        }
        let tables = self.tables()?;
        let subscriber = subscriber.to_owned();
        blocking(move || {
            let mut after = 0;
            while let Some((_, letter)) = tables
                .scan(&DEAD_LETTERS, &prefix(&subscriber), Some(&numbered(&subscriber, after)), 1)?
                .pop()
            {
                after = letter.position;
                if live_event(&tables, after)?.is_some_and(|stored| stored.stream == selection.source) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
        .await
    }

    /// Replaces a stream's rule. A rule without limits removes it. A shorter one waits, unless `free_now` is set.
    pub async fn set_retention(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        rule: Retention,
        free_now: bool,
    ) -> Result<(), ApiError> {
        self.authorize_removal(caller, name)?;
        if rule.max_events == Some(0) || rule.max_age_secs == Some(0) {
            return Err(invalid("a retention rule must keep at least 1 event and 1 second"));
        }

        let stream = existing_stream(&self.tables()?, name)?;
        let holds = match free_now {
            true => (!stream.holds.is_empty()).then(Holds::default),
            false => stream.holds.after_change(&stream.retention.unwrap_or_default(), &rule, &self.host)?,
        };

        let retention = (rule != Retention::default()).then_some(rule);
        let mut transaction = self.host.state().transaction(caller);
        if let Some(holds) = holds {
            transaction.append(name, &RetentionHeld { holds })?;
        }
        transaction.append(name, &RetentionSet { retention })?;
        transaction.commit().await?;
        self.trim(name).await?;
        Ok(())
    }

    /// Removes one step of a stream's deleted or expired events. Returns whether more may be due.
    async fn trim(self: &Arc<Self>, name: &str) -> Result<bool, ApiError> {
        let this = self.clone();
        let stream_name = name.to_owned();
        let (positions, retention) = blocking(move || {
            let context = this.host.context();
            let tables = this.tables()?;
            let stream = tables.get(&STREAMS, &stream_name)?.unwrap_or_default();
            let mut rules = vec![stream.retention.unwrap_or_default()];
            rules.extend(stream.holds.active(context));
            // Retention time does not follow a clock that jumps ahead.
            let now = context.retention_now().as_micros();
            let is_expired = |stored: &Stored| {
                let age_micros = now.saturating_sub(context.corrected(stored.at).as_micros());
                let age = Duration::from_micros(age_micros.max(0).unsigned_abs());
                rules.iter().all(|rule| {
                    rule.max_events.is_some_and(|limit| stream.version - stored.version >= limit)
                        || rule.max_age_secs.is_some_and(|limit| age.as_secs() >= limit)
                })
            };
            let positions = fold::removable(&tables, &stream_name, &stream, is_expired)?;
            Ok::<_, ApiError>((positions, stream.retention))
        })
        .await?;
        let Some(&through) = positions.last() else {
            return Ok(false);
        };
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.append(TRIM_SUBJECT, &Trimmed { stream: name.to_owned(), retention, through })?;
        transaction.commit().await?;
        Ok(positions.len() == fold::STEP)
    }

    /// Returns whether any stream has a rule or deleted events.
    async fn trim_all(self: &Arc<Self>) -> Result<bool, ApiError> {
        let mut after: Option<Vec<u8>> = None;
        loop {
            let next = self.tables()?.scan(&TO_TRIM, b"", after.as_deref(), 1)?.pop();
            let Some((key, _)) = next else {
                return Ok(after.is_some());
            };
            while self.trim(&String::from_utf8_lossy(&key)).await? {}
            after = Some(key);
        }
    }
}

/// Removes deleted and expired events. It runs on the leader.
pub async fn run(streams: Arc<Streams>) {
    let context = streams.host.context();
    loop {
        let head = streams.log_head();
        match streams.trim_all().await {
            Ok(true) => {}
            Ok(false) => {
                context.tail.wait_past(&context.tenant, head).await;
            }
            Err(error) => tracing::warn!(%error, "cannot remove expired stream events; retrying"),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
