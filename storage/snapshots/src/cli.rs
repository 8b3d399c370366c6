//! `stead snapshot`.

use crate::api::{BucketSnapshot, BucketSnapshots, NewBucketSnapshot, SnapshotRestore};
use crate::compare::{Kind, SnapshotDiff};
use crate::schedule::SnapshotSchedule;
use clap::Subcommand;
use http::Method;
use serde_json::json;
use stead_cli::calendar::{CronArgs, RetentionArgs};
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, progress, when};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Keep, compare and restore states of a bucket
    #[command(
        subcommand,
        after_help = "Examples:
  stead snapshot create photos before-import
  stead snapshot diff photos before-import
  stead snapshot restore photos before-import

For volumes, use `stead volume snapshot`."
    )]
    Snapshot(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Keep the current state of a bucket until the snapshot is deleted
    #[command(after_help = "Example:\n  stead snapshot create photos before-import")]
    Create {
        /// The bucket
        bucket: String,
        /// The snapshot's name [default: the current time]
        name: Option<String>,
    },
    /// List snapshots, schedules and the pins of damaged folders
    #[command(after_help = "Example:\n  stead snapshot list photos")]
    List {
        /// The bucket [default: all]
        bucket: Option<String>,
    },
    /// Delete a snapshot or pin; GC then frees the data that only it kept
    #[command(visible_alias = "rm", after_help = "Example:\n  stead snapshot delete photos before-import")]
    Delete {
        #[command(flatten)]
        snapshot: Name,
    },
    /// List the keys that were added (+), modified (M) or deleted (-) since a snapshot
    #[command(after_help = "Example:\n  stead snapshot diff photos monday tuesday")]
    Diff {
        #[command(flatten)]
        snapshot: Name,
        /// A later snapshot [default: the present]
        to: Option<String>,
    },
    /// Make a bucket equal to a snapshot, after taking a snapshot of its current state
    #[command(after_help = "Example:\n  stead snapshot restore photos before-import")]
    Restore {
        #[command(flatten)]
        snapshot: Name,
        /// Replace the contents of this bucket instead
        #[arg(long, value_name = "BUCKET")]
        into: Option<String>,
    },
    /// Create a bucket from a snapshot, sharing its data
    #[command(after_help = "Example:\n  stead snapshot clone photos before-import photos-test")]
    Clone {
        #[command(flatten)]
        snapshot: Name,
        /// The new bucket
        new_bucket: String,
    },
    /// Take snapshots on a schedule, and delete the expired ones
    #[command(after_help = "Examples:
  stead snapshot schedule photos --every 1h --keep 48
  stead snapshot schedule photos --cron '0 3 * * *' --keep-monthly 12
  stead snapshot schedule photos --every off")]
    Schedule {
        /// The bucket
        bucket: String,
        /// An interval such as 15m, 1h or 1d, or `off`
        #[arg(long, value_name = "INTERVAL", required_unless_present_any = ["off", "keep", "CronArgs", "RetentionArgs"])]
        every: Option<String>,
        /// The number of scheduled snapshots to keep [default: the current number, or 30]
        #[arg(long, value_name = "COUNT")]
        keep: Option<usize>,
        #[command(flatten)]
        cron: CronArgs,
        #[command(flatten)]
        retention: RetentionArgs,
        /// Stop taking snapshots, and keep the existing ones
        #[arg(long, conflicts_with_all = ["every", "keep", "CronArgs", "RetentionArgs"])]
        off: bool,
    },
}

#[derive(clap::Args)]
pub struct Name {
    /// The bucket
    bucket: String,
    /// The snapshot
    name: String,
}

impl Name {
    fn url(&self) -> Url {
        Url::new(SNAPSHOTS).segment(&self.bucket).segment(&self.name)
    }
}

const SNAPSHOTS: &str = "/api/v1/snapshots";

