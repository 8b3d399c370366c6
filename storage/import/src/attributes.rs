//! Tags, retention and legal holds, which can change without creating a version.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::listing::Version;
use crate::source::{header, parse};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use stead_event::body::{LockMode, Retention};
use stead_event::{Body, TextMap};
use stead_objects::{HoldRequest, Lock, RetainRequest, TagRequest};
use stead_view::ObjectRecord;

pub(crate) struct Attributes {
    pub tags: TextMap,
    pub lock: Lock,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tagging {
    tag_set: TagSet,
}

#[derive(Deserialize)]
struct TagSet {
    #[serde(default, rename = "Tag")]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    key: String,
    value: String,
}

impl Bucket<'_> {
    /// The attributes of a source version with these response headers. Some servers omit the tag count from a `HEAD`
    /// response; `fetch_tags` requests the tags regardless.
    pub async fn attributes(
        &self,
        version: &Version,
        headers: &HeaderMap,
        fetch_tags: bool,
    ) -> Result<Attributes> {
        let mut tags = TextMap::new();
        if fetch_tags || header(headers, "x-amz-tagging-count").is_some_and(|count| count != "0") {
            match self.job.source.document(&self.url(version).with("tagging", "")).await {
                Err(Error::Status(StatusCode::NOT_IMPLEMENTED, _)) => {}
                xml => {
                    let tagging: Tagging = parse(&xml?)?;
                    tags.extend(tagging.tag_set.tags.into_iter().map(|tag| (tag.key, tag.value)));
                }
            }
        }
        let lock = Lock {
            retention: retention(headers)?,
            hold: header(headers, "x-amz-object-lock-legal-hold") == Some("ON"),
        };
        Ok(Attributes { tags, lock })
    }

    /// Applies the source's attributes to an earlier copy, unless the copy's attributes have changed since.
    pub async fn update_attributes(&self, version: &Version, record: &ObjectRecord) -> Result {
        let job = self.job;
        let headers = job.source.head(&self.url(version)).await?;
        let source = self.attributes(version, &headers, !record.tags.is_empty()).await?;
        let local = (&record.tags, record.retention, record.hold);
        if local == (&source.tags, source.lock.retention, source.lock.hold) {
            return Ok(());
        }
        if !matches!(job.event(record.seq).await?, Body::ObjectPut(put) if (&put.tags, put.retention, put.hold) == local)
        {
            job.require_overwrite("the tags or the lock differ, and have changed locally since the copy")?;
        }
        // S3 also omits a hold that the credentials may not read.
        if record.hold && !source.lock.hold {
            job.require_overwrite("the source no longer reports the legal hold")?;
        }
        let Attributes { tags, lock: Lock { retention, hold } } = source;
        let target = || {
            (
                self.name.clone(),
                version.key.clone(),
                Some(record.version_id().to_owned()),
                self.caller(version),
            )
        };
        if retention != record.retention {
            let (bucket, key, version, caller) = target();
            let bypass = job.options.overwrite;
            job.objects.retain(RetainRequest { bucket, key, version, retention, bypass, caller }).await?;
        }
        if hold != record.hold {
            let (bucket, key, version, caller) = target();
            job.objects.hold(HoldRequest { bucket, key, version, hold, caller }).await?;
        }
        if tags != record.tags {
            let (bucket, key, version, caller) = target();
            job.objects.tag(TagRequest { bucket, key, version, tags, caller }).await?;
        }
        job.report.lock().updated += 1;
        Ok(())
    }
}

fn retention(headers: &HeaderMap) -> Result<Option<Retention>> {
    let mode = match header(headers, "x-amz-object-lock-mode") {
        None | Some("") => return Ok(None),
        Some("GOVERNANCE") => LockMode::Governance,
        Some("COMPLIANCE") => LockMode::Compliance,
        Some(other) => return Err(Error::Invalid(format!("unknown retention mode {other:?}"))),
    };
    let until = header(headers, "x-amz-object-lock-retain-until-date").and_then(|date| date.parse().ok());
    let until = until.ok_or_else(|| Error::invalid("invalid retention date"))?;
    Ok(Some(Retention { mode, until }))
}
