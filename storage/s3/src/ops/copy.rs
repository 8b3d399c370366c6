//! CopyObject and UploadPartCopy. An object's copy shares its blocks, which are read if it needs a new checksum.

use super::{caller, checksum_type, failed, put_checksum, tag, when};
use crate::conditions::{self, Outcome};
use crate::data::{ObjectRequest, part_number};
use crate::service::S3Gateway;
use crate::xml::{self, Document};
use crate::{claims, headers, sse};
use http::HeaderMap;
use s3s::dto::*;
use s3s::xml::{SerResult, SerializeContent, Serializer};
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use stead_auth::Caller;
use stead_auth::access::{self, Action};
use stead_event::body::Checksum;
use stead_net::range::{self, ByteRange};
use stead_objects::{
    CopyRequest, EncryptionMode, Expect, GetRequest, ObjectError, PartCopyRequest, PartRequest,
};
use stead_view::ObjectRecord;

/// The largest source of one copy, in bytes (5 GiB).
const SOURCE_MAX: u64 = 5 << 30;

/// The source of a copy.
struct Source {
    bucket: String,
    key: String,
    version: Option<String>,
}

impl Source {
    fn of(source: &CopySource) -> S3Result<Self> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(s3_error!(NotImplemented, "Access points are not implemented."));
        };
        if key.is_empty() {
            return Err(s3_error!(
                InvalidArgument,
                "Copy Source must mention the source bucket and key: sourcebucket/sourcekey"
            ));
        }
        crate::target::check_key(key)?;
        if let Some(version) = version_id {
            crate::target::check_version(version)?;
        }
        Ok(Self {
            bucket: bucket.to_string(),
            key: key.to_string(),
            version: version_id.as_ref().map(ToString::to_string),
        })
    }
}

impl S3Gateway {
    /// The source's state, if the caller may read it and the `x-amz-copy-source-if-*` headers hold.
    fn source<T>(&self, source: &Source, caller: &Caller, asked: &S3Request<T>) -> S3Result<ObjectRecord> {
        let headers = &asked.headers;
        self.check_expected_owner(&source.bucket, headers.get("x-amz-source-expected-bucket-owner"))?;
        let request = GetRequest {
            who: &caller.identity,
            bucket: &source.bucket,
            key: &source.key,
            version: source.version.as_deref(),
            at: None,
            range: None,
        };
        let ask = ObjectRequest {
            headers,
            query: asked.uri.query(),
            bucket: &source.bucket,
            key: &source.key,
            caller,
        };
        self.keys.check_payer(&ask.facts(self), &source.bucket)?;
        let read = access::AccessRequest::object(request.who, Action::GetObject, request.bucket, request.key);
        let record = self.seen(&ask, Action::GetObject, &request).map_err(|error| match error.code() {
            S3ErrorCode::MethodNotAllowed => s3_error!(
                InvalidRequest,
                "The source of a copy request may not specifically refer to a delete marker by version id."
            ),
            _ => error,
        })?;
        // The copy looks the source up again, without the condition keys of S3.
        self.keys.permit(&read.version(request.version).values(&ask.facts(self)))?;
        let key = sse::SOURCE.read(headers)?;
        self.objects.check_key(&record, key.as_ref()).map_err(failed)?;
        match conditions::evaluate(&conditions::COPY, headers, &record.etag, record.at.as_secs()) {
            Outcome::Met => Ok(record),
            Outcome::NotModified | Outcome::Failed => Err(headers::precondition_failed()),
        }
    }

    /// Copying tags requires permission to read them.
    fn may_read_tags(
        &self,
        source: &Source,
        caller: &Caller,
        record: &ObjectRecord,
        asked: &S3Request<CopyObjectInput>,
    ) -> S3Result<()> {
        let facts = self.keys.facts(caller, &asked.headers, asked.uri.query());
        let ask = access::AccessRequest {
            object: access::ObjectState::Present(record),
            ..access::AccessRequest::object(
                &caller.identity,
                Action::GetObjectTagging,
                &source.bucket,
                &source.key,
            )
        };
        self.keys.permit(&ask.version(source.version.as_deref()).values(&facts))
    }

