//! Server access logs, as in "Logging requests with server access logging" of the S3 user guide.
//!
//! Each request to a [configured](document) bucket adds a [`line`] to a bounded [`batch`], which is written as an
//! object to the target bucket. Requests never wait for this, and a clean stop delivers the buffered lines. As in AWS,
//! delivery is best effort, so a crash loses them. The node's event log is separate and loses nothing.

mod batch;
mod document;
mod line;

pub use document::{Logging, bad_target};
pub use line::CapturedRequest;

use batch::Batches;
use http::Response;
use s3s::Body;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;
use stead_objects::{ObjectError, Objects, ReadContext, WriteContext};
use stead_runtime::TaskKind;
use tokio::sync::Notify;

/// The configuration document that stores a bucket's logging.
pub const DOCUMENT: &str = "logging";
/// Buckets of which it is remembered whether they are logged, at most.
const KNOWN: usize = 1024;

/// A bucket that is logged.
#[derive(Debug)]
pub struct LoggedBucket {
    /// The bucket's name.
    pub bucket: String,
    /// The canonical id of its owner.
    pub owner: String,
    /// Its logging configuration.
    pub logging: Logging,
}

/// The access logs of a node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct AccessLogs(Arc<Inner>);

/// Buckets as they were when so much had been configured.
type Known = (u64, HashMap<String, Option<Arc<LoggedBucket>>>);

#[derive(Debug, Default)]
struct Inner {
    known: RwLock<Known>,
    waiting: Mutex<Batches>,
    /// Notified when the buffer should be delivered early.
    much: Notify,
}

impl AccessLogs {
    /// A bucket's logging configuration. An unreadable document disables logging.
    pub fn of(&self, context: &ReadContext, bucket: &str) -> Option<Arc<LoggedBucket>> {
        let at = context.views.configured(); // before the views are read, so that nothing newer is kept as older
        {
            let known = self.0.known.read().unwrap_or_else(PoisonError::into_inner);
            if known.0 == at
                && let Some(found) = known.1.get(bucket)
            {
                return found.clone();
            }
        }
        let found = read(context, bucket)
            .inspect_err(
                |error| tracing::warn!(bucket, %error, "cannot read a bucket's logging configuration"),
            )
            .ok()?
            .map(Arc::new);
        let mut known = self.0.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.0 != at || known.1.len() >= KNOWN {
            *known = (at, HashMap::new());
        }
        known.1.insert(bucket.to_owned(), found.clone());
        found
    }

    /// Records a completed request.
    pub fn note(&self, seen: &CapturedRequest, answer: &Response<Body>) {
        let line = seen.line(answer);
        let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.add(&seen.logged, seen.at, &line) {
            self.0.much.notify_one();
        }
    }

    /// Delivers the buffered lines. Failed batches are buffered again if they fit.
    pub async fn deliver(&self, objects: &Objects) {
        let batches = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner).take();
        for batch in batches {
            if let Err(error) = batch.deliver(objects).await {
                let bucket = &batch.logged.bucket;
                tracing::warn!(bucket, %error, "cannot deliver access logs");
                if matches!(error, ObjectError::Busy | ObjectError::Full | ObjectError::Unavailable(_)) {
                    let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
                    waiting.put_back(batch);
                }
            }
        }
    }

    /// Delivers periodically until the node stops. Call [`Self::deliver`] once more after the last request has ended.
    pub fn spawn(&self, context: &WriteContext, every: Duration) {
        let (logs, objects) = (self.clone(), Objects::new(context.clone()));
        let mut stop = context.tasks.shutdown_signal();
        context.tasks.spawn(TaskKind::Background, "access-logs", async move {
            loop {
                tokio::select! {
                    () = tokio::time::sleep(every) => {}
                    () = logs.0.much.notified() => {}
                    () = stop.wait() => return,
                }
                logs.deliver(&objects).await;
            }
        });
    }
}

fn read(context: &ReadContext, bucket: &str) -> Result<Option<LoggedBucket>, ObjectError> {
    let Some(kept) = context.views.names()?.config(bucket, DOCUMENT)? else {
        return Ok(None);
    };
    let logging = serde_json::from_str(&kept).map_err(|error| ObjectError::Internal(error.to_string()))?;
    let owner = context.access().existing(bucket)?.owner.clone();
    Ok(Some(LoggedBucket { bucket: bucket.to_owned(), owner, logging }))
}
