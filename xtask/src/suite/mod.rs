//! `cargo xtask test`: runs each selected check as a step with its own process and log.
//!
//! The last line is `N passed, N failed`, and the exit code is zero only if nothing failed. A step whose tools
//! cannot be installed fails, unless `--skip-clients` excludes it. Excluded tests are reported as not run.

mod arm64;
mod catalog;
pub mod clients;
mod cluster;
pub mod console;
mod counts;
mod helia;
mod install;
mod licences;
mod report;
mod resume;
mod schedule;
mod scripts;
mod select;
mod steps;
pub mod tools;

use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use catalog::Step;
use report::StepResult;
use resume::Stamp;
use select::Selection;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
pub use steps::need;

/// The parameters of a running step.
pub struct Session<'a> {
    step: &'a Step,
    /// The folders whose Rust tests run; empty for all.
    folders: &'a [String],
    /// The file that receives its output.
    pub log: PathBuf,
    /// Rounds of the crash tests.
    pub rounds: u64,
    /// Whether long variants run too.
    pub full: bool,
}

/// Width of the column of step names.
const NAMES: usize = 36;
/// Default limit on concurrent steps. The CPU budget is usually reached first.
const JOBS: u64 = 12;

/// The binary under test. A failed build is not retried for each step.
static BINARY: LazyLock<Outcome<PathBuf>> = LazyLock::new(|| binary(Build::Test));

impl Session<'_> {
    /// The command line of the process that runs this step.
    fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![
            "test".into(),
            format!("--step={}", self.step.name),
            format!("--rounds={}", self.rounds),
        ];
        arguments.extend(self.full.then(|| "--full".into()));
        arguments.extend_from_slice(self.folders);
        arguments
    }
}

/// `cargo xtask test`
pub fn run(mut args: Args) -> Outcome {
    let full = args.flag("--full");
    let rounds = args.number("--rounds", if full { 50 } else { 10 })?;
    let jobs = args.number("--jobs", JOBS)?.max(1) as usize;
    let (list, resume) = (args.flag("--list"), args.flag("--resume"));
    // Internal: this process is the child that runs one step.
    let child = args.value("--step")?;
    let selection = Selection {
        full: full || list,
        all: args.flag("--all"),
        skip_clients: args.flag("--skip-clients"),
        only: args.values("--only")?,
        areas: std::iter::from_fn(|| args.positional()).collect(),
    };
    args.done()?;
    let all = catalog::steps()?;
    let plan = selection.plan(&all)?;
    if list {
        return report::list(&plan.steps);
    }
    std::fs::create_dir_all(paths::logs())?;
    let session = |step| Session {
        step,
        folders: if step.name == "tests" {
            selection.folders()
        } else {
            &[]
        },
        log: paths::logs().join(format!("{}.log", step.name)),
        rounds,
        full,
    };
    if let Some(name) = child {
        let step = all.iter().find(|step| step.name == name).ok_or("unknown step")?;
        return (step.definition.run)(&session(step));
    }
    let sources = match resume::fingerprint(&paths::root(), std::env::var_os("STEAD_BIN").map(PathBuf::from))
    {
        Err(error) if resume => return Err(format!("--resume needs a Git checkout: {error}").into()),
        sources => sources.ok(),
    };
    let begin = Instant::now();
    let results = schedule::run(&plan.steps, jobs, |step| {
        let session = session(step);
        let inputs = sources
            .as_ref()
            .map(|sources| format!("{sources} {:?}", session.arguments()));
        let stamp = Stamp::new(&session.log, inputs);
        match resume && stamp.is_current() {
            true => report::step(&session, None, None),
            false => perform(&session, &stamp),
        }
    })?;
    if report::summary(&results, &plan.excluded, begin.elapsed()).failed > 0 {
        // An error message would follow the totals, which must be the last line.
        std::process::exit(1);
    }
    Ok(())
}

/// Runs a step in a child process, so that its CPU time can be measured.
fn perform(session: &Session, stamp: &Stamp) -> StepResult {
    // There is no log on the first run.
    let _ = std::fs::remove_file(&session.log);
    println!("{:<NAMES$} {} …", session.step.name, session.step.definition.what);
    let begin = Instant::now();
    let ended = stamp
        .clear()
        .and_then(|()| process::run_timed(&mut child_command(session)?, &session.log));
    let (error, cpu) = match ended {
        Ok((status, cpu)) => ((!status.success()).then(|| status.to_string()), cpu),
        Err(error) => (Some(error.to_string()), Duration::ZERO),
    };
    let result = report::step(
        session,
        error,
        Some(report::Times {
            wall: begin.elapsed(),
            cpu,
        }),
    );
    if result.passed()
        && let Err(error) = stamp.record()
    {
        println!("warning: --resume will repeat {}: {error}", session.step.name);
    }
    result
}

fn child_command(session: &Session) -> Outcome<Command> {
    // This path stays valid while the build replaces the executable.
    let mut command = Command::new("/proc/self/exe");
    command.args(session.arguments());
    if session.step.definition.needs_binary {
        command.env("STEAD_BIN", BINARY.as_ref().map_err(ToString::to_string)?);
    }
    Ok(command)
}
