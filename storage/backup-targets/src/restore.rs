//! Restores one resource, or all of a tenant, into the running cluster.
//!
//! Buckets, streams and tenants are too large for one commit. A marker file tells a second attempt that the name belongs to
//! the first, so that it continues instead of reporting a clash.

use crate::bucket::{BucketRestore, BucketRestored};
use crate::replay::Replayed;
use futures::future::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use stead_event::{Tenant, cids};
use stead_module::api::{ApiError, Progress};
use stead_module::resources::{Item, Kind, Restore, Result, Scope, Stage, name_taken};
use stead_module::{Failure, codes};
use stead_runtime::Mirror;

/// In the data directory.
const MARKERS: &str = "unfinished-restores";

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResourceRestored {
    pub snapshot: u64,
    /// The `KIND/NAME` of everything that was created.
    pub restored: Vec<String>,
    /// The data that was read, without the log.
    pub bytes: u64,
    /// Differences from the original.
    pub notes: Vec<String>,
}

struct Marker {
    path: PathBuf,
    mirror: Mirror,
}

impl Marker {
    fn create(&self) -> Result {
        let create = || {
            self.path.parent().map(std::fs::create_dir_all).transpose()?;
            stead_module::files::write_private(&self.mirror, &self.path, b"")
        };
        Ok(create().map_err(|error| Failure::io(self.path.display(), &error))?)
    }

    fn remove(&self) {
        // A stale marker only lets the same restore add what is missing.
        let _ = stead_runtime::durable::remove_if_present(&self.mirror, &self.path);
    }
}

pub struct Job {
    /// The main tenant.
    pub scope: Scope,
    pub replayed: Replayed,
    pub progress: Progress,
}

fn parse_tenant(name: &str) -> Result<Tenant> {
    name.parse().map_err(|_| ApiError::invalid(format!("invalid tenant name {name:?}")))
}

impl Job {
    async fn start(&self, tenant: Option<&Tenant>) -> Result<(Scope, Restore)> {
        let backup = self.replayed.tenant(tenant.unwrap_or(self.scope.tenant()))?;
        let scope = self.scope.clone().in_tenant(tenant).await;
        let scope = scope
            .map_err(|error| error.next("restore a deleted tenant with `--only tenant/NAME --as NEW`"))?;
        Ok((scope, Restore::new(backup, self.progress.clone())))
    }

    fn marker(&self, scope: &Scope, kind: &str, source: &str, name: &str) -> Marker {
        let id = cids::raw(format!("{} {kind} {source} {name}", scope.tenant()).as_bytes());
        Marker {
            path: self.scope.host.data().join(MARKERS).join(id.to_string()),
            mirror: self.scope.host.mirror().clone(),
        }
    }

    /// Adds the missing keys to a bucket, which may exist.
    pub async fn merge_bucket(
        &self,
        tenant: Option<&Tenant>,
        bucket: &str,
        into: &str,
    ) -> Result<BucketRestored> {
        let (scope, restore) = self.start(tenant).await?;
        let (job, marker) = (
            BucketRestore::new(&scope, &restore, self.replayed.created, bucket, into)?,
            self.marker(&scope, "bucket", bucket, into),
        );
        let has = |view: &stead_module::resources::View, name| {
            view.context.views.names()?.bucket(name).map(|bucket| bucket.is_some())
        };
        if has(&restore.view(&scope), bucket)? && !has(&scope.view(), into)? {
            marker.create()?;
        }
        let mut report = job.run(self.replayed.number, marker.path.exists()).await?;
        marker.remove();
        report.notes.extend(restore.report().2);
        Ok(report)
    }

