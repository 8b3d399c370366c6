//! `stead stream`.

use super::{is_temporary, print_event, wait_to_reconnect};
use crate::api::StreamPage;
use crate::model::{AppendRequest, AppendResult, EventPage, NewEvent, Retention, StreamInfo};
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;
use stead_cli::client::{Client, Url};
use stead_cli::note_log_start;
use stead_cli::output::{self, report, table};
use stead_cli::{Global, read_text, when};
use stead_module::{Failure, text};

#[derive(Args)]
pub struct ReadOptions {
    /// A stream, PREFIX* or bucket/NAME
    #[arg(default_value = "*")]
    source: String,
    /// Start after this log position
    #[arg(long, value_name = "POSITION", default_value_t = 0)]
    after: u64,
    /// Only events of this type
    #[arg(long)]
    r#type: Option<String>,
    /// Only events with this correlation id
    #[arg(long, value_name = "ID")]
    correlation: Option<String>,
    /// Wait for new events, also across restarts of the node
    #[arg(short, long)]
    follow: bool,
    /// Print one stream's data as it was appended, without migrations
    #[arg(long, conflicts_with_all = ["after", "type", "correlation", "follow"])]
    raw: bool,
    /// Print one stream's newest event first
    #[arg(long, conflicts_with_all = ["after", "type", "correlation", "follow"])]
    backward: bool,
    /// Stop after this many events
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Append an event
    #[command(
        after_help = "Examples:\n  stead stream append orders/42 Placed '{\"cents\": 1200}' --expect 0\n  stead stream append orders/42 Paid --cause receipts/42.pdf --key payment-9"
    )]
    Append {
        /// The stream, which its first event creates
        stream: String,
        /// The event's type
        r#type: String,
        /// JSON, or - for standard input
        #[arg(value_name = "DATA", default_value = "{}")]
        payload: String,
        /// Fail unless the stream is at this version; 0 is a new stream
        #[arg(long, value_name = "VERSION")]
        expect: Option<u64>,
        /// An idempotency key, which makes the command safe to repeat
        #[arg(long)]
        key: Option<String>,
        /// The id of the event that caused it, or an object's BUCKET/KEY
        #[arg(long, value_name = "ID")]
        cause: Option<String>,
        /// The correlation id [default: that of the cause]
        #[arg(long, value_name = "ID")]
        correlation: Option<String>,
    },
    /// Print events, one per line
    #[command(
        after_help = "Examples:\n  stead stream read orders/42\n  stead stream read orders/42 --backward --limit 10\n  stead stream read 'orders/*' --type Paid --follow"
    )]
    Read(ReadOptions),
    /// List the streams
    #[command(after_help = "Example:\n  stead stream list orders/")]
    List {
        /// Only names with this prefix
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Limit the events that a stream keeps. This replaces its earlier rule
    #[command(
        after_help = "Examples:\n  stead stream retention sensors/1 --max-events 10000 --max-age 30d\n  stead stream retention sensors/1 --off"
    )]
    Retention {
        /// The stream
        name: String,
        /// Keep this many of the newest events
        #[arg(long, value_name = "COUNT")]
        max_events: Option<u64>,
        /// Remove events at this age, such as 12h or 30d
        #[arg(long, value_name = "DURATION")]
        max_age: Option<String>,
        /// Apply a shorter rule without waiting for the trash period
        #[arg(long, conflicts_with = "off")]
        free_now: bool,
        /// Remove the rule, and keep all events
        #[arg(long, conflicts_with_all = ["max_events", "max_age"], required_unless_present_any = ["max_events", "max_age"])]
        off: bool,
    },
    /// Delete a stream. Its events remain in the cluster's log
    #[command(visible_alias = "rm", after_help = "Example:\n  stead stream delete orders/42")]
    Delete {
        /// The stream
        name: String,
        /// Also delete the pending events and dead letters of subscriptions
        #[arg(long)]
        force: bool,
    },
}

