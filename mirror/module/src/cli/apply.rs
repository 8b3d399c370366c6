//! `stead mirror apply` and `stead mirror show`.

use super::{load_fleet, url};
use crate::wire;
use std::path::PathBuf;
use stead_cli::client::{Needs, find};
use stead_cli::{Global, output};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror apply fleet.toml --dry-run
  stead mirror apply fleet.toml

The smallest fleet file mirrors one project on this node:
  [project.demo]
  upstream = \"rsync://127.0.0.1:8730/demo\"")]
pub struct Args {
    /// The fleet file, or - for standard input
    file: PathBuf,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(global: &Global, Args { file, dry_run }: Args) -> Result<u8, Failure> {
    let (text, _) = load_fleet(global, Some(&file)).await?;
    let client = find(global, Needs::Node).await?;
    let result: wire::Applied = client.post(url("fleet"), &wire::Apply { text, dry_run }).await?;
    if global.json {
        output::json(&result);
        return Ok(OK);
    }
    result.changes.iter().for_each(output::line);
    for warning in &result.warnings {
        output::notice(format_args!("warning: {warning}"));
    }
    let changes = output::count(result.changes.len() as u64, "change");
    match (result.changes.is_empty(), result.applied) {
        (true, _) => output::line("No changes."),
        (false, true) => output::line(format_args!("Applied {changes}.")),
        (false, false) => output::line(format_args!("Dry run: {changes} not applied.")),
    }
    Ok(OK)
}

pub async fn show(global: &Global) -> Result<u8, Failure> {
    let file: wire::FleetFile = find(global, Needs::Node).await?.get(url("fleet")).await?;
    match global.json {
        true => output::json(&file),
        false => output::document(&file.text),
    }
    Ok(OK)
}
