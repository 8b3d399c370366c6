//! `stead backup restore-files`.

use super::only_target::only_target;
use super::{Report, steps, url};
use crate::bucket::files::{FilesRestored, RestoreFiles};
use crate::bucket::older::OlderSnapshots;
use stead_cli::Global;
use stead_cli::client::{Needs, find};
use stead_cli::output::{self, count, size};
use stead_module::Failure;

/// The keys that are printed for each older snapshot.
const SHOWN_KEYS: usize = 20;

/// The arguments of `backup restore-files`.
#[derive(Debug, clap::Args)]
pub struct RestoreFilesArgs {
    /// A file, a folder with its trailing slash, or a whole bucket
    #[arg(value_name = "BUCKET/PATH")]
    path: String,
    /// The backup target to read [default: the only one]
    #[arg(long, value_name = "NAME", value_parser = stead_location::parse_name)]
    target: Option<String>,
    /// Read only this snapshot [default: the newest that has the path]
    #[arg(long, value_name = "NUMBER")]
    snapshot: Option<u64>,
    /// Also restore the missing files that only older snapshots have
    #[arg(long, conflicts_with = "snapshot")]
    older: bool,
    /// Also replace files whose content or permissions have changed
    #[arg(long)]
    replace: bool,
    /// Only compare the files with the snapshot
    #[arg(long)]
    dry_run: bool,
}

impl RestoreFilesArgs {
    /// Runs the command.
    pub async fn run(&self, global: &Global) -> Result<(), Failure> {
        let (bucket, path) = self.path.split_once('/').unwrap_or((self.path.as_str(), ""));
        let older = if self.older { OlderSnapshots::Restore } else { OlderSnapshots::List };
        let request = RestoreFiles {
            bucket: bucket.to_owned(),
            path: path.to_owned(),
            replace: self.replace,
            dry_run: self.dry_run,
            older: self.snapshot.is_none().then_some(older),
        };
        let target = match &self.target {
            Some(name) => name.clone(),
            None => only_target(global).await?,
        };
        let snapshot = match self.snapshot {
            Some(number) => number,
            None => Self::newest_snapshot(global, &target).await?,
        };
        let route = url(&target).segment("snapshots").segment(&snapshot.to_string()).segment("files");
        let action = if self.dry_run { "comparing" } else { "restoring" };
        let report: FilesRestored = steps(global, action, route, &request).await?;
        output::report(global, &report, |report| self.print(report));
        report.written.require_complete()
    }

    async fn newest_snapshot(global: &Global, target: &str) -> Result<u64, Failure> {
        let client = find(global, Needs::Node).await?;
        let snapshots: Vec<Report> = client.get(url(target).segment("snapshots")).await?;
        snapshots.iter().map(Report::number).max().ok_or_else(|| {
            Failure::new(stead_module::codes::INVALID, format!("target {target} has no snapshot"))
                .next("run `stead backup target list`, and choose a target that has a backup")
        })
    }

    fn print(&self, report: &FilesRestored) {
        let written = &report.written;
        output::line(format_args!(
            "compared with snapshot {}: {} missing, {} changed, {} unchanged",
            written.snapshot, report.missing, report.changed, report.unchanged
        ));
        for key in &report.changed_keys {
            output::line(format_args!("  changed: {key:?}"));
        }
        let unlisted = report.changed.saturating_sub(report.changed_keys.len() as u64);
        if unlisted > 0 {
            output::line(format_args!("  and {unlisted} more"));
        }

        for older in &report.older {
            let created = older.created.parse().map_or_else(|_| older.created.clone(), output::moment);
            let files = count(older.missing, "missing file");
            output::line(format_args!("older snapshot {} ({created}) has {files}", older.snapshot));
            for key in older.keys.iter().take(SHOWN_KEYS) {
                output::line(format_args!("  missing: {key:?}"));
            }
            if older.missing > SHOWN_KEYS as u64 {
                output::line(format_args!("  and {} more", older.missing - SHOWN_KEYS as u64));
            }
        }
        let left: u64 = if self.older { 0 } else { report.older.iter().map(|older| older.missing).sum() };

        if self.dry_run {
            let replaced = if self.replace { report.changed } else { 0 };
            output::line(format_args!("would restore {}", count(report.missing - left + replaced, "item")));
        } else {
            output::line(format_args!(
                "restored {} ({})",
                count(written.restored, "item"),
                size(written.bytes)
            ));
        }
        if left > 0 {
            output::notice(
                "note: files that only older snapshots have may have been deleted on purpose; \
                 name one to restore it, or add --older to restore all",
            );
        }
        if written.skipped > 0 {
            output::notice("note: changed items are restored only with --replace");
        }
        for note in &written.notes {
            output::notice(format_args!("note: {note}"));
        }
    }
}
