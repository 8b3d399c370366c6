//! Lines that wait for their delivery, and the delivery of those that belong together.

use super::LoggedBucket;
use super::document::KeyFormat;
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::Arc;
use stead_auth::access::AclSpec;
use stead_auth::{Caller, Identity};
use stead_event::body::{Grant, Grantee, Permission};
use stead_event::{TextMap, Timestamp, Via};
use stead_objects::{ChecksumSpec, EncryptionMode, Lock, ObjectError, Objects, PutRequest, Verify};

/// The name under which logs are written.
const NAME: &str = "access-log";
/// The maximum size of buffered lines (16 MiB). Further lines are dropped.
const WAITING_MAX: usize = 16 << 20;
/// So much does not wait for its time, in bytes (4 MiB).
const MUCH: usize = 4 << 20;

/// The lines of one object to be.
#[derive(Debug)]
pub struct Batch {
    /// The source bucket.
    pub logged: Arc<LoggedBucket>,
    /// The time of the first request.
    from: Timestamp,
    lines: Vec<u8>,
}

/// All that wait.
#[derive(Debug, Default)]
pub struct Batches {
    /// By owner and bucket, because a name can be reused, and by days since 1970 if log objects are partitioned by
    /// event time.
    batches: HashMap<(String, String, i64), Batch>,
    bytes: usize,
    dropped: u64,
}

impl Batches {
    /// Adds a line. Returns whether the buffer is full enough to deliver now.
    pub fn add(&mut self, logged: &Arc<LoggedBucket>, at: Timestamp, line: &str) -> bool {
        if self.bytes + line.len() > WAITING_MAX {
            self.dropped += 1;
            return false; // already signalled; a failed delivery retries on its own schedule
        }
        let before = self.bytes;
        let day = match logged.logging.form {
            KeyFormat::EventTime => at.as_secs().div_euclid(86_400),
            _ => 0,
        };
        let batch = self
            .batches
            .entry((logged.owner.clone(), logged.bucket.clone(), day))
            .or_insert_with(|| Batch { logged: logged.clone(), from: at, lines: Vec::new() });
        // The newest configuration applies to all buffered lines.
        batch.logged = logged.clone();
        batch.lines.extend_from_slice(line.as_bytes());
        self.bytes += line.len();
        before < MUCH && self.bytes >= MUCH
    }

    /// Takes everything.
    pub fn take(&mut self) -> Vec<Batch> {
        let dropped = std::mem::take(&mut self.dropped);
        if dropped > 0 {
            tracing::warn!(dropped, "dropped access log lines: the buffer is full");
        }
        self.bytes = 0;
        self.batches.drain().map(|(_, batch)| batch).collect()
    }

    /// Buffers lines again after a failed delivery.
    pub fn put_back(&mut self, batch: Batch) {
        let lines = String::from_utf8_lossy(&batch.lines).into_owned();
        self.add(&batch.logged, batch.from, &lines);
    }
}

impl Batch {
    /// Writes the object.
    pub async fn deliver(&self, objects: &Objects) -> Result<(), ObjectError> {
        let target = &self.logged.logging.target;
        let owner = objects.context().access().existing(target)?;
        // The target was deleted, and recreated by another user.
        if owner.owner != self.logged.owner {
            return Err(ObjectError::NoSuchBucket(target.clone()));
        }
        let granted = &self.logged.logging.grants;
        if granted.is_empty() {
            return self.put(objects, AclSpec::Unspecified).await;
        }
        let mut grants =
            vec![Grant { permission: Permission::FullControl, to: Grantee::Canonical(owner.owner.clone()) }];
        grants.extend_from_slice(granted);
        match self.put(objects, AclSpec::Grants(grants)).await {
            // The target now has ACLs disabled or blocks these grants, so deliver the logs without them.
            Err(ObjectError::AclsDisabled(_) | ObjectError::Denied { .. }) => {
                self.put(objects, AclSpec::Unspecified).await
            }
            done => done,
        }
    }

    async fn put(&self, objects: &Objects, acl: AclSpec) -> Result<(), ObjectError> {
        let context = objects.context();
        let LoggedBucket { bucket, owner, logging } = &*self.logged;
        let end = hex::encode_upper(context.rng.bytes::<8>());
        let via = Via { protocol: NAME.into(), ..Via::default() };
        let request = PutRequest {
            bucket: logging.target.clone(),
            key: logging.key((owner, crate::REGION, bucket), self.from, context.now(), &end),
            headers: TextMap::from([("content-type".into(), "text/plain".into())]),
            metadata: TextMap::new(),
            tags: TextMap::new(),
            lock: Lock::default(),
            encryption: EncryptionMode::BucketDefault,
            acl,
            expect: None,
            caller: Caller::new(Identity::local(NAME), via),
        };
        let verify = Verify {
            content_length: Some(self.lines.len() as u64),
            md5: None,
            sha256: None,
            checksum: ChecksumSpec::Default,
        };
        let lines = Bytes::from(self.lines.clone());
        let body = futures::stream::once(async { Ok(lines) });
        objects.put(request, body, verify).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::Logging;

    fn logged(bucket: &str, form: KeyFormat) -> Arc<LoggedBucket> {
        Arc::new(LoggedBucket {
            bucket: bucket.into(),
            owner: "0a".into(),
            logging: Logging { form, ..Logging::default() },
        })
    }

    #[test]
    fn what_waits_is_bounded_and_told_once() {
        let mut batches = Batches::default();
        let (one, line) = (logged("a", KeyFormat::Simple), "x".repeat(1 << 20));
        let told: Vec<_> = (0..20).filter(|_| batches.add(&one, Timestamp::default(), &line)).collect();
        assert_eq!(told, [3]);
        assert_eq!((batches.bytes, batches.dropped), (WAITING_MAX, 4));
        let taken = batches.take();
        assert_eq!((taken.len(), taken[0].lines.len()), (1, WAITING_MAX));
        assert_eq!((batches.bytes, batches.take().len()), (0, 0));
    }

    #[test]
    fn an_object_has_one_bucket_and_where_it_says_so_one_day() {
        let mut batches = Batches::default();
        let days = [0, 1].map(|day| Timestamp::from_micros(day * 86_400_000_000));
        for form in [KeyFormat::DeliveryTime, KeyFormat::EventTime] {
            for at in days {
                batches.add(&logged("a", form), at, "1\n");
                batches.add(&logged("b", form), at, "1\n");
            }
            let expected = if form == KeyFormat::EventTime { 4 } else { 2 };
            assert_eq!(batches.take().len(), expected);
        }
    }
}
