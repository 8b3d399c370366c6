//! Applies the [rule for restores](crate::restore::RestorePlan) to copies from the past, and to the removal of a version
//! or delete marker that uncovers an older one.

use super::{DeleteTarget, Expect, ObjectError, Objects, Version};
use crate::restore::RestorePlan;
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_event::{Position, TextMap};
use stead_log::{Draft, Precondition};
use stead_view::{Names, ObjectRecord};

/// The source of a copy.
pub(super) struct Source<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub at: Option<Position>,
    pub record: &'a ObjectRecord,
}

impl Objects {
    /// Narrows the permissions in the metadata of a copy, if the copy is a restore.
    pub(super) fn restrict_restore(
        &self,
        who: &Arc<Identity>,
        source: &Source<'_>,
        (bucket, key): (&str, &str),
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        // S3 clients name a version in any copy. They restore one by copying it onto its own key.
        if source.at.is_none() && (source.bucket, source.key) != (bucket, key) {
            return Ok(());
        }
        let context = self.context().read_only();
        let current = context.views.names()?.object(source.bucket, source.key)?;
        if current.is_some_and(|current| current.event == source.record.event) {
            return Ok(());
        }

        let mut plan = RestorePlan::new(context, who, (source.bucket, bucket), None)?;
        plan.restrict((source.key, source.at), source.record, key, metadata)?;

        // The permissions of the replaced file stay in force if the caller may not change them.
        let Some(files) = context.access().files(who, bucket)? else {
            return Ok(());
        };
        let rules = files.rules();
        if let Some(replaced) = rules.existing(key)?
            && !files.may_control(key)?
            && rules.adds_readers(key, &rules.of_metadata(key, metadata), &replaced)
        {
            return Err(ObjectError::Denied {
                who: who.principal.0.clone(),
                what: "restore a version that had fewer readers than".into(),
                on: format!("{bucket}/{key}"),
            });
        }
        Ok(())
    }

    /// The put of a closed copy, with its precondition, if the deletion of `target` would show an older version to new
    /// readers. `all` are the deletions of the same request.
    pub(super) fn cover_older_version(
        &self,
        names: &Names,
        bucket: &str,
        target: &DeleteTarget,
        all: &[DeleteTarget],
        caller: &Caller,
    ) -> Result<Option<(Vec<Draft>, Precondition)>, ObjectError> {
        let key = &target.key;
        let Some(version) = &target.version else {
            return Ok(None);
        };
        let Some(newest) = names.object(bucket, key)?.filter(|newest| newest.version_id() == version) else {
            return Ok(None);
        };

        let now = self.context().retention_now();
        let is_deleted = |state: &ObjectRecord| {
            all.iter().any(|other| {
                other.key == *key
                    && other.version.as_deref() == Some(state.version_id())
                    && !state.is_locked(now, other.bypass)
            })
        };
        let mut states = names.versions(bucket, key)?.into_iter();
        let uncovered = states.find(|state| state.listed && state.seq < newest.seq && !is_deleted(state));
        let Some(uncovered) = uncovered.filter(|state| !state.marker) else {
            return Ok(None);
        };

        let mut copy = Version::of(&uncovered)?;
        let mut plan =
            RestorePlan::new(self.context().read_only(), &caller.identity, (bucket, bucket), None)?;
        if !plan.restrict((key, None), &uncovered, key, &mut copy.metadata)? {
            return Ok(None);
        }
        copy.source = Some(plan.source_name(key));

        let mut batch = self.batch(bucket, caller);
        batch.put(key, copy)?;
        let expect = if newest.marker { Expect::Absent } else { Expect::Event(newest.event) };
        let unchanged = Precondition::Object { bucket: bucket.to_owned(), key: key.clone(), expect };
        Ok(Some((batch.into_events(), unchanged)))
    }
}
