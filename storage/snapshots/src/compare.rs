//! Comparing two states of a bucket, and restoring one, a page of keys at a time.

use crate::service::{Restored, Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Position;
use stead_module::auth::{Caller, ObjectError};
use stead_objects::{Expect, Version};
use stead_view::{ListQuery, ObjectRecord};

const PAGE: usize = 500;

/// How a key differs from the snapshot.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "SnapshotChangeKind")]
pub enum Kind {
    Added,
    Modified,
    Deleted,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SnapshotChange {
    pub key: String,
    pub change: Kind,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotDiff {
    pub changes: Vec<SnapshotChange>,
    /// Pass it as `after` to continue. A page can be empty.
    pub next: Option<String>,
}

/// A bucket, now or at a position.
type State<'a> = (&'a str, Option<Position>);
/// The records of each key that differs.
type Differences = BTreeMap<String, [Option<ObjectRecord>; 2]>;

impl Snapshots {
    fn differences(
        &self,
        caller: &Caller,
        states: [State<'_>; 2],
        after: Option<String>,
    ) -> Result<(Differences, Option<String>)> {
        let (objects, query) = (
            self.objects(),
            ListQuery {
                after,
                max: PAGE,
                ..ListQuery::default()
            },
        );
        let (mut keys, mut ends) = (Differences::new(), Vec::new());
        for (side, (bucket, at)) in states.into_iter().enumerate() {
            let page = match at {
                Some(at) => objects.list_at(&caller.identity, bucket, &query, at)?,
                None => objects.list(&caller.identity, bucket, &query)?.0,
            };
            ends.extend(page.next);
            for (key, record) in page.objects {
                keys.entry(key).or_default()[side] = Some(record);
            }
        }
        let end = ends.into_iter().min();
        keys.retain(|key, records| {
            let is_same = matches!(records, [Some(a), Some(b)] if (a.cid, &a.metadata, &a.headers, &a.tags) == (b.cid, &b.metadata, &b.headers, &b.tags));
            !is_same && end.as_ref().is_none_or(|end| key <= end)
        });
        Ok((keys, end))
    }

    /// The changes from a snapshot to another, or to the present.
    pub fn diff(
        &self,
        caller: &Caller,
        bucket: &str,
        from: &str,
        to: Option<&str>,
        after: Option<String>,
    ) -> Result<SnapshotDiff> {
        let (from, to) = (
            self.find(bucket, from)?,
            to.map(|to| self.find(bucket, to)).transpose()?,
        );
        let states = [(bucket, Some(from.position)), (bucket, to.map(|to| to.position))];
        self.differences(caller, states, after).map(report)
    }

    /// Makes one page of `target` equal to a snapshot, and returns the changes that it undid.
    pub async fn restore(
        &self,
        caller: &Caller,
        (bucket, name): (&str, &str),
        target: &str,
        after: Option<String>,
    ) -> Result<SnapshotDiff> {
        self.find(bucket, name)?;
        let mut batch = self
            .guarded(
                caller,
                target,
                (bucket, name),
                &Restored {
                    into: target.to_owned(),
                },
            )
            .await?;
        let position = self.find(bucket, name)?.position;
        let (differences, next) =
            self.differences(caller, [(bucket, Some(position)), (target, None)], after)?;
        for (key, [old, current]) in &differences {
            batch.expect(
                key,
                current
                    .as_ref()
                    .map_or(Expect::Absent, |current| Expect::Event(current.event)),
            );
            match old {
                Some(old) => {
                    let mut version = Version::of(old)?;
                    version.source = Some(format!("{bucket}/{key}"));
                    batch.put(key, version)?;
                }
                None => batch.delete(key)?,
            }
        }
        if !differences.is_empty() {
            batch.commit().await.map_err(|error| match error {
                ObjectError::Precondition(_) => ObjectError::Precondition(format!(
                    "{target} or the snapshot changed during the restore; stop its writers and restore again"
                )),
                error => error,
            })?;
        }
        Ok(report((differences, next)))
    }
}

fn report((differences, next): (Differences, Option<String>)) -> SnapshotDiff {
    let changes = differences.into_iter().map(|(key, records)| {
        let change = match records {
            [None, _] => Kind::Added,
            [_, None] => Kind::Deleted,
            _ => Kind::Modified,
        };
        SnapshotChange { key, change }
    });
    SnapshotDiff {
        changes: changes.collect(),
        next,
    }
}
