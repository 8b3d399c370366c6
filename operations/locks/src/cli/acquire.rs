//! Acquires a lock, and retries until the wait ends.

use super::url;
use crate::cli::args::AcquireOptions;
use std::time::{Duration, Instant};
use stead_cli::client::Client;
use stead_cli::output;
use stead_client::wire;
use stead_module::codes;
use stead_module::failure::Failure;
use stead_runtime::{Clock, Rng};

/// How long one request waits at the node.
const WAIT_S: u64 = 30;
/// The additional time allowed for its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay before a retry when no node responded.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An acquired lock.
pub(super) struct Held {
    pub lock: wire::Lock,
    /// The earliest time at which its lease can expire. It is a [`Clock::shared_instant`], because the leader's clock
    /// keeps running while this machine is suspended.
    pub until: Instant,
}

fn owner() -> String {
    let host = rustix::system::uname();
    let host = host.nodename().to_string_lossy().into_owned();
    format!("{host}, process {}", std::process::id())
}

/// Acquires a lock.
///
/// # Errors
/// If the lock is still held when the wait ends, or no node responds.
pub(super) async fn acquire(client: &Client, name: &str, options: &AcquireOptions) -> Result<Held, Failure> {
    let clock = Clock::system();
    let wait = if options.no_wait { Some(0) } else { options.wait };
    let end = wait.map(|seconds| clock.instant() + Duration::from_secs(seconds));
    let mut body = wire::AcquireLock {
        owner: options.owner.clone().unwrap_or_else(owner),
        request: hex::encode(Rng::system().bytes::<16>()),
        ttl_s: Some(options.ttl),
        wait_s: 0,
    };

    let mut reported = false;
    loop {
        // The lease cannot start before the request is sent.
        let sent_at = clock.shared_instant();
        let request = client.post(url(name), &body);
        let response =
            tokio::time::timeout(Duration::from_secs(body.wait_s) + RESPONSE_TIMEOUT, request).await;
        let failure = match response {
            Ok(Ok(lock)) => {
                let until = sent_at + Duration::from_secs(options.ttl);
                // A long wait may have used up most of the guaranteed lease.
                return renew_if_short(client, &clock, lock, until, options.ttl).await;
            }
            Ok(Err(failure)) => failure,
            Err(_) => Failure::new(codes::UNAVAILABLE, format!("no response to the request for lock {name}")),
        };

        let left = end.map(|end| end.saturating_duration_since(clock.instant()));
        let is_retryable = failure.is(codes::LOCK_TAKEN) || failure.is(codes::UNAVAILABLE);
        if !is_retryable || left == Some(Duration::ZERO) {
            return Err(failure);
        }

        if !reported {
            output::notice(format_args!("waiting: {}", failure.message));
            reported = true;
        }
        if failure.is(codes::UNAVAILABLE) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        body.wait_s = left.map_or(WAIT_S, |left| left.as_secs().clamp(1, WAIT_S));
    }
}

/// Renews the lease unless more than half of it remains.
async fn renew_if_short(
    client: &Client,
    clock: &Clock,
    lock: wire::Lock,
    until: Instant,
    ttl: u64,
) -> Result<Held, Failure> {
    let now = clock.shared_instant();
    if until > now + Duration::from_secs(ttl) / 2 {
        return Ok(Held { lock, until });
    }
    let token = lock.token;
    client.put(url(&lock.name), &wire::RenewLock { token }).await?;
    let until = now + Duration::from_secs(ttl);
    Ok(Held { lock, until })
}
