//! `stead erase`.

use super::{EraseReport, EraseRequest, PATH, is_folder};
use clap::Subcommand;
use stead_cli::client::{Needs, Url, find};
use stead_cli::confirm::is_interactive;
use stead_cli::path::parse_path;
use stead_cli::{Global, output};
use stead_cli::{Mode, review_losses};
use stead_module::{Failure, codes, failure};

const EXAMPLES: &str = "Examples:
  stead erase home/ana/payslip.pdf    erase one deleted file
  stead erase home --id 4711          erase an entry of `stead ls --deleted`
  stead erase home/ana/ --dry-run     show how much is in a home's trash
  stead erase home/ana/               empty that trash

Existing files keep their versions. Each node wipes the content in its next
garbage collection. Snapshots and backups keep their copies, and are listed.";

#[derive(Subcommand)]
pub enum Command {
    /// Permanently erase deleted files
    #[command(after_help = EXAMPLES)]
    Erase {
        /// BUCKET/KEY, or BUCKET/FOLDER/ with a trailing slash
        path: String,
        /// Erase only this entry of the bucket's trash; can be repeated
        #[arg(long)]
        id: Vec<String>,
        /// Has no effect: deleted files are always erased with all their versions
        #[arg(long)]
        all_versions: bool,
        /// Show what this would destroy, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let Command::Erase { path, id: ids, all_versions, dry_run, yes } = command;
    let place = parse_path(&path)?;
    let is_file = !is_folder(&place.key);
    let has_ids = !ids.is_empty();
    if has_ids && !place.key.is_empty() {
        return Err(Failure::usage("with --id, give only the bucket"));
    }

    let mut request = EraseRequest {
        bucket: place.bucket.clone(),
        prefix: (!is_file && !has_ids).then(|| place.key.clone()),
        keys: is_file.then(|| vec![place.key.clone()]),
        ids: has_ids.then_some(ids),
        all_versions,
        dry_run: true,
    };
    let client = find(global, Needs::Node).await?;
    let mut report: EraseReport = client.post(Url::new(PATH), &request).await?;
    if is_file && report.objects == 0 && report.kept == 0 {
        return Err(Failure::new(codes::NO_SUCH_KEY, format!("{place} is not a deleted file"))
            .next("delete the file with `stead rm` first, or end the path of a folder with a slash"));
    }
    let mode = if dry_run {
        Mode::DryRun
    } else if yes || !is_interactive() {
        Mode::Proceed
    } else {
        Mode::Ask
    };
    if matches!(mode, Mode::Ask) {
        report.copies.describe().into_iter().for_each(output::line);
    }
    review_losses(global, mode, Ok(report.losses.clone()))?;
    if !dry_run {
        request.dry_run = false;
        report = client.post(Url::new(PATH), &request).await?;
    }
    output::report(global, report, |report| {
        let verb = if dry_run { "Would erase" } else { "Erased" };
        let files = output::count(report.objects, "deleted file");
        output::line(format!("{verb} {files} ({})", output::size(report.bytes)));
        if report.kept > 0 {
            let kept = output::count(report.kept, "file");
            output::line(format!("Snapshots or S3 versions still hold {kept}"));
        }
        for pin in &report.ipfs_pins {
            output::line(format!("{} {pin}", if dry_run { "Would remove" } else { "Removed" }));
        }
        report.copies.describe().into_iter().for_each(output::line);
        if report.objects > 0 && !dry_run {
            output::line(
                "Each node's next daily garbage collection removes the content, unless another file has it",
            );
        }
    });
    Ok(failure::OK)
}
