//! Creating and deleting snapshots.
//!
//! Each change also appends one of this module's events. That requires every member to support snapshots, and describes
//! the change in the log.

use crate::schedule::{HOLDS, PREFIX, SCHEDULES, STOPPED, Scheduled};
use serde::{Deserialize, Serialize};
use stead_cron::Rule;
use stead_event::body::BucketConfigured;
use stead_log::Draft;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Permission;
use stead_module::auth::{Caller, ObjectError};
use stead_module::jobs::CalendarSet;
use stead_module::retention::RetentionHeld;
use stead_module::state::{EventKind, Schema};
use stead_module::{Failure, Host, codes};
use stead_objects::{Batch, Objects};
use stead_view::names::{SNAPSHOT_DOCUMENT, SnapshotRecord};

pub const MAX_SNAPSHOTS: usize = 1000;

pub type Result<T> = std::result::Result<T, ApiError>;

#[derive(Serialize, Deserialize)]
struct Created {}

impl EventKind for Created {
    const KIND: &'static str = "created";
}

#[derive(Serialize, Deserialize)]
struct Deleted {}

impl EventKind for Deleted {
    const KIND: &'static str = "deleted";
    const DELETES: bool = true;
}

/// Accompanies one batch of a restore.
#[derive(Serialize, Deserialize)]
pub struct Restored {
    pub into: String,
}

impl EventKind for Restored {
    const KIND: &'static str = "restored";
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<CalendarSet>(|_, _| Ok(()))
        .on::<crate::pins::IncidentSet>(crate::pins::fold)
        .on::<crate::defaults::SnapshotDefaults>(crate::defaults::fold)
        .on::<Created>(|_, _| Ok(()))
        .on::<Deleted>(|_, _| Ok(()))
        .on::<Restored>(|_, _| Ok(()))
        .on::<RetentionHeld<Rule>>(|tables, event| tables.put(&HOLDS, &event.subject, &event.data.holds))
        .on::<Scheduled>(|tables, event| match event.data.schedule {
            Some(_) => {
                tables.remove(&STOPPED, &event.subject)?;
                tables.put(&SCHEDULES, &event.subject, &event.data)
            }
            None => {
                if let Some(last) = tables.get(&SCHEDULES, &event.subject)? {
                    tables.put(&STOPPED, &event.subject, &last)?;
                }
                tables.remove(&SCHEDULES, &event.subject)
            }
        })
}

pub struct Snapshots {
    pub host: Host,
}

impl Snapshots {
    pub fn objects(&self) -> Objects {
        Objects::new(self.host.context().clone())
    }

    pub fn bucket_id(&self, bucket: &str) -> Result<u64> {
        Ok(self
            .host
            .context()
            .views
            .names()?
            .bucket(bucket)?
            .ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?
            .id)
    }

    pub fn list(&self, bucket: &str) -> Result<Vec<SnapshotRecord>> {
        self.bucket_id(bucket)?;
        Ok(self.host.context().views.names()?.snapshots(bucket)?)
    }

    pub fn find(&self, bucket: &str, name: &str) -> Result<SnapshotRecord> {
        if name.starts_with(stead_view::names::PIN_PREFIX) {
            return Err(ApiError::invalid(format!("{name:?} is a pin, which keeps only one folder")).next(
                format!("run `stead snapshot list {bucket}`, which shows the command that restores it"),
            ));
        }

        self.list(bucket)?.into_iter().find(|snapshot| snapshot.name == name).ok_or_else(|| {
            ApiError::new(
                StatusCode::NOT_FOUND,
                codes::INVALID,
                format!("bucket {bucket} has no snapshot {name:?}"),
            )
            .next(format!("run `stead snapshot list {bucket}`"))
        })
    }

    /// Starts a change to `target` that commits only if nobody creates, deletes or restores the snapshot first. Check the
    /// snapshot afterwards.
    pub async fn guarded(
        &self,
        caller: &Caller,
        target: &str,
        (bucket, name): (&str, &str),
        event: &impl EventKind,
    ) -> Result<Batch> {
        self.host.context().check_caller(&caller.identity)?;
        Permission::ManageSnapshots.require(&caller.identity)?;
        let (state, subject) = (self.host.state(), format!("{}/{name}", self.bucket_id(bucket)?));
        let mut transaction = state.transaction(caller);
        transaction.expect(
            &subject,
            state.read_local(caller).and_then(|tables| tables.revision(&subject)).map_err(Failure::from)?,
        );
        transaction.append(&subject, event).map_err(Failure::from)?;
        let mut batch = self.objects().without_name_rule().batch(target, caller);
        batch.attach(transaction.into_events().await.map_err(Failure::from)?);
        Ok(batch)
    }

    pub async fn create(&self, caller: &Caller, bucket: &str, name: &str) -> Result<SnapshotRecord> {
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        if !is_valid || name.len() > 64 {
            return Err(ApiError::invalid(format!("invalid snapshot name {name:?}")).next("use up to 64 letters, digits, dots, hyphens and underscores, starting with a letter or digit"));
        }
        if let Some(files) = self.host.registry().service::<stead_files::Files>() {
            files.flush(Some(bucket)).await;
        }
        let batch = self.guarded(caller, bucket, (bucket, name), &Created {}).await?;
        let (existing, refuse) =
            (self.list(bucket)?, |message| ApiError::new(StatusCode::CONFLICT, codes::CONFLICT, message));
        if existing.iter().any(|snapshot| snapshot.name == name) {
            return Err(
                refuse(format!("bucket {bucket} already has a snapshot {name}")).next("choose another name")
            );
        }
        // Their rules limit the scheduled snapshots. A schedule that could not add one would never expire another.
        if existing.len() >= MAX_SNAPSHOTS && !name.starts_with(PREFIX) {
            return Err(refuse(format!(
                "bucket {bucket} has reached the limit of {MAX_SNAPSHOTS} snapshots"
            ))
            .next("delete some with `stead snapshot delete`"));
        }
        self.configure(batch, caller, bucket, name, Some(String::new())).await?;
        self.find(bucket, name)
    }

    pub async fn delete(&self, caller: &Caller, bucket: &str, name: &str) -> Result<()> {
        self.find(bucket, name)?;
        let batch = self.guarded(caller, bucket, (bucket, name), &Deleted {}).await?;
        self.configure(batch, caller, bucket, name, None).await
    }

    async fn configure(
        &self,
        mut batch: Batch,
        caller: &Caller,
        bucket: &str,
        name: &str,
        document: Option<String>,
    ) -> Result<()> {
        let context = self.host.context();
        let body = BucketConfigured {
            bucket: bucket.to_owned(),
            name: format!("{SNAPSHOT_DOCUMENT}{name}"),
            document,
            via: caller.via.clone(),
        };
        batch.attach([Draft {
            actor: caller.identity.principal.clone(),
            at: context.now(),
            body: body.into(),
            cause: None,
            id: context.event_id(),
        }]);
        Ok(batch.commit().await.map(drop)?)
    }

    /// The current time as part of a name, such as `2026-11-20T130000.123Z`.
    pub fn timestamp(&self) -> String {
        format!("{:.21}Z", self.host.context().now().to_string().replace(':', ""))
    }
}
