//! Prints the result of each step and the final summary.

use super::catalog::Step;
use super::counts::{self, Counts};
use super::prerequisites::NOT_RUN;
use super::select::Plan;
use super::{NAMES, Session};
use crate::{Outcome, process};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

/// Lines shown from the log of a failed step.
const LOG_LINES: usize = 400;
/// Lines repeated in the summary, because CI systems often show only the end of the output.
const SUMMARY_LINES: usize = 30;

/// The cost of a step.
#[derive(Clone, Copy)]
pub struct Times {
    pub wall: Duration,
    pub cpu: Duration,
}

/// The test counts and times of a finished step.
#[derive(Default)]
pub struct StepResult {
    name: &'static str,
    counts: Counts,
    /// `None` if `--resume` reused the result.
    times: Option<Times>,
    /// The end of the log, if the step failed.
    failure: Option<String>,
    /// The missing prerequisites that kept some or all of its tests from running.
    missing: BTreeSet<String>,
}

impl StepResult {
    /// Whether it ran completely, without a failure.
    pub fn passed(&self) -> bool {
        self.counts.failed == 0 && self.missing.is_empty()
    }

    fn print(&self) {
        let Counts { passed, failed, not_run } = self.counts;
        let times = self.times.map_or("  in an earlier run".into(), |Times { wall, cpu }| {
            format!("{:>7.1} s wall {:>7.1} s CPU", wall.as_secs_f64(), cpu.as_secs_f64())
        });
        println!(
            "{:<NAMES$} {:<7} {passed:>5} passed {failed:>3} failed {not_run:>3} not run {times}",
            self.name,
            match (passed, failed) {
                (0, 0) => "not run",
                (_, 0) => "ok",
                _ => "FAILED",
            },
        );
    }
}

/// Reads and prints a step's result. A step that reports no tests counts as one test.
pub fn step(session: &Session, error: Option<String>, times: Option<Times>) -> StepResult {
    let name = session.step.name;
    let mut counts = counts::from_log(&session.log);
    let log = process::tail(&session.log, usize::MAX);
    let missing =
        BTreeSet::from_iter(log.lines().filter_map(|line| line.strip_prefix(NOT_RUN)).map(str::to_owned));
    if error.is_some() || counts.failed > 0 {
        counts.failed = counts.failed.max(1);
        println!(
            "---- {name} failed: {} ----\n{}\n---- {name} failed: {} ----",
            session.log.display(),
            process::tail(&session.log, LOG_LINES),
            error.as_deref().unwrap_or("tests failed"),
        );
    } else if counts == Counts::default() {
        match missing.is_empty() {
            true => counts.passed = 1,
            false => counts.not_run = 1,
        }
    }
    let result = StepResult {
        name,
        counts,
        times,
        missing,
        failure: (counts.failed > 0).then(|| process::tail(&session.log, SUMMARY_LINES)),
    };
    result.print();
    result
}

/// Prints all results and the excluded steps with their reasons. Returns the totals.
pub fn summary(results: &[StepResult], plan: &Plan, wall: Duration) -> Counts {
    println!();
    let mut total = StepResult {
        name: "total",
        times: Some(Times { wall, cpu: results.iter().filter_map(|result| Some(result.times?.cpu)).sum() }),
        ..StepResult::default()
    };
    for result in results {
        result.print();
        total.counts.passed += result.counts.passed;
        total.counts.failed += result.counts.failed;
        total.counts.not_run += result.counts.not_run;
    }
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for (name, reason) in &plan.excluded {
        by_reason.entry(reason).or_default().push(*name);
        total.counts.not_run += 1;
    }
    for result in results {
        for reason in &result.missing {
            by_reason.entry(reason).or_default().push(result.name);
        }
    }
    if plan.unaffected > 0 {
        println!("not run, because their inputs have not changed: {} steps", plan.unaffected);
    }
    for (reason, names) in by_reason {
        println!("not run, {reason}: {}", names.join(" "));
    }
    for result in results {
        if let Some(log) = &result.failure {
            println!("---- {} failed ----\n{log}", result.name);
        }
    }
    total.print();
    println!("{} passed, {} failed", total.counts.passed, total.counts.failed);
    total.counts
}

/// Prints the steps for `--list`.
pub fn list(steps: &[&Step]) -> Outcome {
    let line = |step: &&Step| {
        let tier = format!("{:?}", step.tier).to_lowercase();
        format!("{:<NAMES$} {:<11} {tier:<7} {}\n", step.name, step.area, step.definition.what)
    };
    Ok(std::io::stdout().write_all(String::from_iter(steps.iter().map(line)).as_bytes())?)
}
