//! Prints the result of each step and the final summary.

use super::counts::{self, Counts};
use super::{NAMES, Session};
use crate::process;
use std::time::Duration;

/// Lines shown from the log of a failed step.
const LOG_LINES: usize = 400;
/// Lines repeated in the summary, because CI systems often show only the end of the output.
const SUMMARY_LINES: usize = 30;

/// The test counts and times of a finished step.
#[derive(Default)]
pub struct StepResult {
    name: &'static str,
    counts: Counts,
    wall: Duration,
    cpu: Duration,
    /// The end of the log, if the step failed.
    failure: Option<String>,
}

impl StepResult {
    fn print(&self) {
        let Counts {
            passed,
            failed,
            not_run,
        } = self.counts;
        println!(
            "{:<NAMES$} {:<6} {passed:>5} passed {failed:>3} failed {not_run:>3} not run {:>7.1} s wall {:>7.1} s CPU",
            self.name,
            if failed == 0 { "ok" } else { "FAILED" },
            self.wall.as_secs_f64(),
            self.cpu.as_secs_f64(),
        );
    }
}

/// Reads and prints a step's result. A step that reports no tests counts as one test.
pub fn step(session: &Session, error: Option<String>, wall: Duration, cpu: Duration) -> StepResult {
    let name = session.name;
    let mut counts = counts::from_log(&session.log);
    if error.is_some() || counts.failed > 0 {
        counts.failed = counts.failed.max(1);
        println!(
            "---- {name} failed: {} ----\n{}\n---- {name} failed: {} ----",
            session.log.display(),
            process::tail(&session.log, LOG_LINES),
            error.as_deref().unwrap_or("tests failed"),
        );
    } else if counts == Counts::default() {
        counts.passed = 1;
    }
    let result = StepResult {
        name,
        counts,
        wall,
        cpu,
        failure: (counts.failed > 0).then(|| process::tail(&session.log, SUMMARY_LINES)),
    };
    result.print();
    result
}

/// Prints all results and the excluded steps with their reasons. Returns the totals.
pub fn summary(results: &[StepResult], excluded: &[(&str, &str)], wall: Duration) -> Counts {
    println!();
    let mut total = StepResult {
        name: "total",
        wall,
        ..StepResult::default()
    };
    for result in results {
        result.print();
        total.counts.passed += result.counts.passed;
        total.counts.failed += result.counts.failed;
        total.counts.not_run += result.counts.not_run;
        total.cpu += result.cpu;
    }
    for (name, reason) in excluded {
        println!("{name:<NAMES$} not run: {reason}");
        total.counts.not_run += 1;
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
