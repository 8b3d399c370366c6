//! Stored lifecycle rules, and their evaluation.
//!
//! They are stored as JSON in the bucket's `lifecycle` document, so the log shows them in readable form.

use super::due::Day;
use super::transition::Transition;
use serde::{Deserialize, Serialize};
use stead_event::{TextMap, Timestamp};
use stead_view::ObjectRecord;

/// The configuration document that stores the rules.
pub const DOCUMENT: &str = "lifecycle";

/// All rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// In their original order.
    pub rules: Vec<Rule>,
    /// Which small objects move to other storage classes, in S3's words. Without it, none below 128 KiB does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest_moved: Option<String>,
}

/// One rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Unique in its bucket.
    pub id: String,
    /// Whether it is carried out.
    pub enabled: bool,
    /// The objects that the rule applies to.
    pub filter: Filter,
    /// The expiration of current objects and of expired delete markers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiration: Option<Expiration>,
    /// The expiration of noncurrent versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub noncurrent: Option<Noncurrent>,
    /// Days after which an upload that is still open is given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort_days: Option<u32>,
    /// When current objects move to other stores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transitions: Vec<Transition>,
    /// The transitions of noncurrent versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub noncurrent_transitions: Vec<Transition>,
}

/// The original syntax of the filter, which responses reproduce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    /// `Filter` with at most one condition.
    #[default]
    Filter,
    /// `Filter` with `And`.
    And,
    /// The deprecated `Prefix` element outside a filter.
    Prefix,
}

/// Which objects a rule is about: those that meet every condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The original syntax of the filter, which responses reproduce.
    pub form: Form,
    /// Keys begin so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// They have all these tags.
    #[serde(default, skip_serializing_if = "TextMap::is_empty")]
    pub tags: TextMap,
    /// The exclusive minimum size in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub larger_than: Option<u64>,
    /// The exclusive maximum size in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smaller_than: Option<u64>,
}

/// When a current object expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expiration {
    /// This many days after its creation.
    Days(u32),
    /// At this midnight.
    Date(Timestamp),
    /// Never. If `true`, delete markers without older versions are removed.
    Marker(bool),
}

/// When a noncurrent version expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noncurrent {
    /// This many days after it became noncurrent.
    pub days: u32,
    /// The number of newest noncurrent versions to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer: Option<u32>,
}

impl Filter {
    /// The key prefix.
    pub fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    pub(super) fn covers(&self, key: &str, record: &ObjectRecord) -> bool {
        key.starts_with(self.prefix())
            && self.larger_than.is_none_or(|size| record.size > size)
            && self.smaller_than.is_none_or(|size| record.size < size)
            && self.tags.iter().all(|(name, value)| record.tags.get(name) == Some(value))
    }
}

impl Rule {
    /// When this rule expires the current object.
    fn expires(&self, key: &str, record: &ObjectRecord, day: Day) -> Option<Timestamp> {
        let due = match self.expiration.as_ref()? {
            Expiration::Days(days) => day.due(record.at, *days),
            Expiration::Date(date) => *date,
            Expiration::Marker(_) => return None,
        };
        self.filter.covers(key, record).then_some(due)
    }

    /// When this rule removes a delete marker without older versions. As in AWS, `Days` also does so once the marker is
    /// that old.
    fn clears(&self, key: &str, marker: &ObjectRecord, day: Day) -> Option<Timestamp> {
        let due = match self.expiration.as_ref()? {
            Expiration::Marker(true) => marker.at,
            Expiration::Days(days) => day.due(marker.at, *days),
            Expiration::Marker(false) | Expiration::Date(_) => return None,
        };
        self.filter.covers(key, marker).then_some(due)
    }
}

/// The time at which a rule's action becomes due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due<'a> {
    /// The due time.
    pub at: Timestamp,
    /// The rule's id.
    pub rule: &'a str,
}

impl Rules {
    /// Parses a stored document. An unreadable one, which only a newer release can write, has no rules and so deletes
    /// nothing.
    pub fn read(document: &str) -> Self {
        serde_json::from_str(document).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot parse a bucket's lifecycle rules; skipping them");
            Self::default()
        })
    }

    /// The stored document.
    pub fn write(&self) -> String {
        // Text, numbers and booleans always can be written.
        serde_json::to_string(self).unwrap_or_default()
    }

    fn first<'a>(&'a self, when: impl Fn(&'a Rule) -> Option<Timestamp>) -> Option<Due<'a>> {
        let enabled = self.rules.iter().filter(|rule| rule.enabled);
        enabled.filter_map(|rule| Some(Due { at: when(rule)?, rule: &rule.id })).min_by_key(|due| due.at)
    }

    /// The earliest expiry of a current object.
    pub fn expiry(&self, key: &str, record: &ObjectRecord, day: Day) -> Option<Due<'_>> {
        self.first(|rule| rule.expires(key, record, day))
    }

    /// When a delete marker without older versions is removed.
    pub fn clearance(&self, key: &str, marker: &ObjectRecord, day: Day) -> Option<Due<'_>> {
        self.first(|rule| rule.clears(key, marker, day))
    }

    /// When a version expires that was current until `until`, and has `newer` newer noncurrent versions.
    pub fn end(
        &self,
        key: &str,
        record: &ObjectRecord,
        (until, newer): (Timestamp, u32),
        day: Day,
    ) -> Option<Due<'_>> {
        self.first(|rule| {
            let noncurrent = rule.noncurrent.as_ref()?;
            let surplus = noncurrent.newer.is_none_or(|kept| newer >= kept);
            (surplus && rule.filter.covers(key, record)).then(|| day.due(until, noncurrent.days))
        })
    }

    /// When an incomplete upload is aborted.
    pub fn abort(&self, key: &str, started: Timestamp, day: Day) -> Option<Due<'_>> {
        self.first(|rule| {
            let days = rule.abort_days.filter(|_| key.starts_with(rule.filter.prefix()))?;
            Some(day.due(started, days))
        })
    }

    /// The minimal set of prefixes that covers all enabled rules.
    pub fn prefixes(&self) -> Vec<&str> {
        let enabled = self.rules.iter().filter(|rule| rule.enabled);
        let mut all: Vec<&str> = enabled.map(|rule| rule.filter.prefix()).collect();
        all.sort_unstable();
        all.dedup_by(|longer, shorter| longer.starts_with(*shorter));
        all
    }
}
