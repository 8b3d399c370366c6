//! Bucket quotas. They are checked before the append, so concurrent writes can exceed them by their own size.

use super::{ObjectError, Objects, Reader};
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_event::body::Versioning;
use stead_view::{Counts, Names};

pub(super) const DOCUMENT: &str = "stead-quota";
const BYTES: &str = "quota exceeded: the bucket's size in bytes";
const OBJECTS: &str = "quota exceeded: the bucket's number of objects";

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
                what: BYTES | OBJECTS,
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

    /// Fails if the changes would grow the bucket beyond its quota. Each is a key and its new size, or `None` to delete it.
    pub fn check_quota<'a>(
        &self,
        bucket: &str,
        changes: impl IntoIterator<Item = (&'a str, Option<u64>)>,
    ) -> Result<(), ObjectError> {
        let names = self.context.views.names()?;
        let quota = read(&names, bucket)?;
        if quota == Quota::default() {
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
