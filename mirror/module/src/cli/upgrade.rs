//! `stead mirror upgrade`.

use super::url;
use crate::errors;
use crate::upgrade::{MAX_EXECUTABLE_BYTES, MAX_SIGNATURE_BYTES, RolloutStatus};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_cli::client::{Client, Needs, bytes_body, find, request};
use stead_cli::output::{Align, Table};
use stead_cli::{Global, output, progress};
use stead_mirror_appliance::UPGRADE_FAILED;
use stead_mirror_appliance::rollout::RolloutState;
use stead_module::failure::{FAILED, Failure, OK};

const POLL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror upgrade start ./stead --wait
  stead mirror upgrade status")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Roll out an executable in stages, starting with one canary
    Start(Start),
    /// Show the latest rollout; exit with 1 if it halted
    #[command(after_help = "Example:\n  stead mirror upgrade status --wait")]
    Status {
        /// Wait until the rollout ends
        #[arg(long)]
        wait: bool,
    },
    /// Stop the rollout; upgraded edges keep the new executable
    #[command(after_help = "Example:\n  stead mirror upgrade cancel")]
    Cancel,
}

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror upgrade start ./stead --wait
  stead mirror upgrade start ./stead --signature stead.sig --node ams,fra

An edge rolls back if the executable fails, and that halts the rollout.")]
struct Start {
    /// The new stead executable
    file: PathBuf,
    /// Detached OpenPGP signature, for edges that have an --upgrade-key
    #[arg(long, value_name = "FILE")]
    signature: Option<PathBuf>,
    /// Upgrade these nodes, in this order [default: all online edges]
    #[arg(long)]
    node: Vec<String>,
    /// How long each edge must stay healthy
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = stead_units::parse_duration_with_months)]
    soak: Duration,
    /// How long each edge may take to become healthy
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = stead_units::parse_duration_with_months)]
    health_timeout: Duration,
    /// Wait until the rollout ends; exit with 1 unless it completes
    #[arg(long)]
    wait: bool,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let spinner = progress::spinner("Upgrade", global.json);
    let (wait, mut status): (_, RolloutStatus) = match args.command {
        Command::Start(args) => (args.wait, start(&client, args).await?),
        Command::Status { wait } => (wait, client.get(url("upgrade")).await?),
        Command::Cancel => (false, client.delete(url("upgrade")).await?),
    };
    while wait && status.rollout.is_running() {
        progress::message(&spinner, &summary(&status));
        tokio::time::sleep(POLL).await;
        status = client.get(url("upgrade")).await?;
    }
    spinner.finish_and_clear();
    match global.json {
        true => output::json(&status),
        false => print(&status),
    }
    Ok(match status.rollout.state {
        RolloutState::Halted => FAILED,
        RolloutState::Cancelled if wait => FAILED,
        _ => OK,
    })
}

async fn start(client: &Client, args: Start) -> Result<RolloutStatus, Failure> {
    let executable = read_binary(&args.file, MAX_EXECUTABLE_BYTES)?;
    if !executable.starts_with(b"\x7fELF") && !executable.starts_with(b"#!") {
        let failure = Failure::usage(format!("{} is not a Linux executable", args.file.display()));
        return Err(failure.next("extract the stead executable from its package or archive"));
    }
    let signature = args.signature.map(|file| read_binary(&file, MAX_SIGNATURE_BYTES)).transpose()?;
    let route = url("upgrade")
        .with("sha256", &hex::encode(Sha256::digest(&executable)))
        .with("soak_secs", &args.soak.as_secs().to_string())
        .with("timeout_secs", &args.health_timeout.as_secs().to_string())
        .maybe("signature", signature.map(hex::encode).as_deref())
        .maybe("nodes", (!args.node.is_empty()).then(|| args.node.join(",")).as_deref());
    // The node would close the connection if it refused a large upload, and the reason would be lost.
    client.call(http::Method::POST, route.clone().with("dry_run", "true")).await?;
    client.send(request(http::Method::POST, route, bytes_body(executable.into()))?).await?;
    client.get(url("upgrade")).await
}

fn read_binary(file: &Path, limit: u64) -> Result<Vec<u8>, Failure> {
    let failed = |error| Failure::io(format_args!("cannot read {}", file.display()), &error);
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() || metadata.len() > limit {
        return Err(Failure::usage(format!(
            "{} must be a file of at most {}",
            file.display(),
            output::size(limit)
        )));
    }
    std::fs::read(file).map_err(failed)
}

fn summary(status: &RolloutStatus) -> String {
    let rollout = &status.rollout;
    let mut text = format!("{:?} at stage {} of {}", rollout.state, rollout.stage + 1, rollout.stages.len());
    for (label, nodes) in [("offline", &status.offline), ("not included", &status.skipped)] {
        if !nodes.is_empty() {
            text += &format!("; {label}: {}", nodes.join(", "));
        }
    }
    text
}

fn print(status: &RolloutStatus) {
    let mut table = Table::new(&[("Stage", Align::Right), ("Node", Align::Left), ("State", Align::Left)]);
    for (number, stage) in (1u32..).zip(&status.rollout.stages) {
        for (node, report) in stage.iter().filter_map(|node| status.nodes.get_key_value(node)) {
            table.row([number.to_string(), node.clone(), format!("{:?}", report.state).to_lowercase()]);
        }
    }
    output::line(format_args!("Release {:.12}: {}", status.rollout.upgrade.sha256, summary(status)));
    table.print();
    for (node, report) in &status.nodes {
        if let Some(error) = &report.error
            && status.rollout.state != RolloutState::Cancelled
        {
            output::notice(errors::failure(&UPGRADE_FAILED, format!("{node}: {error}")));
        }
    }
}
