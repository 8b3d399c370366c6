//! Plans the deletions that are due, from versions in listing order. It does no I/O.

use super::due::Day;
use super::rules::Rules;
use std::collections::BTreeMap;
use stead_event::{Cid, EventId, Position, Timestamp};
use stead_objects::Expiry;
use stead_view::{ObjectRecord, VersionEntry};

/// Looks at the versions of a bucket one after another: keys ascending, each key's newest first.
pub(super) struct Planner<'a> {
    rules: &'a Rules,
    day: Day,
    now: Timestamp,
    key: Option<Key>,
    /// Versions that are due for a transition, by storage class.
    pub moves: BTreeMap<&'a str, Vec<(Position, Cid)>>,
}

/// The state of the current key.
struct Key {
    key: String,
    /// The event of its current object.
    current: Option<EventId>,
    /// The creation time of the next newer version.
    newer_at: Timestamp,
    /// The number of newer noncurrent versions. Delete markers do not count towards those that a rule keeps.
    noncurrent: u32,
    /// A delete marker without any older version so far.
    marker: Option<Box<ObjectRecord>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(rules: &'a Rules, day: Day, now: Timestamp) -> Self {
        Self { rules, day, now, key: None, moves: BTreeMap::new() }
    }

    /// Processes the next version, and adds due deletions to `out`.
    pub(super) fn look(&mut self, entry: VersionEntry, out: &mut Vec<Expiry>) {
        let VersionEntry { key, latest, record } = entry;
        let same = self.key.as_ref().is_some_and(|known| known.key == key);
        let noncurrent =
            self.key.as_ref().filter(|_| same && !latest).map(|known| (known.newer_at, known.noncurrent));
        if let Some((root, class)) =
            record.cid.zip(self.rules.class_due((&key, &record), noncurrent, (self.day, self.now)))
        {
            self.moves.entry(class).or_default().push((record.seq, root));
        }
        if latest || !same {
            self.end(out);
            self.first(key, latest, record, out);
        } else {
            self.next(&record, out);
        }
    }

    fn first(&mut self, key: String, latest: bool, record: ObjectRecord, out: &mut Vec<Expiry>) {
        let current = (latest && !record.marker).then_some(record.event);
        if current.is_some()
            && let Some(due) = self.rules.expiry(&key, &record, self.day)
            && due.at <= self.now
        {
            out.push(Expiry { key: key.clone(), version: None, current, rule: due.rule.to_owned() });
        }
        self.key = Some(Key {
            key,
            current,
            newer_at: record.at,
            noncurrent: 0,
            marker: (latest && record.marker).then(|| Box::new(record)),
        });
    }

    /// A version that is not current.
    fn next(&mut self, record: &ObjectRecord, out: &mut Vec<Expiry>) {
        let Some(known) = &mut self.key else { return };
        known.marker = None;
        let became = (known.newer_at, known.noncurrent);
        let due = self.rules.end(&known.key, record, became, self.day);
        known.newer_at = record.at;
        known.noncurrent += u32::from(!record.marker);
        if let Some(due) = due
            && due.at <= self.now
            && !record.is_locked(self.now, false)
        {
            out.push(Expiry {
                key: known.key.clone(),
                version: Some(record.version_id().to_owned()),
                current: known.current,
                rule: due.rule.to_owned(),
            });
        }
    }

    /// Finishes the current key.
    pub(super) fn end(&mut self, out: &mut Vec<Expiry>) {
        let Some(known) = self.key.take() else { return };
        let Some(marker) = known.marker else { return };
        if let Some(due) = self.rules.clearance(&known.key, &marker, self.day)
            && due.at <= self.now
        {
            out.push(Expiry {
                key: known.key,
                version: Some(marker.version_id().to_owned()),
                current: None,
                rule: due.rule.to_owned(),
            });
        }
    }
}
