//! Transitions: lifecycle actions that move objects to the external store of a storage class.

use super::due::{self, Day};
use super::rules::{Rule, Rules};
use s3s::dto::{NoncurrentVersionTransition, TransitionStorageClass};
use s3s::{S3Result, dto, s3_error};
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_view::ObjectRecord;

/// Smaller objects stay where they are, unless a rule's filter or the configuration says otherwise.
const DEFAULT_MIN_BYTES: u64 = 128 << 10;

/// One transition of a rule. It has either `days` or a `date`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// The storage class of the destination.
    pub class: String,
    /// Days since the object was created or became noncurrent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub days: Option<u32>,
    /// The midnight from which it applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<Timestamp>,
    /// The newest noncurrent versions that stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer: Option<u32>,
}

impl Transition {
    fn new(
        class: Option<TransitionStorageClass>,
        days: Option<i32>,
        date: Option<Timestamp>,
        newer: Option<i32>,
    ) -> S3Result<Self> {
        let class = class.ok_or_else(|| s3_error!(InvalidStorageClass))?.as_str().to_owned();
        if days.is_some() == date.is_some() {
            return Err(s3_error!(MalformedXML));
        }
        if date.is_some_and(|date| !due::is_midnight(date)) {
            return Err(s3_error!(InvalidArgument, "'Date' must be at midnight GMT"));
        }
        let unsigned = |number: Option<i32>| {
            number
                .map(u32::try_from)
                .transpose()
                .map_err(|_| s3_error!(InvalidArgument, "Numbers in a transition must not be negative."))
        };
        Ok(Self { class, days: unsigned(days)?, date, newer: unsigned(newer)? })
    }

    pub(super) fn read(found: dto::Transition) -> S3Result<Self> {
        let date = found.date.map(crate::dates::from_s3);
        Self::new(found.storage_class, found.days, date, None)
    }

    pub(super) fn read_noncurrent(found: NoncurrentVersionTransition) -> S3Result<Self> {
        Self::new(found.storage_class, found.noncurrent_days, None, found.newer_noncurrent_versions)
    }

    pub(super) fn write(self) -> dto::Transition {
        dto::Transition {
            date: self.date.map(crate::dates::s3),
            days: self.days.map(u32::cast_signed),
            storage_class: Some(self.class.into()),
        }
    }

    pub(super) fn write_noncurrent(self) -> NoncurrentVersionTransition {
        NoncurrentVersionTransition {
            newer_noncurrent_versions: self.newer.map(u32::cast_signed),
            noncurrent_days: self.days.map(u32::cast_signed),
            storage_class: Some(self.class.into()),
        }
    }
}

impl Rules {
    /// The storage classes that the rules name.
    pub(crate) fn classes(&self) -> impl Iterator<Item = &str> {
        let transitions =
            self.rules.iter().flat_map(|rule| rule.transitions.iter().chain(&rule.noncurrent_transitions));
        transitions.map(|transition| transition.class.as_str())
    }

    /// The class of the transition that became due last. A noncurrent version comes with the time since which it is
    /// one, and the number of newer noncurrent versions.
    pub(super) fn class_due(
        &self,
        (key, record): (&str, &ObjectRecord),
        noncurrent: Option<(Timestamp, u32)>,
        (day, now): (Day, Timestamp),
    ) -> Option<&str> {
        let applies = |rule: &&Rule| {
            let has_size_filter = rule.filter.larger_than.or(rule.filter.smaller_than).is_some();
            let is_large =
                record.size >= DEFAULT_MIN_BYTES || has_size_filter || self.smallest_moved.is_some();
            rule.enabled && is_large && rule.filter.covers(key, record)
        };
        let (since, newer) = noncurrent.unwrap_or((record.at, 0));
        let transitions = self.rules.iter().filter(applies).flat_map(|rule| match noncurrent {
            Some(_) => &rule.noncurrent_transitions,
            None => &rule.transitions,
        });
        let due = transitions.filter(|transition| newer >= transition.newer.unwrap_or(0)).filter_map(
            |transition| {
                let at = transition.days.map(|days| day.due(since, days)).or(transition.date)?;
                (at <= now).then_some((at, transition.class.as_str()))
            },
        );
        due.max().map(|(_, class)| class)
    }
}
