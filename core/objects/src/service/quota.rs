//! Quotas of folders, buckets and tenants. They are checked before the append, and count [pending bytes](pending) too.

mod area;
mod pending;

pub(crate) use pending::Ledger;
pub use pending::Reservation;

use super::{ObjectError, Objects, Reader};
use crate::ReadContext;
use area::{Area, SizeQuota};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use stead_auth::Caller;
use stead_auth::directory::TenantQuota;
use stead_event::Body;
use stead_event::body::Versioning;
use stead_log::Append;
use stead_log::reserve::{changes_settings, is_essential};
use stead_view::names::{EACH_HOME, FOLDER_QUOTA_DOCUMENT, folder_counts, quotas_above, quotas_below};
use stead_view::{Counts, Names};

pub(super) const DOCUMENT: &str = "stead-quota";
const BYTES: &str = "the bucket's size in bytes";
const OBJECTS: &str = "the bucket's number of objects";

const FOLDER_BYTES: &str = "the folder's size in bytes";
const FOLDER_OBJECTS: &str = "the folder's number of objects";

const TENANT_BYTES: &str = "the tenant's size in bytes";
const TENANT_OBJECTS: &str = "the tenant's number of objects";
const TENANT_BUCKETS: &str = "the tenant's number of buckets";
const TENANT_LOG: &str = "the size of the tenant's log in bytes";

/// This much of a log is free, so that a small quota still holds its full size in data.
const FREE_LOG_BYTES: u64 = 1 << 20;

/// The amounts that a tenant's quota limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The size of objects, noncurrent versions, databases and the log.
    pub bytes: u64,
    /// The number of current objects.
    pub objects: u64,
    /// The number of buckets.
    pub buckets: u64,
}

impl ReadContext {
    /// The tenant's current usage.
    pub fn usage(&self) -> Result<Usage, ObjectError> {
        self.usage_in(&self.views.names()?)
    }

    fn usage_in(&self, names: &Names) -> Result<Usage, ObjectError> {
        // The events of streams are part of the log, and count once.
        let event_bytes = self.stream_bytes()?.max(self.charged_log_bytes()?);
        let mut usage =
            Usage { bytes: self.database_bytes().load(Ordering::Relaxed) + event_bytes, ..Usage::default() };
        for (bucket, _) in names.buckets()? {
            let counts = names.counts(&bucket)?;
            usage.bytes += Quota::used_bytes(&counts);
            usage.objects += counts.objects;
            usage.buckets += 1;
        }
        Ok(usage)
    }

    /// The main tenant has no quota, and is not charged for its log.
    fn charged_log_bytes(&self) -> Result<u64, ObjectError> {
        if self.is_main() {
            return Ok(0);
        }
        let bytes = stead_view::log_bytes(&self.views, &self.tenant)?;
        Ok(bytes.saturating_sub(FREE_LOG_BYTES))
    }

    fn tenant_quota(&self) -> Result<Option<TenantQuota>, ObjectError> {
        let row = if self.is_main() { None } else { self.credentials().tenant(&self.tenant)? };
        Ok(row.map(|row| row.quota).filter(|quota| *quota != TenantQuota::default()))
    }

    /// Fails if the tenant may not grow by these amounts.
    pub fn check_tenant_quota(&self, growth: Usage) -> Result<(), ObjectError> {
        let quota = self.check_stored_usage(growth)?;
        self.ledger().check(self, quota.as_slice())
    }

    /// Like [`Self::check_tenant_quota`], without pending bytes. Returns the size quota.
    fn check_stored_usage(&self, growth: Usage) -> Result<Option<SizeQuota>, ObjectError> {
        let Some(quota) = self.tenant_quota()? else {
            return Ok(None);
        };
        let usage = self.usage()?;
        for (what, limit, used, more) in [
            (TENANT_BYTES, quota.bytes, usage.bytes, growth.bytes),
            (TENANT_OBJECTS, quota.objects, usage.objects, growth.objects),
            (TENANT_BUCKETS, quota.buckets, usage.buckets, growth.buckets),
        ] {
            let size = used.saturating_add(more);
            if let Some(max) = limit.filter(|limit| more > 0 && size > *limit) {
                return Err(ObjectError::QuotaExceeded { what, size, max });
            }
        }
        Ok(quota.bytes.map(|max| SizeQuota { area: Area::Tenant, max, growth: growth.bytes }))
    }
}

