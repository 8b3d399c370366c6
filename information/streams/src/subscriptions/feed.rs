//! The events that a subscription has yet to deliver: retried dead letters, then everything after its position.

use crate::Streams;
use crate::model::StreamEvent;
use crate::read::Selection;
use crate::state::{DEAD_LETTERS, SUBSCRIPTIONS, Subscription, numbered, prefix};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Position;
use stead_module::api::ApiError;
use stead_module::auth::Caller;

const BATCH: usize = 100;
/// The position is stored after this many log entries without a match, which bounds the scan after a restart.
const MAX_SKIPPED: u64 = 10_000;
/// The longest wait for events, after which the caller's rights are checked again.
const IDLE: Duration = Duration::from_secs(3);

pub struct Feed {
    pub streams: Arc<Streams>,
    pub name: String,
    pub subscription: Subscription,
    /// The last dead letter that was considered, until all have been.
    dead_letter: Option<Position>,
    position: Position,
    /// The last event that it has returned.
    sent: Position,
}

impl Feed {
    pub fn new(streams: Arc<Streams>, name: String, subscription: Subscription) -> Self {
        Self { streams, name, dead_letter: Some(0), sent: 0, position: subscription.position, subscription }
    }

    /// The stored subscription. `None` once it has changed, or the node is stopping.
    pub fn stored(&self) -> Result<Option<Subscription>, ApiError> {
        let is_stopping = self.streams.host.tasks().shutdown_signal().is_set();
        let stored = self.streams.tables()?.get(&SUBSCRIPTIONS, &self.name)?;
        Ok(stored.filter(|own| own.epoch == self.subscription.epoch && !is_stopping))
    }

    /// The next events, possibly none. `None` as in [`Self::stored`].
    pub async fn next(&mut self, caller: &Caller) -> Result<Option<Vec<StreamEvent>>, ApiError> {
        let (streams, definition, head) =
            (&self.streams, &self.subscription.definition, self.streams.log_head());
        let Some(stored) = self.stored()? else {
            return Ok(None);
        };
        streams.authorize_source(caller, &definition.source)?;
        if let Some(after) = self.dead_letter {
            let letters = streams.tables()?.scan(
                &DEAD_LETTERS,
                &prefix(&self.name),
                Some(&numbered(&self.name, after)),
                BATCH,
            )?;
            self.dead_letter = letters.last().map(|(_, letter)| letter.position);
            let due = letters.iter().filter(|(_, letter)| letter.recorded < self.subscription.retried);
            return due
                .filter_map(|(_, letter)| streams.event_at(caller, letter.position).transpose())
                .collect::<Result<_, _>>()
                .map(Some);
        }
        let selection = Selection { source: definition.source.clone(), types: definition.types.clone() };
        let page = streams.select(caller, &selection, None, self.position, BATCH).await?;
        (self.position, self.sent) = (page.next, page.events.last().map_or(self.sent, |last| last.position));
        if stored.position >= self.sent && self.position > stored.position + MAX_SKIPPED {
            streams.acknowledge(&streams.system, &self.name, (stored.epoch, self.position), None).await?;
        }
        if page.events.is_empty() && !page.more {
            streams.wait_past(head, IDLE).await;
        }
        Ok(Some(page.events))
    }
}
