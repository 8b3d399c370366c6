//! `stead process test`: Given/When/Then scenarios for a business process, run in a scratch tenant.

mod file;
mod scenario;
mod scratch;

use clap::Subcommand;
use file::Process;
use scratch::Scratch;
use serde::Serialize;
use std::path::PathBuf;
use stead_cli::signals::StopSignals;
use stead_cli::{Commands, Global, Group, output};
use stead_module::codes::{Code, Page};
use stead_module::failure::{self, Failure};
use stead_module::{Manifest, Module, codes};

const FAILED: Code = Code(872);

#[derive(Subcommand)]
enum Command {
    /// Test business processes against their scenarios
    #[command(subcommand, after_help = "Example:\n  stead process test process.yaml")]
    Process(Action),
}

#[derive(Subcommand)]
enum Action {
    /// Run a file's scenarios and its worker in a new tenant, then delete the tenant
    #[command(
        after_help = "Examples:\n  stead process test process.yaml\n  stead process test process.yaml --only approval --worker ./start-n8n.sh"
    )]
    Test {
        /// The process file
        file: PathBuf,
        /// Run only the scenarios whose names contain this text
        #[arg(long, value_name = "TEXT")]
        only: Option<String>,
        /// A shell command that replaces the file's worker. It runs in the file's directory
        #[arg(long, value_name = "COMMAND")]
        worker: Option<String>,
        /// Keep the tenant, to inspect it
        #[arg(long)]
        keep: bool,
    },
}

#[derive(Serialize)]
struct Outcome {
    name: String,
    passed: bool,
    error: Option<String>,
}

/// The `process` module, which has only a command.
pub struct ProcessModule;

impl Module for ProcessModule {
    fn manifest(&self) -> Manifest {
        let page = Page {
            code: FAILED,
            title: "A process scenario has failed",
            meaning: "An expected event or object did not appear, or an unexpected one did.",
            next: "repeat it with --only NAME --keep, and inspect the tenant's streams",
        };
        Manifest::new("process", "Acceptance tests for business processes")
            .always_on()
            .declare(Commands::new(run).group(Group::Data))
            .error_page(page)
    }
}

async fn run_all(global: &Global, scratch: &Scratch, process: &Process) -> Result<Vec<Outcome>, Failure> {
    let (client, mut worker) = scratch.prepare(process).await?;
    let mut outcomes = Vec::new();
    for (number, own) in process.scenarios.iter().enumerate() {
        let error = tokio::select! {
            result = scenario::run(&client, process, own, number) => result.err(),
            failure = worker.exited() => return Err(failure),
        };
        match &error {
            _ if global.json => {}
            None => output::line(format_args!("ok      {}", own.name)),
            Some(error) => output::line(format_args!("FAILED  {}: {error}", own.name)),
        }
        outcomes.push(Outcome { name: own.name.clone(), passed: error.is_none(), error });
    }
    Ok(outcomes)
}

async fn run(
    global: &Global,
    Command::Process(Action::Test { file, only, worker, keep }): Command,
) -> Result<u8, Failure> {
    let mut process = Process::load(&file)?;
    process.worker = worker.or(process.worker);
    process.scenarios.retain(|own| own.name.contains(only.as_deref().unwrap_or_default()));
    if process.scenarios.is_empty() {
        return Err(Failure::usage(format!("{} has no matching scenario", file.display())));
    }
    let mut signals = StopSignals::listen()?;
    let scratch = Scratch::create(global, process.timeout()).await?;
    let result = tokio::select! {
        result = run_all(global, &scratch, &process) => result,
        _ = signals.next() => Err(Failure::new(codes::INTERRUPTED, "the test was interrupted")),
    };
    let deleted = if keep { Ok(()) } else { scratch.delete().await };
    if keep || deleted.is_err() {
        output::notice(format_args!(
            "tenant {0} remains; delete it with `stead tenant delete {0} --with-data`",
            scratch.tenant
        ));
    }
    let outcomes = result?;
    let failed = outcomes.iter().filter(|own| !own.passed).count();
    let summary = format!("{} of {} scenarios passed", outcomes.len() - failed, outcomes.len());
    output::report(global, serde_json::json!({ "tenant": scratch.tenant, "scenarios": outcomes }), |_| {
        output::line(&summary)
    });
    match failed {
        0 => deleted.map(|()| failure::OK),
        _ => Err(Failure::new(FAILED, format!("{} failed", output::count(failed as u64, "scenario")))),
    }
}
