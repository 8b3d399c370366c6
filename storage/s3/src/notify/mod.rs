//! Bucket notifications, which post S3 event messages to webhooks.
//!
//! One [`pump`] task per webhook reads the log, applies each bucket's [configuration](document), and posts
//! [records](record). The log is the queue, and each bucket stores its position in a document, so restarts lose
//! nothing.
//!
//! Delivery is at least once and in log order. A failing webhook is retried indefinitely, and delays neither other
//! webhooks nor writers. Private addresses are rejected unless the webhook allows them. Redirects are not followed, and
//! object data is never sent.

pub mod document;
mod pump;
mod record;
mod send;

use send::WebhookUrl;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use stead_event::Position;
use stead_module::log_archive::{LogReaders, PendingReader};
use stead_objects::{Objects, WriteContext};
use stead_runtime::TaskKind;

/// The prefix of a webhook's ARN, which its name follows.
pub const ARN: &str = "arn:stead:webhook:::";

/// A webhook, as the settings declare it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Webhook {
    /// The `NAME` in `arn:stead:webhook:::NAME`.
    pub name: String,
    /// The destination: `http[s]://host[:port]/path`.
    pub url: String,
    /// A file of certificates (PEM) that are trusted instead of the system's, with `https`.
    pub ca: Option<PathBuf>,
    /// The secret that signs messages.
    pub secret: Option<String>,
    /// Whether its address may be private, or this machine's own.
    pub allow_private: bool,
}

impl Webhook {
    /// Validates the settings. The error is a message for the operator.
    pub fn check(&self) -> Result<(), String> {
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=64).contains(&self.name.len()) || !self.name.bytes().all(legal) {
            return Err(format!(
                "webhook.name is {:?}, and must be 1 to 64 letters, digits, '-', '_' and '.'",
                self.name
            ));
        }
        WebhookUrl::parse(&self.url).map(drop).map_err(|why| format!("webhook {}: {why}", self.name))
    }
}

/// The delivery status of a webhook.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// All matching events up to this position have been delivered.
    pub position: Position,
    /// Records that it took since the start of the node.
    pub delivered: u64,
    /// The number of consecutive failures, and the last error.
    pub failing: Option<(u64, String)>,
}

/// The webhooks that are declared, and how they do. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Webhooks(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    declared: Vec<Webhook>,
    states: Mutex<BTreeMap<String, State>>,
}

impl Webhooks {
    /// Creates it from the configured webhooks.
    pub fn new(declared: Vec<Webhook>) -> Self {
        Self(Arc::new(Inner { declared, states: Mutex::default() }))
    }

    /// Whether a name is declared.
    pub fn knows(&self, name: &str) -> bool {
        self.0.declared.iter().any(|webhook| webhook.name == name)
    }

    /// The status of each webhook, by name.
    pub fn states(&self) -> BTreeMap<String, State> {
        self.0.states.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn update(&self, name: &str, change: impl FnOnce(&mut State)) {
        let mut states = self.0.states.lock().unwrap_or_else(PoisonError::into_inner);
        change(states.entry(name.to_owned()).or_default());
    }

    /// Starts a task for each.
    pub fn spawn(&self, context: &WriteContext, region: &str) {
        for webhook in &self.0.declared {
            let objects = Objects::new(context.clone());
            match pump::Pump::new(self.clone(), webhook.clone(), objects, region.to_owned()) {
                Ok(pump) => {
                    context.tasks.spawn(TaskKind::Background, "notify", pump.run());
                }
                Err(why) => tracing::error!(webhook = webhook.name, why, "invalid webhook configuration"),
            }
        }
    }
}

/// The name of the bucket document that stores a webhook's position.
pub fn cursor(webhook: &str) -> String {
    format!("notification-cursor/{webhook}")
}

/// Keeps the events that a webhook has not received when their segment is archived.
pub(crate) fn log_readers() -> LogReaders {
    LogReaders(|_, views, _| {
        let names = views.names()?;
        let mut readers = Vec::new();
        for (bucket, _) in names.buckets()? {
            let text = names.config(&bucket, document::DOCUMENT)?.unwrap_or_default();
            // Nothing is delivered for a bucket without valid rules.
            let Ok(rules) = serde_json::from_str::<document::Notification>(&text) else {
                continue;
            };
            for webhook in rules.webhooks() {
                let position = names.config(&bucket, &cursor(webhook))?.and_then(|text| text.parse().ok());
                let own = format!("bucket/{bucket}");
                readers.push(PendingReader {
                    position: position.unwrap_or(0),
                    matches: Box::new(move |kind, stream| stream == own && kind.starts_with("object.")),
                });
            }
        }
        Ok(readers)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_are_checked() {
        let webhook =
            |name: &str, url: &str| Webhook { name: name.into(), url: url.into(), ..Webhook::default() };
        assert_eq!(webhook("a-b_1.c", "http://host:80/path?x=y").check(), Ok(()));
        assert_eq!(webhook("a", "https://host/").check(), Ok(()));
        for (name, url) in [
            ("", "http://host/"),
            ("a b", "http://host/"),
            ("a", "host"),
            ("a", "ftp://host/"),
            ("a", "https://"),
            ("a", "http://user@host/"),
        ] {
            assert!(webhook(name, url).check().is_err(), "{name} {url}");
        }
    }
}
