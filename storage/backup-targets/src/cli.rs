//! The parts of `stead backup` that concern targets and recovery kits.

pub(crate) mod files;
pub(crate) mod only_target;
mod report;
mod rotation;

pub use report::{Report, Verified};
pub use rotation::KitCommand;

use crate::TARGET_FAILED;
use crate::api::{BackupSource, BackupTarget, KitRequest, RecoveryKit, RestoreBucket, TargetOptions};
use crate::api::{RestoreResource, VerifyTarget};
use crate::bucket::BucketRestored;
use crate::kit::{Destination, Kit, MAX_TEXT_BYTES};
use crate::repository::Purpose;
use crate::restore::ResourceRestored;
use crate::state::{Job, Outcome, Schedule};
use clap::{Args, Subcommand};
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use stead_backup::Repository;
use stead_cli::calendar::{CronArgs, RetentionArgs};
use stead_cli::client::{Needs, Url, find, given_directory, json_request};
use stead_cli::output::{self, Align, Table, count, duration, moment, size};
use stead_cli::{Global, progress};
use stead_event::Tenant;
use stead_location::Location;
use stead_module::Failure;
use stead_runtime::Tasks;
use stead_units::Period;

/// Subcommands of `stead backup`.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one value")]
pub enum Command {
    /// Manage places for scheduled, encrypted backups
    #[command(
        subcommand,
        after_help = "Examples:
  stead backup target add cloud s3 --url https://s3.example.org/backups
  stead backup target list"
    )]
    Target(TargetCommand),
    /// Print the recovery kit of a target
    #[command(after_help = "Example:
  stead backup kit cloud | lp

The kit holds the encryption key and the credentials. Keep it somewhere else.")]
    Kit {
        /// The target
        name: String,
    },
    /// Run a test restore of a target's newest snapshot
    #[command(after_help = "Examples:\n  stead backup test cloud\n  stead backup test cloud --quick")]
    Test {
        /// The target
        name: String,
        /// Only list the packs and read 32 random blocks
        #[arg(long)]
        quick: bool,
    },
}

/// Subcommands of `stead backup target`.
#[derive(Debug, Subcommand)]
pub enum TargetCommand {
    /// Add a target with a new encryption key
    #[command(
        after_help = "Example:\n  stead backup target add nas dir --path /mnt/nas --every 6h --keep 60"
    )]
    Add {
        /// A name for the target
        #[arg(value_parser = stead_location::parse_name)]
        name: String,
        /// When to back up.
        #[command(flatten)]
        schedule: ScheduleArgs,
        /// The storage location.
        #[command(subcommand)]
        location: Location,
    },
    /// Change a target's schedule, address or credentials
    #[command(after_help = "Examples:
  stead backup target set nas --keep 7 --keep-monthly 12
  stead backup target set nas --cron '30 2 * * *' --time-zone Europe/Berlin
  stead backup target set anna --at anna.example.org:7305
  stead backup target set cloud s3 --url https://s3.example.org/backups")]
    Set {
        /// The target
        #[arg(value_parser = stead_location::parse_name)]
        name: String,
        /// When to back up.
        #[command(flatten)]
        schedule: ScheduleArgs,
        /// A new directory or URL, or a friend's new HOST:PORT
        #[arg(long, value_name = "ADDRESS")]
        at: Option<String>,
        /// Take the backup over from the original cluster, or from a restored copy
        #[arg(long)]
        resume: bool,
        /// Let the next backup apply a shorter schedule, without waiting for the trash period
        #[arg(long)]
        free_now: bool,
        /// A new location.
        #[command(subcommand)]
        location: Option<Location>,
    },
    /// List the targets and the results of their jobs
    #[command(after_help = "Example:\n  stead backup target list --json")]
    List,
    /// Forget a target; its backup stays, and its kit keeps working
    #[command(visible_alias = "rm", after_help = "Example:\n  stead backup target remove nas")]
    Remove {
        /// The target
        name: String,
    },
}

/// An interval, or `off`.
#[derive(Clone, Copy, Debug)]
struct Interval(Option<u64>);

impl FromStr for Interval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        (text != "off").then(|| text.parse().map(|Period(seconds)| seconds)).transpose().map(Self)
    }
}

