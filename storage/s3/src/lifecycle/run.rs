//! Runs the lifecycle rules when the node becomes the leader, and then at every midnight of retention time.
//!
//! Each deletion is an event that names its rule. Small pages and batches keep it from blocking writers. It keeps no
//! state, so an interrupted run finds the remaining work in the views.

use super::due::Day;
use super::plan::Planner;
use super::rules::{DOCUMENT, Rules};
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_event::{Timestamp, Via};
use stead_objects::{Expiry, ObjectError, Objects, WriteContext};
use stead_view::{UploadQuery, UploadRecord, VersionQuery};

/// The name under which it acts, and the protocol that its events name.
const NAME: &str = "lifecycle";
/// Versions or uploads that are looked at in one read.
const PAGE: usize = 1000;
/// The longest time between two looks at the clock: it may be set, and the machine may sleep.
const LOOK: Duration = Duration::from_secs(5);
/// An upload is aborted after this many days without a new part.
const ABANDONED_DAYS: u32 = 7;
/// The rule that the event of such an abort names.
const ABANDONED_RULE: &str = "abandoned-upload";

/// The result of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Current objects and versions that were deleted.
    pub deleted: u64,
    /// Uploads that were given up.
    pub aborted: u64,
}

/// The rules of all buckets, carried out. Cheap to clone.
#[derive(Clone)]
pub struct Lifecycle {
    objects: Objects,
    day: Day,
}

impl Lifecycle {
    /// Creates the worker.
    pub fn new(context: WriteContext, day: Day) -> Self {
        Self { objects: Objects::new(context), day }
    }

    fn now(&self) -> Timestamp {
        self.objects.context().retention_now()
    }

    /// Runs at once, and at every midnight, for ever.
    pub async fn run(self) {
        loop {
            let next = self.day.next(self.now());
            // One node carries rules out for all. A new leader starts at once, because it may be off at every midnight.
            if !self.objects.context().is_leader() {
                tokio::time::sleep(LOOK).await;
                continue;
            }
            match self.pass().await {
                Ok(Report { deleted: 0, aborted: 0 }) => {}
                Ok(Report { deleted, aborted }) => {
                    tracing::info!(deleted, aborted, "applied lifecycle rules");
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot apply lifecycle rules; will retry at midnight");
                }
            }
            self.wait_until(next).await;
        }
    }

    /// Sleeps in short steps, because the clock may jump.
    async fn wait_until(&self, next: Timestamp) {
        // Also ends when the clock steps back to an earlier day.
        while self.day.next(self.now()) == next {
            let left = next.as_micros() - self.now().as_micros();
            let left = Duration::from_micros(u64::try_from(left).unwrap_or(0));
            tokio::time::sleep(left.min(LOOK)).await;
        }
    }

    /// Applies the rules of all buckets once. Fails only if the views or the log prevent further progress.
    pub async fn pass(&self) -> Result<Report, ObjectError> {
        let now = self.now();
        let mut report = Report::default();
        let buckets = self.objects.context().views.names()?.buckets()?;
        for (bucket, _) in buckets {
            let document = self.objects.context().views.names()?.config(&bucket, DOCUMENT)?;
            let rules = document.map(|document| Rules::read(&document));
            report.aborted += self.uploads(&bucket, rules.as_ref(), now).await?;
            let Some(rules) = rules else {
                continue;
            };
            for prefix in rules.prefixes() {
                report.deleted += self.versions(&bucket, prefix, &rules, now).await?;
            }
        }
        Ok(report)
    }

    fn caller(&self) -> Caller {
        let via = Via { protocol: NAME.into(), ..Via::default() };
        Caller::new(Identity::local(NAME), via)
    }

