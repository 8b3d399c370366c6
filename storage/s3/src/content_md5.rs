//! Reports the MD5 of files that a file protocol wrote.
//!
//! Hashing at each commit would make a small write read the whole file, so such a file has an ETag in the multipart form.
//! Sync tools then send a HEAD request and look for the MD5 in the metadata, where this module adds it on demand.
//! The ETag never changes, so listings and conditional requests do not depend on what a node has hashed.

mod cache;

use crate::data::ObjectRequest;
use crate::service::S3Gateway;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cache::{Cache, Key};
use futures::StreamExt;
use http::header::USER_AGENT;
use md5::{Digest, Md5};
use s3s::{S3Result, s3_error};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use stead_objects::{Editor, ObjectError, Objects};
use stead_runtime::{TaskKind, blocking};
use stead_view::ObjectRecord;
use tokio::sync::{Semaphore, watch};

const RCLONE_MD5: &str = "md5chksum";
/// Holds `NAME:VALUE` fields, separated by slashes.
const S3CMD_ATTRIBUTES: &str = "s3cmd-attrs";
/// Most clients ignore the MD5, so only rclone has to wait for a file that is larger than this.
const MAX_SMALL_BYTES: u64 = 64 << 20;
/// Below the usual timeout of proxies. Hashing continues afterwards, for the next request.
const MAX_WAIT: Duration = Duration::from_secs(50);
const PARALLEL_SMALL_FILES: usize = 4;
const PARALLEL_LARGE_FILES: usize = 2;

type Sum = [u8; 16];

/// Computes and caches the MD5s of one tenant's files.
pub struct Hasher {
    objects: Objects,
    cache: Cache,
    running: Mutex<HashMap<Key, watch::Receiver<Option<Sum>>>>,
    small_files: Semaphore,
    large_files: Semaphore,
}

impl Hasher {
    pub fn new(objects: Objects, directory: PathBuf) -> Self {
        Self {
            objects,
            cache: Cache::new(directory),
            running: Mutex::default(),
            small_files: Semaphore::new(PARALLEL_SMALL_FILES),
            large_files: Semaphore::new(PARALLEL_LARGE_FILES),
        }
    }

    async fn get(self: &Arc<Self>, record: &ObjectRecord, may_hash: bool) -> Option<Sum> {
        let key = cache::key(self.objects.context().tenant.as_str(), record)?;
        let cached = self.cache.get(key).await;
        if cached.is_some() || !may_hash {
            return cached;
        }
        let mut result = self.start(key, record);
        if tokio::time::timeout(MAX_WAIT, result.changed()).await.is_err() {
            tracing::info!(size = record.size, "timed out waiting for a file's MD5");
        }
        *result.borrow()
    }

    /// Hashes a file in a task that outlives the request. Concurrent requests share the task.
    fn start(self: &Arc<Self>, key: Key, record: &ObjectRecord) -> watch::Receiver<Option<Sum>> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(result) = running.get(&key) {
            return result.clone();
        }
        let (sender, result) = watch::channel(None);
        running.insert(key, result.clone());
        let this = self.clone();
        let record = record.clone();
        let task = async move {
            match this.hash(&record).await {
                Ok(Some(sum)) => {
                    this.cache.put(key, sum).await;
                    sender.send_replace(Some(sum));
                }
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot compute a file's MD5"),
            }
            this.running.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
        };
        self.objects.context().tasks.spawn(TaskKind::Background, "file-md5", task);
        result
    }

    /// Returns `None` if the node is stopping, or too busy with other files.
    async fn hash(&self, record: &ObjectRecord) -> Result<Option<Sum>, ObjectError> {
        let queue = if record.size > MAX_SMALL_BYTES { &self.large_files } else { &self.small_files };
        // The timeout keeps the versions of a busy file from piling up in the queue.
        let Ok(Ok(_permit)) = tokio::time::timeout(MAX_WAIT, queue.acquire()).await else {
            return Ok(None);
        };
        let shutdown = self.objects.context().tasks.shutdown_signal();
        let mut md5 = Md5::new();
        let mut body = self.objects.body(record, None, None).await?.body;
        while let Some(bytes) = body.next().await {
            if shutdown.is_set() {
                return Ok(None);
            }
            let bytes = bytes?;
            md5 = blocking(move || md5.chain_update(&bytes)).await;
        }
        Ok(Some(md5.finalize().into()))
    }
}

impl S3Gateway {
    /// Adds the MD5 to the metadata of a file that the caller may read, unless its ETag is the MD5.
    pub(crate) async fn show_md5(
        &self,
        request: &ObjectRequest<'_>,
        record: &mut ObjectRecord,
        with_body: bool,
    ) -> S3Result<()> {
        if !record.etag.contains('-') || !Editor::wrote(record) {
            return Ok(());
        }
        let Some(hasher) = self.md5.get() else {
            return Ok(());
        };
        let agent = request.headers.get(USER_AGENT);
        let is_rclone = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"rclone/"));
        let is_required = is_rclone && !with_body && !request.caller.identity.is_anonymous();
        let may_hash = is_required || (!with_body && record.size <= MAX_SMALL_BYTES);
        let sum = match Box::pin(hasher.get(record, may_hash)).await {
            Some(sum) => sum,
            // Without an MD5, rclone would take a file of the same size for unchanged.
            None if is_required => return Err(s3_error!(SlowDown, "The object's MD5 is not ready.")),
            None => return Ok(()),
        };
        let stored = record.metadata.remove(S3CMD_ATTRIBUTES).unwrap_or_default();
        let md5_field = format!("md5:{}", hex::encode(sum));
        let mut fields = vec![md5_field.as_str()];
        fields.extend(stored.split_terminator('/').filter(|field| !field.starts_with("md5:")));
        record.metadata.insert(S3CMD_ATTRIBUTES.to_owned(), fields.join("/"));
        record.metadata.insert(RCLONE_MD5.to_owned(), BASE64_STANDARD.encode(sum));
        Ok(())
    }
}
