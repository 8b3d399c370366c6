//! `stead stream`, `stead subscription` and `stead links`.

mod stream;
mod subscription;
pub mod why;

use crate::links::{Links, Related};
use crate::model::StreamEvent;
use clap::Subcommand;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, report, table};
use stead_module::codes;
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub enum Command {
    /// Append and read the events of applications
    #[command(
        subcommand,
        after_help = "Example:\n  stead stream append orders/42 Placed '{\"cents\": 1200}'\n  stead stream read orders/42"
    )]
    Stream(stream::Action),
    /// Deliver events from a stored position, to webhooks or listeners
    #[command(
        subcommand,
        after_help = "Example:\n  stead subscription create pay 'orders/*' --webhook https://example.org/hook"
    )]
    Subscription(subscription::Action),
    /// Show the typed links from and to an object, document or event
    #[command(after_help = "Examples:\n  stead links customers/acme.json\n  stead links doc:shop/orders/42")]
    Links {
        /// BUCKET/KEY, doc:DATABASE/COLLECTION/ID, or an event's id
        #[arg(value_name = "PATH|ID")]
        of: String,
    },
}

/// One line of JSON or escaped text.
fn event_line(global: &Global, event: &StreamEvent) -> String {
    let StreamEvent { id, stream, version, r#type, data, .. } = event;
    let version = version.map(|version| format!("@{version}")).unwrap_or_default();
    match global.json {
        true => serde_json::to_string(event).unwrap_or_default(),
        false => output::escape_line(&format!("{id}  {stream}{version}  {type}  {data}")).to_string(),
    }
}

fn print_event(global: &Global, event: &StreamEvent) {
    report(global, event, |event| output::line(event_line(global, event)));
}

/// Whether a failure ends by itself once the node has restarted, or the cluster has a leader.
fn is_temporary(failure: &Failure) -> bool {
    [codes::NOT_RUNNING, codes::SHUTTING_DOWN, codes::REBUILDING, codes::UNAVAILABLE, codes::NO_LEADER]
        .into_iter()
        .any(|code| failure.is(code))
}

async fn wait_to_reconnect(failure: &Failure) {
    output::notice(format_args!("reconnecting: {}", failure.message));
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
}

fn link_row(
    direction: &str,
    Related { field, cid, path, event, superseded, ambiguous }: Related,
) -> Vec<String> {
    let version = if path.is_none() {
        "deleted or hidden"
    } else if superseded {
        "earlier"
    } else {
        "current"
    };
    let other = path.unwrap_or(cid) + &event.map(|id| format!(" (event {id})")).unwrap_or_default();
    let note = if ambiguous { ", ambiguous" } else { "" };
    vec![direction.into(), field, other, format!("{version}{note}")]
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match command {
        Command::Stream(action) => stream::run(global, &client, action).await?,
        Command::Subscription(action) => subscription::run(global, &client, action).await?,
        Command::Links { of } => {
            report(global, client.get(Url::new("/api/v1/links").with("of", &of)).await?, |links: Links| {
                let rows = links
                    .outgoing
                    .into_iter()
                    .map(|link| link_row("to", link))
                    .chain(links.incoming.into_iter().map(|link| link_row("from", link)));
                table(&["Link", "Field", "Object or event", "Target's version"], "no links", rows);
                if links.truncated {
                    output::notice("only the first 1,000 incoming links are shown");
                }
                for database in links.unavailable {
                    output::notice(format_args!(
                        "database {database} could not be searched; links from its documents are missing"
                    ));
                }
            })
        }
    }
    Ok(failure::OK)
}
