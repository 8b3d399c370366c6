//! Results of health checks.

pub use stead_client::wire::{Check, Verdict};

use std::time::Instant;
use tokio::sync::watch;

/// The time and results of the node's latest periodic run of all checks. The node provides this service once its
/// modules have started.
pub struct LatestChecks(pub watch::Receiver<(Instant, Vec<Check>)>);

/// A check that looked and found no problem.
pub fn ok(name: &str, message: impl Into<String>) -> Check {
    Check { verdict: Verdict::Ok, ..warn(name, message, "") }
}

/// A problem that makes the node degraded, with the operator's next step.
pub fn warn(name: &str, message: impl Into<String>, next: impl Into<String>) -> Check {
    Check { name: name.to_owned(), verdict: Verdict::Warn, message: message.into(), next: next.into() }
}

/// A critical problem, with the operator's next step.
pub fn fail(name: &str, message: impl Into<String>, next: impl Into<String>) -> Check {
    Check { verdict: Verdict::Fail, ..warn(name, message, next) }
}

const NAMES_MARK: &str = "; affected: ";

/// Ends a message with the names of some of `total` objects. Alerts often go to third parties, and leave this part out.
pub fn with_names(summary: String, names: impl IntoIterator<Item = String>, total: u64) -> String {
    let names = Vec::from_iter(names);
    let message = summary + NAMES_MARK + &names.join(", ");
    match total.saturating_sub(names.len() as u64) {
        0 => message,
        more => format!("{message} and {more} more"),
    }
}

/// Removes the names that [`with_names`] added, also from a message that quotes another.
pub fn without_names(mut check: Check) -> Check {
    if let Some(start) = check.message.find(NAMES_MARK) {
        check.message.truncate(start);
    }
    check
}
