//! Copies a bucket's settings through the S3 gateway, which validates them.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, StatusCode};
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use stead_event::body::Versioning;

/// The bucket document that stores the [`Baseline`].
const BASELINE: &str = "import";
const POLICY: &str = "policy";
const ACCESS_BLOCK: &str = "publicAccessBlock";

/// The settings to copy, each with text that its document contains unless it is empty. The policy comes last because it
/// can deny the other changes.
const COPIED: [(&str, &str); 9] = [
    ("tagging", "<Tag>"),
    ("cors", "<CORSRule>"),
    ("website", "<WebsiteConfiguration"),
    ("encryption", "<Rule>"),
    ("object-lock", "<Rule>"),
    ("lifecycle", "<Rule>"),
    ("ownershipControls", "<Rule>"),
    (ACCESS_BLOCK, "true"),
    (POLICY, "Statement"),
];

type InUse = fn(&str) -> bool;

/// Settings that depend on the source's users or services, each with a test for whether it is in use.
const NOT_COPIED: [(&str, InUse); 5] = [
    ("acl", |xml| xml.matches("<Grant>").count() > 1 || xml.contains("<URI>")),
    // MinIO returns an example inside an XML comment.
    ("logging", |xml| xml.contains("<TargetBucket>") && !xml.contains("<!--")),
    ("notification", |xml| xml.contains("<Event>")),
    ("replication", |xml| xml.contains("<Rule>")),
    ("requestPayment", |xml| xml.contains(">Requester<")),
];

/// The state after the last import, which shows on which side a setting has changed since.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Baseline {
    settings: BTreeMap<String, Fingerprints>,
    suspended: bool,
}

/// The two servers may format the same document differently.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Fingerprints {
    source: Option<String>,
    local: Option<String>,
}

impl Baseline {
    fn load(bucket: &Bucket<'_>) -> Result<Option<Self>> {
        let json = bucket.job.names()?.config(&bucket.name, BASELINE)?;
        json.map(|json| serde_json::from_str(&json).map_err(Error::invalid)).transpose()
    }

    async fn save(&self, Bucket { job, name, .. }: &Bucket<'_>) -> Result {
        let json = serde_json::to_string(self).map_err(Error::invalid)?;
        Ok(job.objects.configure_bucket(name, BASELINE, Some(json), job.caller.clone()).await?)
    }
}

/// Marks the bucket as an import target. The source's policy and lifecycle rules could expose or delete existing data.
pub(crate) async fn adopt(bucket: &Bucket<'_>) -> Result {
    if Baseline::load(bucket)?.is_some() {
        return Ok(());
    }
    let counts = bucket.job.names()?.counts(&bucket.name)?;
    if counts.objects + counts.versions > 0 {
        bucket.job.require_overwrite("the local bucket already has objects that were not imported")?;
    }
    Baseline::default().save(bucket).await
}

/// Enables versioning if an earlier import suspended it and the source has enabled it since.
pub(crate) async fn resume_versioning(bucket: &Bucket<'_>) -> Result {
    let Bucket { job, name, .. } = bucket;
    let mut baseline = Baseline::load(bucket)?.unwrap_or_default();
    if baseline.suspended && bucket.versioning == Versioning::Enabled {
        job.objects.set_versioning(name, Versioning::Enabled, job.caller.clone()).await?;
        baseline.suspended = false;
        baseline.save(bucket).await?;
    }
    Ok(())
}

/// Versioning is suspended only once all versions are copied, which `complete` indicates.
pub(crate) async fn import(bucket: &Bucket<'_>, complete: bool) -> Result {
    let Bucket { job, name, .. } = bucket;
    let mut baseline = Baseline::load(bucket)?.unwrap_or_default();
    if complete && bucket.versioning == Versioning::Suspended && !baseline.suspended {
        job.objects.set_versioning(name, Versioning::Suspended, job.caller.clone()).await?;
        baseline.suspended = true;
        baseline.save(bucket).await?;
    }
    let mut block_missing = false;
    for (setting, content) in COPIED {
        let result = match setting {
            POLICY if block_missing => {
                Err(Error::invalid("skipped, because the public access block was not copied"))
            }
            _ => copy(bucket, setting, content, &mut baseline).await,
        };
        block_missing |= setting == ACCESS_BLOCK && result.is_err();
        job.record(format!("{name}?{setting}"), result);
    }
    for (setting, in_use) in NOT_COPIED {
        let reason = match job.source.configuration(name, setting).await {
            Ok(Some(xml)) if in_use(&xml) => "this setting is not imported; configure it again".to_owned(),
            Ok(_) => continue,
            Err(error) => format!("cannot check whether this setting is in use: {error}"),
        };
        job.warn(format!("{name}?{setting}"), reason);
    }
    Ok(())
}

async fn copy(bucket: &Bucket<'_>, setting: &str, content: &str, baseline: &mut Baseline) -> Result {
    let hash = |document: &str| document.contains(content).then(|| fingerprint(document));
    let document = bucket.job.source.configuration(&bucket.name, setting).await?.unwrap_or_default();
    let (source, last) = (hash(&document), baseline.settings.get(setting).cloned().unwrap_or_default());
    if source == last.source {
        return Ok(());
    }
    let local = hash(&call(bucket, Method::GET, setting, String::new()).await?);
    if local != last.local && local != source {
        bucket.job.require_overwrite("changed both locally and at the source")?;
    }
    // Object lock cannot be deleted. A document without a rule removes the default retention.
    match source.is_some() || setting == "object-lock" {
        true => call(bucket, Method::PUT, setting, document).await?,
        false => call(bucket, Method::DELETE, setting, String::new()).await?,
    };
    let local = hash(&call(bucket, Method::GET, setting, String::new()).await?);
    baseline.settings.insert(setting.to_owned(), Fingerprints { source, local });
    baseline.save(bucket).await
}

/// Calls the local S3 gateway. A setting that does not exist reads as empty.
async fn call(
    Bucket { job, name, .. }: &Bucket<'_>,
    method: Method,
    setting: &str,
    body: String,
) -> Result<String> {
    let request = Request::builder()
        .method(&method)
        .uri(format!("/{name}?{setting}"))
        .header(CONTENT_LENGTH, body.len());
    let request = request.body(Bytes::from(body)).map_err(Error::invalid)?;
    let response = job.s3.bucket_configuration(&job.caller, request).await;
    match response.status() {
        status if status.is_success() => Ok(String::from_utf8_lossy(response.body()).into_owned()),
        StatusCode::NOT_FOUND if method == Method::GET => Ok(String::new()),
        status => Err(Error::Invalid(format!(
            "rejected by Stead: {}",
            Error::from_response(status, response.body())
        ))),
    }
}

/// Ignores the order of tags and of the lists in a policy, which MinIO changes between requests.
fn fingerprint(document: &str) -> String {
    let canonical = match serde_json::from_str(document) {
        Ok(mut policy) => {
            sort(&mut policy);
            policy.to_string()
        }
        Err(_) if document.contains("<TagSet>") => {
            let mut pieces: Vec<_> =
                document.split("<Tag>").flat_map(|piece| piece.split("</Tag>")).collect();
            pieces.sort_unstable();
            pieces.concat()
        }
        Err(_) => document.to_owned(),
    };
    hex::encode(Md5::digest(canonical))
}

fn sort(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.values_mut().for_each(sort);
            fields.sort_keys();
        }
        Value::Array(items) => {
            items.iter_mut().for_each(sort);
            items.sort_by_cached_key(Value::to_string);
        }
        _ => {}
    }
}