/// The options of a schedule.
#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// Time between backups, such as 6h, or `off` [default: 1d]
    #[arg(long, value_name = "INTERVAL", global = true)]
    every: Option<Interval>,
    /// Time between test restores, or `off` [default: 30d]
    #[arg(long, value_name = "INTERVAL", global = true)]
    test_every: Option<Interval>,
    /// Number of complete snapshots to keep [default: 30, and 12 monthly]
    #[arg(long, value_name = "COUNT", global = true, value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    #[command(flatten)]
    cron: CronArgs,
    #[command(flatten)]
    retention: RetentionArgs,
}

impl ScheduleArgs {
    pub(crate) fn over(&self, base: Schedule) -> Schedule {
        Schedule {
            every_secs: self.every.map_or(base.every_secs, |interval| interval.0),
            test_every_secs: self.test_every.map_or(base.test_every_secs, |interval| interval.0),
            keep: self.keep.unwrap_or(base.keep),
            calendar: self.retention.over(self.cron.over(base.calendar, self.every.is_some())),
        }
    }
}

/// The backup that a command reads.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("backup").args(["dir", "target", "kit"]).required(true))]
pub struct Source {
    /// A backup directory
    pub dir: Option<PathBuf>,
    /// A target of the running cluster
    #[arg(long, value_name = "NAME")]
    pub target: Option<String>,
    /// A file with a recovery kit, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    kit: Option<PathBuf>,
    /// Replaces the kit's directory or URL, or its friend's HOST:PORT
    #[arg(long, value_name = "ADDRESS", requires = "kit", conflicts_with_all = ["dir", "target"])]
    at: Option<String>,
}

impl Source {
    /// Opens a directory or a kit's backup for reading. Use the result only in blocking code.
    pub async fn open(&self) -> Result<Repository, Failure> {
        stead_runtime::keep_large_buffers();
        match (&self.dir, &self.target) {
            (Some(dir), _) => Ok(Repository::open_read_only(dir)?),
            // Only the cluster reads a target, because its directory may be on any node.
            (_, Some(_)) => Err(Failure::usage("--target restores single resources into the running cluster").next(
                "add --only KIND/NAME or --bucket NAME; to restore the whole cluster, use --kit FILE and an empty --data directory",
            )),
            _ => self.find_kit().await?.read(Purpose::Recover, &Tasks::new()).await,
        }
    }

    /// Reads one snapshot, or all, and checks every hash.
    pub async fn verify(&self, global: &Global, snapshot: Option<u64>) -> Result<Verified, Failure> {
        if let Some(name) = &self.target {
            return steps(global, "verifying", url(name).segment("verify"), &VerifyTarget { snapshot }).await;
        }

        let repository = self.open().await?;
        let spinner = progress::spinner("verifying", global.json);
        let show = |bytes: u64| progress::message(&spinner, &size(bytes));

        let mut verified = Verified::default();
        let result = tokio::task::block_in_place(|| verified.add(&repository, snapshot, u64::MAX, &show));
        spinner.finish_and_clear();
        result?;
        Ok(verified)
    }

    /// Prints the snapshots.
    pub async fn list(&self, global: &Global) -> Result<(), Failure> {
        let reports: Vec<Report> = match &self.target {
            Some(name) => find(global, Needs::Node).await?.get(url(name).segment("snapshots")).await?,
            _ => {
                let repository = self.open().await?;
                tokio::task::block_in_place(|| Report::list(&repository))?
            }
        };
        match global.json {
            true => output::json(&reports),
            false => report::table(&reports).print(),
        }
        Ok(())
    }

    /// Reads the kit and checks that it leads to a backup.
    async fn find_kit(&self) -> Result<Kit, Failure> {
        let (kit, tasks) = (self.read_kit()?, Tasks::new());
        let Err(failure) = kit.find(Purpose::Recover, &tasks).await else {
            return Ok(kit);
        };
        // The credentials may have been rotated since the kit was printed.
        if let Destination::Storage(location) = &kit.1
            && let Ok(current) = location.clone().complete()
            && current != *location
        {
            let kit = Kit(kit.0, Destination::Storage(current));
            if kit.find(Purpose::Recover, &tasks).await.is_ok() {
                return Ok(kit);
            }
        }
        Err(failure)
    }

    fn read_kit(&self) -> Result<Kit, Failure> {
        let mut kit = read_kit(self.kit.as_deref().unwrap_or(Path::new("-")))?;
        if let Some(address) = &self.at {
            kit.1.set_address(&absolute_if_path(address));
        }
        Ok(kit)
    }

