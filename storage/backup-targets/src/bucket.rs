//! Restores one bucket of a snapshot into the running cluster. Only [`files`] can replace existing keys.

mod content;
pub mod files;
pub mod older;
mod repair;

use crate::service::invalid;
use content::Content;
use repair::Condition;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_cli::output::describe_closed;
use stead_event::body::{
    BucketConfigured, BucketCreated, BucketVersioned, ObjectDeleted, ObjectPut, Versioning,
};
use stead_event::{Body, Timestamp, Via};
use stead_files::matches_backup;
use stead_log::{Expect, Precondition};
use stead_module::api::ApiError;
use stead_module::auth::access::document::POLICY;
use stead_module::resources::{Restore, Result, Scope, Stage, View};
use stead_module::text::count;
use stead_module::{Failure, codes};
use stead_objects::file_protocols::{Changes, Effect};
use stead_objects::restore::{Backup, RestorePlan, documents_for_copy};
use stead_objects::{ObjectError, Objects, Usage};
use stead_view::{ListQuery, Names, OBJECT_LOCK, ObjectRecord, VersionQuery};

const BATCH_EVENTS: usize = 200;
const BATCH_BYTES: u64 = 256 << 20;
/// Extended attributes can make an event large, and an append is limited to 16 MiB.
const BATCH_METADATA_BYTES: usize = 4 << 20;
const MAX_LISTED: usize = 100;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct BucketRestored {
    pub snapshot: u64,
    /// Keys that were restored.
    pub restored: u64,
    pub bytes: u64,
    /// Keys that exist in the destination, and were left as they are.
    pub skipped: u64,
    /// Keys that are damaged in the backup, whose encryption key it lacks, or that the destination has refused.
    pub failed: u64,
    /// The first 100 of those.
    pub failed_keys: Vec<String>,
    /// The reasons of the first 100 refusals: a file is in use, or a name would be both a file and a folder.
    #[serde(default)]
    pub refusals: Vec<String>,
    /// Keys that were restored with narrower permissions, so that nobody gains access.
    #[serde(default)]
    pub closed: u64,
    /// The first 100 of those.
    #[serde(default)]
    pub closed_keys: Vec<String>,
    /// Differences from the original.
    #[serde(default)]
    pub notes: Vec<String>,
    /// Existing keys that differ from the snapshot. A note reports them.
    #[serde(skip)]
    differing: u64,
}

impl BucketRestored {
    fn add_failure(&mut self, key: &str) {
        self.failed += 1;
        if self.failed_keys.len() < MAX_LISTED {
            self.failed_keys.push(key.to_owned());
        }
    }

    fn add_refusal(&mut self, key: &str, reason: &ObjectError) {
        self.add_failure(key);
        if self.refusals.len() < MAX_LISTED {
            self.refusals.push(reason.to_string());
        }
    }

    fn add_closed(&mut self, key: &str) {
        self.closed += 1;
        if self.closed_keys.len() < MAX_LISTED {
            self.closed_keys.push(key.to_owned());
        }
    }

    fn note_closed(&mut self, bucket: &str) {
        if self.closed > 0 {
            let paths: Vec<_> = self.closed_keys.iter().map(|key| format!("{bucket}/{key}")).collect();
            self.notes.push(describe_closed(self.closed, &paths));
        }
    }

    pub fn require_complete(&self) -> std::result::Result<(), Failure> {
        if let Some(reason) = self.refusals.first() {
            let message = format!("{} could not be restored: {reason}", count(self.failed, "key"));
            return Err(Failure::new(codes::PARTIAL, message).next(
                "the other keys were restored; close or rename the files in the way, and repeat the command",
            ));
        }

        let Some(first) = self.failed_keys.first() else {
            return Ok(());
        };
        let message = format!(
            "{} could not be restored, including {first:?}: it is damaged in the backup",
            count(self.failed, "key")
        );
        Err(Failure::new(codes::BACKUP_DAMAGED, message)
            .next("the other keys were restored; repeat the command with another --snapshot to add these"))
    }
}

