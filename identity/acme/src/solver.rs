//! Publishes challenges over HTTP or in DNS.

use parking_lot::Mutex;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;

const HOOK_TIMEOUT: Duration = Duration::from_secs(600);

/// The method that proves control of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeKind {
    /// A response on port 80.
    Http01,
    /// A TXT record.
    Dns01,
}

/// A value that the ACME server expects to find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Challenge {
    /// The URL path for HTTP-01, or the record name with a trailing dot for DNS-01.
    pub location: String,
    /// The response body or the record's text.
    pub value: String,
}

/// Publishes the challenges of an order. The list is empty if the server has validated all names recently.
pub trait Solver: Sync {
    /// The kind of challenge that it publishes.
    fn kind(&self) -> ChallengeKind;

    /// Returns once the ACME server can see all challenges.
    fn present(&self, challenges: &[Challenge]) -> impl Future<Output = Result<(), String>> + Send;

    /// Removes the challenges. Also called if [`Self::present`] failed.
    fn cleanup(&self, challenges: &[Challenge]) -> impl Future<Output = ()> + Send;
}

/// HTTP-01 responses for the caller's own server on port 80. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct HttpTokens(Arc<Mutex<Vec<Challenge>>>);

impl HttpTokens {
    /// The response body for a request path, if it belongs to a pending challenge.
    pub fn response(&self, path: &str) -> Option<String> {
        let pending = self.0.lock();
        Some(pending.iter().find(|challenge| challenge.location == path)?.value.clone())
    }
}

impl Solver for HttpTokens {
    fn kind(&self) -> ChallengeKind {
        ChallengeKind::Http01
    }

    async fn present(&self, challenges: &[Challenge]) -> Result<(), String> {
        self.0.lock().extend_from_slice(challenges);
        Ok(())
    }

    async fn cleanup(&self, challenges: &[Challenge]) {
        self.0.lock().retain(|pending| !challenges.contains(pending));
    }
}

/// Solves DNS-01 by running `PROGRAM present|cleanup RECORD VALUE`, without a shell and for at most ten minutes.
#[derive(Clone, Debug)]
pub struct DnsHook(pub PathBuf);

impl DnsHook {
    async fn run(&self, action: &str, challenge: &Challenge) -> Result<(), String> {
        let failed =
            |reason| format!("DNS hook `{} {action} {}`: {reason}", self.0.display(), challenge.location);
        // The ACME server supplies the name, and hooks often pass it to other programs.
        if !challenge.location.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err(failed("invalid record name".to_owned()));
        }
        // Standard error is inherited, not quoted: it may contain credentials, and errors reach alerts.
        let status = Command::new(&self.0)
            .args([action, &challenge.location, &challenge.value])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .status();
        match tokio::time::timeout(HOOK_TIMEOUT, status).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(failed(status.to_string())),
            Ok(Err(error)) => Err(failed(error.to_string())),
            Err(_) => Err(failed(format!("timeout after {HOOK_TIMEOUT:?}"))),
        }
    }
}

impl Solver for DnsHook {
    fn kind(&self) -> ChallengeKind {
        ChallengeKind::Dns01
    }

    async fn present(&self, challenges: &[Challenge]) -> Result<(), String> {
        for challenge in challenges {
            self.run("present", challenge).await?;
        }
        Ok(())
    }

    async fn cleanup(&self, challenges: &[Challenge]) {
        for challenge in challenges {
            if let Err(error) = self.run("cleanup", challenge).await {
                tracing::warn!(error, "cannot remove an ACME challenge record");
            }
        }
    }
}
