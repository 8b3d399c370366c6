//! `cargo xtask test`: runs every check as a step with its own process and log.
//!
//! The last line is `N passed, N failed`, and the exit code is zero only if nothing failed. A step whose tools
//! cannot be installed fails, unless `--skip-clients` excludes it. Excluded tests are reported as not run.

pub mod clients;
mod cluster;
pub mod console;
mod counts;
mod helia;
mod install;
mod licences;
mod report;
mod schedule;
mod scripts;
mod steps;
pub mod tools;

use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use report::StepResult;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use steps::Step;
pub use steps::need;

/// The parameters of a running step.
pub struct Session {
    /// The step's name.
    pub name: &'static str,
    /// The file that receives its output.
    pub log: PathBuf,
    /// Rounds of the crash tests.
    pub rounds: u64,
    /// Whether long variants run too.
    pub full: bool,
}

/// Width of the column of step names.
const NAMES: usize = 24;
/// Default limit on concurrent steps. The CPU budget is usually reached first.
const JOBS: u64 = 12;

/// The binary under test. A failed build is not retried for each step.
static BINARY: LazyLock<Outcome<PathBuf>> = LazyLock::new(|| binary(Build::Test));

/// `cargo xtask test`
pub fn run(mut args: Args) -> Outcome {
    let skip_clients = args.flag("--skip-clients");
    let only = args.values("--only")?;
    let full = args.flag("--full");
    let rounds = args.number("--rounds", if full { 50 } else { 10 })?;
    let jobs = args.number("--jobs", JOBS)?.max(1) as usize;
    let list = args.flag("--list");
    // Internal: this process is the child that runs one step.
    let child = args.value("--step")?;
    args.done()?;
    let all = steps::all()?;
    if list {
        for step in &all {
            let note = if step.full_only { " (--full)" } else { "" };
            println!("{:<NAMES$} {}{note}", step.name, step.what);
        }
        return Ok(());
    }
    std::fs::create_dir_all(paths::logs())?;
    let session = |step: &Step| Session {
        name: step.name,
        log: paths::logs().join(format!("{}.log", step.name)),
        rounds,
        full,
    };
    if let Some(name) = child {
        let step = all.iter().find(|step| step.name == name).ok_or("unknown step")?;
        return (step.run)(&session(step));
    }
    let exclusion = |step: &Step| {
        if skip_clients && step.client {
            Some("excluded by --skip-clients")
        } else if step.full_only && !full && !only.iter().any(|name| name == step.name) {
            Some("needs --full")
        } else {
            None
        }
    };
    let mut steps = chosen(&all, &only)?;
    let excluded: Vec<_> = steps
        .iter()
        .filter_map(|step| Some((step.name, exclusion(step)?)))
        .collect();
    steps.retain(|step| exclusion(step).is_none());
    let begin = Instant::now();
    let results = schedule::run(&steps, jobs, |step| perform(step, &session(step)))?;
    if report::summary(&results, &excluded, begin.elapsed()).failed > 0 {
        // An error message would follow the totals, which must be the last line.
        std::process::exit(1);
    }
    Ok(())
}

fn chosen<'a>(all: &'a [Step], only: &[String]) -> Outcome<Vec<&'a Step>> {
    for name in only {
        if !all.iter().any(|step| step.name.starts_with(name.as_str())) {
            return Err(format!("there is no step {name:?}; see `cargo xtask test --list`").into());
        }
    }
    // An exact name selects one step; anything else is a prefix.
    let exact = |name: &str| all.iter().any(|step| step.name == name);
    let named = |step: &Step, name: &str| {
        if exact(name) {
            step.name == name
        } else {
            step.name.starts_with(name)
        }
    };
    let wanted = |step: &&Step| only.is_empty() || only.iter().any(|name| named(step, name));
    Ok(all.iter().filter(wanted).collect())
}

/// Runs a step in a child process, so that its CPU time can be measured.
fn perform(step: &Step, session: &Session) -> StepResult {
    // There is no log on the first run.
    let _ = std::fs::remove_file(&session.log);
    println!("{:<NAMES$} {} …", step.name, step.what);
    let begin = Instant::now();
    let ended =
        child_command(step, session).and_then(|mut child| process::run_timed(&mut child, &session.log));
    let (error, cpu) = match ended {
        Ok((status, cpu)) => ((!status.success()).then(|| status.to_string()), cpu),
        Err(error) => (Some(error.to_string()), Duration::ZERO),
    };
    report::step(session, error, begin.elapsed(), cpu)
}

fn child_command(step: &Step, session: &Session) -> Outcome<Command> {
    // This path stays valid while the build replaces the executable.
    let mut command = Command::new("/proc/self/exe");
    command.args([
        "test",
        "--step",
        step.name,
        "--rounds",
        &session.rounds.to_string(),
    ]);
    command.args(session.full.then_some("--full"));
    if step.needs_binary {
        command.env("STEAD_BIN", BINARY.as_ref().map_err(ToString::to_string)?);
    }
    Ok(command)
}
