//! `stead subscription`.

use super::{is_temporary, wait_to_reconnect};
use crate::subscriptions::api::{Acknowledgement, After, DeadLetterInfo, NewSubscription, SubscriptionInfo};
use clap::Subcommand;
use http::{HeaderMap, Method};
use serde_json::json;
use std::io::Write;
use stead_cli::Global;
use stead_cli::client::{self, Client, LineReader, Url};
use stead_cli::note_log_start;
use stead_cli::output::{self, report, table};
use stead_client::wire::{LOCAL_START_HEADER, header_position};
use stead_module::{Failure, codes};

#[derive(Subcommand)]
pub enum Action {
    /// Create a subscription, or change it and keep its position
    #[command(
        after_help = "Examples:\n  stead subscription create pay 'orders/*' --webhook https://example.org/hook\n  stead subscription create uploads bucket/invoices --type object.put"
    )]
    Create {
        /// The subscription's name
        name: String,
        /// A stream, PREFIX* or bucket/NAME
        source: String,
        /// Only events of this type; repeat it for several
        #[arg(long = "type", value_name = "TYPE")]
        types: Vec<String>,
        /// Skip the events that exist
        #[arg(long)]
        from_now: bool,
        /// Send each event to this URL, signed
        #[arg(long, value_name = "URL")]
        webhook: Option<String>,
        /// Rejections, including status 500, that make an event a dead letter [default: 5, and 500 counts after 3 days]
        #[arg(long, requires = "webhook")]
        attempts: Option<u32>,
    },
    /// List the subscriptions, with their backlog and errors
    #[command(after_help = "Example:\n  stead subscription list")]
    List,
    /// Print events as they arrive, and acknowledge each
    #[command(after_help = "Example:\n  stead --json subscription listen uploads")]
    Listen {
        /// The subscription
        name: String,
        /// Stop after this many events
        #[arg(long)]
        count: Option<u64>,
    },
    /// Deliver events again
    #[command(after_help = "Example:\n  stead subscription replay billing --after 1200")]
    Replay {
        /// The subscription
        name: String,
        /// Start after this log position
        #[arg(long, value_name = "POSITION", default_value_t = 0)]
        after: u64,
    },
    /// List the events that the subscriber rejected
    #[command(after_help = "Example:\n  stead subscription dead-letters billing")]
    DeadLetters {
        /// The subscription
        name: String,
    },
    /// Deliver the dead letters again
    #[command(after_help = "Example:\n  stead subscription retry billing")]
    Retry {
        /// The subscription
        name: String,
    },
    /// Delete a subscription. Its events remain
    #[command(visible_alias = "rm", after_help = "Example:\n  stead subscription delete billing")]
    Delete {
        /// The subscription
        name: String,
    },
}

fn url(name: &str) -> Url {
    Url::new("/api/v1/subscriptions").segment(name)
}

async fn post(
    client: &Client,
    name: &str,
    verb: &str,
    body: &impl serde::Serialize,
) -> Result<HeaderMap, Failure> {
    let request = client::json_request(Method::POST, url(name).segment(verb), body)?;
    Ok(client.send(request).await?.into_parts().0.headers)
}

/// The progress of `listen`, which outlasts its connections.
struct Listener {
    remaining: u64,
    has_connected: bool,
    /// The receipt of an event that was printed, until its acknowledgement has a result.
    printed: Option<String>,
}

impl Listener {
    async fn acknowledge(&mut self, client: &Client, name: &str) -> Result<(), Failure> {
        let Some(receipt) = self.printed.take() else {
            return Ok(());
        };
        let acknowledgement = Acknowledgement { receipt, error: None };
        let result = post(client, name, "ack", &acknowledgement).await.map(drop);
        match &result {
            Ok(()) => self.remaining -= 1,
            Err(failure) if is_temporary(failure) => self.printed = Some(acknowledgement.receipt),
            Err(_) => {}
        }
        result
    }
}

