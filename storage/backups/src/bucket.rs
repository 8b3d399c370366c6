//! Restores one bucket of a snapshot into the running cluster. Existing keys are never changed.

use crate::service::invalid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_auth::{Caller, SecretBox};
use stead_backup::{Repository, Snapshot};
use stead_block::{BlockStore, BlockWriter, MemoryBackend};
use stead_event::Body;
use stead_event::body::{
    BucketConfigured, BucketCreated, BucketVersioned, KeyHolder, ObjectDeleted, ObjectPut, Versioning,
};
use stead_log::{Append, Draft, Expect, Precondition, SegmentOptions};
use stead_module::api::{Progress, wire};
use stead_module::{Failure, Host, codes};
use stead_objects::ObjectError;
use stead_view::{Engine, EngineOptions, Names, ObjectRecord, VersionQuery, ViewError, Views};
use tokio::runtime::Handle;

/// The directory of temporary logs and views, in the data directory.
pub const SCRATCH: &str = "backup-scratch";
/// An estimate of the disk space for an event and its rows.
const EVENT_BYTES: u64 = 2048;
const BATCH_EVENTS: usize = 200;
const BATCH_BYTES: u64 = 256 << 20;
const MAX_LISTED: usize = 100;
const OBJECT_LOCK: &str = "object-lock";

fn view(error: ViewError) -> Failure {
    ObjectError::from(error).into()
}

/// The log of a snapshot, restored and folded in a temporary directory.
pub struct Replayed {
    views: Views,
    /// Whether the snapshot's encrypted objects can be read with this cluster's key.
    pub has_same_key: bool,
    _engine: Engine,
    _directory: tempfile::TempDir,
}

impl Replayed {
    pub fn new(host: &Host, repository: &Repository, snapshot: &Snapshot) -> Result<Self, Failure> {
        let (context, parent) = (host.context(), host.data().join(SCRATCH));
        let needed = snapshot.position() * EVENT_BYTES;
        if !context.space.admits(needed) {
            let message = format!(
                "replaying the snapshot's log needs {} in the data directory",
                stead_module::text::size(needed)
            );
            return Err(Failure::new(codes::DISK_FULL, message));
        }
        let directory = std::fs::create_dir_all(&parent).and_then(|()| tempfile::tempdir_in(&parent));
        let directory = directory
            .map_err(|error| Failure::io(format_args!("cannot write to {}", parent.display()), &error))?;
        let rotate_bytes = 64 << 20;
        repository.restore_log(
            snapshot,
            &directory.path().join("log"),
            SegmentOptions { rotate_bytes },
        )?;
        let options = EngineOptions {
            data: directory.path().to_owned(),
            node: context.node.clone(),
            cache_bytes: 16 << 20,
            rotate_bytes,
            space: context.space.clone(),
            tasks: context.tasks.clone(),
        };
        let store = BlockStore::new(Arc::new(MemoryBackend::new(0)), context.clock.clone());
        let (engine, views, _) = Engine::open(options, store).map_err(view)?;
        let key = snapshot
            .files
            .get("secret.key")
            .and_then(|text| hex::decode(text.trim()).ok()?.try_into().ok());
        let fingerprint = |secrets: &SecretBox| secrets.sign("fingerprint", b"");
        let has_same_key =
            key.is_some_and(|key| fingerprint(&SecretBox::new(key)) == fingerprint(&context.secrets));
        Ok(Self {
            views,
            has_same_key,
            _engine: engine,
            _directory: directory,
        })
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct BucketRestored {
    pub snapshot: u64,
    /// Keys that were restored.
    pub restored: u64,
    pub bytes: u64,
    /// Keys that exist in the destination, and were left as they are.
    pub skipped: u64,
    /// Keys that are damaged in the backup, or encrypted with the key of another cluster.
    pub failed: u64,
    /// The first 100 of those.
    pub failed_keys: Vec<String>,
}

pub struct Restore<'a> {
    pub host: &'a Host,
    pub caller: &'a Caller,
    pub repository: &'a Repository,
    pub bucket: &'a str,
    pub into: &'a str,
    pub progress: Progress,
}

/// Keys whose blocks are written, and whose events are not yet appended.
struct Batch {
    writer: BlockWriter,
    require: Vec<Precondition>,
    events: Vec<Body>,
    bytes: u64,
}

impl Restore<'_> {
    /// Blocking.
    pub fn run(&self, number: Option<u64>) -> Result<BucketRestored, Failure> {
        stead_objects::rules::bucket(self.into)?;
        let snapshot = self
            .repository
            .snapshot(number.map_or_else(|| self.repository.latest(), Ok)?)?;
        let replayed = Replayed::new(self.host, self.repository, &snapshot)?;
        let names = replayed.views.names().map_err(view)?;
        self.create_bucket(&names, snapshot.number)?;
        let mut report = BucketRestored {
            snapshot: snapshot.number,
            ..BucketRestored::default()
        };
        let (mut query, mut batch) = (
            VersionQuery {
                max: 1000,
                ..VersionQuery::default()
            },
            self.batch(),
        );
        let (mut key, mut versions) = (String::new(), Vec::new());
        loop {
            let page = names.list_versions(self.bucket, &query).map_err(view)?;
            for entry in page.versions {
                if entry.key != key {
                    let finished = std::mem::replace(&mut key, entry.key);
                    self.add_key(
                        &finished,
                        std::mem::take(&mut versions),
                        &replayed,
                        &mut batch,
                        &mut report,
                    )?;
                }
                versions.push(entry.record);
            }
            let Some((key, version)) = page.next else { break };
            (query.key_marker, query.version_marker) = (Some(key), version);
        }
        self.add_key(&key, versions, &replayed, &mut batch, &mut report)?;
        self.commit(batch).map(|()| report)
    }

