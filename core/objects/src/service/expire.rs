//! Lifecycle expiration. It deletes in small batches, records the rule in each event, and skips keys that have changed.

use super::{Expiry, ObjectError, Objects};
use stead_auth::Caller;
use stead_auth::access::Action;
use stead_event::body::ObjectDeleted;
use stead_log::{Draft, Expect, Precondition};

/// Deletions of one append.
const BATCH: usize = 100;

impl Objects {
    /// Deletes the entries that are not locked, in use, or changed since they were listed. Returns their number.
    pub async fn expire(&self, bucket: &str, due: Vec<Expiry>, caller: &Caller) -> Result<u64, ObjectError> {
        let who = &caller.identity;
        let mut removable = Vec::with_capacity(due.len());
        for expiry in due {
            let version = expiry.version.as_deref();
            self.context.authorize_object(who, Action::DeleteObject, bucket, &expiry.key, version)?;
            if !self.removes_home(who, bucket, &expiry.key, version)? {
                removable.push(expiry);
            }
        }

        let mut deleted = 0;
        for batch in removable.chunks(BATCH) {
            match self.expire_batch(bucket, batch, caller).await {
                Ok(()) => deleted += batch.len() as u64,
                Err(error) if is_stale(&error) => {
                    // At least one entry has changed, so retry them individually.
                    for one in batch {
                        match self.expire_batch(bucket, std::slice::from_ref(one), caller).await {
                            Ok(()) => deleted += 1,
                            Err(error) if is_stale(&error) => {}
                            Err(error) => return Err(error),
                        }
                    }
                }
                Err(error) => return Err(error),
            }
        }
        self.context().metrics.lifecycle("delete", deleted);
        Ok(deleted)
    }

    async fn expire_batch(&self, bucket: &str, due: &[Expiry], caller: &Caller) -> Result<(), ObjectError> {
        let mut require = vec![Precondition::BucketExists(bucket.to_owned())];
        let mut events: Vec<Draft> = Vec::with_capacity(due.len());
        for Expiry { key, version, current, rule } in due {
            require.push(Precondition::Object {
                bucket: bucket.to_owned(),
                key: key.clone(),
                expect: current.map_or(Expect::Absent, Expect::Event),
            });
            if let Some(version) = version {
                require.push(Precondition::VersionExists {
                    bucket: bucket.to_owned(),
                    key: key.clone(),
                    version: version.clone(),
                });
            }
            let mut via = caller.via.clone();
            via.agent = Some(rule.clone());
            let deleted = ObjectDeleted {
                bucket: bucket.to_owned(),
                bypass: false,
                key: key.clone(),
                version: version.clone(),
                via,
            };
            events.push(self.draft(&caller.identity, deleted));
        }
        self.append_changes(&caller.identity, require, events, Vec::new()).await?;
        Ok(())
    }
}

/// Whether an append was rejected because of a concurrent change, a lock or an open file.
fn is_stale(error: &ObjectError) -> bool {
    matches!(
        error,
        ObjectError::Precondition(_)
            | ObjectError::Locked { .. }
            | ObjectError::InUse { .. }
            | ObjectError::NoSuchVersion { .. }
            | ObjectError::NoSuchBucket(_)
    )
}
