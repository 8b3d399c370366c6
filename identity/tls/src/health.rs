//! Error codes, the `certificates` health check and the expiry metric.

use crate::authority::DAY;
use crate::manager::{Manager, NODE};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::{family::Family, gauge::Gauge};
use stead_module::codes::{Code, Page};
use stead_module::health::{self, Check};
use stead_module::{Failure, text};
use stead_net::tls::Certificate;

pub(crate) const CERTIFICATE: Code = Code(400);
pub(crate) const RENEWAL: Code = Code(401);
pub(crate) const DISABLED: Code = Code(402);

pub(crate) const PAGES: [Page; 4] = [
    Page {
        code: CERTIFICATE,
        title: "TLS certificate problem",
        meaning: "A certificate is missing, invalid or close to expiry. The node keeps its previous certificate, \
                  and never falls back to plaintext.",
        next: INSPECT,
    },
    Page {
        code: RENEWAL,
        title: "Certificate renewal failed",
        meaning: "An ACME order failed. Nodes keep the previous certificate, and the order is retried with backoff.",
        next: RETRY,
    },
    Page {
        code: DISABLED,
        title: "TLS is off",
        meaning: "This node serves plaintext. A node turns TLS on only at startup.",
        next: ENABLE,
    },
    stead_cli::client::TLS_FAILED,
];

const NAME: &str = "certificates";
const INSPECT: &str = "run `stead tls status` and `stead doctor`";
pub(crate) const RETRY: &str = "check DNS, port 80 or the DNS hook, then run `stead tls renew`";
pub(crate) const ENABLE: &str = "run `stead config set tls.mode auto`, and restart the node";
const FINISH: &str = "give clients the output of `stead tls ca`, then run `stead tls replace-ca --finish`";
const EXPIRY_WARNING: i64 = 14 * DAY;

/// A recurring operation that can fail.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Load,
    Cache,
    Files,
    Issue,
    Share,
    Renew,
}

/// The error of each step whose last run failed.
#[derive(Default)]
pub(crate) struct Problems(Mutex<BTreeMap<Step, String>>);

impl Problems {
    /// Records a result, logs an error if it is new, and returns whether the step succeeded.
    pub fn report(&self, step: Step, result: Result<(), Failure>) -> bool {
        let Err(Failure { message, .. }) = result else {
            self.0.lock().remove(&step);
            return true;
        };
        if self.0.lock().insert(step, message.clone()).as_ref() != Some(&message) {
            tracing::warn!(error = message, "TLS certificate update failed");
        }
        false
    }
}

pub(crate) fn restart_required() -> (Code, Check) {
    let message = "the cluster uses TLS, but this node still serves plaintext";
    (DISABLED, health::warn(NAME, message, "restart this node, or set tls.mode = \"off\" on it"))
}

pub(crate) fn unused_files() -> (Code, Check) {
    let message = "tls.cert_file is set, but this node serves plaintext because tls.mode is off";
    let next = format!("{ENABLE}; or remove tls.cert_file");
    (DISABLED, health::warn(NAME, message, next))
}

pub(crate) fn passwords_refused() -> (Code, Check) {
    let message = "this node serves plaintext, so it refuses passwords from other machines";
    let next = format!("{ENABLE}; or, on a network that you trust, start it with `--tls off`");
    (DISABLED, health::warn(NAME, message, next))
}

/// Asks for the replacement of a CA without constraints, and for the end of a replacement that has begun.
fn check_ca(manager: &Manager) -> Option<Check> {
    if manager.next_ca().is_some() {
        return Some(health::warn(NAME, "a new cluster CA is prepared, but not in use yet", FINISH));
    }

    let message = "the cluster CA has no name constraints, so its key can impersonate any site to devices that trust it";
    manager.is_ca_unconstrained().then(|| health::warn(NAME, message, "run `stead tls replace-ca`"))
}

pub(crate) fn register(manager: Arc<Manager>) {
    let (host, expiry) = (manager.host.clone(), Family::<[(&str, String); 1], Gauge>::default());
    host.context().metrics.register("tls", |registry| {
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "Unix time at which a certificate expires",
            expiry.clone(),
        );
    });
    host.health_check(move || {
        expiry.clear();
        for (id, certificate) in manager.served() {
            expiry.get_or_create(&[("id", id)]).set(certificate.not_after());
        }
        checks(&manager)
    });
}

pub(crate) fn checks(manager: &Manager) -> Vec<(Code, Check)> {
    let (served, now) = (manager.served(), manager.now());
    let expiring = served.iter().filter_map(|(id, certificate)| check_expiry(id, certificate, now));
    let mut checks: Vec<_> = expiring.chain(check_ca(manager)).map(|check| (CERTIFICATE, check)).collect();
    checks.extend(manager.problems.0.lock().iter().map(|(step, error)| match step {
        Step::Renew => (RENEWAL, health::warn(NAME, format!("certificate renewal failed: {error}"), RETRY)),
        Step::Files => (
            CERTIFICATE,
            health::warn(NAME, error, "correct the files; the previous certificate stays in use"),
        ),
        _ => (CERTIFICATE, health::warn(NAME, format!("cannot update TLS certificates: {error}"), INSPECT)),
    }));
    let summary = match served.iter().map(|(_, certificate)| certificate.not_after()).min() {
        None => health::fail(
            NAME,
            "this node has no TLS certificate, so clients cannot connect",
            "check that the cluster has a quorum and that all nodes are upgraded",
        ),
        Some(first) if checks.is_empty() => {
            health::ok(NAME, format!("valid until {}", text::moment(timestamp(first))))
        }
        Some(_) => return checks,
    };
    checks.push((CERTIFICATE, summary));
    checks
}

/// Warns in the last 14 days, or in the last sixth of a short lifetime, which is well after renewal was due.
fn check_expiry(id: &str, certificate: &Certificate, now: i64) -> Option<Check> {
    let subject = format!("certificate {id} for {}", certificate.names()[0]);
    let next = match id {
        _ if id.starts_with(NODE) => INSPECT.to_owned(),
        _ => format!("renew it, or remove its settings and run `stead tls remove {id}`"),
    };
    if let Err(error) = certificate.check_validity(now) {
        return Some(health::fail(NAME, format!("{subject}: {error}"), next));
    }
    let expiry = certificate.not_after();
    (expiry - now < EXPIRY_WARNING.min((expiry - certificate.not_before()) / 6)).then(|| {
        health::warn(NAME, format!("{subject} expires on {}", text::moment(timestamp(expiry))), next)
    })
}

pub(crate) fn timestamp(seconds: i64) -> Timestamp {
    Timestamp::from_micros(seconds.saturating_mul(1_000_000))
}
