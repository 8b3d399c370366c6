//! Imports one bucket: creates it, copies its keys concurrently, and then applies its settings.

use crate::configuration;
use crate::error::{Error, Result, retry};
use crate::job::Job;
use crate::listing::{Listing, Version};
use crate::source::bucket_url;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use std::sync::atomic::{AtomicU32, Ordering};
use stead_auth::Caller;
use stead_client::Url;
use stead_event::body::Versioning;
use stead_event::{Position, Via};
use stead_module::codes;
use stead_objects::LockConfig;
use stead_view::{ListQuery, ObjectRecord};

const PROTOCOL: &str = "import";
/// After this many keys in a row have failed because of an outage or a full disk, the rest are not attempted.
const MAX_CONSECUTIVE_FAILURES: u32 = 32;

pub(crate) struct Bucket<'a> {
    pub job: &'a Job,
    pub name: String,
    /// The state at the source.
    pub versioning: Versioning,
}

/// The source (`HOST:PORT/BUCKET`) and the [identity](Version::identity) of an imported version.
pub(crate) fn origin(via: &Via) -> Option<(&str, &str)> {
    let remote = via.remote.as_ref().filter(|_| via.protocol == PROTOCOL)?;
    Some(remote.split_at(remote.find('?')?))
}

impl<'a> Bucket<'a> {
    /// Lists the source bucket to add its size to the progress total. Changes nothing.
    pub async fn survey(job: &'a Job, name: String) -> Result<Self> {
        let versioning = match job.source.configuration(&name, "versioning").await? {
            Some(xml) if xml.contains("<Status>Enabled<") => Versioning::Enabled,
            Some(xml) if xml.contains("<Status>Suspended<") => Versioning::Suspended,
            _ => Versioning::Off,
        };
        let mut listing = Listing::new(&name, versioning != Versioning::Off);
        while let Some(keys) = listing.next_page(&job.source).await? {
            keys.iter().flatten().for_each(|version| job.advance(0, version.size));
        }
        Ok(Self { job, name, versioning })
    }

    pub async fn import(&self) -> Result {
        let (start, failures) = (self.job.names()?.position()?, self.job.report.lock().failures.count);
        self.prepare().await?;
        self.copy_keys().await?;
        let complete = self.job.report.lock().failures.count == failures;
        // Settings come last, so that default retention, lifecycle rules and policies do not affect the copy.
        configuration::import(self, complete).await?;
        self.report_deleted(start).await
    }

    pub fn url(&self, version: &Version) -> Url {
        bucket_url(&self.name).key(&version.key).maybe("versionId", version.version_id.as_deref())
    }

    pub fn resource(&self, key: &str) -> String {
        format!("{}/{key}", self.name)
    }

    fn location(&self) -> String {
        format!("{}/{}", self.job.source.address, self.name)
    }

    /// Whether an import from this source made the change.
    pub fn is_imported(&self, via: &Via) -> bool {
        origin(via).is_some_and(|(source, _)| source == self.location())
    }

    /// The caller whose events record `version` as their [`origin`].
    pub fn caller(&self, version: &Version) -> Caller {
        let mut caller = self.job.caller.clone();
        caller.via.protocol = PROTOCOL.into();
        caller.via.remote = Some(self.location() + &version.identity());
        caller
    }

    pub fn local_versioning(&self) -> Result<Option<Versioning>> {
        Ok(self.job.names()?.bucket(&self.name)?.map(|bucket| bucket.versioning))
    }

    async fn prepare(&self) -> Result {
        let (Job { objects, caller, source, .. }, name) = (self.job, &self.name);
        let lock = source.configuration(name, "object-lock").await?;
        if self.local_versioning()?.is_none() {
            objects.create_bucket(name, Default::default(), caller.clone()).await?;
        }
        configuration::adopt(self).await?;
        configuration::resume_versioning(self).await?;
        if self.versioning != Versioning::Off && self.local_versioning()? == Some(Versioning::Off) {
            objects.set_versioning(name, Versioning::Enabled, caller.clone()).await?;
        }
        if lock.is_some_and(|xml| xml.contains(">Enabled<")) && objects.lock_config(name)?.is_none() {
            objects.configure_lock(name, LockConfig::default(), caller.clone()).await?;
        }
        Ok(())
    }

    async fn copy_keys(&self) -> Result {
        let listing = Listing::new(&self.name, self.versioning != Versioning::Off);
        let pages = stream::try_unfold(listing, |mut listing| async {
            let page = listing.next_page(&self.job.source).await?;
            Result::Ok(page.map(|keys| (stream::iter(keys).map(Result::Ok), listing)))
        });
        let failures = &AtomicU32::new(0);
        let copy = |versions: Vec<Version>| async move {
            let result = retry(|| self.import_key(&versions)).await;
            if let Err(Error::Offline) = result {
                return result;
            }
            let outage = result.as_ref().is_err_and(|error| {
                error.is_transient()
                    || matches!(error, Error::Local(error) if error.code() == codes::DISK_FULL)
            });
            self.job.record(self.resource(&versions[0].key), result);
            if !outage {
                failures.store(0, Ordering::Relaxed);
            } else if failures.fetch_add(1, Ordering::Relaxed) + 1 >= MAX_CONSECUTIVE_FAILURES {
                return Err(Error::Invalid(format!(
                    "stopped after {MAX_CONSECUTIVE_FAILURES} consecutive failures"
                )));
            }
            Ok(())
        };
        pages.try_flatten().boxed().try_for_each_concurrent(self.job.options.concurrency, copy).await
    }

    /// Reports objects that were imported up to position `start` and no longer exist at the source.
    async fn report_deleted(&self, start: Position) -> Result {
        let mut query = ListQuery { max: 1000, ..ListQuery::default() };
        let check = |(key, record): (String, ObjectRecord)| async move {
            let url = bucket_url(&self.name).key(&key);
            match retry(|| self.job.source.head(&url)).await {
                Err(Error::Status(StatusCode::NOT_FOUND, _)) => {
                    // Another address may be the same server, so its objects are reported too.
                    let reason = match origin(&record.via) {
                        Some((other, _)) if other != self.location() => {
                            format!("imported from {other}, but missing at this source")
                        }
                        _ => "deleted at the source".into(),
                    };
                    self.job.warn(self.resource(&key), reason + "; the local copy is kept");
                    Ok(())
                }
                result => result.map(drop),
            }
        };
        loop {
            let mut page = self.job.names()?.list(&self.name, &query)?;
            page.objects.retain(|(_, record)| record.seq <= start && origin(&record.via).is_some());
            stream::iter(page.objects)
                .map(Ok)
                .try_for_each_concurrent(self.job.options.concurrency, check)
                .await?;
            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }
}
