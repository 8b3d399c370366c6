//! The commands for an app that is held.

use clap::Subcommand;
use serde_json::json;
use stead_cli::{Global, output};
use stead_module::{Failure, codes, failure};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_scheduler::hold_access::AppLinks;
use stead_workload::Kind;

#[derive(Subcommand)]
pub enum Action {
    /// Print an app's web addresses, or for a held app, private links that admit your browser
    #[command(after_help = "Example:\n  stead app open jellyfin")]
    Open {
        /// The app
        name: String,
    },
    /// Open a held app to everyone, once you have created its administrator
    #[command(after_help = "Example:\n  stead app release jellyfin\n\n\
        If the app has no administrator yet, its next visitor can become one.")]
    Release {
        /// The app
        name: String,
    },
}

async fn open(remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
    let found: AppLinks = remote.client.post(remote.url(name).segment("links"), &json!({})).await?;
    if found.links.is_empty() {
        let failure = Failure::new(codes::INVALID, format!("app {name} has no host name"));
        return Err(failure.next(match found.held {
            true => {
                "connect to its published port from a node, for example with `ssh -L PORT:127.0.0.1:PORT`"
            }
            false => "connect to a published port, which `stead app ls` shows",
        }));
    }

    output::report(remote.global, found, |found| {
        found.links.iter().for_each(output::line);
        if found.held {
            output::notice("Each link admits any browser that opens it within ten minutes.");
            output::notice(format_args!("After the app's setup, run `stead app release {name}`."));
        }
    });
    Ok(())
}

async fn release(remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
    let info: WorkloadInfo = remote.client.post(remote.url(name).segment("release"), &json!({})).await?;
    output::report(remote.global, info, |_| output::line(format_args!("app {name} is released")));
    Ok(())
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::App).await?;
    match action {
        Action::Open { name } => open(&remote, &name).await?,
        Action::Release { name } => release(&remote, &name).await?,
    }
    Ok(failure::OK)
}