/// Whether an event deletes a key that has no object. In a versioned bucket, each such event adds a marker.
fn deletes_nothing(names: &Names, body: &Body) -> Result<bool, ObjectError> {
    match body {
        Body::ObjectDeleted(deleted) if deleted.version.is_none() => {
            let current = names.object(&deleted.bucket, &deleted.key)?;
            Ok(current.is_none_or(|object| object.marker))
        }
        _ => Ok(false),
    }
}

/// Limits the writes that add no data, such as rewrites and tags. Once the log alone exceeds the tenant's quota, the
/// tenant may append only what a full disk accepts: events that delete data, or keep it readable.
pub fn check_log_quota(context: &ReadContext, append: &Append) -> Result<(), ObjectError> {
    if append.tenant != context.tenant {
        return Ok(());
    }
    let Some(max) = context.tenant_quota()?.and_then(|quota| quota.bytes) else {
        return Ok(());
    };
    let size = context.charged_log_bytes()?;
    if size <= max {
        return Ok(());
    }
    let names = context.views.names()?;
    let mut is_allowed = is_essential(append);
    for event in &append.events {
        is_allowed &= !deletes_nothing(&names, &event.body)?;
        // A full tenant may still shorten its retention, but not fill the disk by doing so.
        is_allowed &= size - max <= FREE_LOG_BYTES || !changes_settings(&event.body);
    }
    if is_allowed {
        return Ok(());
    }
    Err(ObjectError::QuotaExceeded { what: TENANT_LOG, size, max })
}

/// The limits of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The total size of all objects and noncurrent versions.
    pub bytes: Option<u64>,
    /// The number of current objects.
    pub objects: Option<u64>,
}

impl Quota {
    /// The size that counts against [`Self::bytes`].
    pub fn used_bytes(counts: &Counts) -> u64 {
        counts.bytes + counts.version_bytes
    }
}

impl Reader {
    /// A bucket's quota. The default sets no limit.
    pub fn quota(&self, bucket: &str) -> Result<Quota, ObjectError> {
        read(&self.context.views.names()?, bucket, DOCUMENT)
    }

    /// Fails if the changes would grow a folder, the bucket or its tenant beyond a quota. Each is a key and its new size, or `None` to delete it.
    pub fn check_quota<'a>(
        &self,
        bucket: &str,
        changes: impl IntoIterator<Item = (&'a str, Option<u64>)>,
    ) -> Result<(), ObjectError> {
        let quotas = self.check_stored(bucket, changes)?;
        self.context.ledger().check(&self.context, &quotas)
    }

    /// Like [`Self::check_quota`], for changes whose own bytes are already pending. They have been admitted, so later
    /// uploads must not displace them.
    pub(super) fn check_reserved<'a>(
        &self,
        bucket: &str,
        changes: impl IntoIterator<Item = (&'a str, Option<u64>)>,
    ) -> Result<(), ObjectError> {
        self.check_stored(bucket, changes).map(drop)
    }

    /// Checks changes against the stored objects alone. Returns the size quotas that apply to them.
    fn check_stored<'a>(
        &self,
        bucket: &str,
        changes: impl IntoIterator<Item = (&'a str, Option<u64>)>,
    ) -> Result<Vec<SizeQuota>, ObjectError> {
        let names = self.context.views.names()?;
        let quota = read(&names, bucket, DOCUMENT)?;
        let is_limited = quota != Quota::default() || self.context.tenant_quota()?.is_some();
        let keeps_versions =
            names.bucket(bucket)?.is_some_and(|record| record.versioning == Versioning::Enabled);
        let mut total = Growth::default();
        let mut by_folder = BTreeMap::<&str, Growth>::new();
        for (key, size) in changes {
            let folders = quotas_above(&names, bucket, key)?;
            if !is_limited && folders.is_empty() {
                continue;
            }
            let mut growth = Growth { bytes: size.unwrap_or(0).into(), objects: size.is_some().into() };
            if let Some(old) = names.object(bucket, key)?.filter(|old| !old.marker) {
                growth.objects -= 1;
                if !keeps_versions && old.version.is_none() {
                    growth.bytes -= i128::from(old.size);
                }
            }
            total.include(growth);
            for folder in folders {
                by_folder.entry(folder).or_default().include(growth);
            }
        }

        let mut quotas = Vec::new();
        if is_limited {
            quotas.extend(self.context.check_stored_usage(total.increase())?);
            total.check(quota, &names.counts(bucket)?, [BYTES, OBJECTS])?;
            quotas.extend(total.against(quota, Area::Bucket(bucket.to_owned())));
        }
        for (folder, growth) in by_folder {
            quotas.extend(growth.check_folder(&names, bucket, folder)?);
        }
        Ok(quotas)
    }
}

