//! `stead logs`.

use crate::buffer::Level;
use crate::search::{Filter, LogSearchResult};
use clap::Subcommand;
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Search the recent logs of all nodes and apps
    #[command(
        after_help = "Examples:\n  stead logs timeout --since 2h\n  stead logs --level warn --node attic\n  stead logs --app blog -n 50\n\nFor the history of changes to data and settings, see `stead log`."
    )]
    Logs(Filter),
}

fn print(result: LogSearchResult) {
    if result.truncated {
        output::notice("earlier lines also match; narrow the search, or raise --limit");
    }
    for line in result.lines {
        let source = match (line.app, line.instance) {
            (Some(app), Some(instance)) => format!("{app}/{instance}"),
            _ => line.level.map_or("", Level::name).to_uppercase(),
        };
        let text = format!("{} {} {source} {}", line.time, line.node, line.text);
        output::line(output::escape_line(&text));
    }
    for missing in result.unavailable {
        let (node, reason) = (missing.node, missing.reason);
        output::notice(format_args!("warning: lines from {node} are missing: {reason}"));
    }
}

pub(crate) async fn run(global: &Global, Command::Logs(filter): Command) -> Result<u8, Failure> {
    let url = Url::new("/api/v1/logs")
        .maybe("text", filter.text.as_deref())
        .maybe("node", filter.node.as_deref())
        .maybe("app", filter.app.as_deref())
        .maybe("level", filter.level.map(Level::name))
        .maybe("since", filter.since.as_deref())
        .maybe("limit", filter.limit.map(|limit| limit.to_string()).as_deref());
    let result = find(global, Needs::Node).await?.get(url).await?;
    output::report(global, result, print);
    Ok(failure::OK)
}
