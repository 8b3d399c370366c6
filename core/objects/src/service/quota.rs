//! Quotas of buckets and tenants. They are checked before the append, so concurrent writes can exceed them by their own size.

use super::{ObjectError, Objects, Reader};
use crate::ReadContext;
use serde::{Deserialize, Serialize};
use std::sync::atomic::Ordering;
use stead_auth::Caller;
use stead_auth::directory::TenantQuota;
use stead_event::body::Versioning;
use stead_view::{Counts, Names};

pub(super) const DOCUMENT: &str = "stead-quota";
const BYTES: &str = "quota exceeded: the bucket's size in bytes";
const OBJECTS: &str = "quota exceeded: the bucket's number of objects";

const TENANT_BYTES: &str = "quota exceeded: the tenant's size in bytes";
const TENANT_OBJECTS: &str = "quota exceeded: the tenant's number of objects";
const TENANT_BUCKETS: &str = "quota exceeded: the tenant's number of buckets";

/// The amounts that a tenant's quota limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The size of objects, noncurrent versions, databases and events.
    pub bytes: u64,
    /// The number of current objects.
    pub objects: u64,
    /// The number of buckets.
    pub buckets: u64,
}

impl ReadContext {
    /// The tenant's current usage.
    pub fn usage(&self) -> Result<Usage, ObjectError> {
        let names = self.views.names()?;
        let mut usage = Usage {
            bytes: self.database_bytes().load(Ordering::Relaxed) + self.stream_bytes()?,
            ..Usage::default()
        };
        for (bucket, _) in names.buckets()? {
            let counts = names.counts(&bucket)?;
            usage.bytes += Quota::used_bytes(&counts);
            usage.objects += counts.objects;
            usage.buckets += 1;
        }
        Ok(usage)
    }

    fn tenant_quota(&self) -> Result<Option<TenantQuota>, ObjectError> {
        let row = if self.is_main() {
            None
        } else {
            self.credentials().tenant(&self.tenant)?
        };
        Ok(row
            .map(|row| row.quota)
            .filter(|quota| *quota != TenantQuota::default()))
    }

    /// Fails if the tenant may not grow by these amounts.
    pub fn check_tenant_quota(&self, growth: Usage) -> Result<(), ObjectError> {
        let Some(quota) = self.tenant_quota()? else {
            return Ok(());
        };
        let usage = self.usage()?;
        for (what, limit, used, more) in [
            (TENANT_BYTES, quota.bytes, usage.bytes, growth.bytes),
            (TENANT_OBJECTS, quota.objects, usage.objects, growth.objects),
            (TENANT_BUCKETS, quota.buckets, usage.buckets, growth.buckets),
        ] {
            let size = used.saturating_add(more);
            if let Some(max) = limit.filter(|limit| more > 0 && size > *limit) {
                return Err(ObjectError::TooLarge { what, size, max });
            }
        }
        Ok(())
    }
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

    /// Whether a quota caused this error.
    pub fn caused(error: &ObjectError) -> bool {
        matches!(
            error,
            ObjectError::TooLarge {
                what: BYTES | OBJECTS | TENANT_BYTES | TENANT_OBJECTS | TENANT_BUCKETS,
                ..
            }
        )
    }
}

impl Reader {
    /// A bucket's quota. The default sets no limit.
    pub fn quota(&self, bucket: &str) -> Result<Quota, ObjectError> {
        read(&self.context.views.names()?, bucket)
    }

    /// Fails if the changes would grow the bucket or its tenant beyond a quota. Each is a key and its new size, or `None` to delete it.
    pub fn check_quota<'a>(
        &self,
        bucket: &str,
        changes: impl IntoIterator<Item = (&'a str, Option<u64>)>,
    ) -> Result<(), ObjectError> {
        let names = self.context.views.names()?;
        let quota = read(&names, bucket)?;
        if quota == Quota::default() && self.context.tenant_quota()?.is_none() {
            return Ok(());
        }
        let versioning = names
            .bucket(bucket)?
            .map(|record| record.versioning)
            .unwrap_or_default();
        let counts = names.counts(bucket)?;
        let before = (Quota::used_bytes(&counts), counts.objects);
        let (mut bytes, mut objects) = (i128::from(before.0), i128::from(before.1));
        for (key, size) in changes {
            if let Some(old) = names.object(bucket, key)?.filter(|old| !old.marker) {
                objects -= 1;
                if versioning != Versioning::Enabled && old.version.is_none() {
                    bytes -= i128::from(old.size);
                }
            }
            bytes += i128::from(size.unwrap_or(0));
            objects += i128::from(size.is_some());
        }
        let growth = |before: u64, after: i128| u64::try_from(after - i128::from(before)).unwrap_or(0);
        self.context.check_tenant_quota(Usage {
            bytes: growth(before.0, bytes),
            objects: growth(before.1, objects),
            buckets: 0,
        })?;
        for (what, limit, before, after) in [
            (BYTES, quota.bytes, before.0, bytes),
            (OBJECTS, quota.objects, before.1, objects),
        ] {
            let size = after.clamp(0, u64::MAX.into()) as u64;
            if let Some(max) = limit.filter(|limit| size > before.max(*limit)) {
                return Err(ObjectError::TooLarge { what, size, max });
            }
        }
        Ok(())
    }
}

impl Objects {
    /// Replaces a bucket's quota. Administrators only.
    pub async fn set_quota(&self, bucket: &str, quota: Quota, caller: Caller) -> Result<(), ObjectError> {
        let document = (quota != Quota::default()).then(|| super::buckets::json(&quota));
        self.configure_bucket(bucket, DOCUMENT, document.transpose()?, caller)
            .await
    }
}

fn read(names: &Names, bucket: &str) -> Result<Quota, ObjectError> {
    let Some(document) = names.config(bucket, DOCUMENT)? else {
        return Ok(Quota::default());
    };
    serde_json::from_str(&document)
        .map_err(|error| ObjectError::State(format!("invalid quota of bucket {bucket}: {error}")))
}
