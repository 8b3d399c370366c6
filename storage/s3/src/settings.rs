//! The `[s3]` and `[[webhook]]` settings.

use crate::notify::Webhook;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;
use stead_module::settings;

settings! {
    pub(crate) struct S3Settings in "s3" {
        /// Base domains for virtual-hosted requests, such as `photos.s3.localhost`. Other hosts use path style.
        shared domains: Vec<String> = vec!["s3.localhost".into(), "localhost".into()], format("list of domains");
        /// Length of a day in lifecycle rules. Objects expire at multiples of it. Shorter days are for tests.
        shared lifecycle_day_seconds: u64 = 86_400, range(1, 86_400);
        /// Interval between deliveries of bucket access logs ([s3.md](s3.md#access-logs)).
        shared access_log_seconds: u64 = 300, range(1, 86_400);
    }
    check Self::validate;
}

impl S3Settings {
    fn validate(&self) -> Result<(), String> {
        match self.domains.iter().find(|name| !is_domain(name)) {
            Some(name) => Err(format!("s3.domains has {name:?}, which is not a domain name")),
            None => Ok(()),
        }
    }
}

/// IP addresses are excluded, because they have no subdomains.
fn is_domain(name: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name.split('.').all(label) && name.parse::<std::net::IpAddr>().is_err()
}

settings! {
    pub(crate) struct WebhookSettings in "" {
        /// Targets of bucket notifications ([s3.md](s3.md)). Keys: `name` (the end of `arn:stead:webhook:::NAME`),
        /// `url` (HTTP or HTTPS), `ca` (a PEM file of certificate authorities that replace the system's), `secret`
        /// (signs messages) and `allow_private` (default `false`, which rejects non-public addresses).
        local webhook: Vec<Target> = Vec::new(), format("`[[webhook]]` tables"), secret();
    }
    check Self::validate;
}

/// One `[[webhook]]` table.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Target {
    name: String,
    url: String,
    ca: Option<PathBuf>,
    secret: Option<String>,
    allow_private: bool,
}

impl WebhookSettings {
    pub fn webhooks(&self) -> Vec<Webhook> {
        let convert = |target: Target| Webhook {
            name: target.name,
            url: target.url,
            ca: target.ca,
            secret: target.secret,
            allow_private: target.allow_private,
        };
        self.webhook.iter().cloned().map(convert).collect()
    }

    fn validate(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for webhook in self.webhooks() {
            webhook.check()?;
            if let Some(name) = names.replace(webhook.name) {
                return Err(format!("there is more than one webhook named {name:?}"));
            }
        }
        Ok(())
    }
}