async fn read(global: &Global, client: &Client, options: ReadOptions) -> Result<(), Failure> {
    let ReadOptions { source, mut after, r#type, correlation, follow, raw, backward, limit } = options;
    let is_stream = !source.ends_with('*') && !source.starts_with("bucket/");
    if backward && !is_stream {
        return Err(Failure::usage("--backward reads one stream, not a pattern or a bucket"));
    }
    let mut remaining = limit.unwrap_or(u64::MAX);
    let mut has_connected = false;
    let by_version =
        raw || backward || (is_stream && after == 0 && r#type.is_none() && correlation.is_none() && !follow);
    loop {
        let url = match by_version {
            true => Url::new("/api/v1/streams")
                .key(&source)
                .with("raw", &raw.to_string())
                .maybe("backward", backward.then_some("true")),
            false => Url::new("/api/v1/stream-events")
                .with("source", &source)
                .maybe("type", r#type.as_deref())
                .maybe("correlation_id", correlation.as_deref())
                .maybe("wait", (follow && has_connected).then_some("20")),
        };
        let url = url.with("after", &after.to_string()).with("limit", &remaining.min(1000).to_string());
        let page: EventPage = match client.get(url).await {
            // The cursor advances only with a whole page, so a retry neither skips nor repeats events.
            Err(failure) if follow && has_connected && is_temporary(&failure) => {
                wait_to_reconnect(&failure).await;
                continue;
            }
            result => result?,
        };
        if !has_connected {
            note_log_start(page.local_start);
        }
        has_connected = true;
        page.events.iter().for_each(|event| print_event(global, event));
        after = page.next;
        remaining = remaining.saturating_sub(page.events.len() as u64);
        if remaining == 0 && page.more {
            output::notice("note: more events may follow; raise --limit");
        }
        if remaining == 0 || (!page.more && !follow) {
            return Ok(());
        }
    }
}

/// A rule's limits in words.
fn describe(rule: Retention) -> String {
    let count = rule.max_events.map(|count| text::count(count, "event"));
    let age = rule.max_age_secs.map(text::duration);
    Vec::from_iter(count.into_iter().chain(age)).join(", ")
}

fn print_list(streams: Vec<StreamInfo>) {
    // Scripts that read the table see the additional column only once a rule exists.
    let has_rules = streams.iter().any(|stream| stream.retention.is_some());
    let mut headings = vec!["Stream", "Version", "Updated"];
    headings.extend(has_rules.then_some("Retention"));
    let rows = streams.into_iter().map(|stream| {
        let mut row = vec![stream.name, stream.version.to_string(), format!("{:.19}", stream.updated)];
        row.extend(has_rules.then(|| describe(stream.retention.unwrap_or_default())));
        row
    });
    table(&headings, "no streams", rows);
}

pub async fn run(global: &Global, client: &Client, action: Action) -> Result<(), Failure> {
    match action {
        Action::Append { stream, r#type, payload, expect, key, cause, correlation } => {
            stead_types::check_stream_name(&stream, false)?;
            let text = if payload == "-" { read_text("-".as_ref(), 1 << 20)? } else { payload };
            let data = serde_json::from_str(&text)
                .map_err(|error| Failure::usage(format!("the data is not JSON: {error}")))?;
            let request = AppendRequest {
                events: vec![NewEvent { r#type, data }],
                expected_version: expect,
                idempotency_key: key,
                causation_id: cause,
                correlation_id: correlation,
            };
            report(
                global,
                client.post(Url::new("/api/v1/streams").key(&stream), &request).await?,
                |AppendResult { version, ids, duplicate, .. }| {
                    let verb = if duplicate { "already appended" } else { "appended" };
                    output::line(format_args!(
                        "{verb} event {} to {stream} at version {version}",
                        ids.join(", ")
                    ));
                },
            );
        }
        Action::Read(options) => read(global, client, options).await?,
        Action::List { prefix } => {
            let (mut all, mut after) = (Vec::new(), Some(String::new()));
            while let Some(name) = after {
                let page: StreamPage = client
                    .get(Url::new("/api/v1/streams").with("prefix", &prefix).with("after", &name))
                    .await?;
                all.extend(page.streams);
                after = page.next;
            }
            report(global, all, print_list);
        }
        Action::Retention { name, max_events, max_age, free_now, off } => {
            stead_types::check_stream_name(&name, false)?;
            let max_age = max_age.as_deref().map(when::duration).transpose()?;
            let rule = Retention { max_events, max_age_secs: max_age.map(|age| age.as_secs()) };
            let url = Url::new("/api/v1/stream-retention").key(&name);
            client.put(url.maybe("free_now", free_now.then_some("true")), &rule).await?;
            report(global, json!({ "stream": name, "retention": (!off).then_some(rule) }), |_| match off {
                true => output::line(format_args!("stream {name} keeps all events")),
                false => output::line(format_args!("stream {name} keeps at most {}", describe(rule))),
            });
        }
        Action::Delete { name, force } => {
            stead_types::check_stream_name(&name, false)?;
            let url = Url::new("/api/v1/streams").key(&name);
            client.call(Method::DELETE, url.with("force", &force.to_string())).await?;
            report(global, json!({ "stream": name, "deleted": true }), |_| {
                output::line(format_args!("stream {name} deleted"));
            });
        }
    }
    Ok(())
}