pub async fn run(global: &Global, Command::Snapshot(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let (value, text) = match action {
        Action::Create { bucket, name } => {
            let snapshot = create(&client, &bucket, name).await?;
            (json!(snapshot), format!("Created snapshot {} of {bucket}", snapshot.name))
        }
        Action::List { bucket } => {
            return list(global, client.get(Url::new(SNAPSHOTS).maybe("bucket", bucket.as_deref())).await?);
        }
        Action::Delete { snapshot } => {
            client.call(Method::DELETE, snapshot.url()).await?;
            (
                json!({"deleted": snapshot.name}),
                format!("Deleted snapshot {} of {}", snapshot.name, snapshot.bucket),
            )
        }
        Action::Diff { snapshot, to } => {
            return diff(global, &client, snapshot.url().segment("diff").maybe("to", to.as_deref())).await;
        }
        Action::Restore { snapshot, into } => {
            client.call(Method::GET, snapshot.url().segment("diff")).await?;
            let target = into.unwrap_or_else(|| snapshot.bucket.clone());
            let previous = create(&client, &target, None).await?.name;
            let changed = restore(global, &client, &snapshot, &target, false).await?;
            let text = format!(
                "Restored {} in {target}. Snapshot {previous} has the previous state.",
                output::count(changed, "key")
            );
            (json!({"bucket": target, "changed": changed, "previous": previous}), text)
        }
        Action::Clone { snapshot, new_bucket } => {
            let changed = restore(global, &client, &snapshot, &new_bucket, true).await?;
            (
                json!({"bucket": new_bucket, "changed": changed}),
                format!("Created bucket {new_bucket} with {}", output::count(changed, "object")),
            )
        }
        Action::Schedule { bucket, every, keep, cron, retention, off } => {
            let url = Url::new("/api/v1/snapshot-schedules").segment(&bucket);
            if off || every.as_deref() == Some("off") {
                client.call(Method::DELETE, url).await?;
                (
                    json!({"bucket": bucket, "schedule": null}),
                    format!("Ended the schedule of {bucket}. Its snapshots remain."),
                )
            } else {
                let stored = async || {
                    let mut list: BucketSnapshots =
                        client.get(Url::new(SNAPSHOTS).with("bucket", &bucket)).await?;
                    Ok::<_, Failure>(
                        list.schedules.remove(&bucket).or(list.stopped_schedules.remove(&bucket)),
                    )
                };
                let mut schedule =
                    stored().await?.unwrap_or(SnapshotSchedule { every_secs: 0, keep: 30, calendar: None });
                schedule.keep = keep.unwrap_or(schedule.keep);
                schedule.calendar = retention.over(cron.over(schedule.calendar, every.is_some()));
                if let Some(every) = every {
                    schedule.every_secs = when::duration(&every)?.as_secs();
                } else if schedule.every_secs == 0 && schedule.calendar().cron.is_none() {
                    return Err(Failure::usage("a new schedule needs --every or --cron"));
                }
                client.put(url, &schedule).await?;
                let schedule = stored().await?.unwrap_or(schedule);
                (json!({"bucket": bucket, "schedule": schedule}), describe(&bucket, schedule))
            }
        }
    };
    if global.json {
        output::json(&value)
    } else {
        output::line(text)
    }
    Ok(failure::OK)
}

fn describe(bucket: &str, schedule: SnapshotSchedule) -> String {
    format!(
        "{bucket}: a snapshot {}, keeping {}",
        stead_module::jobs::describe(schedule.every_secs, &schedule.calendar()),
        schedule.calendar().describe_retention(schedule.keep)
    )
}

async fn create(client: &Client, bucket: &str, name: Option<String>) -> Result<BucketSnapshot, Failure> {
    client.post(Url::new(SNAPSHOTS).segment(bucket), &NewBucketSnapshot { name }).await
}

fn list(global: &Global, list: BucketSnapshots) -> Result<u8, Failure> {
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let columns = [
        ("Bucket", Align::Left),
        ("Name", Align::Left),
        ("Created", Align::Left),
        ("Position", Align::Right),
    ];
    let mut table = Table::new(&columns).or("No snapshots. Create one with `stead snapshot create`.");
    for snapshot in list.snapshots {
        table.row([
            snapshot.bucket,
            snapshot.name,
            snapshot.created.parse().map_or(snapshot.created, output::moment),
            snapshot.position.to_string(),
        ]);
    }
    table.print();
    list.schedules.into_iter().for_each(|(bucket, schedule)| output::line(describe(&bucket, schedule)));

    for change in list.mass_changes {
        let expires = change.expires.parse().map_or_else(|_| change.expires.clone(), output::moment);
        output::line(format_args!("\n{}, until {expires}: {}", change.name, change.summary()));
        if change.gave_way {
            output::line("  The pin was released, because the disk was nearly full.");
        }
        if change.restored {
            output::line("  The files were restored.");
        } else {
            output::line(format_args!("  To undo it: {}", change.undo));
        }
    }
    Ok(failure::OK)
}

async fn diff(global: &Global, client: &Client, url: Url) -> Result<u8, Failure> {
    let mut all = SnapshotDiff::default();
    loop {
        let page: SnapshotDiff = client.get(url.clone().maybe("after", all.next.as_deref())).await?;
        for change in page.changes {
            let sign = match change.change {
                Kind::Added => '+',
                Kind::Modified => 'M',
                Kind::Deleted => '-',
            };
            if global.json {
                all.changes.push(change)
            } else {
                output::line(format_args!("{sign} {}", output::escape_line(&change.key)))
            }
        }
        all.next = page.next;
        if all.next.is_none() {
            break;
        }
    }
    if global.json {
        output::json(&all);
    }
    Ok(failure::OK)
}

/// Returns the number of changed keys.
async fn restore(
    global: &Global,
    client: &Client,
    snapshot: &Name,
    target: &str,
    create: bool,
) -> Result<u64, Failure> {
    let (bar, mut changed) = (progress::spinner("Restoring", global.json), 0);
    let mut closed = Vec::new();
    let mut request = SnapshotRestore { into: Some(target.to_owned()), create, after: None };
    loop {
        let page: SnapshotDiff = client.post(snapshot.url().segment("restore"), &request).await.map_err(
            |failure| match request.after {
                Some(_) => failure.next(format!(
                    "{target} is partly restored; finish with `stead snapshot restore {} {} --into {target}`",
                    snapshot.bucket, snapshot.name
                )),
                None => failure,
            },
        )?;
        if let Some(key) = &page.unreadable {
            output::notice(format_args!("warning: {key:?} is unreadable in the snapshot; run `stead scrub`"));
        }
        closed.extend(page.closed.iter().map(|key| format!("{target}/{key}")));
        changed += page.changes.len() as u64;
        progress::message(&bar, &output::count(changed, "key"));
        request.after = page.next;
        if request.after.is_none() {
            bar.finish_and_clear();
            if !closed.is_empty() {
                let note = output::describe_closed(closed.len() as u64, &closed);
                output::notice(format_args!("note: {note}"));
            }
            return Ok(changed);
        }
    }
}