    pub(crate) async fn copy_object(
        &self,
        request: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        let caller = caller(&request)?;
        let input = &request.input;
        let source = Source::of(&input.copy_source)?;
        let described = headers::described(&request.headers)?;
        let algorithm = claims::algorithm(request.headers.get("x-amz-checksum-algorithm"))?;
        let new_metadata =
            replaces(input.metadata_directive.as_ref().map(MetadataDirective::as_str), "metadata")?;
        let new_tags = replaces(input.tagging_directive.as_ref().map(TaggingDirective::as_str), "tagging")?;
        let record = self.source(&source, &caller, &request)?;
        let list = self.requested_acl(&self.keys.facts(&caller, &request.headers, request.uri.query()))?;
        if !new_tags && !record.tags.is_empty() {
            self.may_read_tags(&source, &caller, &record, &request)?;
        }
        if record.size > SOURCE_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120"
            ));
        }
        let same = source.bucket == input.bucket && source.key == input.key && source.version.is_none();
        let encryption = sse::requested(&request.headers)?;
        let changes = new_metadata || headers::changes_itself(&request.headers);
        if same && !changes && matches!(encryption, EncryptionMode::BucketDefault) {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing \
                 the object's metadata, storage class, website redirect location or encryption attributes."
            ));
        }
        let metadata = match headers::of_copy(&record.headers, &described) {
            _ if new_metadata => {
                Some((described.headers, with_file_attributes(described.metadata, &record.metadata)))
            }
            Some(headers) => Some((headers, record.metadata.clone())),
            None if same => Some((record.headers.clone(), record.metadata.clone())),
            None => None,
        };
        let ask = ObjectRequest {
            headers: &request.headers,
            query: None,
            bucket: &input.bucket,
            key: &input.key,
            caller: &caller,
        };
        let source_version_id = self.response_version(&source.bucket, &record, source.version.is_some())?;
        let asked = self.expected(&ask)?;
        // A copy onto itself can be slow, so it must not overwrite a concurrent put.
        let changes_seen = same && asked.is_none();
        let copy = CopyRequest {
            encryption,
            source_customer_key: sse::SOURCE.read(&request.headers)?,
            source_bucket: source.bucket,
            source_key: source.key,
            source_version: source.version,
            source_at: None,
            source_etag: Some(record.etag.clone()),
            bucket: input.bucket.clone(),
            key: input.key.clone(),
            metadata,
            tags: new_tags.then_some(described.tags),
            lock: self.requested_lock(&input.bucket, &request.headers)?,
            single_part: true,
            checksum_algorithm: algorithm,
            acl: list,
            expect: match changes_seen {
                true => Some(Expect::Event(record.event)),
                false => asked,
            },
            caller: caller.clone(),
        };
        let done = self.objects.copy(copy).await;
        let done = done.map_err(|error| match error {
            ObjectError::Precondition(_) if changes_seen => failed(ObjectError::Busy),
            error => failed(error),
        })?;
        let mut result = CopyObjectResult {
            checksum_type: done.checksum.as_ref().map(checksum_type),
            e_tag: Some(tag(&done.etag)),
            last_modified: Some(when(done.at)),
            ..Default::default()
        };
        put_checksum!(result, &done.checksum);
        let document =
            with_checksum(&result, done.checksum.as_ref()).map_err(|_| s3_error!(InternalError))?;
        let output = CopyObjectOutput {
            copy_object_result: Some(result),
            copy_source_version_id: source_version_id,
            version_id: done.version,
            ..Default::default()
        };
        let mut answer = HeaderMap::new();
        headers::stead(&mut answer, Some(&done.cid), Some(done.position));
        sse::answer(&mut answer, done.encrypted, &request.headers);
        self.announce_expiry_of_new(&input.bucket, &input.key, &mut answer)?;
        let mut response = S3Response::with_headers(output, answer);
        if let Some(document) = document {
            response.extensions.insert(document);
        }
        Ok(response)
    }

    pub(crate) async fn upload_part_copy(
        &self,
        request: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        let caller = caller(&request)?;
        let input = &request.input;
        let number = part_number(&input.part_number.to_string())?;
        let source = Source::of(&input.copy_source)?;
        let record = self.source(&source, &caller, &request)?;
        let bytes =
            input.copy_source_range.as_deref().map(|text| copy_range(text, record.size)).transpose()?;
        let length = bytes.map_or(record.size, |(first, last)| last - first + 1);
        if length > SOURCE_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120"
            ));
        }
        let source_version_id = self.response_version(&source.bucket, &record, source.version.is_some())?;
        let copy = PartCopyRequest {
            source_customer_key: sse::SOURCE.read(&request.headers)?,
            part: PartRequest {
                customer_key: sse::OBJECT.read(&request.headers)?,
                bucket: input.bucket.clone(),
                key: input.key.clone(),
                upload: input.upload_id.clone(),
                number,
                caller,
            },
            source_bucket: source.bucket,
            source_key: source.key,
            source_version: source.version,
            source_etag: Some(record.etag.clone()),
            range: bytes,
        };
        let done = self.objects.copy_part(copy).await.map_err(failed)?;
        let mut result = CopyPartResult {
            e_tag: Some(tag(&done.etag)),
            last_modified: Some(when(done.at)),
            ..Default::default()
        };
        put_checksum!(result, &done.checksum);
        let output = UploadPartCopyOutput {
            copy_part_result: Some(result),
            copy_source_version_id: source_version_id,
            ..Default::default()
        };
        let mut answer = HeaderMap::new();
        headers::stead(&mut answer, Some(&done.cid), Some(done.position));
        sse::answer(&mut answer, done.encrypted, &request.headers);
        Ok(S3Response::with_headers(output, answer))
    }
}

