//! Compares the versions of one key with its local history, and appends those that are new.

use crate::bucket::{Bucket, origin};
use crate::error::{Error, Result};
use crate::listing::Version;
use std::collections::HashMap;
use stead_event::body::Versioning;
use stead_objects::{DeleteRequest, DeleteTarget, Expect};
use stead_view::ObjectRecord;

impl Bucket<'_> {
    /// `versions` is not empty and is ordered oldest first. The first error ends the key, which preserves that order.
    pub async fn import_key(&self, versions: &[Version]) -> Result {
        let (job, latest) = (self.job, &versions[versions.len() - 1]);
        // An attempt that timed out may have committed.
        job.objects.context().caught_up().await?;
        // Newest first. It includes deleted and overwritten versions until their retention ends.
        let history = job.names()?.versions(&self.name, &latest.key)?;
        let current = history.iter().find(|record| record.listed);
        let copies: HashMap<_, _> =
            history.iter().rev().filter_map(|record| Some((identity(record)?, record))).collect();
        let copy_of = |version: &Version| copies.get(version.identity().as_str()).copied();

        let mut imported =
            versions.iter().rposition(|version| copy_of(version).is_some()).map_or(0, |last| last + 1);
        let is_current = |version: &Version| current.and_then(identity) == Some(&version.identity());
        if !is_current(latest) {
            let is_ours = |record: &ObjectRecord| {
                self.is_imported(&record.via) || versions[..imported].last().is_some_and(is_current)
            };
            if history.first().is_some_and(|newest| !newest.listed || !is_ours(newest)) {
                job.require_overwrite("written or deleted locally, or imported from another source")?;
            }
            if imported == versions.len() {
                job.require_overwrite("the current local version was removed at the source")?;
                imported -= 1;
            }
        }
        let (old, new) = versions.split_at(imported);
        if new.iter().any(|version| !version.is_null())
            && self.local_versioning()? != Some(Versioning::Enabled)
        {
            return Err(Error::invalid(
                "enable versioning on the local bucket to import this key's versions",
            ));
        }
        for version in old {
            match copy_of(version).filter(|record| record.listed) {
                Some(record) if record.marker => {}
                Some(record) => match self.update_attributes(version, record).await {
                    Err(error) if error.is_transient() => return Err(error),
                    result => job.record(self.resource(&version.key), result),
                },
                None => job.warn(
                    self.resource(&version.key),
                    "an older version is missing locally and cannot be inserted",
                ),
            }
        }
        self.append_versions(new, current).await?;
        old.iter().for_each(|version| job.advance(version.size, 0));
        job.report.lock().skipped += old.len() as u64;
        Ok(())
    }

    /// Each write requires its predecessor to be current, so a client's concurrent write is never replaced.
    async fn append_versions(&self, versions: &[Version], current: Option<&ObjectRecord>) -> Result {
        let mut previous = current.filter(|record| !record.marker).map(|record| record.event);
        for version in versions {
            let expect = previous.take().map_or(Expect::Absent, Expect::Event);
            if version.marker {
                let request = DeleteRequest {
                    bucket: self.name.clone(),
                    target: DeleteTarget {
                        key: version.key.clone(),
                        version: None,
                        expect: Some(expect),
                        bypass: false,
                    },
                    caller: self.caller(version),
                };
                self.job.objects.delete(request).await?;
            } else {
                previous = Some(self.copy_version(version, expect).await?);
            }
            self.job.report.lock().copied += 1;
        }
        Ok(())
    }
}

fn identity(record: &ObjectRecord) -> Option<&str> {
    origin(&record.via).map(|(_, identity)| identity)
}