    pub async fn only(
        &self,
        tenant: Option<&Tenant>,
        resource: &str,
        new_name: Option<&str>,
    ) -> Result<ResourceRestored> {
        let (scope, restore) = self.start(tenant).await?;
        let (kind, source) = resource.split_once('/').ok_or_else(|| {
            ApiError::invalid(format!("{resource:?} is not KIND/NAME")).next("write it like db/shop")
        })?;
        let kind = scope.kind(kind)?;
        let (item, name) = (restore.find(&kind, source).await?, new_name.unwrap_or(source));
        if !self.restore(&scope, &restore, &kind, &item, name).await? {
            let taken = name_taken(kind.name, name);
            return Err(if kind.name == "bucket" {
                taken.next(
                    "choose another name with --as, or restore missing and unreadable keys with --bucket",
                )
            } else {
                taken
            });
        }
        let (bytes, restored, notes) = restore.report();
        Ok(ResourceRestored { snapshot: self.replayed.number, restored, bytes, notes })
    }

    /// Returns false if the name is in use.
    fn restore<'a>(
        &'a self,
        scope: &'a Scope,
        restore: &'a Restore,
        kind: &'a Kind,
        item: &'a Item,
        name: &'a str,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let marker = self.marker(scope, kind.name, &item.name, name);
            if scope.view().find(kind, name).await?.is_some() && !marker.path.exists() {
                return Ok(false);
            }
            if !kind.resource.restores_in_steps() {
                restore.prepare(scope, kind, item, name).await?;
                return restore.commit(scope).await.map(|()| true);
            }
            marker.create()?;
            let result = self.restore_in_steps(scope, restore, kind, item, name).await;
            if result.is_ok() || scope.view().find(kind, name).await?.is_none() {
                marker.remove();
            }
            result?;
            restore.record(kind.name, name);
            restore.commit(scope).await.map(|()| true)
        })
    }

    async fn restore_in_steps(
        &self,
        scope: &Scope,
        restore: &Restore,
        kind: &Kind,
        item: &Item,
        name: &str,
    ) -> Result {
        if kind.name == "bucket" {
            let job = BucketRestore::new(scope, restore, self.replayed.created, &item.name, name)?;
            let report = job.run(self.replayed.number, true).await?;
            for note in &report.notes {
                restore.note(note.clone());
            }
            return Ok(report.require_complete()?);
        }
        kind.resource.restore(&scope.of(kind), restore, item, name).await?;
        if kind.name == "tenant" {
            let is_copy = name != item.name && scope.view().find(kind, &item.name).await?.is_some();
            self.fill_tenant(restore, &parse_tenant(&item.name)?, &parse_tenant(name)?, is_copy).await?;
        }
        Ok(())
    }

    /// Restores everything that is intact before it reports damage.
    async fn fill_tenant(&self, outer: &Restore, source: &Tenant, target: &Tenant, is_copy: bool) -> Result {
        let (scope, backup) =
            (self.scope.clone().in_tenant(Some(target)).await?, self.replayed.tenant(source)?);
        let mut damage = Ok(());
        for kind in scope.kinds().iter().filter(|kind| kind.part().is_none()) {
            for item in backup.list(kind).await? {
                // A copy must not call the original's receivers.
                let is_outbound = kind.stage == Stage::Consumer && is_copy;
                if !kind.resource.restores_in_steps() && (is_outbound || item.definition.is_none()) {
                    outer.note(format!("{}/{} was not restored", kind.name, item.name));
                    continue;
                }
                let restore = Restore::new(backup.clone(), self.progress.clone());
                restore.count(outer.report().0);
                match self.restore(&scope, &restore, kind, &item, &item.name).await {
                    Ok(_) => outer.record(kind.name, &item.name),
                    Err(mut error) => {
                        error.body.detail = format!(
                            "tenant {target} is incomplete: {}/{}: {}",
                            kind.name, item.name, error.body.detail
                        );
                        if error.body.code != codes::BACKUP_DAMAGED.to_string() {
                            return Err(error.next("fix the cause and repeat the command, which resumes"));
                        }
                        damage = damage.and(Err(error));
                    }
                }
                let (bytes, _, notes) = restore.report();
                outer.count(bytes - outer.report().0);
                notes.into_iter().for_each(|note| outer.note(note));
            }
        }
        damage
    }
}
