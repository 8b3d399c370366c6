//! `lock run`: runs a command while holding a lock.
//!
//! The command ends before the lease expires, even if no node responds: this process counts the lease from before each
//! renewal was sent. If the machine is suspended past the end of the lease, the command is killed soon after it resumes.

use super::acquire::{Held, acquire};
use super::child::{Running, exit_code};
use super::url;
use crate::cli::args::LockRun;
use http::Method;
use rustix::process::Signal;
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use stead_cli::Global;
use stead_cli::client::{Client, Needs, find};
use stead_cli::output;
use stead_cli::signals::listen;
use stead_client::wire;
use stead_module::codes;
use stead_module::failure::Failure;
use stead_runtime::Clock;
use tokio::signal::unix::SignalKind;

/// The fraction of the lease after which it is renewed.
const RENEWAL_FRACTION: f64 = 1.0 / 3.0;
/// The fraction of the lease that the command gets to exit after SIGTERM, up to [`MAX_GRACE`].
const GRACE_FRACTION: f64 = 1.0 / 4.0;
const MAX_GRACE: Duration = Duration::from_secs(10);
/// The command is killed this long before the lease expires.
const KILL_MARGIN: Duration = Duration::from_millis(100);
/// The time that the command gets to exit when the lock is already lost.
const LOST_GRACE: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Signals that are passed on to the command.
struct Signals([(tokio::signal::unix::Signal, Signal); 3]);

impl Signals {
    fn receive() -> Result<Self, Failure> {
        Ok(Self([
            (listen(SignalKind::terminate())?, Signal::TERM),
            (listen(SignalKind::interrupt())?, Signal::INT),
            (listen(SignalKind::hangup())?, Signal::HUP),
        ]))
    }

    async fn next(&mut self) -> Signal {
        let [(terminate, term), (interrupt, int), (hang_up, hup)] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => *term,
            _ = interrupt.recv() => *int,
            _ = hang_up.recv() => *hup,
        }
    }
}

/// Why the command ended.
enum End {
    Exited(ExitStatus),
    Lost(Failure),
}

pub(super) async fn run(global: &Global, args: LockRun) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let held = acquire(&client, &args.name, &args.options).await?;
    let token = held.lock.token;
    let environment = [("STEAD_LOCK_NAME", args.name.clone()), ("STEAD_LOCK_TOKEN", token.to_string())];

    // Listen before the command starts, so that no signal for it is missed.
    let signals = Signals::receive()?;
    let end = match Running::start(&args.command, environment) {
        Ok(mut running) => supervise(&client, held, &mut running, signals).await,
        Err(failure) => {
            release(&client, &args.name, token).await;
            return Err(failure);
        }
    };

    match end? {
        End::Exited(status) => {
            release(&client, &args.name, token).await;
            Ok(exit_code(status))
        }
        End::Lost(failure) => Err(failure),
    }
}

/// Renews the lease until the command exits. If the lock is about to be lost, terminates the command.
async fn supervise(
    client: &Client,
    held: Held,
    running: &mut Running,
    mut signals: Signals,
) -> Result<End, Failure> {
    let mut renewals = std::pin::pin!(keep_renewing(client, held));
    let lost = loop {
        tokio::select! {
            status = running.ended() => return status.map(End::Exited),
            // On a terminal, the command also gets the signal directly. A duplicate is harmless.
            signal = signals.next() => running.signal(signal),
            lost = &mut renewals => break lost,
        }
    };

    let (failure, until) = lost;
    output::notice(format_args!("{}: terminating the command", failure.message));
    running.signal(Signal::TERM);
    let clock = Clock::system();
    tokio::select! {
        _ = running.ended() => {}
        () = clock.sleep_until(until - KILL_MARGIN) => {
            running.signal(Signal::KILL);
            running.ended().await?;
        }
    }
    Ok(End::Lost(failure))
}

/// Renews the lease until the lock is lost or about to be. Returns the cause, and the deadline for the command to exit.
async fn keep_renewing(client: &Client, held: Held) -> (Failure, Instant) {
    let clock = Clock::system();
    let Held { lock, mut until } = held;
    let ttl = Duration::from_secs(lock.ttl_s);
    let margin = ttl.mul_f64(GRACE_FRACTION).min(MAX_GRACE);
    let pause = ttl.mul_f64(RENEWAL_FRACTION);
    let mut next = clock.shared_instant() + pause;
    let mut why = String::from("no node is reachable");
    loop {
        let end = until - margin;
        clock.sleep_until(next.min(end)).await;
        let sent_at = clock.shared_instant();
        if sent_at >= end {
            let message = format!("cannot renew lock {}: {why}", lock.name);
            return (Failure::new(codes::LOCK_LOST, message), until);
        }

        let token = lock.token;
        let url = url(&lock.name);
        let renewal = wire::RenewLock { token };
        let renewed = tokio::select! {
            renewed = client.put(url, &renewal) => Some(renewed),
            () = clock.sleep_until(end) => None,
        };
        match renewed {
            Some(Ok(())) => {
                until = sent_at + ttl;
                next = sent_at + pause;
            }
            // Another client may already hold the lock.
            Some(Err(failure)) if failure.is(codes::LOCK_LOST) => {
                return (failure, clock.shared_instant() + LOST_GRACE);
            }
            Some(Err(failure)) => {
                why = failure.message;
                next = clock.shared_instant() + pause / 4;
            }
            None => {}
        }
    }
}

/// Releases the lock. If that fails, its lease expires.
async fn release(client: &Client, name: &str, token: u64) {
    let url = url(name).with("fencing_token", &token.to_string());
    let released = tokio::time::timeout(RELEASE_TIMEOUT, client.call(Method::DELETE, url)).await;
    let why = match released {
        Ok(Ok(())) => return,
        Ok(Err(failure)) => failure.message,
        Err(_) => "the request timed out".to_owned(),
    };
    output::notice(format_args!("warning: lock {name} was not released ({why}); its lease will expire"));
}