    async fn for_node(&self) -> Result<BackupSource, Failure> {
        Ok(match (&self.dir, &self.target) {
            (Some(dir), _) => BackupSource::Directory(std::path::absolute(dir).unwrap_or_default()),
            (_, Some(name)) => BackupSource::Target(name.clone()),
            _ => BackupSource::Kit(self.find_kit().await?.print("")),
        })
    }

    /// Restores one bucket into the running cluster.
    pub async fn restore_bucket(
        &self,
        global: &Global,
        snapshot: Option<u64>,
        tenant: Option<Tenant>,
        bucket: String,
        into: Option<String>,
    ) -> Result<(), Failure> {
        let request = RestoreBucket { source: self.for_node().await?, snapshot, bucket, into, tenant };
        let report: BucketRestored =
            steps(global, "restoring", privileged(global).segment("restore"), &request).await?;
        output::report(global, &report, |report| {
            let (restored, existing) = (count(report.restored, "key"), count(report.skipped, "existing key"));
            output::line(format_args!(
                "restored {restored} ({}) from snapshot {}; left {existing} unchanged",
                size(report.bytes),
                report.snapshot
            ));
            report.notes.iter().for_each(|note| output::notice(format_args!("note: {note}")));
        });
        report.require_complete()
    }

    /// Restores `KIND/NAME` into the running cluster.
    pub async fn restore_resource(
        &self,
        global: &Global,
        snapshot: Option<u64>,
        tenant: Option<Tenant>,
        resource: String,
        new_name: Option<String>,
    ) -> Result<(), Failure> {
        let request =
            RestoreResource { source: self.for_node().await?, snapshot, resource, r#as: new_name, tenant };
        let report: ResourceRestored =
            steps(global, "restoring", privileged(global).segment("restore").segment("resource"), &request)
                .await?;
        output::report(global, report, |report| {
            report.restored.iter().for_each(|resource| output::line(format_args!("restored {resource}")));
            output::line(format_args!("read {} from snapshot {}", size(report.bytes), report.snapshot));
            report.notes.iter().for_each(|note| output::notice(format_args!("note: {note}")));
        });
        Ok(())
    }
}

fn read_kit(path: &Path) -> Result<Kit, Failure> {
    let mut bytes = Vec::new();
    let input: std::io::Result<Box<dyn Read>> = match path == Path::new("-") {
        true => Ok(Box::new(std::io::stdin())),
        false => std::fs::File::open(path).map(|file| Box::new(file) as _),
    };
    let read = input.and_then(|input| input.take(MAX_TEXT_BYTES as u64).read_to_end(&mut bytes));
    let text = read.and_then(|_| stead_module::encoding::utf8(bytes));
    let text =
        text.map_err(|error| Failure::io(format_args!("cannot read the kit {}", path.display()), &error))?;
    let json = serde_json::from_str(&text).map(|RecoveryKit { kit }| kit);
    Kit::parse(&json.unwrap_or(text))
}

fn absolute_if_path(address: &str) -> String {
    let path = std::path::absolute(address).ok().filter(|path| path.exists());
    path.map_or_else(|| address.to_owned(), |path| path.display().to_string())
}

fn url(name: &str) -> Url {
    Url::new("/api/v1/backup/targets").segment(name)
}

fn is_remote(global: &Global) -> bool {
    given_directory(global).is_err()
}

/// The base of the routes that have one path on the socket and another on the network.
fn privileged(global: &Global) -> Url {
    Url::new(match is_remote(global) {
        true => "/api/v1/backup/remote",
        false => "/api/v1/backup",
    })
}

fn privileged_target(global: &Global, name: &str) -> Url {
    privileged(global).segment("targets").segment(name)
}

async fn steps<T: DeserializeOwned>(
    global: &Global,
    action: &str,
    url: Url,
    body: &impl serde::Serialize,
) -> Result<T, Failure> {
    let (client, spinner) = (find(global, Needs::Node).await?, progress::spinner(action, global.json));
    let result = client
        .steps(json_request(Method::POST, url, body)?, |step| progress::message(&spinner, &size(step.done)))
        .await;
    spinner.finish_and_clear();
    result
}

/// Adds a snapshot to a target, after any job that is running on it.
pub async fn create(global: &Global, name: &str) -> Result<(), Failure> {
    run_job(global, name, Job::Backup).await
}

async fn run_job(global: &Global, name: &str, job: Job) -> Result<(), Failure> {
    let route = format!("{job:?}").to_lowercase();
    let outcome: Outcome =
        steps(global, &route, url(name).segment("jobs").segment(&route), &json!({})).await?;
    let (snapshot, bytes) = (outcome.snapshot.unwrap_or_default(), size(outcome.bytes));
    match job {
        _ if global.json => output::json(&outcome),
        _ if outcome.error.is_some() => {}
        Job::Backup => output::line(format_args!("created snapshot {snapshot} in {name}; copied {bytes}")),
        Job::Check => output::line(format_args!("snapshot {snapshot} in {name} passed the spot check")),
        Job::Test => {
            output::line(format_args!("snapshot {snapshot} in {name} can be restored; read {bytes}"))
        }
    }
    outcome.warning.iter().for_each(|warning| output::notice(format_args!("warning: {warning}")));
    let next =
        format!("fix the cause, then run `stead backup create --target {name}`, which resumes and repairs");
    outcome.error.map_or(Ok(()), |error| Err(Failure::new(TARGET_FAILED.code, error).next(next)))
}

/// Runs a subcommand.
pub async fn run(global: &Global, command: Command) -> Result<(), Failure> {
    match command {
        Command::Target(command) => target(global, command).await,
        Command::Test { name, quick } => {
            run_job(global, &name, if quick { Job::Check } else { Job::Test }).await
        }
        Command::Kit { name } => {
            let route = privileged_target(global, &name).segment("kit");
            let client = find(global, Needs::Node).await?;
            let kit: RecoveryKit = client.post(route, &KitRequest { print: true }).await?;
            if global.json {
                output::json(&kit)
            } else {
                output::print(&kit.kit)
            }
            Ok(())
        }
    }
}

async fn target(global: &Global, command: TargetCommand) -> Result<(), Failure> {
    let client = find(global, Needs::Node).await?;
    let targets: Vec<BackupTarget> = client.get(Url::new("/api/v1/backup/targets")).await?;
    let (name, done) = match command {
        TargetCommand::List => {
            list(global, &targets);
            return Ok(());
        }
        TargetCommand::Add { name, schedule, location } => {
            let options = TargetOptions {
                location: Some(location.complete()?),
                address: None,
                resume: false,
                free_now: false,
                schedule: schedule.over(Schedule::default()),
            };
            client.send(json_request(Method::POST, privileged_target(global, &name), &options)?).await?;
            (name, "added")
        }
        TargetCommand::Set { name, schedule, at, resume, free_now, location } => {
            let current =
                targets.iter().find(|target| target.name == name).map(|target| target.schedule.clone());
            let (location, address) =
                (location.map(Location::complete).transpose()?, at.as_deref().map(absolute_if_path));
            let options = TargetOptions {
                location,
                address,
                schedule: schedule.over(current.unwrap_or_default()),
                resume,
                free_now,
            };
            client.put(privileged_target(global, &name), &options).await?;
            (name, "changed")
        }
        TargetCommand::Remove { name } => {
            client.call(Method::DELETE, url(&name)).await?;
            (name, "removed")
        }
    };
    match done {
        _ if global.json => output::json(&json!({ "target": name, done: true })),
        "added" => output::line(format_args!(
            "backup target {name} added; now print its kit with `stead backup kit {name}`"
        )),
        _ => output::line(format_args!("backup target {name} {done}")),
    }
    Ok(())
}

fn list(global: &Global, targets: &[BackupTarget]) {
    if global.json {
        return output::json(&json!({ "targets": targets }));
    }
    let columns = ["TARGET", "LOCATION", "EVERY", "KEEP", "LAST BACKUP", "LAST TEST", "STATE"];
    let mut table = Table::new(&columns.map(|name| (name, Align::Left)))
        .or("no targets; add one with `stead backup target add`");
    for target in targets {
        let last =
            |job| target.jobs.get(&job).and_then(|state| state.succeeded).map_or("never".into(), moment);
        let state =
            if target.running { "running" } else { target.problem.as_ref().map_or("ok", |_| "problem") };
        let (every, keep) = (
            target
                .schedule
                .calendar()
                .cron
                .or(target.schedule.every_secs.map(duration))
                .unwrap_or("off".into()),
            target.schedule.calendar().describe_retention(target.schedule.keep as usize),
        );
        let location = match &target.node {
            Some(node) => format!("{} on {node}", target.location),
            None => target.location.clone(),
        };
        table.row([
            target.name.clone(),
            location,
            every,
            keep,
            last(Job::Backup),
            last(Job::Test),
            state.into(),
        ]);
    }
    table.print();
    targets.iter().filter_map(|target| target.problem.as_ref()).for_each(output::line);
}
