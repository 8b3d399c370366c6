//! `cargo xtask test`: every check there is, each with a log, summed up at the end. What compiles or takes all processors
//! goes one after the other; then come the others, some side by side (`--jobs`).
//!
//! Promises: the last line is `N passed, N failed`; the exit code is zero only where nothing failed; a step
//! whose tools cannot be had fails with the words that install them, unless `--skip-clients` asked for that.

mod clients;
mod cluster;
pub mod console;
mod counts;
mod helia;
mod scripts;
mod steps;
mod tools;

use crate::args::Args;
use crate::{Outcome, paths, process};
use counts::Counts;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use steps::Step;
pub use steps::need;

/// What a step needs to know.
pub struct Session {
    /// The step's name.
    pub name: &'static str,
    /// Where its output goes.
    pub log: PathBuf,
    /// Rounds of the crash tests.
    pub rounds: u64,
}

/// Columns for a step's name.
const NAMES: usize = 20;
/// Lines of a failed step's log that are shown.
const SHOWN: usize = 400;
/// Steps that go side by side, unless it is said: one that keeps a processor busy and two that mostly wait, which take a
/// quarter of one each.
const JOBS: u64 = 3;

/// `cargo xtask test`
pub fn run(mut args: Args) -> Outcome {
    let skip_clients = args.flag("--skip-clients");
    let only = args.values("--only")?;
    let full = args.flag("--full");
    let rounds = args.number("--rounds", if full { 50 } else { 12 })?;
    let jobs = args.number("--jobs", JOBS)?.max(1);
    let list = args.flag("--list");
    args.done()?;
    let all = steps::all()?;
    if list {
        for step in &all {
            println!("{:<NAMES$} {}", step.name, step.what);
        }
        return Ok(());
    }
    let steps = chosen(&all, &only, skip_clients)?;
    std::fs::create_dir_all(paths::logs())?;
    let begin = Instant::now();
    let (alone, beside): (Vec<_>, Vec<_>) = steps.into_iter().partition(|step| step.alone);
    let mut results = side_by_side(&alone, 1, rounds)?;
    results.extend(side_by_side(&beside, jobs, rounds)?);
    summary(&results, skip_clients, begin)
}

/// Does steps, so many at once, and answers in their order.
fn side_by_side<'a>(steps: &[&'a Step], jobs: u64, rounds: u64) -> Outcome<Vec<(&'a Step, Done)>> {
    let left = Mutex::new(steps.iter().copied().collect::<VecDeque<_>>());
    // Those that mostly wait are at the end, so they go beside one that does not.
    let work = |from_the_end: bool| {
        let mut done = Vec::new();
        while let Some(step) = next(&left, from_the_end) {
            done.push((step, perform(step, rounds)));
        }
        done
    };
    let work = &work;
    let mut results = Vec::new();
    std::thread::scope(|scope| -> Outcome {
        let workers: Vec<_> = (0..jobs).map(|job| scope.spawn(move || work(job > 0))).collect();
        for worker in workers {
            results.extend(worker.join().map_err(|_| "a step panicked")?);
        }
        Ok(())
    })?;
    results.sort_by_key(|(step, _)| steps.iter().position(|other| other.name == step.name));
    Ok(results)
}

/// Takes one of the steps that are left.
fn next<'a>(left: &Mutex<VecDeque<&'a Step>>, from_the_end: bool) -> Option<&'a Step> {
    let mut left = left.lock().unwrap_or_else(PoisonError::into_inner);
    if from_the_end {
        left.pop_back()
    } else {
        left.pop_front()
    }
}

fn chosen<'a>(all: &'a [Step], only: &[String], skip_clients: bool) -> Outcome<Vec<&'a Step>> {
    for name in only {
        if !all.iter().any(|step| step.name.starts_with(name.as_str())) {
            return Err(format!("there is no step {name:?}; see `cargo xtask test --list`").into());
        }
    }
    // A whole name is that step; the beginning of names is all of those.
    let exact = |name: &str| all.iter().any(|step| step.name == name);
    let named = |step: &Step, name: &str| {
        if exact(name) {
            step.name == name
        } else {
            step.name.starts_with(name)
        }
    };
    let wanted = |step: &&Step| {
        let named = only.is_empty() || only.iter().any(|name| named(step, name));
        let possible = step.name != steps::LICENCES || !only.is_empty() || steps::can_check_licences();
        named && possible && !(skip_clients && step.client)
    };
    Ok(all.iter().filter(wanted).collect())
}

/// What became of a step.
struct Done {
    counts: Counts,
    seconds: f64,
}

fn perform(step: &Step, rounds: u64) -> Done {
    let log = paths::logs().join(format!("{}.log", step.name));
    // A log that is not there yet is as good as an empty one.
    let _ = std::fs::remove_file(&log);
    println!("{:<NAMES$} {} …", step.name, step.what);
    let begin = Instant::now();
    let session = Session {
        name: step.name,
        log: log.clone(),
        rounds,
    };
    let answer = (step.run)(&session);
    let seconds = begin.elapsed().as_secs_f64();
    let mut counts = counts::from_log(&log);
    if counts.passed + counts.failed == 0 && answer.is_ok() {
        counts.passed = 1;
    }
    match answer {
        Ok(()) if counts.failed == 0 => {
            println!(
                "{:<NAMES$} ok, {} passed, {seconds:.1} s",
                step.name, counts.passed
            )
        }
        answer => {
            counts.failed = counts.failed.max(1);
            let why = answer
                .err()
                .map_or_else(|| "tests failed".to_owned(), |why| why.to_string());
            println!("---- {} failed: {} ----", step.name, log.display());
            println!("{}", process::tail(&log, SHOWN));
            println!("---- {} failed: {why} ({seconds:.1} s) ----", step.name);
        }
    }
    Done { counts, seconds }
}

fn summary(results: &[(&Step, Done)], skipped: bool, begin: Instant) -> Outcome {
    println!();
    let mut total = Counts::default();
    for (step, done) in results {
        let verdict = if done.counts.failed == 0 { "ok" } else { "FAILED" };
        let Counts { passed, failed } = done.counts;
        println!(
            "{:<NAMES$} {verdict:<7} {passed:>5} passed {failed:>3} failed {:>8.1} s",
            step.name, done.seconds
        );
        total.passed += passed;
        total.failed += failed;
    }
    println!("{:<NAMES$} {:>40.1} s", "in all", begin.elapsed().as_secs_f64());
    if skipped {
        println!("not run, because of --skip-clients: whatever needs other programs");
    }
    if !steps::can_check_licences() {
        println!(
            "not run, because cargo-deny is not installed: {}",
            steps::LICENCES
        );
    }
    println!("{} passed, {} failed", total.passed, total.failed);
    // The line above is the last on standard output; the exit code says the rest.
    if total.failed > 0 {
        std::process::exit(1)
    } else {
        Ok(())
    }
}