pub struct BucketRestore<'a> {
    scope: &'a Scope,
    restore: &'a Restore,
    backup: View,
    /// The time of the snapshot.
    created: Timestamp,
    bucket: &'a str,
    into: &'a str,
    changed_ids: Vec<(String, String)>,
}

/// Keys whose blocks are written, and whose events are not yet appended.
struct Batch {
    content: Content,
    plan: RestorePlan,
    require: Vec<Precondition>,
    /// Each with the storage class that a lifecycle rule had given its object.
    events: Vec<(Body, Option<String>)>,
    usage: Usage,
    metadata_bytes: usize,
}

impl<'a> BucketRestore<'a> {
    pub fn new(
        scope: &'a Scope,
        restore: &'a Restore,
        created: Timestamp,
        bucket: &'a str,
        into: &'a str,
    ) -> Result<Self> {
        stead_objects::rules::bucket(into)?;
        Ok(Self {
            scope,
            restore,
            backup: restore.view(scope),
            created,
            bucket,
            into,
            changed_ids: restore.changed_ids(scope)?,
        })
    }

    /// With `resume`, an existing bucket is one that an interrupted restore has created.
    pub async fn run(&self, snapshot: u64, resume: bool) -> Result<BucketRestored> {
        let names = self.backup.context.views.names()?;
        let is_new = self.create_bucket(&names, snapshot).await? || resume;
        // A node that embeds Stead may lack the module.
        let files = self.scope.host.registry().service::<stead_files::Files>();
        let share = files.map(|files| files.share(self.into, self.scope.caller.clone()));
        let source = (&self.backup.context, self.bucket);
        let last_existing = match is_new {
            true => 0,
            false => self.scope.host.context().views.names()?.position()?,
        };
        if let Some(share) = share.as_ref().filter(|_| is_new) {
            share.restore_root_from(source).await.map_err(stead_module::Failure::from)?;
        }
        if is_new {
            self.restore_parts(Stage::Data).await?;
        }
        let mut report = BucketRestored { snapshot, ..BucketRestored::default() };
        let (mut query, mut batch) = (VersionQuery { max: 1000, ..VersionQuery::default() }, self.batch()?);
        let (mut key, mut versions) = (String::new(), Vec::new());
        loop {
            let page = names.list_versions(self.bucket, &query)?;
            for entry in page.versions {
                if entry.key != key {
                    let finished = std::mem::replace(&mut key, entry.key);
                    self.add_key(&finished, std::mem::take(&mut versions), &mut batch, &mut report).await?;
                }
                versions.push(entry.record);
            }
            let Some((key, version)) = page.next else { break };
            (query.key_marker, query.version_marker) = (Some(key), version);
        }
        self.add_key(&key, versions, &mut batch, &mut report).await?;
        self.commit(batch).await?;
        if let Some(share) = &share {
            share.restore_links_from(source, last_existing).await.map_err(stead_module::Failure::from)?;
        }
        if is_new && self.bucket == self.into {
            self.restore_parts(Stage::Consumer).await?;
        }
        report.note_closed(self.into);
        if report.differing > 0 {
            report.notes.push(format!(
                "kept {} whose content or permissions differ from the snapshot; see `stead backup restore-files --help`",
                count(report.differing, "key")
            ));
        }
        Ok(report)
    }

    /// Whether a key has the content and attributes that a restore would give it. [`Self::repair`] checks its blocks.
    fn is_unchanged(&self, key: &str, saved: &ObjectRecord, current: &ObjectRecord) -> Result<bool> {
        let mut expected = self.translate_access(saved.clone());
        // A restore may encrypt an object again, which changes its CID, but not its ETag.
        if !saved.etag.is_empty() && saved.etag == current.etag && saved.size == current.size {
            expected.cid = current.cid;
        }
        let source = (&self.backup.context, self.bucket);
        let target = (self.scope.host.context().read_only(), self.into);
        let is_same = matches_backup(key, source, &expected, target, current).map_err(Failure::from)?;
        Ok(is_same && expected.owner == current.owner)
    }

