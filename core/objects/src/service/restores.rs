//! Applies the [rule for restores](crate::restore::RestorePlan) to copies from the past, and to the removal of a version
//! or delete marker that uncovers an older one.

use super::{ObjectError, Objects};
use crate::restore::{RestorePlan, cover};
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_event::body::ObjectPut;
use stead_event::{Position, TextMap};
use stead_view::ObjectRecord;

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

    /// The [cover](crate::restore::cover) that `uncovered` needs before `above`, the next newer version or delete marker, is deleted.
    pub(super) fn cover(
        &self,
        caller: &Caller,
        (bucket, key): (&str, &str),
        uncovered: &ObjectRecord,
        above: &ObjectRecord,
    ) -> Result<Option<ObjectPut>, ObjectError> {
        let Some(cid) = uncovered.cid else {
            return Ok(None);
        };
        let who = &caller.identity;
        let plan = || RestorePlan::new(self.context().read_only(), who, (bucket, bucket), None);

        let mut metadata = uncovered.metadata.clone();
        if !plan()?.restrict((key, None), uncovered, key, &mut metadata)? {
            return Ok(None);
        }

        // Programs for AWS expect the previous version to take the place of a deleted one under the bucket's policy.
        let mut lenient = plan()?.ignoring_policies();
        let is_for_policy =
            !lenient.restrict((key, None), uncovered, key, &mut uncovered.metadata.clone())?;
        if is_for_policy && !above.marker && !who.has_restricted_file_access() {
            return Ok(None);
        }

        // The caller only deletes, so the copy needs no right to write, and gets no retention.
        let copy = uncovered.clone();
        Ok(Some(ObjectPut {
            acl: copy.acl,
            bucket: bucket.to_owned(),
            checksum: copy.checksum,
            cid,
            encryption: copy.encryption,
            etag: copy.etag,
            headers: copy.headers,
            hold: false,
            key: key.to_owned(),
            metadata,
            owner: copy.owner,
            parts: copy.parts,
            retention: None,
            size: copy.size,
            source: Some(cover::source(bucket, key, uncovered.version_id(), is_for_policy)),
            stripes: copy.stripes,
            tags: copy.tags,
            upload: None,
            via: caller.via.clone(),
        }))
    }
}
