//! `cargo xtask test`: runs each selected check as a step with its own process and log.
//!
//! The last line is `N passed, N failed`, and the exit code is zero only if nothing failed. Excluded tests, and
//! those with missing [`prerequisites`], are reported as not run.

mod arm64;
mod catalog;
pub mod clients;
mod cluster;
pub mod console;
mod counts;
mod helia;
mod history;
mod inputs;
mod install;
mod licences;
mod passes;
mod prerequisites;
mod report;
mod rust_tests;
mod schedule;
mod scripts;
mod select;
mod steps;
mod test_scripts;
pub mod tools;
mod tree;

use crate::args::Args;
use crate::server::{Build, binary};
use crate::tidy::{self, Package};
use crate::{Outcome, paths, process};
use catalog::Step;
use history::History;
use report::StepResult;
use select::Selection;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
pub use steps::need;
use tree::Tree;

/// The parameters of a running step.
pub struct Session<'a> {
    step: &'a Step,
    /// The crates whose Rust tests the step builds or runs.
    packages: &'a [&'a Package],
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
        let mut arguments =
            vec!["test".into(), format!("--step={}", self.step.name), format!("--rounds={}", self.rounds)];
        arguments.extend(self.full.then(|| "--full".into()));
        arguments.extend(self.packages.iter().map(|package| format!("--package={}", package.name)));
        arguments
    }
}

/// The command line of `cargo xtask test`.
struct Options {
    selection: Selection,
    full: bool,
    rounds: u64,
    jobs: usize,
    list: bool,
    resume: bool,
    changed: bool,
    since: Option<String>,
    /// Internal: this process is the child that runs one step, for these crates.
    child: Option<String>,
    child_packages: Vec<String>,
}

impl Options {
    fn parse(mut args: Args) -> Outcome<Self> {
        let full = args.flag("--full");
        let list = args.flag("--list");
        let changed = args.flag("--changed");
        let options = Self {
            full,
            list,
            changed,
            rounds: args.number("--rounds", if full { 50 } else { 10 })?,
            jobs: args.number("--jobs", JOBS)?.max(1) as usize,
            resume: args.flag("--resume"),
            since: args.value("--since")?,
            child: args.value("--step")?,
            child_packages: args.values("--package")?,
            selection: Selection {
                full: full || (list && !changed),
                all: args.flag("--all"),
                skip_clients: args.flag("--skip-clients"),
                only: args.values("--only")?,
                areas: std::iter::from_fn(|| args.positional()).collect(),
            },
        };
        args.done()?;
        if options.since.is_some() && !changed {
            return Err("--since needs --changed".into());
        }
        if options.child.is_none() && !options.child_packages.is_empty() {
            return Err("select Rust tests with an area or --changed, not with --package".into());
        }
        Ok(options)
    }

    fn session<'a>(&self, step: &'a Step, packages: &'a [&'a Package]) -> Session<'a> {
        Session {
            step,
            packages: if matches!(step.name, "build" | "tests") { packages } else { &[] },
            log: paths::logs().join(format!("{}.log", step.name)),
            rounds: self.rounds,
            full: self.full,
        }
    }
}

/// `cargo xtask test`
pub fn run(args: Args) -> Outcome {
    let begin = Instant::now();
    let mut options = Options::parse(args)?;
    let mut all = catalog::steps()?;
    if options.full {
        all.iter_mut().for_each(Step::include_full_tests);
    }
    if let Some(name) = &options.child {
        let step = all.iter().find(|step| step.name == name).ok_or("unknown step")?;
        return run_child(&options, step);
    }
    // --changed alone also considers the area tier, for the tests of the changed crates.
    let is_quick = options.changed && options.selection.is_default();
    options.selection.all |= is_quick;
    let mut plan = options.selection.plan(&all)?;

    if options.list && !options.changed {
        return report::list(&plan.steps);
    }

    let root = paths::root();
    let workspace = tidy::packages(&root)?;
    let folders = options.selection.folders();
    let mut packages = Vec::from_iter(&workspace);
    packages.retain(|package| {
        folders.is_empty() || folders.iter().any(|folder| Path::new(&package.dir).starts_with(folder))
    });
    let tree = match Tree::read(&root) {
        Err(error) if options.resume || options.changed => {
            return Err(format!("--changed and --resume need a Git checkout: {error}").into());
        }
        Err(error) => {
            println!("warning: cannot record the passes of this run: {error}");
            // A failure in this run could not revoke an earlier pass.
            if paths::logs().exists() {
                std::fs::remove_dir_all(paths::logs())?;
            }
            None
        }
        Ok(tree) => Some(tree),
    };
    let variant = format!("{} {}", options.full, options.rounds);
    let history = tree.as_ref().map(|tree| History::new(tree, &workspace, variant)).transpose()?;
    if let Some(history) = history.as_ref().filter(|_| options.changed) {
        let changes = tree::changed_since(&root, options.since.as_deref())?;
        history.narrow(&mut plan, &mut packages, &changes, is_quick)?;
    }
    if options.list {
        return report::list(&plan.steps);
    }
    std::fs::create_dir_all(paths::logs())?;
    let results = schedule::run(&plan.steps, options.jobs, |step| {
        let session = options.session(step, &packages);
        let earlier = history.as_ref().filter(|_| options.resume);
        match earlier.map_or(Ok(false), |history| history.can_resume(&session)) {
            Ok(true) => report::step(&session, None, None),
            Ok(false) => perform(&session, history.as_ref()),
            Err(error) => report::step(&session, Some(error.to_string()), None),
        }
    })?;
    if report::summary(&results, &plan, begin.elapsed()).failed > 0 {
        // An error message would follow the totals, which must be the last line.
        std::process::exit(1);
    }
    Ok(())
}

fn run_child(options: &Options, step: &Step) -> Outcome {
    let workspace = match options.child_packages.is_empty() {
        true => Vec::new(),
        false => tidy::packages(&paths::root())?,
    };
    let mut packages = Vec::from_iter(&workspace);
    packages.retain(|package| options.child_packages.contains(&package.name));
    let outcome = (step.definition.run)(&options.session(step, &packages));
    prerequisites::optional(outcome).map(drop)
}

/// Runs a step in a child process, so that its CPU time can be measured.
fn perform(session: &Session, history: Option<&History>) -> StepResult {
    // There is no log on the first run.
    let _ = std::fs::remove_file(&session.log);
    println!("{:<NAMES$} {} …", session.step.name, session.step.definition.what);
    let begin = Instant::now();
    let ended = history
        .map_or(Ok(()), |history| history.start(session))
        .and_then(|()| process::run_timed(&mut child_command(session)?, &session.log));
    let (error, cpu) = match ended {
        Ok((status, cpu)) => ((!status.success()).then(|| status.to_string()), cpu),
        Err(error) => (Some(error.to_string()), Duration::ZERO),
    };
    let result = report::step(session, error, Some(report::Times { wall: begin.elapsed(), cpu }));
    if result.passed()
        && let Some(history) = history
        && let Err(error) = history.record(session)
    {
        println!("warning: cannot record the pass of {}: {error}", session.step.name);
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