/// Prints and acknowledges events until the connection ends.
async fn receive(
    global: &Global,
    client: &Client,
    name: &str,
    listener: &mut Listener,
) -> Result<(), Failure> {
    // Otherwise the node would send the last printed event again.
    listener.acknowledge(client, name).await?;
    let mut lines = LineReader::new(
        client.send(client::request(Method::GET, url(name).segment("events"), client::empty())?).await?,
    );
    listener.has_connected = true;
    let mut receipt = String::new();
    while listener.remaining > 0
        && let Some(line) = lines.next().await?
    {
        if let Some(id) = line.strip_prefix(b"id: ") {
            receipt = String::from_utf8_lossy(id).into_owned();
        } else if let Some(json) = line.strip_prefix(b"data: ") {
            let event = serde_json::from_slice(json)
                .map_err(|error| Failure::new(codes::PROTOCOL, error.to_string()))?;
            let written = writeln!(std::io::stdout(), "{}", super::event_line(global, &event));
            written.map_err(|error| {
                Failure::io("standard output", &error)
                    .next("repeat the command; the event was not acknowledged")
            })?;
            listener.printed = Some(std::mem::take(&mut receipt));
            listener.acknowledge(client, name).await?;
        }
    }
    Ok(())
}

async fn listen(global: &Global, client: &Client, name: &str, remaining: u64) -> Result<(), Failure> {
    let mut listener = Listener { remaining, has_connected: false, printed: None };
    while listener.remaining > 0 {
        match receive(global, client, name, &mut listener).await {
            // A wrong address must fail instead of being retried.
            Err(failure) if failure.is(codes::NOT_RUNNING) && !listener.has_connected => return Err(failure),
            Err(failure) if is_temporary(&failure) || failure.is(codes::CONFLICT) => {
                wait_to_reconnect(&failure).await
            }
            result => result?,
        }
    }
    Ok(())
}

fn row(own: SubscriptionInfo) -> Vec<String> {
    vec![
        own.name,
        own.source,
        own.webhook.unwrap_or("listeners".into()),
        own.position.to_string(),
        own.pending.to_string(),
        own.dead_letters.to_string(),
        own.error.unwrap_or_default(),
    ]
}

pub async fn run(global: &Global, client: &Client, action: Action) -> Result<(), Failure> {
    let done = |name: &str, verb: &str| {
        report(global, json!({ "subscription": name, verb: true }), |_| {
            output::line(format_args!("subscription {name} {verb}"))
        })
    };
    match action {
        Action::Create { name, source, types, from_now, webhook, attempts } => {
            let request = client::json_request(
                Method::PUT,
                url(&name),
                &NewSubscription { source, types, from_now, webhook, attempts },
            )?;
            report(global, client::read(client.send(request).await?).await?, |own: SubscriptionInfo| {
                output::line(format_args!(
                    "subscription {name} has {} pending",
                    output::count(own.pending as u64, "event")
                ));
                own.secret.inspect(|secret| {
                    output::line(format_args!("signing secret, shown only once: {secret}"))
                });
                note_log_start(own.local_start);
            });
        }
        Action::List => report(
            global,
            client.get(Url::new("/api/v1/subscriptions")).await?,
            |all: Vec<SubscriptionInfo>| {
                table(
                    &[
                        "Subscription",
                        "Source",
                        "Delivers to",
                        "Position",
                        "Pending",
                        "Dead letters",
                        "Error",
                    ],
                    "no subscriptions",
                    all.into_iter().map(row),
                );
            },
        ),
        Action::Listen { name, count } => listen(global, client, &name, count.unwrap_or(u64::MAX)).await?,
        Action::Replay { name, after } => {
            let headers = post(client, &name, "replay", &After { after }).await?;
            done(&name, "replayed");
            note_log_start(header_position(&headers, LOCAL_START_HEADER));
        }
        Action::Retry { name } => {
            post(client, &name, "retry", &json!({})).await.map(|_| done(&name, "retried"))?
        }
        Action::Delete { name } => {
            client.call(Method::DELETE, url(&name)).await.map(|()| done(&name, "deleted"))?
        }
        Action::DeadLetters { name } => {
            let mut all: Vec<DeadLetterInfo> = Vec::new();
            loop {
                let after = all.last().map_or(0, |last| last.position).to_string();
                let page: Vec<DeadLetterInfo> =
                    client.get(url(&name).segment("dead-letters").with("after", &after)).await?;
                if page.is_empty() {
                    break;
                }
                all.extend(page);
            }
            report(global, all, |all| {
                let rows = all.into_iter().map(|own| {
                    vec![
                        own.event.map_or(own.position.to_string(), |event| {
                            format!("{} {} {}", event.id, event.stream, event.r#type)
                        }),
                        format!("{:.19}", own.at),
                        own.error,
                    ]
                });
                table(&["Event", "Failed", "Error"], "no dead letters", rows);
            });
        }
    }
    Ok(())
}