    /// Gives a saved object the S3 owner and ACL for the destination. A copy under another name has neither.
    fn translate_access(&self, mut record: ObjectRecord) -> ObjectRecord {
        if self.bucket == self.into {
            record.acl = self.translate(record.acl);
            record.owner = self.translate(record.owner);
        } else {
            record.acl.clear();
            record.owner = None;
        }
        record
    }

    /// Restores what other modules know about the bucket, such as its store. This cluster may lack what they refer to.
    async fn restore_parts(&self, stage: Stage) -> Result {
        for part in self.scope.kinds().iter().filter(|part| part.is_part_of("bucket") && part.stage == stage)
        {
            let Some(item) = self.backup.find(part, self.bucket).await? else {
                continue;
            };
            match part.resource.restore(&self.scope.of(part), self.restore, &item, self.into).await {
                Err(error) if error.status.is_client_error() => self
                    .restore
                    .note(format!("{} of {} was not restored: {}", part.name, self.into, error.body.detail)),
                result => result?,
            }
        }
        Ok(())
    }

    /// Replaces the ids of users that have another one now.
    fn translate<T: Serialize + DeserializeOwned>(&self, value: T) -> T {
        let text = serde_json::json!(value).to_string();
        serde_json::from_str(&self.changed_ids.iter().fold(text, |text, (old, new)| text.replace(old, new)))
            .unwrap_or(value)
    }

    /// Returns false if the bucket exists. Policies, ACLs and rules name the bucket or act on it, so a copy under another
    /// name gets only the restrictions.
    async fn create_bucket(&self, names: &Names, snapshot: u64) -> Result<bool> {
        let missing = || {
            invalid(
                format!("snapshot {snapshot} has no bucket {:?}", self.bucket),
                "check the name and --tenant, or choose an older snapshot with --snapshot",
            )
        };
        let (record, context) = (names.bucket(self.bucket)?.ok_or_else(missing)?, self.scope.host.context());
        if context.views.names()?.bucket(self.into)?.is_some() {
            return Ok(false);
        }
        context.check_tenant_quota(Usage { buckets: 1, ..Usage::default() })?;
        let (bucket, via, is_same) =
            (|| self.into.to_owned(), || self.scope.caller.via.clone(), self.bucket == self.into);
        let owner = self.translate(record.owner_id.filter(|_| is_same));
        let mut events = vec![self.scope.draft(BucketCreated { bucket: bucket(), owner, via: via() })];
        if record.versioning != Versioning::Off {
            events.push(self.scope.draft(BucketVersioned {
                bucket: bucket(),
                state: Versioning::Enabled,
                via: via(),
            }));
        }
        for (name, document) in self.documents(names)? {
            let document = Some(document);
            events.push(self.scope.draft(BucketConfigured { bucket: bucket(), name, document, via: via() }));
        }
        self.scope.commit(vec![Precondition::BucketAbsent(bucket())], events).await.map(|_| true)
    }

    /// The documents that a new bucket gets from the backup.
    fn documents(&self, names: &Names) -> Result<Vec<(String, String)>> {
        let read = |name: &str| Ok(self.translate(names.config(self.bucket, name)?));
        if self.bucket != self.into {
            let users = self.scope.host.context().access().users()?;
            let documents = documents_for_copy(read, self.bucket, self.into, &users)?;
            return Ok(documents.into_iter().map(|(name, text)| (name.to_owned(), text)).collect());
        }

        let mut documents = Vec::new();
        for name in names.config_names(self.bucket)? {
            if !name.starts_with("notification") && !name.starts_with(stead_view::names::SNAPSHOT_DOCUMENT) {
                documents.extend(read(&name)?.map(|text| (name, text)));
            }
        }
        Ok(documents)
    }

    fn batch(&self) -> Result<Batch> {
        let backup = Backup {
            context: self.backup.context.clone(),
            time: self.created,
            policy: self.translate(self.backup.context.views.names()?.config(self.bucket, POLICY)?),
        };
        let who = &self.scope.caller.identity;

        Ok(Batch {
            plan: RestorePlan::new(self.scope.host.context(), who, (self.bucket, self.into), Some(backup))?,
            content: Content::new(self.scope.host.context(), &self.backup, self.into),
            require: vec![Precondition::BucketExists(self.into.to_owned())],
            events: Vec::new(),
            usage: Usage::default(),
            metadata_bytes: 0,
        })
    }

