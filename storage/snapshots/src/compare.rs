//! Comparing two states of a bucket, and restoring one, a page of keys at a time.

use crate::service::{Restored, Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Position;
use stead_files::{Files, Share};
use stead_module::Failure;
use stead_module::auth::Permission;
use stead_module::auth::access::AclSpec;
use stead_module::auth::{Caller, ObjectError};
use stead_objects::restore::{RestorePlan, has_lost_block};
use stead_objects::{Expect, Version};
use stead_view::{ListQuery, ObjectRecord};

const PAGE: usize = 500;
/// Limits the keys and metadata of a page, which is one append.
const PAGE_BYTES: usize = 3 << 20;
/// Starts the cursor of a restore that has only hard links left to join. No key contains a NUL.
const LINKS_CURSOR: &str = "\0links/";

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

/// A bucket, now or at a position.
type State<'a> = (&'a str, Option<Position>);
/// The records of each key that differs.
type Differences = BTreeMap<String, [Option<ObjectRecord>; 2]>;

/// Whether a key needs no change.
type IsSame<'a> = &'a dyn Fn(&str, &ObjectRecord, &ObjectRecord) -> stead_files::Result<bool>;

impl Snapshots {
    fn share(&self, caller: &Caller, bucket: &str) -> Result<Share> {
        self.bucket_id(bucket)?;
        Ok(self.host.require::<Files>()?.share(bucket, caller.clone()))
    }

