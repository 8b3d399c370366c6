//! Results of health checks.

pub use stead_client::wire::{Check, Verdict};

use std::time::Instant;
use tokio::sync::watch;

/// The time and results of the node's latest periodic run of all checks. The node provides this service once its
/// modules have started.
pub struct LatestChecks(pub watch::Receiver<(Instant, Vec<Check>)>);

/// A check that looked and found no problem.
pub fn ok(name: &str, message: impl Into<String>) -> Check {
    Check {
        verdict: Verdict::Ok,
        ..warn(name, message, "")
    }
}

/// A problem that makes the node degraded, with the operator's next step.
pub fn warn(name: &str, message: impl Into<String>, next: impl Into<String>) -> Check {
    Check {
        name: name.to_owned(),
        verdict: Verdict::Warn,
        message: message.into(),
        next: next.into(),
    }
}

/// A critical problem, with the operator's next step.
pub fn fail(name: &str, message: impl Into<String>, next: impl Into<String>) -> Check {
    Check {
        verdict: Verdict::Fail,
        ..warn(name, message, next)
    }
}