/// The net change of the amounts that a quota limits.
#[derive(Clone, Copy, Default)]
struct Growth {
    bytes: i128,
    objects: i128,
}

impl Growth {
    fn include(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.objects += other.objects;
    }

    /// Zero for an amount that shrinks.
    fn increase(self) -> Usage {
        let clamp = |amount: i128| amount.clamp(0, u64::MAX.into()) as u64;
        Usage { bytes: clamp(self.bytes), objects: clamp(self.objects), buckets: 0 }
    }

    fn check(self, quota: Quota, counts: &Counts, messages: [&'static str; 2]) -> Result<(), ObjectError> {
        let increase = self.increase();
        for (what, limit, used, more) in [
            (messages[0], quota.bytes, Quota::used_bytes(counts), increase.bytes),
            (messages[1], quota.objects, counts.objects, increase.objects),
        ] {
            let size = used.saturating_add(more);
            if let Some(max) = limit.filter(|limit| more > 0 && size > *limit) {
                return Err(ObjectError::QuotaExceeded { what, size, max });
            }
        }
        Ok(())
    }

    fn against(self, quota: Quota, area: Area) -> Option<SizeQuota> {
        quota.bytes.map(|max| SizeQuota { area, max, growth: self.increase().bytes })
    }

    fn check_folder(
        self,
        names: &Names,
        bucket: &str,
        folder: &str,
    ) -> Result<Option<SizeQuota>, ObjectError> {
        let quota = folder_quota(names, bucket, folder)?;
        let counts = folder_counts(names, bucket, folder)?;
        self.check(quota, &counts, [FOLDER_BYTES, FOLDER_OBJECTS])?;
        Ok(self.against(quota, Area::Folder(bucket.to_owned(), folder.to_owned())))
    }
}

/// Fails if renaming a directory would exceed the quota of a folder that its contents enter.
pub(super) fn check_rename(
    context: &ReadContext,
    names: &Names,
    bucket: &str,
    from: &str,
    to: &str,
) -> Result<(), ObjectError> {
    let growth = |rest: &str| -> Result<Growth, ObjectError> {
        let moved = folder_counts(names, bucket, &format!("{from}{rest}"))?;
        let replaced = folder_counts(names, bucket, &format!("{to}{rest}"))?;
        Ok(Growth {
            bytes: i128::from(moved.bytes) - i128::from(replaced.bytes),
            objects: i128::from(moved.objects) - i128::from(replaced.objects),
        })
    };

    let mut quotas = Vec::new();
    for folder in quotas_above(names, bucket, to)? {
        if folder != to && !from.starts_with(folder) {
            quotas.extend(growth("")?.check_folder(names, bucket, folder)?);
        }
    }
    for folder in quotas_below(names, bucket, to)? {
        quotas.extend(growth(&folder[to.len()..])?.check_folder(names, bucket, &folder)?);
    }
    context.ledger().check(context, &quotas)
}

/// The limits of a folder that has a quota: its own, or else the default for homes.
pub fn folder_quota(names: &Names, bucket: &str, folder: &str) -> Result<Quota, ObjectError> {
    let own = read(names, bucket, &format!("{FOLDER_QUOTA_DOCUMENT}{folder}"))?;
    if own != Quota::default() {
        return Ok(own);
    }
    read(names, bucket, &format!("{FOLDER_QUOTA_DOCUMENT}{EACH_HOME}"))
}

impl Objects {
    /// Replaces a bucket's quota. Administrators only.
    pub async fn set_quota(&self, bucket: &str, quota: Quota, caller: Caller) -> Result<(), ObjectError> {
        let document = (quota != Quota::default()).then(|| super::buckets::json(&quota));
        self.configure_bucket(bucket, DOCUMENT, document.transpose()?, caller).await
    }
}

fn read(names: &Names, bucket: &str, name: &str) -> Result<Quota, ObjectError> {
    let Some(document) = names.config(bucket, name)? else {
        return Ok(Quota::default());
    };
    serde_json::from_str(&document)
        .map_err(|error| ObjectError::State(format!("invalid quota of bucket {bucket}: {error}")))
}