    fn differences(
        &self,
        caller: &Caller,
        states: [State<'_>; 2],
        is_same: IsSame<'_>,
        after: Option<String>,
    ) -> Result<(Differences, Option<String>)> {
        let (objects, query) = (self.objects(), ListQuery { after, max: PAGE, ..ListQuery::default() });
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
        let (mut differences, mut bytes) = (Differences::new(), 0);
        for (key, records) in keys {
            match &records {
                _ if end.as_ref().is_some_and(|end| key > *end) => break,
                [Some(a), Some(b)] if is_same(&key, a, b).map_err(Failure::from)? => continue,
                [Some(old), _] => bytes += old.metadata.values().map(String::len).sum::<usize>(),
                _ => {}
            }
            bytes += key.len();
            differences.insert(key.clone(), records);
            if bytes > PAGE_BYTES {
                return Ok((differences, Some(key)));
            }
        }
        Ok((differences, end))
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
        let (from, to) = (self.find(bucket, from)?, to.map(|to| self.find(bucket, to)).transpose()?);
        let states = [(bucket, Some(from.position)), (bucket, to.map(|to| to.position))];
        let share = self.share(caller, bucket)?;
        let files = share.compare(from.position, &share, states[1].1.unwrap_or(0)).map_err(Failure::from)?;
        self.differences(caller, states, &|key, a, b| files.is_same(key, a, b), after).map(report)
    }

    /// Makes one page of `target` equal to a snapshot, and returns the changes that it undid.
    pub async fn restore(
        &self,
        caller: &Caller,
        (bucket, name): (&str, &str),
        target: &str,
        after: Option<String>,
    ) -> Result<SnapshotDiff> {
        let position = self.find(bucket, name)?.position;
        let (source, destination) = (self.share(caller, bucket)?, self.share(caller, target)?);
        // The root folder of a clone protects its files from the first page on.
        if after.is_none() && self.host.context().views.names()?.counts(target)?.objects == 0 {
            self.host.context().check_caller(&caller.identity)?;
            Permission::ManageSnapshots.require(&caller.identity)?;
            source.restore_root(position, &destination).await.map_err(Failure::from)?;
        }

        let links_after = after.as_ref().and_then(|cursor| cursor.strip_prefix(LINKS_CURSOR)?.parse().ok());
        let mut page = match links_after {
            Some(_) => SnapshotDiff::default(),
            None => self.restore_keys(caller, (bucket, name), target, after).await?,
        };
        if page.next.is_none() {
            let finish = async {
                self.host.context().check_caller(&caller.identity)?;
                Permission::ManageSnapshots.require(&caller.identity)?;
                source.restore_root(position, &destination).await?;
                source.restore_links(position, &destination, links_after.unwrap_or(0)).await
            };
            page.next = finish.await.map_err(Failure::from)?.map(|inode| format!("{LINKS_CURSOR}{inode}"));
        }
        Ok(page)
    }

    async fn restore_keys(
        &self,
        caller: &Caller,
        (bucket, name): (&str, &str),
        target: &str,
        after: Option<String>,
    ) -> Result<SnapshotDiff> {
        let mut batch =
            self.guarded(caller, target, (bucket, name), &Restored { into: target.to_owned() }).await?;
        let position = self.find(bucket, name)?.position;
        let (source, destination) = (self.share(caller, bucket)?, self.share(caller, target)?);
        let files = source.compare(position, &destination, 0).map_err(Failure::from)?;
        let (differences, next) = self.differences(
            caller,
            [(bucket, Some(position)), (target, None)],
            &|key, old, current| {
                let mut expected = old.clone();
                if bucket != target {
                    expected.acl.clear();
                } else if !old.acl.is_empty() && old.acl != current.acl {
                    // The batch drops an ACL that the target refuses, so rewriting the key would not restore it.
                    let wanted = AclSpec::Grants(old.acl.clone());
                    let accepted =
                        self.host.context().access().new_object_acl(&caller.identity, target, &wanted);
                    expected.acl = accepted.map(|belongs| belongs.acl).unwrap_or_default();
                }
                Ok(files.is_same(key, &expected, current)? && !files.is_relinked(key, old, current)?)
            },
            after,
        )?;
        let mut plan = RestorePlan::new(self.host.context(), &caller.identity, (bucket, target), None)?;
        let mut unreadable = None;
        let mut closed = Vec::new();
        for (key, [old, current]) in &differences {
            batch
                .expect(key, current.as_ref().map_or(Expect::Absent, |current| Expect::Event(current.event)));
            match old {
                Some(old) => {
                    // Asking the peers for a lost block takes seconds, so one finding ends the search.
                    if bucket == target
                        && unreadable.is_none()
                        && has_lost_block(self.host.context(), old).await?
                    {
                        unreadable = Some(key.clone());
                    }

                    // An S3 ACL is a grant, which another bucket does not get.
                    let mut saved = old.clone();
                    if bucket != target {
                        saved.acl.clear();
                    }
                    let mut version = Version::of(&saved)?;
                    version.metadata =
                        files.metadata_for_target(key, &old.metadata).map_err(Failure::from)?;
                    if plan.restrict((key, Some(position)), &saved, key, &mut version.metadata)? {
                        closed.push(key.clone());
                    }
                    version.source = Some(plan.source_name(key));
                    batch.put(key, version)?;
                }
                None if self.protects_files((bucket, position), target, key)? => {}
                None => batch.delete(key)?,
            }
        }
        if !differences.is_empty() {
            batch.commit().await.map_err(|error| match error {
                ObjectError::Precondition(_) => ObjectError::Precondition(format!(
                    "{target} or the snapshot changed during the restore; stop its writers and restore again"
                )),
                ObjectError::InUse { bucket, key, reason } => {
                    let reason = format!("{reason}. The restore is partial, and must be repeated");
                    ObjectError::InUse { bucket, key, reason }
                }
                error => error,
            })?;
        }
        Ok(SnapshotDiff { unreadable, closed, ..report((differences, next)) })
    }

    /// Whether a key of `target` is the marker of a closed folder that has files in the snapshot. Such a marker stays.
    fn protects_files(&self, (bucket, at): (&str, Position), target: &str, key: &str) -> Result<bool> {
        let context = self.host.context();
        let Some(rules) = context.access().file_rules(target)?.filter(|_| key.ends_with('/')) else {
            return Ok(false);
        };
        let without_marker = rules.of_metadata(key, &Default::default());
        if !rules.adds_readers(key, &*rules.folder(key)?, &without_marker) {
            return Ok(false);
        }

        let query = ListQuery { prefix: key.to_owned(), max: 1, ..ListQuery::default() };
        Ok(!context.views.names()?.list_at(bucket, &query, at)?.objects.is_empty())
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
    SnapshotDiff { changes: changes.collect(), next, ..SnapshotDiff::default() }
}