    /// Adds all versions of a key, given newest first, or none.
    async fn add_key(
        &self,
        key: &str,
        mut versions: Vec<ObjectRecord>,
        batch: &mut Batch,
        report: &mut BucketRestored,
    ) -> Result {
        let current = self.scope.host.context().views.names()?;
        let (existing, bucket) = (current.object(self.into, key)?, current.bucket(self.into)?);
        drop(current);
        if let Some(record) = existing.as_ref().filter(|record| !record.marker) {
            if let Some(saved) = versions.first() {
                let condition = self.repair(record, saved, false).await?;
                report.add_repair(key, record.size, condition);
                report.differing += u64::from(!self.is_unchanged(key, saved, record)?);
                report.skipped +=
                    u64::from(matches!(condition, Condition::Readable | Condition::NotInBackup));
            }
            return Ok(());
        }
        // A deleted key still has its history, and an unversioned bucket keeps none.
        if existing.is_some() || bucket.is_none_or(|bucket| bucket.versioning != Versioning::Enabled) {
            versions.truncate(usize::from(versions.first().is_some_and(|newest| !newest.marker)));
        }
        if versions.is_empty() {
            return Ok(());
        }
        self.add_versions(key, versions, Expect::Absent, batch, report).await
    }

    /// Fails if the object service would refuse to write these keys.
    async fn check_conflicts(
        &self,
        objects: &Objects,
        keys: Vec<&str>,
    ) -> std::result::Result<(), ObjectError> {
        let changes = Changes {
            who: &self.scope.caller.identity,
            protocol: self.scope.caller.via.protocol.as_str().into(),
            bucket: self.into.into(),
            keys: keys.into_iter().map(|key| (key.into(), Effect::Replace)).collect(),
        };
        objects.check_conflicts(&changes).await
    }

    /// The open file, lock or name that prevents the restore of a key.
    async fn refusal(&self, key: &str, is_deleted: bool) -> Result<Option<ObjectError>> {
        let objects = Objects::new(self.scope.host.context().clone());
        let objects = if is_deleted { objects.without_name_rule() } else { objects };

        match self.check_conflicts(&objects, vec![key]).await {
            Ok(()) => Ok(None),
            // Refusing one half of a pair that the backup has would make it impossible to restore the bucket whole.
            Err(ObjectError::NameConflict { name, .. }) if self.has_file_and_folder(&name)? => Ok(None),
            Err(error @ (ObjectError::InUse { .. } | ObjectError::NameConflict { .. })) => Ok(Some(error)),
            Err(error) => Err(error.into()),
        }
    }

    fn has_file_and_folder(&self, name: &str) -> Result<bool> {
        let names = self.backup.context.views.names()?;
        let folder = ListQuery { prefix: format!("{name}/"), max: 1, ..ListQuery::default() };
        let has_file = names.object(self.bucket, name)?.is_some_and(|record| !record.marker);
        Ok(has_file && !names.list(self.bucket, &folder)?.objects.is_empty())
    }

