//! The causes that `stead why` prints.

use crate::causes::{CAUSATION, Causes};
use crate::model::{event_id, position_of};
use serde_json::Value;
use stead_cli::client::{Client, Url};
use stead_cli::output::escape_line;
use stead_module::Failure;

/// Whether the text has the form of an event's id.
pub fn is_event_id(text: &str) -> bool {
    position_of(text).is_some()
}

/// The event id of a log line that stores an object and names a cause.
pub fn caused_put(line: &Value) -> Option<String> {
    line["body"]["metadata"].get(CAUSATION)?;
    Some(event_id(line["seq"].as_u64()?, serde_json::from_value(line["at"].clone()).ok()?))
}

/// Fetches the causes of an event.
pub async fn causes(client: &Client, id: &str) -> Result<Causes, Failure> {
    client.get(Url::new("/api/v1/causes").with("of", id)).await
}

impl Causes {
    /// One line for each event, without the first `skip`.
    pub fn explain(&self, skip: usize) -> String {
        let mut text = String::new();
        for (index, event) in self.chain.iter().enumerate().skip(skip) {
            let data: Value = serde_json::from_str(event.data.get()).unwrap_or_default();
            let what = match (event.version, data["bucket"].as_str().zip(data["key"].as_str())) {
                (None, Some((bucket, key))) => format!("{} of {bucket}/{key}", event.r#type),
                (version, _) => format!("{} in {}@{}", event.r#type, event.stream, version.unwrap_or(0)),
            };
            let line = format!(
                "{}{what}, by {} at {:.19} (event {})",
                if index == 0 { "" } else { "  Caused by " },
                event.actor,
                event.at,
                event.id
            );
            text += &format!("{}\n", escape_line(&line));
        }
        text + if self.complete { "" } else { "  Earlier causes are hidden or missing.\n" }
    }
}