    fn current(&self) -> Result<Names, Failure> {
        self.host.context().views.names().map_err(view)
    }

    /// Policies, ACLs and rules name the bucket or act on it, so a copy under another name starts without them.
    fn create_bucket(&self, names: &Names, snapshot: u64) -> Result<(), Failure> {
        let missing = || {
            invalid(
                format!("snapshot {snapshot} has no bucket {:?}", self.bucket),
                "check the name, or choose an older snapshot with --snapshot",
            )
        };
        let record = names.bucket(self.bucket).map_err(view)?.ok_or_else(missing)?;
        if self.current()?.bucket(self.into).map_err(view)?.is_some() {
            return Ok(());
        }
        let (bucket, via, is_same) = (
            || self.into.to_owned(),
            || self.caller.via.clone(),
            self.bucket == self.into,
        );
        let mut events = vec![
            BucketCreated {
                bucket: bucket(),
                owner: record.owner_id.filter(|_| is_same),
                via: via(),
            }
            .into(),
        ];
        if record.versioning != Versioning::Off {
            events.push(
                BucketVersioned {
                    bucket: bucket(),
                    state: Versioning::Enabled,
                    via: via(),
                }
                .into(),
            );
        }
        for name in names.config_names(self.bucket).map_err(view)? {
            let is_portable =
                !name.starts_with("notification") && !name.starts_with(stead_view::names::SNAPSHOT_DOCUMENT);
            if name == stead_objects::ENCRYPTION || is_same && is_portable {
                let document = names.config(self.bucket, &name).map_err(view)?;
                events.push(
                    BucketConfigured {
                        bucket: bucket(),
                        name,
                        document,
                        via: via(),
                    }
                    .into(),
                );
            }
        }
        self.append(vec![Precondition::BucketAbsent(bucket())], events)
    }