    async fn versions(
        &self,
        bucket: &str,
        prefix: &str,
        rules: &Rules,
        now: Timestamp,
    ) -> Result<u64, ObjectError> {
        let mut planner = Planner::new(rules, self.day, now);
        let mut query = VersionQuery { prefix: prefix.to_owned(), max: PAGE, ..VersionQuery::default() };
        let mut deleted = 0;
        loop {
            let page = self.objects.context().views.names()?.list_versions(bucket, &query)?;
            let mut due = Vec::new();
            for mut entry in page.versions {
                entry.record.retention = self.objects.effective_retention(&entry.record);
                entry.record.at = self.objects.context().corrected(entry.record.at);
                planner.look(entry, &mut due);
            }
            if page.next.is_none() {
                planner.end(&mut due);
            }
            deleted += self.expire(bucket, due).await?;
            for (class, objects) in std::mem::take(&mut planner.moves) {
                self.transition(bucket, class, objects).await;
            }
            let Some((key, version)) = page.next else {
                return Ok(deleted);
            };
            (query.key_marker, query.version_marker) = (Some(key), version);
            tokio::task::yield_now().await;
        }
    }

    /// A store that is offline must not stop the other rules. The next pass finds the same objects.
    async fn transition(&self, bucket: &str, class: &str, objects: Vec<(u64, stead_event::Cid)>) {
        let context = self.objects.context();
        let Some(stores) = context.stores() else { return };
        match stores.transition(class, objects).await {
            Ok(moved) => context.metrics.lifecycle("transition", moved),
            Err(error) => {
                tracing::warn!(bucket, class, %error, "cannot apply a lifecycle transition; will retry at midnight")
            }
        }
    }

    async fn expire(&self, bucket: &str, due: Vec<Expiry>) -> Result<u64, ObjectError> {
        match due.is_empty() {
            true => Ok(0),
            false => self.objects.expire(bucket, due, &self.caller()).await,
        }
    }

    fn is_abandoned(&self, upload: &UploadRecord, now: Timestamp) -> Result<bool, ObjectError> {
        let context = self.objects.context();
        let parts = context.views.names()?.parts(&upload.id.to_string(), 0, usize::MAX)?;
        let newest = parts.iter().max_by_key(|part| part.seq);
        let last_write = context.corrected(newest.map_or(upload.started, |part| part.at));
        Ok(self.day.due(last_write, ABANDONED_DAYS) <= now)
    }

    /// The rule that aborts an upload now, if any. A rule of the bucket replaces the default for abandoned uploads.
    fn abort_rule(&self, upload: &UploadRecord, rules: Option<&Rules>, now: Timestamp) -> Option<String> {
        let started = self.objects.context().corrected(upload.started);
        if let Some(due) = rules.and_then(|rules| rules.abort(&upload.key, started, self.day)) {
            return (due.at <= now).then(|| due.rule.to_owned());
        }
        match self.is_abandoned(upload, now) {
            Ok(is_abandoned) => is_abandoned.then(|| ABANDONED_RULE.to_owned()),
            Err(error) => {
                tracing::warn!(%error, upload = %upload.id, "cannot check an unfinished upload; will retry at midnight");
                None
            }
        }
    }

    async fn uploads(&self, bucket: &str, rules: Option<&Rules>, now: Timestamp) -> Result<u64, ObjectError> {
        let mut query = UploadQuery { max: PAGE, ..UploadQuery::default() };
        let mut aborted = 0;
        loop {
            let page = self.objects.context().views.names()?.uploads(bucket, &query)?;
            for upload in page.uploads {
                let Some(rule) = self.abort_rule(&upload, rules, now) else {
                    continue;
                };
                let mut caller = self.caller();
                caller.via.agent = Some(rule);
                let id = upload.id.to_string();
                match self.objects.abort_upload(bucket, &upload.key, &id, caller).await {
                    Ok(()) => aborted += 1,
                    // Completed or given up meanwhile.
                    Err(ObjectError::NoSuchUpload { .. } | ObjectError::NoSuchBucket(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            let Some((key, upload)) = page.next else {
                self.objects.context().metrics.lifecycle("abort", aborted);
                return Ok(aborted);
            };
            (query.key_marker, query.upload_marker) = (Some(key), upload);
            tokio::task::yield_now().await;
        }
    }
}
