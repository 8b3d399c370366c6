//! Durable subscriptions.

pub mod api;
mod feed;
pub mod resource;
mod webhook;

pub use api::routes;

use crate::state::{Acknowledged, DEAD_LETTERS, SUBSCRIPTIONS, Subscription, prefix};
use crate::{DELIVERY, Streams};
use std::sync::Arc;
use stead_event::Position;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::health;
use stead_module::log_archive::{LogReaders, PendingReader};

const MAX_SUBSCRIPTIONS: usize = 200;

stead_module::requests! {
    /// Asks a member for the errors of the webhooks that it is retrying.
    WebhookErrors -> std::collections::BTreeMap<String, String>;
}

fn subject(name: &str) -> String {
    format!("/{name}")
}

/// Keeps the events of a bucket that a subscription may still deliver. Those of other sources are in the tables.
pub fn log_readers() -> LogReaders {
    LogReaders(|_, views, tenant| {
        let tables = views.module(crate::NAME, tenant)?;
        let mut readers = Vec::new();
        for (name, own) in tables.scan(&SUBSCRIPTIONS, b"", None, usize::MAX)? {
            let oldest = tables.scan(&DEAD_LETTERS, &prefix(&String::from_utf8_lossy(&name)), None, 1)?.pop();
            let failed = oldest.map_or(Position::MAX, |(_, letter)| letter.position.saturating_sub(1));
            let source = own.definition.source;
            if source.starts_with("bucket/") {
                readers.push(PendingReader {
                    position: own.position.min(failed),
                    matches: Box::new(move |kind, stream| stream == source && kind.starts_with("object.")),
                });
            }
        }
        Ok(readers)
    })
}

pub fn start(streams: &Arc<Streams>) {
    let this = streams.clone();
    streams.host.spawn_on_leader("webhooks", move || webhook::supervise(this.clone()));
    streams.host.handle(streams, |this, WebhookErrors| async move { Ok(this.errors.lock().clone()) });
    let this = streams.clone();
    streams.host.health_check(move || {
        let (all, errors) = (this.subscriptions().unwrap_or_default(), this.errors.lock());
        let problem = |(name, own): (String, Subscription)| match errors.get(&name) {
            Some(error) => Some(format!("subscription {name} is retrying: {error}")),
            None => (own.dead_letters > 0).then(|| {
                format!(
                    "subscription {name} has {}",
                    stead_module::text::count(own.dead_letters, "dead letter")
                )
            }),
        };
        all.into_iter()
            .filter_map(problem)
            .map(|message| {
                (DELIVERY, health::warn("subscriptions", message, "run `stead subscription list`"))
            })
            .collect()
    });
}

impl Streams {
    fn subscriptions(&self) -> Result<Vec<(String, Subscription)>, ApiError> {
        let rows = self.tables()?.scan(&SUBSCRIPTIONS, b"", None, usize::MAX)?.into_iter();
        Ok(rows.map(|(name, own)| (String::from_utf8_lossy(&name).into_owned(), own)).collect())
    }

    async fn acknowledge(
        &self,
        caller: &Caller,
        name: &str,
        (epoch, position): (Position, Position),
        error: Option<String>,
    ) -> Result<(), ApiError> {
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(
            &subject(name),
            &Acknowledged { epoch, position, error: error.map(|text| format!("{text:.500}")) },
        )?;
        Ok(transaction.commit().await.map(drop)?)
    }
}
