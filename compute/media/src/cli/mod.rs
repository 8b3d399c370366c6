//! `stead speaker` and `stead display`.

mod display;
mod play;
mod speaker;

use crate::api::{MediaShare, MediaShares, NewMediaShare};
use crate::shares::{Device, Kind};
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;
use stead_cli::Global;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output;
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Play audio on the speakers of nodes (needs --enable media)
    #[command(
        subcommand,
        after_help = "Examples:
  stead speaker share kitchen --node attic
  stead speaker play kitchen song.wav"
    )]
    Speaker(speaker::Action),
    /// View or control the displays of nodes (needs --enable media)
    #[command(
        subcommand,
        after_help = "Examples:
  stead display share tv --node attic
  stead display connect tv --port 5900"
    )]
    Display(display::Action),
}

#[derive(Args)]
pub struct ShareOptions {
    /// A name for the share
    name: String,
    /// The node's name or id
    #[arg(long)]
    node: String,
    /// The account on that node that runs the engine [default: root]
    #[arg(long, value_name = "ACCOUNT")]
    run_as: Option<String>,
}

/// The shares of one kind on a cluster.
struct Remote<'a> {
    global: &'a Global,
    client: Client,
    kind: Kind,
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let remote = |kind| Remote { global, client, kind };
    match command {
        Command::Speaker(action) => speaker::run(&remote(Kind::Speaker), action).await?,
        Command::Display(action) => display::run(&remote(Kind::Display), action).await?,
    }
    Ok(failure::OK)
}

impl Remote<'_> {
    fn url(&self, name: &str) -> Url {
        Url::new(&format!("/api/v1/{}s", self.kind)).segment(name)
    }

    async fn share(&self, options: ShareOptions, device: Device) -> Result<(), Failure> {
        let (ShareOptions { name, node, run_as }, kind) = (options, self.kind);
        self.client.put(self.url(&name), &NewMediaShare { node, device, run_as }).await?;
        output::report(self.global, json!({ "shared": name }), |_| {
            output::line(format_args!("Shared {kind} {name}."));
            output::notice(format_args!("Users need a role that names arn:stead:{kind}s:::{name}."));
        });
        Ok(())
    }

    async fn unshare(&self, name: &str) -> Result<(), Failure> {
        self.client.call(Method::DELETE, self.url(name)).await?;
        output::report(self.global, json!({ "unshared": name }), |_| {
            output::line(format_args!("Stopped sharing {} {name}.", self.kind));
        });
        Ok(())
    }

    async fn list(&self) -> Result<(), Failure> {
        let all: MediaShares = self.client.get(Url::new("/api/v1/media")).await?;
        let (shares, headings, none) = match self.kind {
            Kind::Speaker => (all.speakers, ["Speaker", "Node", "Volume", "Status"], "No speakers."),
            Kind::Display => (all.displays, ["Display", "Node", "Access", "Status"], "No displays."),
        };
        let row = |share: MediaShare| {
            let detail = share.volume.map_or_else(|| share.modes.join(", "), |percent| format!("{percent}%"));
            let status = match share.problem {
                Some(problem) => format!("unavailable: {problem}"),
                None if share.users.is_empty() => "idle".to_owned(),
                None => format!("in use by {}", share.users.join(", ")),
            };
            vec![share.name, share.node, detail, status]
        };
        output::report(self.global, shares, |shares| {
            output::table(&headings, none, shares.into_iter().map(row));
        });
        Ok(())
    }
}