/// Writes the result of a copy whose checksum has no field in `s3s`.
fn with_checksum(result: &CopyObjectResult, checksum: Option<&Checksum>) -> SerResult<Option<Document>> {
    let known = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];
    let Some(checksum) = checksum.filter(|checksum| !known.contains(&checksum.algorithm.as_str())) else {
        return Ok(None);
    };
    let mut text = Vec::new();
    let mut document = Serializer::new(&mut text);
    document.decl()?;
    document.element_with_ns("CopyObjectResult", xml::NAMESPACE, |document| {
        result.serialize_content(document)?;
        document.content(&format!("Checksum{}", checksum.algorithm), &checksum.value)
    })?;
    Ok(Some(Document(text)))
}

/// Whether a directive is `REPLACE`.
fn replaces(directive: Option<&str>, what: &str) -> S3Result<bool> {
    match directive {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "Unknown {what} directive.")),
    }
}

/// `bytes=first-last`, both within the source.
fn copy_range(text: &str, size: u64) -> S3Result<(u64, u64)> {
    match range::parse_single(text) {
        Some(ByteRange::From(first, Some(last))) if last < size => Ok((first, last)),
        Some(ByteRange::From(_, Some(_))) => {
            Err(s3_error!(InvalidArgument, "Range specified is not valid for source object of size: {size}"))
        }
        _ => Err(s3_error!(
            InvalidArgument,
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the \
             zero-based offsets of the first and last bytes to copy"
        )),
    }
}

/// A client cannot see a file's ACLs and large attributes, whose names have a colon. It keeps them by sending back the
/// file's other attributes, as rclone does when it sets a time.
fn with_file_attributes(mut new: stead_event::TextMap, old: &stead_event::TextMap) -> stead_event::TextMap {
    if new.get(access::files::POSIX_METADATA) == old.get(access::files::POSIX_METADATA) {
        let hidden = old.iter().filter(|(name, _)| name.starts_with("stead:"));
        new.extend(hidden.map(|(name, value)| (name.clone(), value.clone())));
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_a_copy_must_lie_within_the_source() {
        assert_eq!(copy_range("bytes=0-9", 10).unwrap(), (0, 9));
        for bad in ["bytes=0-10", "bytes=5-", "bytes=-5", "bytes=5-4", "0-9", ""] {
            assert_eq!(copy_range(bad, 10).unwrap_err().code().as_str(), "InvalidArgument", "{bad}");
        }
    }

    #[test]
    fn directives() {
        assert!(!replaces(None, "metadata").unwrap());
        assert!(!replaces(Some("COPY"), "metadata").unwrap());
        assert!(replaces(Some("REPLACE"), "metadata").unwrap());
        assert!(replaces(Some("MERGE"), "metadata").is_err());
    }
}
