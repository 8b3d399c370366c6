//! `stead restore`.

use super::api::{PATH, PathRestore, PathRestored, RestoreAction, RestoreChange};
use clap::Subcommand;
use stead_cli::client::{Needs, Url, find};
use stead_cli::path::parse_path;
use stead_cli::{Global, output, progress, when};
use stead_module::{Failure, codes, failure};

const EXAMPLES: &str = "Examples:
  stead restore home/ana/Thesis/ --at 3h --dry-run    list the changes
  stead restore home/ana/Thesis/ --at 3h              make them
  stead restore photos/cat.jpg --at '2026-11-20 09:00'
  stead restore family/ --at 1d --by ben              undo what ben did

Deleted and overwritten files return, and newer files go to the trash. The last
line is the command that undoes the restore. If it is interrupted, repeat it.";

#[derive(Subcommand)]
pub enum Command {
    /// Return a file or folder to an earlier state
    #[command(after_help = EXAMPLES)]
    Restore {
        /// BUCKET, BUCKET/FOLDER or BUCKET/KEY
        path: String,
        /// A UTC time, an age such as 3h, a log position or a snapshot's name
        #[arg(long, value_name = "TIME")]
        at: String,
        /// Take back only the changes of this user or access key
        #[arg(long, value_name = "USER|KEY")]
        by: Option<String>,
        /// List the changes without making them
        #[arg(long)]
        dry_run: bool,
        /// Restore what is left of a time whose history is partly discarded
        #[arg(long)]
        allow_incomplete: bool,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let Command::Restore { path, at, by, dry_run, allow_incomplete } = command;
    let place = parse_path(&path)?;
    // The node looks for a snapshot with any other name.
    let at = when::at(Some(&at)).ok().flatten().unwrap_or(at);
    let mut request = PathRestore {
        bucket: place.bucket,
        path: place.key,
        at,
        by,
        dry_run,
        allow_incomplete,
        ..PathRestore::default()
    };

    let client = find(global, Needs::Node).await?;
    let bar = progress::spinner("Restoring", global.json || dry_run);
    let mut collected = Vec::new();
    let mut unreadable = None;
    let mut has_named_undo = global.json;

    let mut report = loop {
        let mut page: PathRestored = client.post(Url::new(PATH), &request).await?;
        unreadable = unreadable.or(page.unreadable.take());
        for change in std::mem::take(&mut page.changes) {
            if !global.json && (dry_run || change.reason.is_some()) {
                bar.suspend(|| print_change(&change));
            }
            if global.json || change.closed {
                collected.push(change);
            }
        }

        request.cursor = page.next.take();
        if request.cursor.is_none() {
            break page;
        }

        // An interrupted restore never prints its last line.
        if let Some(undo) = page.undo_command.as_ref().filter(|_| !has_named_undo) {
            bar.suspend(|| output::notice(format_args!("To undo this restore at any point: {undo}")));
            has_named_undo = true;
        }
        progress::message(&bar, &output::count(page.totals.changed(), "change"));
    };
    bar.finish_and_clear();

    report.changes = collected;
    report.unreadable = unreadable;
    let failed = report.totals.failed;
    output::report(global, report, |report| print_summary(&request, &report));

    if failed == 0 || dry_run {
        return Ok(failure::OK);
    }
    if global.json {
        return Ok(failure::FAILED);
    }
    let message = format!("{} could not be restored", output::count(failed, "key"));
    Err(Failure::new(codes::PARTIAL, message).next("fix the causes above, and repeat the command"))
}

fn print_change(change: &RestoreChange) {
    let action = match change.action {
        RestoreAction::Restore => "restore",
        RestoreAction::Revert => "revert",
        RestoreAction::Trash => "trash",
        RestoreAction::Rename => "rename",
        RestoreAction::Keep => "keep",
        RestoreAction::Fail => "fail",
    };
    let from = change.from.as_ref().map(|from| format!("{from} -> ")).unwrap_or_default();
    let reason = change.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    output::line(output::escape_line(&format!("{action:<8}{from}{}{reason}", change.key)));
}

fn print_summary(request: &PathRestore, report: &PathRestored) {
    let bucket = &request.bucket;
    let totals = &report.totals;
    if let Some(earlier) = &report.earlier_path {
        output::notice(format_args!(
            "note: at that time, the path was named {bucket}/{}",
            output::escape_line(earlier)
        ));
    }
    if let Some(key) = &report.unreadable {
        output::notice(format_args!(
            "warning: the earlier state of {key:?} is unreadable; run `stead scrub`"
        ));
    }
    if totals.closed > 0 {
        let paths = Vec::from_iter(report.changes.iter().map(|change| format!("{bucket}/{}", change.key)));
        let tense = if report.dry_run { "would be " } else { "" };
        output::notice(format_args!("note: {tense}{}", output::describe_closed(totals.closed, &paths)));
    }

    let counts = [
        (totals.restored, "file", "restored"),
        (totals.reverted, "file", "reverted"),
        (totals.trashed, "file", "moved to the trash"),
        (totals.folders, "folder", "changed"),
        (totals.kept, "key", "kept"),
        (totals.failed, "key", "failed"),
    ];
    let parts = counts.iter().filter(|(count, ..)| *count > 0);
    let parts =
        Vec::from_iter(parts.map(|(count, noun, verb)| format!("{} {verb}", output::count(*count, noun))));

    match (&request.by, parts.is_empty()) {
        (Some(user), true) => output::line(format_args!("Nothing to restore: no change by {user} is left")),
        (None, true) => output::line("Nothing to restore: no file differs"),
        _ if report.dry_run => output::line(format_args!("Dry run: {}", parts.join(", "))),
        _ => output::line(parts.join(", ")),
    }
    if let Some(undo) = &report.undo_command {
        output::line(format_args!("To undo: {undo}"));
    }
}
