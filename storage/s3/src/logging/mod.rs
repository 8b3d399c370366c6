//! Server access logs: what was asked of a bucket, written as objects into another one.
//!
//! After "Logging requests with server access logging" of the Amazon S3 user guide. Owns: a bucket's configuration
//! ([`document`]), a line for each request ([`line`]), and the lines that are still to be delivered ([`batch`]).
//! Promises: no request waits for its line; lines in memory are bounded; what waits is delivered when the node stops.
//! Never: promises that every line arrives. As with Amazon, delivery is best effort: a crash takes what was not
//! delivered yet. The node's own log, which has every change, is another thing and loses nothing.

mod batch;
mod document;
mod line;

pub use document::{Logging, bad_target};
pub use line::Seen;

use batch::Batches;
use http::Response;
use s3s::Body;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;
use stead_objects::AsObjects;
use stead_objects::{ObjectError, Objects, ReadContext, WriteContext};
use stead_runtime::TaskKind;
use tokio::sync::Notify;

/// The configuration document that a bucket's logging is kept in.
pub const DOCUMENT: &str = "logging";
/// Buckets of which it is remembered whether they are logged, at most.
const KNOWN: usize = 1024;

/// A bucket that is logged.
#[derive(Debug)]
pub struct Logged {
    /// Its name.
    pub bucket: String,
    /// Its owner's canonical id.
    pub owner: String,
    /// Where its lines go.
    pub logging: Logging,
}

/// The access logs of a node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct AccessLogs(Arc<Inner>);

/// Buckets as they were when so much had been configured.
type Known = (u64, HashMap<String, Option<Arc<Logged>>>);

#[derive(Debug, Default)]
struct Inner {
    known: RwLock<Known>,
    waiting: Mutex<Batches>,
    /// Told where so much waits that it should go now.
    much: Notify,
}

impl AccessLogs {
    /// Whether a bucket is logged, and how. A document that cannot be read logs nothing.
    pub fn of(&self, context: &ReadContext, bucket: &str) -> Option<Arc<Logged>> {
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

    /// Notes a request that was answered.
    pub fn note(&self, seen: &Seen, answer: &Response<Body>) {
        let line = seen.line(answer);
        let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.add(&seen.logged, seen.at, &line) {
            self.0.much.notify_one();
        }
    }

    /// Delivers what waits. What cannot be delivered now waits on, where there is room.
    pub async fn deliver(&self, objects: &impl AsObjects) {
        // One release takes `&IpfsService` here, and another `&Objects`.
        let objects = objects.as_objects();
        let batches = self
            .0
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        for batch in batches {
            if let Err(error) = batch.deliver(objects).await {
                let bucket = &batch.logged.bucket;
                tracing::warn!(bucket, %error, "cannot deliver access logs");
                if matches!(
                    error,
                    ObjectError::Busy | ObjectError::Full | ObjectError::Unavailable(_)
                ) {
                    let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
                    waiting.put_back(batch);
                }
            }
        }
    }

    /// Delivers every so often until the node stops. Whoever stops it calls [`Self::deliver`] once more, when no
    /// request runs any longer.
    pub fn spawn(&self, context: &WriteContext, every: Duration) {
        let (logs, objects) = (self.clone(), Objects::new(context.clone()));
        let mut stop = context.tasks.shutdown_signal();
        context
            .tasks
            .spawn(TaskKind::Background, "access-logs", async move {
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

fn read(context: &ReadContext, bucket: &str) -> Result<Option<Logged>, ObjectError> {
    let Some(kept) = context.views.names()?.config(bucket, DOCUMENT)? else {
        return Ok(None);
    };
    let logging = serde_json::from_str(&kept).map_err(|error| ObjectError::Internal(error.to_string()))?;
    let owner = context.access().existing(bucket)?.owner.clone();
    Ok(Some(Logged {
        bucket: bucket.to_owned(),
        owner,
        logging,
    }))
}
