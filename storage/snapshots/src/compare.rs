//! Compares a snapshot with another, or with the present, a page of keys at a time.

use crate::service::{Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_files::{Files, Share};
use stead_module::Failure;
use stead_module::auth::Caller;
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
    /// The first key of this page that a rollback restored with unreadable blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// The keys of this page that were restored with narrower permissions, so that nobody gains access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed: Vec<String>,
}

impl Snapshots {
    pub fn share(&self, caller: &Caller, bucket: &str) -> Result<Share> {
        self.bucket_id(bucket)?;
        Ok(self.host.require::<Files>()?.share(bucket, caller.clone()))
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
        let from = self.find(bucket, from)?.position;
        let to = to.map(|to| self.find(bucket, to)).transpose()?.map(|to| to.position);
        let share = self.share(caller, bucket)?;
        let files = share.compare(from, &share, to.unwrap_or(0)).map_err(Failure::from)?;

        let query = ListQuery { after, max: PAGE, ..ListQuery::default() };
        let mut keys = BTreeMap::<String, [Option<ObjectRecord>; 2]>::new();
        let mut ends = Vec::new();
        for (side, at) in [Some(from), to].into_iter().enumerate() {
            let page = match at {
                Some(at) => self.objects().list_at(&caller.identity, bucket, &query, at)?,
                None => self.objects().list(&caller.identity, bucket, &query)?.0,
            };
            ends.extend(page.next);
            for (key, record) in page.objects {
                keys.entry(key).or_default()[side] = Some(record);
            }
        }

        let next = ends.into_iter().min();
        let mut changes = Vec::new();
        for (key, records) in keys {
            let change = match &records {
                _ if next.as_ref().is_some_and(|end| key > *end) => break,
                [Some(old), Some(new)]
                    if files.is_same((&key, old), (&key, new)).map_err(Failure::from)? =>
                {
                    continue;
                }
                [None, _] => Kind::Added,
                [_, None] => Kind::Deleted,
                _ => Kind::Modified,
            };
            changes.push(SnapshotChange { key, change });
        }
        Ok(SnapshotDiff { changes, next, ..SnapshotDiff::default() })
    }
}