    /// Copies the versions of a key. They are committed only if its current state matches `expect`.
    async fn add_versions(
        &self,
        key: &str,
        versions: Vec<ObjectRecord>,
        expect: Expect,
        batch: &mut Batch,
        report: &mut BucketRestored,
    ) -> Result {
        let is_deleted = versions.first().is_some_and(|newest| newest.marker);
        if let Some(reason) = self.refusal(key, is_deleted).await? {
            report.add_refusal(key, &reason);
            return Ok(());
        }

        let last_file = versions.iter().position(|record| !record.marker);
        let is_locking = self.scope.host.context().views.names()?.config(self.into, OBJECT_LOCK)?.is_some();
        let (bytes, mut events) = (versions.iter().map(|record| record.size).sum::<u64>(), Vec::new());
        for (age, mut record) in versions.into_iter().enumerate().rev() {
            // The permissions of the last version also protect the older ones, even below a delete marker.
            let last = (Some(age) == last_file).then(|| self.translate_access(record.clone()));
            let class = batch.content.class_of(&record);
            if !batch.content.copy(&mut record, self.restore).await? {
                report.add_failure(key);
                return Ok(());
            }
            let (source, target) = (&self.backup.context, self.scope.host.context().read_only());
            stead_files::sign_restored(&mut record.metadata, key, (source, self.bucket), (target, self.into))
                .map_err(stead_module::Failure::from)?;
            if let Some(saved) = last {
                if is_deleted {
                    batch.plan.restrict_deleted(&saved, key, &mut record.metadata)?;
                } else if batch.plan.restrict((key, None), &saved, key, &mut record.metadata)? {
                    report.add_closed(key);
                }
            }
            batch.metadata_bytes += record.metadata.values().map(String::len).sum::<usize>();
            events.push((self.event(key, batch.plan.source_name(key), record, is_locking), class));
        }
        (report.restored, report.bytes) = (report.restored + 1, report.bytes + bytes);
        (batch.usage.objects, batch.usage.bytes) =
            (batch.usage.objects + u64::from(matches!(expect, Expect::Absent)), batch.usage.bytes + bytes);
        batch.require.push(Precondition::Object {
            bucket: self.into.to_owned(),
            key: key.to_owned(),
            expect,
        });
        batch.events.extend(events);
        if batch.events.len() >= BATCH_EVENTS
            || batch.usage.bytes >= BATCH_BYTES
            || batch.metadata_bytes >= BATCH_METADATA_BYTES
        {
            self.commit(std::mem::replace(batch, self.batch()?)).await?;
        }
        Ok(())
    }

    fn event(&self, key: &str, source: String, record: ObjectRecord, is_locking: bool) -> Body {
        let bucket = self.into.to_owned();
        let key = key.to_owned();
        let via = Via { protocol: stead_objects::restore::PROTOCOL.into(), ..self.scope.caller.via.clone() };
        let record = self.translate_access(record);
        let Some(cid) = record.cid else {
            return ObjectDeleted { bucket, bypass: false, key, version: None, via }.into();
        };
        let put = ObjectPut {
            acl: record.acl,
            bucket,
            checksum: record.checksum,
            cid,
            encryption: record.encryption,
            etag: record.etag,
            headers: record.headers,
            hold: record.hold && is_locking,
            key,
            metadata: record.metadata,
            owner: record.owner,
            parts: record.parts,
            retention: record.retention.filter(|_| is_locking),
            size: record.size,
            stripes: None,
            // Shares and links recognize a restored folder by this source.
            source: Some(source),
            tags: record.tags,
            upload: None,
            via,
        };
        put.into()
    }

    async fn commit(&self, batch: Batch) -> Result {
        if batch.events.is_empty() {
            return Ok(());
        }
        let context = self.scope.host.context();
        context.check_tenant_quota(batch.usage)?;
        let (_pins, mut events) = batch.content.finish().await?;

        // A client may have opened a file while the batch was copied.
        let keys = batch.events.iter().filter_map(|(event, _)| match event {
            Body::ObjectPut(put) => Some(put.key.as_str()),
            _ => None,
        });
        let keys: Vec<_> = keys.collect();
        let objects = Objects::new(context.clone()).without_name_rule();
        self.check_conflicts(&objects, keys)
            .await
            .map_err(|error| ApiError::from(error).next("repeat the command, which resumes"))?;

        let mut classes: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (event, class) in batch.events {
            if let Some((class, root)) = class.zip(event.content()) {
                classes.entry(class).or_default().push((events.len() as u64, *root));
            }
            events.push(event);
        }
        let first = self
            .scope
            .commit(batch.require, events.into_iter().map(|event| self.scope.draft(event)).collect())
            .await
            .map_err(|error| error.next("repeat the command, which resumes"))?;
        let Some(stores) = context.stores() else {
            return Ok(());
        };
        for (class, objects) in classes {
            stores
                .transition(&class, objects.into_iter().map(|(index, root)| (first + index, root)).collect())
                .await?;
        }
        Ok(())
    }
}
