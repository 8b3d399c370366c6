//! `stead alert`.

use crate::api::{AlertDelivery, AlertList, AlertTest};
use crate::destination::Destination;
use crate::{DELIVERY_FAILED, message};
use clap::{ArgGroup, Args, Subcommand};
use http::Method;
use serde_json::json;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, Secret};
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Send health alerts by webhook, ntfy or email
    #[command(
        subcommand,
        after_help = "Examples:\n  stead alert add phone --ntfy https://ntfy.example.org/stead\n  stead alert test"
    )]
    Alert(Action),
}

#[derive(Subcommand)]
pub(crate) enum Action {
    /// Add or replace a receiver for the whole cluster
    Add(Add),
    /// List receivers and firing alerts
    #[command(after_help = "Example:\n  stead alert list")]
    List,
    /// Remove a receiver
    #[command(visible_alias = "rm", after_help = "Example:\n  stead alert remove phone")]
    Remove {
        /// The receiver's name
        name: String,
    },
    /// Send a test message from this node
    #[command(after_help = "Example:\n  stead alert test phone")]
    Test {
        /// The receiver's name [default: all receivers]
        name: Option<String>,
    },
    /// Print alerting rules for Prometheus
    #[command(after_help = "Example:\n  stead alert rules > /etc/prometheus/stead.yml")]
    Rules,
    /// Print a dashboard for Grafana
    #[command(after_help = "Example:\n  stead alert dashboard > stead.json")]
    Dashboard,
}

#[derive(Args)]
#[command(group = ArgGroup::new("type").required(true), after_help = "\
Examples:
  stead alert add phone --ntfy https://ntfy.example.org/stead
  stead alert add chat --webhook - < url.txt
  stead alert add mail --smtp smtp://mail.example.org \\
      --from stead@example.org --to ops@example.org

A URL may contain USER:PASSWORD@. Give `-` to read it from standard input,
which keeps it out of the process list and the shell history.")]
pub(crate) struct Add {
    /// A name for the receiver
    name: String,
    /// Post JSON to this URL
    #[arg(long, value_name = "URL", group = "type")]
    webhook: Option<String>,
    /// Publish to this ntfy topic
    #[arg(long, value_name = "URL", group = "type")]
    ntfy: Option<String>,
    /// Send email through smtp://HOST (STARTTLS), smtps://HOST or smtp://HOST?tls=off
    #[arg(long, value_name = "URL", group = "type", requires_all = ["from", "to"])]
    smtp: Option<String>,
    /// The sender's email address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["webhook", "ntfy"])]
    from: Option<String>,
    /// A recipient; may be repeated
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["webhook", "ntfy"])]
    to: Vec<String>,
}

pub(crate) async fn run(global: &Global, Command::Alert(action): Command) -> Result<u8, Failure> {
    match action {
        Action::Add(receiver) => add(global, receiver).await?,
        Action::List => list(global).await?,
        Action::Remove { name } => {
            find(global, Needs::Node).await?.call(Method::DELETE, receiver_url(&name)).await?;
            match global.json {
                true => output::json(&json!({ "name": name, "removed": true })),
                false => output::line(format_args!("Removed receiver {name}.")),
            }
        }
        Action::Test { name } => test(global, name).await?,
        Action::Rules => output::document(include_str!("../prometheus-rules.yml")),
        Action::Dashboard => output::document(include_str!("../grafana-dashboard.json")),
    }
    Ok(failure::OK)
}

fn receiver_url(name: &str) -> Url {
    Url::new("/api/v1/alerts/receivers").segment(name)
}

async fn add(global: &Global, args: Add) -> Result<(), Failure> {
    let read = |url: String| match url.as_str() {
        "-" => Secret::from_stdin("URL").map(|secret| secret.0),
        _ => Ok(url),
    };
    let destination = match (args.webhook, args.ntfy) {
        (Some(url), _) => Destination::Webhook { url: read(url)? },
        (_, Some(url)) => Destination::Ntfy { url: read(url)? },
        _ => Destination::Smtp {
            url: read(args.smtp.unwrap_or_default())?,
            from: args.from.unwrap_or_default(),
            to: args.to,
        },
    };
    let name = args.name;
    find(global, Needs::Node).await?.put(receiver_url(&name), &destination).await?;
    match global.json {
        true => output::json(&json!({ "name": name, "saved": true })),
        false => output::line(format_args!("Saved receiver {name}. Test it with `stead alert test {name}`.")),
    }
    Ok(())
}

async fn list(global: &Global) -> Result<(), Failure> {
    let list: AlertList = find(global, Needs::Node).await?.get(Url::new("/api/v1/alerts")).await?;
    if global.json {
        output::json(&list);
        return Ok(());
    }
    let columns = ["RECEIVER", "TYPE", "SERVER", "PENDING"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns).or("No receivers. Add one with `stead alert add`.");
    for receiver in list.receivers {
        table.row([receiver.name, receiver.kind, receiver.server, receiver.pending.to_string()]);
    }
    table.print();
    for alert in &list.alerts {
        output::line(format_args!("\n{}", message::paragraph(alert)));
    }
    Ok(())
}

async fn test(global: &Global, receiver: Option<String>) -> Result<(), Failure> {
    let client = find(global, Needs::Node).await?;
    let deliveries: Vec<AlertDelivery> =
        client.post(Url::new("/api/v1/alerts/test"), &AlertTest { receiver }).await?;
    if global.json {
        output::json(&json!({ "deliveries": deliveries }));
    }
    let mut errors = Vec::new();
    for AlertDelivery { receiver, error } in deliveries {
        match error {
            Some(error) => errors.push(format!("cannot notify {receiver}: {error}")),
            None if global.json => {}
            None => output::line(format_args!("{receiver}: delivered")),
        }
    }
    match errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(DELIVERY_FAILED.code, errors.join("; ")).next(DELIVERY_FAILED.next)),
    }
}
