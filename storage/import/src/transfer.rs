//! Streams one version from the source, and verifies it before it becomes visible.

use crate::attributes::Attributes;
use crate::bucket::{Bucket, origin};
use crate::error::{Error, Result, retry};
use crate::listing::Version;
use crate::source::{TIMEOUT, header};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::{HeaderMap, Method, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use md5::{Digest, Md5};
use std::ops::Range;
use stead_event::{Body, EventId};
use stead_objects::{
    BodyError, CompleteRequest, CompletedPart, EncryptionMode, Expect, PartRequest, PutOutput, PutRequest,
    StartUploadRequest, Verify,
};
use stead_view::UploadQuery;

const ENCRYPTION: &str = "x-amz-server-side-encryption";
/// The part size for a large object whose original parts are unknown. 10,000 such parts exceed the largest object.
const FALLBACK_PART_BYTES: u64 = 1 << 30;

impl Bucket<'_> {
    /// Returns the event of the new local version.
    pub async fn copy_version(&self, version: &Version, expect: Expect) -> Result<EventId> {
        let objects = &self.job.objects;
        let done = if let Some(parts) = self.original_parts(version).await? {
            self.copy_parts(version, expect, parts, true).await?
        } else if version.size > objects.context().limits.put_bytes {
            let starts = (0..version.size).step_by(FALLBACK_PART_BYTES as usize);
            let parts = starts.map(|start| start..version.size.min(start + FALLBACK_PART_BYTES)).collect();
            self.copy_parts(version, expect, parts, false).await?
        } else {
            let (head, body) = self.get(version, None).await?.into_parts();
            let md5 = hex::decode(&version.etag).ok().and_then(|bytes| bytes.try_into().ok());
            let verify = Verify {
                content_length: Some(version.size),
                md5: md5.filter(|_| self.trusts_etag(&head.headers)),
                ..Verify::default()
            };
            let attributes = self.attributes(version, &head.headers, false).await?;
            let request = self.put_request(version, head.headers, attributes, expect)?;
            let done = objects.put(request, self.stream(body), verify).await?;
            self.job.report.lock().bytes += done.size;
            done
        };
        self.job.report.lock().size_only += u64::from(!done.etag.eq_ignore_ascii_case(&version.etag));
        Ok(done.event)
    }

    /// The ETag of an encrypted object need not be a checksum of its content.
    fn trusts_etag(&self, headers: &HeaderMap) -> bool {
        !self.job.options.size_only && !headers.contains_key(ENCRYPTION)
    }

    async fn get(&self, version: &Version, range: Option<&Range<u64>>) -> Result<Response<Incoming>> {
        let mut headers = vec![("if-match", format!("\"{}\"", version.etag))];
        headers.extend(range.map(|range| ("range", format!("bytes={}-{}", range.start, range.end - 1))));
        self.job.source.send(Method::GET, &self.url(version), &headers).await
    }

    fn stream(&self, body: Incoming) -> impl Stream<Item = std::result::Result<Bytes, BodyError>> + Send {
        stream::unfold(body.into_data_stream(), move |mut body| async move {
            let chunk = match tokio::time::timeout(TIMEOUT, body.next()).await {
                Ok(chunk) => chunk?.map_err(|error| BodyError::Interrupted(error.to_string())),
                Err(_) => Err(BodyError::TooSlow(format!("the source sent no data for {TIMEOUT:?}"))),
            };
            self.job.advance(chunk.as_ref().map_or(0, |bytes| bytes.len() as u64), 0);
            Some((chunk, body))
        })
        .fuse()
    }

    fn put_request(
        &self,
        version: &Version,
        mut response: HeaderMap,
        Attributes { tags, lock }: Attributes,
        expect: Expect,
    ) -> Result<PutRequest> {
        let warn = |reason| self.job.warn(self.resource(&version.key), reason);
        if response.contains_key("x-amz-missing-meta") {
            warn("the source cannot return all of the metadata");
        }
        let mut stored = self.job.s3.object_metadata(&response);
        if stored.is_err() && response.remove("x-amz-storage-class").is_some() {
            stored = self
                .job
                .s3
                .object_metadata(&response)
                .inspect(|_| warn("the storage class becomes STANDARD"));
        }
        let (headers, metadata) = stored.map_err(Error::Invalid)?;
        Ok(PutRequest {
            bucket: self.name.clone(),
            key: version.key.clone(),
            headers,
            metadata,
            tags,
            lock,
            acl: Default::default(),
            encryption: if response.contains_key(ENCRYPTION) {
                EncryptionMode::Node
            } else {
                EncryptionMode::BucketDefault
            },
            expect: Some(expect),
            caller: self.caller(version),
        })
    }

    /// The parts of a multipart object, if the source reveals them. Copying the same parts reproduces the ETag.
    async fn original_parts(&self, version: &Version) -> Result<Option<Vec<Range<u64>>>> {
        let limits = &self.job.objects.context().limits;
        if version.size > limits.object_bytes {
            return Err(Error::Invalid(format!("the object exceeds {} bytes", limits.object_bytes)));
        }
        let count = version.etag.split_once('-').and_then(|(_, count)| count.parse().ok());
        let Some(count) = count.filter(|count| (1..=limits.parts).contains(count)) else {
            return Ok(None);
        };
        let (mut parts, mut offset) = (Vec::new(), 0);
        for number in 1..=count {
            let url = self.url(version).with("partNumber", &number.to_string());
            let size = match retry(|| self.job.source.head(&url)).await {
                Ok(headers) => header(&headers, "content-length").and_then(|size| size.parse().ok()),
                Err(error) if error.is_transient() => return Err(error),
                Err(_) => None,
            };
            let smallest = if number == count { 1 } else { limits.part_bytes };
            let allowed = smallest..=limits.put_bytes.min(version.size - offset);
            let Some(size) = size.filter(|size| allowed.contains(size)) else {
                return Ok(None);
            };
            parts.push(offset..offset + size);
            offset += size;
        }
        Ok((offset == version.size).then_some(parts))
    }

    async fn copy_parts(
        &self,
        version: &Version,
        expect: Expect,
        ranges: Vec<Range<u64>>,
        original: bool,
    ) -> Result<PutOutput> {
        let headers = self.job.source.head(&self.url(version)).await?;
        let verify = original && self.trusts_etag(&headers);
        let attributes = self.attributes(version, &headers, true).await?;
        let request = self.put_request(version, headers, attributes, expect)?;
        let upload = self.open_upload(version, request.clone()).await?;
        let (mut parts, mut digest) = (Vec::new(), Md5::new());
        for (number, range) in (1..).zip(ranges) {
            let etag = retry(|| self.copy_part(version, &upload, number, &range)).await?;
            digest.update(hex::decode(&etag).map_err(Error::invalid)?);
            parts.push(CompletedPart { number, etag, checksum: None });
        }
        let PutRequest { bucket, key, expect, caller, .. } = request;
        let etag = format!("{}-{}", hex::encode(digest.finalize()), parts.len());
        if verify && !etag.eq_ignore_ascii_case(&version.etag) {
            self.job.objects.abort_upload(&bucket, &key, &upload, caller).await?;
            return Err(Error::Invalid(format!(
                "the data has the checksum {etag}, but the source's ETag is {}",
                version.etag
            )));
        }
        let request = CompleteRequest {
            bucket,
            key,
            upload,
            parts,
            checksum: None,
            size: Some(version.size),
            expect,
            caller,
        };
        Ok(self.job.objects.complete_upload(request).await?)
    }

    /// Resumes an interrupted upload of this version, or starts one. Aborts the key's outdated imports.
    async fn open_upload(&self, version: &Version, request: PutRequest) -> Result<String> {
        let PutRequest { bucket, key, headers, metadata, tags, lock, encryption, caller, .. } = request;
        let query = UploadQuery { prefix: key.clone(), max: 100, ..UploadQuery::default() };
        let mut uploads = self.job.names()?.uploads(&bucket, &query)?.uploads;
        uploads.retain(|upload| upload.key == key);
        for upload in uploads {
            let Body::UploadStarted(started) = self.job.event(upload.seq).await? else {
                continue;
            };
            let Some((_, identity)) = origin(&started.via) else {
                continue;
            };
            let id = upload.id.to_string();
            if identity == version.identity()
                && (&upload.tags, upload.retention, upload.hold) == (&tags, lock.retention, lock.hold)
            {
                return Ok(id);
            }
            self.job.objects.abort_upload(&bucket, &key, &id, caller.clone()).await?;
        }
        let request = StartUploadRequest {
            bucket,
            key,
            headers,
            metadata,
            tags,
            lock,
            acl: Default::default(),
            encryption,
            checksum_algorithm: None,
            checksum_composite: None,
            caller,
        };
        Ok(self.job.objects.start_upload(request).await?.0)
    }

    /// Returns the part's ETag.
    async fn copy_part(
        &self,
        version: &Version,
        upload: &str,
        number: u32,
        range: &Range<u64>,
    ) -> Result<String> {
        let size = range.end - range.start;
        let stored = self.job.names()?.parts(upload, number - 1, 1)?.pop();
        if let Some(part) = stored.filter(|part| (part.number, part.size) == (number, size)) {
            self.job.advance(size, 0);
            return Ok(part.etag);
        }
        let request = PartRequest {
            bucket: self.name.clone(),
            key: version.key.clone(),
            upload: upload.to_owned(),
            number,
            customer_key: None,
            caller: self.caller(version),
        };
        let verify = Verify { content_length: Some(size), ..Verify::default() };
        let body = self.get(version, Some(range)).await?.into_body();
        let part = self.job.objects.put_part(request, self.stream(body), verify).await?;
        self.job.report.lock().bytes += size;
        Ok(part.etag)
    }
}
