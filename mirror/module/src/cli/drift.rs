//! `stead mirror drift`.

use super::inputs::{directory_entries, hosted, read_text};
use crate::errors;
use std::path::PathBuf;
use stead_cli::Global;
use stead_cli::output::{self, Align::Left, Table};
use stead_mirror_fleet::drift::{Kind, drift, listed_urls};
use stead_module::failure::{FAILED, Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror drift almalinux mirrors/mirrors.d --domain mm.example.org
  stead mirror drift archlinux status.json

Exits with 1 if the registrations differ from what the nodes host.")]
pub struct Args {
    /// The project
    project: String,
    /// The project's mirror list: files, directories, or - for standard input
    #[arg(required = true, value_name = "LIST")]
    lists: Vec<PathBuf>,
    /// Also report listed hosts in this domain that are not in the fleet
    #[arg(long)]
    domain: Option<String>,
    /// Use this fleet file instead of the nodes' reports
    #[arg(long, short)]
    file: Option<PathBuf>,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let (fleet, hosted) = hosted(global, args.file.as_deref()).await?;
    let mut urls = Vec::new();
    for list in args.lists {
        let files = if list.is_dir() { directory_entries(&list)? } else { vec![list] };
        for file in files.iter().filter(|file| !file.is_dir()) {
            urls.extend(listed_urls(&read_text(file)?));
        }
    }
    let drift =
        drift(&fleet, &hosted, &args.project, &urls, args.domain.as_deref()).map_err(errors::fleet)?;
    if global.json {
        output::json(&drift);
    } else {
        let mut table = Table::new(&[("NODE", Left), ("DRIFT", Left), ("URL", Left)]).or("No drift.");
        for finding in &drift.findings {
            let kind = match finding.kind {
                Kind::Unregistered => "hosted, not registered",
                Kind::NotHosted => "registered, not hosted",
                Kind::Partial => "registered, partly hosted",
                Kind::WrongUrl => "wrong URL registered",
                Kind::UnknownNode => "registered, not in the fleet",
            };
            table.row([finding.node.clone(), kind.into(), finding.url.clone()]);
        }
        table.print();
        output::line(format_args!(
            "{} registered correctly, {} with drift.",
            output::count(drift.matching.len() as u64, "node"),
            drift.findings.len()
        ));
    }
    Ok(if drift.findings.is_empty() { OK } else { FAILED })
}
