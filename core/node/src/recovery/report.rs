//! The report of the losses of a forced recovery.

use serde::Serialize;
use std::collections::BTreeMap;
use stead_cluster::LastKnown;
use stead_event::{Event, NodeId, Position, Tenant, Timestamp};

/// Maximum number of lost versions that are listed by name.
pub const NAMES: usize = 100;

/// The losses of a forced recovery, as `--json` prints them.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Losses {
    /// Whether the next start performs the recovery.
    pub recovers: bool,
    /// Why nothing of what follows is known; `null` where it is.
    pub unknown: Option<String>,
    /// Why the data of a module was not checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchecked: Option<String>,
    /// The other members, as far as this node knows.
    pub others: Vec<OtherMember>,
    /// The local head of each tenant's log.
    pub logs: Vec<LogEnd>,
    /// This node heard of the others then or later; `null` where nothing here tells.
    pub heard_at: Option<Timestamp>,
    /// A member that has led since the last entry here was written, and so has a newer log.
    pub newer_at: Option<String>,
    /// Events that are only in the write-ahead log. They are kept.
    pub waiting_events: u64,
    /// The number of those events that are not known to be committed.
    pub undecided_events: u64,
    /// This node's offline disks, whose blocks count as missing.
    pub disks_away: Vec<String>,
    /// The total of unreadable data in all buckets.
    pub lost: Lost,
    /// The losses of each affected bucket.
    pub buckets: Vec<LostBucket>,
    /// Some of it by name, current objects first.
    pub names: Vec<LostName>,
}

/// Another member.
#[derive(Clone, Debug, Serialize)]
pub struct OtherMember {
    /// The node's id.
    pub id: String,
    /// Display name.
    pub name: String,
    /// Whether it is a voter.
    pub voter: bool,
}

/// The last event of a tenant's log.
#[derive(Clone, Debug, Serialize)]
pub struct LogEnd {
    /// Whose log.
    pub tenant: String,
    /// The event's position.
    pub position: Position,
    /// The event's time.
    pub at: Timestamp,
}

/// The amount of lost data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lost {
    /// Current objects.
    pub objects: u64,
    /// Their bytes, all of them also where only some are missing.
    pub bytes: u64,
    /// Older versions.
    pub older_versions: u64,
    /// Their bytes.
    pub older_version_bytes: u64,
}

/// The losses of one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostBucket {
    /// The bucket.
    pub name: String,
    /// The amount of lost data.
    #[serde(flatten)]
    pub lost: Lost,
}

/// A version that is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostName {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Which one it is, where it is not the current one.
    pub version: Option<String>,
    /// Its size.
    pub bytes: u64,
}

impl Losses {
    /// The part of the report that comes from the log and the membership.
    pub(super) fn of(known: &LastKnown, own: &NodeId, ends: &BTreeMap<Tenant, Event>) -> Self {
        let others = known.members.iter().filter(|member| member.node != *own);
        let others: Vec<OtherMember> = others
            .map(|member| OtherMember {
                id: member.node.to_string(),
                name: member.label.clone(),
                voter: member.voter,
            })
            .collect();
        let logs = ends.iter().map(|(tenant, event)| LogEnd {
            tenant: tenant.to_string(),
            position: event.seq,
            at: event.at,
        });
        // Where others vote, one of them had a part in every event; and who came later was heard of later.
        let voted = others.iter().any(|other| other.voter);
        let heard_at = ends.values().map(|event| event.at).max().filter(|_| voted);
        Self {
            logs: logs.collect(),
            heard_at,
            newer_at: known.newer.as_ref().map(ToString::to_string),
            waiting_events: known.unapplied.events,
            undecided_events: known.unapplied.uncommitted,
            others,
            ..Self::default()
        }
    }
}

/// Adds up what is lost.
#[derive(Default)]
pub(super) struct Tally {
    buckets: Vec<LostBucket>,
    current: Vec<LostName>,
    older: Vec<LostName>,
}

impl Tally {
    /// Adds a lost version. The versions of a bucket must be consecutive.
    pub(super) fn add(&mut self, name: LostName) {
        if self.buckets.last().is_none_or(|last| last.name != name.bucket) {
            self.buckets.push(LostBucket { name: name.bucket.clone(), lost: Lost::default() });
        }
        if let Some(LostBucket { lost, .. }) = self.buckets.last_mut() {
            let (count, bytes) = match name.version {
                None => (&mut lost.objects, &mut lost.bytes),
                Some(_) => (&mut lost.older_versions, &mut lost.older_version_bytes),
            };
            *count += 1;
            *bytes += name.bytes;
        }
        let names = match name.version {
            None => &mut self.current,
            Some(_) => &mut self.older,
        };
        if names.len() < NAMES {
            names.push(name);
        }
    }

    /// Tells what there was.
    pub(super) fn tell(self, losses: &mut Losses) {
        for LostBucket { lost, .. } in &self.buckets {
            losses.lost.objects += lost.objects;
            losses.lost.bytes += lost.bytes;
            losses.lost.older_versions += lost.older_versions;
            losses.lost.older_version_bytes += lost.older_version_bytes;
        }
        losses.buckets = self.buckets;
        losses.names = self.current.into_iter().chain(self.older).take(NAMES).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(bucket: &str, number: u64, version: Option<&str>) -> LostName {
        LostName {
            bucket: bucket.into(),
            key: format!("{number:04}"),
            version: version.map(str::to_owned),
            bytes: number,
        }
    }

    #[test]
    fn what_is_lost_adds_up_and_current_objects_are_named_first() {
        let mut tally = Tally::default();
        for number in 1..=3 {
            tally.add(name("films", number, Some("old")));
            tally.add(name("films", number, None));
        }
        tally.add(name("photos", 10, None));
        let mut losses = Losses::default();
        tally.tell(&mut losses);
        let films = Lost { objects: 3, bytes: 6, older_versions: 3, older_version_bytes: 6 };
        let all = Lost { objects: 4, bytes: 16, ..films };
        assert_eq!((losses.buckets[0].lost, losses.lost), (films, all));
        assert_eq!(losses.buckets.len(), 2);
        let current = losses.names.iter().take_while(|name| name.version.is_none());
        assert_eq!((current.count(), losses.names.len()), (4, 7));
        let json = serde_json::to_value(&losses).expect("is JSON");
        assert_eq!(json["buckets"][1]["objects"], 1, "{json}");
    }

    #[test]
    fn however_many_are_lost_a_few_are_named() {
        let mut tally = Tally::default();
        for number in 0..1000 {
            tally.add(name("box", number, (number % 2 == 0).then_some("old")));
        }
        let mut losses = Losses::default();
        tally.tell(&mut losses);
        assert_eq!((losses.lost.objects, losses.lost.older_versions), (500, 500));
        assert_eq!(losses.names.len(), NAMES);
        assert!(losses.names.iter().all(|name| name.version.is_none()));
    }
}
