//! `stead schedule`.

use crate::api::ScheduleList;
use clap::Subcommand;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_event::Timestamp;
use stead_module::{Failure, failure, text};

#[derive(Subcommand)]
pub enum Command {
    /// Show scheduled snapshots, backups, functions, scrubs and GC
    #[command(subcommand, after_help = "Example:\n  stead schedule list")]
    Schedule(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// List the jobs with their last and next runs
    #[command(after_help = "Example:\n  stead schedule list")]
    List,
}

pub async fn run(global: &Global, Command::Schedule(Action::List): Command) -> Result<u8, Failure> {
    let list: ScheduleList = find(global, Needs::Node).await?.get(Url::new("/api/v1/schedules")).await?;
    if global.json {
        output::json(&list);
        return Ok(failure::OK);
    }
    let columns = ["JOB", "NAME", "SCHEDULE", "KEEPS", "LAST RUN", "NEXT RUN", "STATE"];
    let mut table = Table::new(&columns.map(|name| (name, Align::Left))).or("No job is scheduled.");
    let time = |time: Option<Timestamp>| time.map_or("-".into(), text::moment);
    for job in list.jobs {
        let state = match job.error {
            Some(error) => format!("failed: {error}"),
            None if job.running => "running".into(),
            None if job.next_run.is_none() => "paused".into(),
            None => "waiting".into(),
        };
        table.row([
            job.kind,
            job.name,
            job.schedule,
            job.keeps.unwrap_or("-".into()),
            time(job.last_run),
            time(job.next_run),
            state,
        ]);
    }
    table.print();
    for (node, error) in list.unknown {
        output::line(format!("The jobs of node {node} are unknown: {error}"));
    }
    Ok(failure::OK)
}
