//! `stead stream`.

use super::print_event;
use crate::api::StreamPage;
use crate::model::{AppendRequest, AppendResult, EventPage, NewEvent};
use clap::{Args, Subcommand};
use stead_cli::client::{Client, Url};
use stead_cli::output::{self, report, table};
use stead_cli::{Global, read_text};
use stead_module::Failure;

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
    /// Wait for new events
    #[arg(short, long)]
    follow: bool,
    /// Print one stream's data as it was appended, without migrations
    #[arg(long, conflicts_with_all = ["after", "type", "correlation", "follow"])]
    raw: bool,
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
        after_help = "Examples:\n  stead stream read orders/42\n  stead stream read 'orders/*' --type Paid --follow"
    )]
    Read(ReadOptions),
    /// List the streams
    #[command(visible_alias = "ls", after_help = "Example:\n  stead stream list orders/")]
    List {
        /// Only names with this prefix
        #[arg(default_value = "")]
        prefix: String,
    },
}

async fn read(global: &Global, client: &Client, options: ReadOptions) -> Result<(), Failure> {
    let ReadOptions {
        source,
        mut after,
        r#type,
        correlation,
        follow,
        raw,
    } = options;
    let is_stream = !source.ends_with('*') && !source.starts_with("bucket/");
    let by_version = raw || (is_stream && after == 0 && r#type.is_none() && correlation.is_none() && !follow);
    loop {
        let url = match by_version {
            true => Url::new("/api/v1/streams")
                .key(&source)
                .with("raw", &raw.to_string()),
            false => Url::new("/api/v1/stream-events")
                .with("source", &source)
                .maybe("type", r#type.as_deref())
                .maybe("correlation_id", correlation.as_deref())
                .maybe("wait", follow.then_some("20")),
        };
        let page: EventPage = client
            .get(url.with("after", &after.to_string()).with("limit", "1000"))
            .await?;
        page.events.iter().for_each(|event| print_event(global, event));
        after = page.next;
        if !page.more && !follow {
            return Ok(());
        }
    }
}

pub async fn run(global: &Global, client: &Client, action: Action) -> Result<(), Failure> {
    match action {
        Action::Append {
            stream,
            r#type,
            payload,
            expect,
            key,
            cause,
            correlation,
        } => {
            stead_types::check_stream_name(&stream, false)?;
            let text = if payload == "-" {
                read_text("-".as_ref(), 1 << 20)?
            } else {
                payload
            };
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
                client
                    .post(Url::new("/api/v1/streams").key(&stream), &request)
                    .await?,
                |AppendResult {
                     version,
                     ids,
                     duplicate,
                     ..
                 }| {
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
                    .get(
                        Url::new("/api/v1/streams")
                            .with("prefix", &prefix)
                            .with("after", &name),
                    )
                    .await?;
                all.extend(page.streams);
                after = page.next;
            }
            report(global, all, |all| {
                table(
                    &["Stream", "Version", "Updated"],
                    "no streams",
                    all.into_iter()
                        .map(|own| vec![own.name, own.version.to_string(), format!("{:.19}", own.updated)]),
                )
            });
        }
    }
    Ok(())
}
