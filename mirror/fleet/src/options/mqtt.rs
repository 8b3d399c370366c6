//! The `[mqtt]` table.

use crate::Fleet;
use crate::error::unknown;
use crate::fleet::one_or_many;
use crate::syntax::{Verdict, expect, text, url};
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAX_TOPICS: usize = 1000;

/// A broker on which upstreams announce updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Mqtt {
    /// `mqtt://HOST[:PORT]` or `mqtts://HOST[:PORT]`.
    pub broker: String,
    /// A PEM file on each member that replaces the system's certificate authorities.
    pub ca_file: Option<String>,
    /// The user name.
    pub user: Option<String>,
    /// The name of the secret that holds the password.
    pub password_secret: Option<String>,
    /// The projects to sync, by topic filter.
    topics: BTreeMap<String, Targets>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
struct Targets(#[serde(deserialize_with = "one_or_many")] Vec<String>);

impl Mqtt {
    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.broker.starts_with("mqtts://")
    }

    /// The broker's host, without brackets, and its port.
    pub fn address(&self) -> (&str, u16) {
        let authority = self.authority();
        let (host, port) = authority
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)))
            .unwrap_or((authority, if self.is_encrypted() { 8883 } else { 1883 }));
        (host.trim_matches(['[', ']']), port)
    }

    /// The topic filters to subscribe to.
    pub fn filters(&self) -> impl Iterator<Item = &String> {
        self.topics.keys()
    }

    /// The projects that a message on `topic` announces, or those of every topic. Names can repeat.
    pub fn projects<'a>(&'a self, topic: Option<&'a str>) -> impl Iterator<Item = &'a String> {
        self.topics
            .iter()
            .filter(move |(filter, _)| topic.is_none_or(|topic| topic_matches(filter, topic)))
            .flat_map(|(_, targets)| &targets.0)
    }

    fn authority(&self) -> &str {
        let (_, rest) = self.broker.split_once("://").unwrap_or_default();
        rest.trim_end_matches('/')
    }

    pub(crate) fn check(&self, fleet: &Fleet, check: &mut Checker) {
        check.values("broker", [&self.broker], |broker| {
            url(broker, &["mqtt", "mqtts"])?;
            match self.authority().contains(['/', '?', '#']) {
                true => Err("the URL must not have a path or query".into()),
                false => Ok(()),
            }
        });
        check.values("ca_file", &self.ca_file, text);
        let valid = self.ca_file.is_none() || self.is_encrypted();
        check.require("ca_file", valid, "needs an mqtts:// broker");
        check.values("user", &self.user, text);
        check.values("password_secret", &self.password_secret, text);
        let valid = self.password_secret.is_none() || self.user.is_some();
        check.require("password_secret", valid, "needs `user`");
        check.require(
            "topics",
            (1..=MAX_TOPICS).contains(&self.topics.len()),
            format_args!("expected 1 to {MAX_TOPICS} entries of the form \"TOPIC\" = \"PROJECT\""),
        );
        for (filter, Targets(projects)) in &self.topics {
            check.enter(&["mqtt", "topics", filter]);
            check.values("", [filter], topic_filter);
            check.require("", !projects.is_empty(), "expected at least one project");
            check.values("", projects, |name| match fleet.projects.contains_key(name) {
                true => Ok(()),
                false => Err(unknown("project", name, fleet.projects.keys())),
            });
        }
    }
}

fn topic_filter(filter: &str) -> Verdict {
    text(filter)?;
    let mut levels = filter.rsplit('/').enumerate();
    let valid = levels
        .all(|(index, level)| level == "+" || (index, level) == (0, "#") || !level.contains(['+', '#']));
    expect(valid, filter, "a topic with `+` only as a whole level, and `#` only as the last")
}

/// Matches a topic against a filter. A leading wildcard does not match the broker's own `$` topics.
pub(crate) fn topic_matches(filter: &str, topic: &str) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        if wanted == "#" {
            return true;
        }
        if !levels.next().is_some_and(|level| wanted == "+" || wanted == level) {
            return false;
        }
    }
    levels.next().is_none()
}