    fn batch(&self) -> Batch {
        let require = vec![Precondition::BucketExists(self.into.to_owned())];
        Batch {
            writer: self.host.context().store.writer(),
            require,
            events: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds all versions of a key, given newest first, or none.
    fn add_key(
        &self,
        key: &str,
        mut versions: Vec<ObjectRecord>,
        replayed: &Replayed,
        batch: &mut Batch,
        report: &mut BucketRestored,
    ) -> Result<(), Failure> {
        let current = self.current()?;
        let is_locking = current.config(self.into, OBJECT_LOCK).map_err(view)?.is_some();
        let existing = current.object(self.into, key).map_err(view)?;
        let bucket = current.bucket(self.into).map_err(view)?;
        if existing.as_ref().is_some_and(|record| !record.marker) {
            report.skipped += u64::from(!versions.is_empty());
            return Ok(());
        }
        // A deleted key still has its history, and an unversioned bucket keeps none.
        if existing.is_some() || bucket.is_none_or(|bucket| bucket.versioning != Versioning::Enabled) {
            versions.truncate(usize::from(versions.first().is_some_and(|newest| !newest.marker)));
        }
        if versions.is_empty() {
            return Ok(());
        }
        drop(current);
        for record in &versions {
            let needs_key = record
                .encryption
                .as_ref()
                .is_some_and(|encryption| encryption.holder == KeyHolder::Node);
            let copy = |root| {
                self.repository
                    .read_tree(root, |block| Ok(batch.writer.write_blocking(&block)?))
            };
            if needs_key && !replayed.has_same_key || record.cid.map(copy).transpose()? == Some(false) {
                report.failed += 1;
                report
                    .failed_keys
                    .extend((report.failed_keys.len() < MAX_LISTED).then(|| key.to_owned()));
                return Ok(());
            }
        }
        let bytes: u64 = versions.iter().map(|record| record.size).sum();
        (report.restored, report.bytes, batch.bytes) =
            (report.restored + 1, report.bytes + bytes, batch.bytes + bytes);
        batch.require.push(Precondition::Object {
            bucket: self.into.to_owned(),
            key: key.to_owned(),
            expect: Expect::Absent,
        });
        batch.events.extend(
            versions
                .into_iter()
                .rev()
                .map(|record| self.event(key, record, is_locking)),
        );
        (self.progress)(wire::Progress {
            done: report.bytes,
            total: 0,
        });
        if batch.events.len() >= BATCH_EVENTS || batch.bytes >= BATCH_BYTES {
            self.commit(std::mem::replace(batch, self.batch()))?;
        }
        Ok(())
    }

    fn event(&self, key: &str, record: ObjectRecord, is_locking: bool) -> Body {
        let (bucket, key, via, is_same) = (
            self.into.to_owned(),
            key.to_owned(),
            self.caller.via.clone(),
            self.bucket == self.into,
        );
        let Some(cid) = record.cid else {
            return ObjectDeleted {
                bucket,
                bypass: false,
                key,
                version: None,
                via,
            }
            .into();
        };
        let put = ObjectPut {
            acl: if is_same { record.acl } else { Vec::new() },
            bucket,
            checksum: record.checksum,
            cid,
            encryption: record.encryption,
            etag: record.etag,
            headers: record.headers,
            hold: record.hold && is_locking,
            key,
            metadata: record.metadata,
            owner: record.owner.filter(|_| is_same),
            parts: record.parts,
            retention: record.retention.filter(|_| is_locking),
            size: record.size,
            stripes: None,
            source: None,
            tags: record.tags,
            upload: None,
            via,
        };
        put.into()
    }

    fn commit(&self, batch: Batch) -> Result<(), Failure> {
        let _pin = batch.writer.finish_blocking().map_err(ObjectError::from)?;
        if batch.events.is_empty() {
            Ok(())
        } else {
            self.append(batch.require, batch.events)
        }
    }

    fn append(&self, require: Vec<Precondition>, events: Vec<Body>) -> Result<(), Failure> {
        let context = self.host.context();
        let draft = |body| Draft {
            actor: self.caller.identity.principal.clone(),
            at: context.now(),
            body,
            cause: None,
            id: context.event_id(),
        };
        let append = Append {
            node: None,
            tenant: context.tenant.clone(),
            require,
            events: events.into_iter().map(draft).collect(),
            blocks: Vec::new(),
        };
        let appended = Handle::current().block_on(context.log().append(append));
        appended.map(drop).map_err(|error| {
            Failure::from(ObjectError::from(error)).next("repeat the command, which resumes")
        })
    }
}
