//! One run of an import: its buckets, progress and report.

use crate::api::ImportRequest;
use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::listing;
use crate::report::ImportReport;
use crate::source::Source;
use parking_lot::Mutex;
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::{Body, Position};
use stead_module::api::{Progress, wire};
use stead_module::s3::InProcessS3;
use stead_module::{Failure, Host};
use stead_objects::Objects;
use stead_view::Names;

pub(crate) struct Job {
    pub source: Source,
    pub options: ImportRequest,
    pub caller: Caller,
    pub objects: Objects,
    pub s3: Arc<Box<dyn InProcessS3>>,
    pub report: Mutex<ImportReport>,
    bytes: Mutex<wire::Progress>,
    progress: Progress,
}

impl Job {
    pub fn new(
        host: &Host,
        caller: Caller,
        source: Source,
        options: ImportRequest,
        progress: Progress,
    ) -> std::result::Result<Self, Failure> {
        Ok(Self {
            source,
            options,
            // A session's caller is authorized again for every write.
            caller: Caller::new(caller.identity, caller.via),
            objects: Objects::new(host.context().clone()),
            s3: host.require()?,
            report: Mutex::default(),
            bytes: Mutex::default(),
            progress,
        })
    }

    /// Fails only if the source cannot be listed. All other problems are in the report.
    pub async fn run(&self) -> Result<ImportReport> {
        let names = match &self.source.bucket {
            Some(name) => vec![name.clone()],
            None => listing::buckets(&self.source).await?,
        };
        let mut buckets = Vec::new();
        for name in names {
            match Bucket::survey(self, name.clone()).await {
                Ok(bucket) => buckets.push(bucket),
                Err(error) if self.source.bucket.is_some() => return Err(error),
                Err(error) => self.record(name, Err(error)),
            }
        }
        for bucket in buckets {
            self.record(bucket.name.clone(), bucket.import().await);
            self.report.lock().buckets += 1;
        }
        Ok(std::mem::take(&mut self.report.lock()))
    }

    /// Adds a step's error, if any, to the report.
    pub fn record(&self, resource: String, result: Result) {
        match result {
            Ok(()) => {}
            Err(Error::Conflict(reason)) => self.report.lock().conflicts.add(resource, reason.into()),
            Err(error) => self.report.lock().failures.add(resource, error.to_string()),
        }
    }

    pub fn warn(&self, resource: String, reason: impl Into<String>) {
        self.report.lock().warnings.add(resource, reason.into());
    }

    /// Fails unless the operator allowed replacing local changes.
    pub fn require_overwrite(&self, reason: &'static str) -> Result {
        if self.options.overwrite { Ok(()) } else { Err(Error::Conflict(reason)) }
    }

    /// Adds bytes to the progress and to its total.
    pub fn advance(&self, done: u64, total: u64) {
        let mut bytes = self.bytes.lock();
        bytes.total = bytes.total.saturating_add(total);
        // Retries count their bytes again.
        bytes.done = bytes.done.saturating_add(done).min(bytes.total);
        (self.progress)(*bytes);
    }

    pub fn names(&self) -> Result<Names> {
        Ok(self.objects.context().views.names()?)
    }

    /// Reads an event, for details that the views do not keep.
    pub async fn event(&self, position: Position) -> Result<Body> {
        let context = self.objects.context().clone();
        let lines = stead_runtime::blocking(move || context.tail.read(&context.tenant, position, 1)).await;
        let line = lines.map_err(Error::invalid)?.pop();
        let line = line.ok_or_else(|| Error::Invalid(format!("the log has no position {position}")))?;
        Ok(line.event().map_err(Error::invalid)?.body)
    }
}
