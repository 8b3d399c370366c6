//! Copying objects. No byte is stored again, unless it has to be encrypted in another way.

use super::cipher::{CustomerKey, Runs, Secret};
use super::digest::{Claims, Digester};
use super::ingest::{Attached, Keeping, ingest};
use super::put::{check_metadata, check_tags};
use super::{
    Algorithm, BodyError, ChecksumSpec, CopyRequest, GetRequest, ObjectError, Objects, Protect, PutDone,
    Verify, rules,
};
use futures::future::BoxFuture;

use futures::StreamExt;
use std::pin::pin;
use stead_auth::Caller;
use stead_auth::access::{Action, Ask, Wanted};
use stead_block::Durability;
use stead_event::body::{Checksum, Encryption, KeyHolder, ObjectPut, Part};
use stead_event::{Cid, TextMap};
use stead_runtime::blocking;
use stead_view::ObjectRecord;

/// What a copy's event says of its bytes.
struct Stored {
    cid: Cid,
    etag: String,
    checksum: Option<Checksum>,
    parts: Vec<Part>,
    encryption: Option<Encryption>,
    attached: Attached,
    pin: Option<stead_block::Pin>,
}

impl Objects {
    /// Makes an object of the blocks of another; no bytes move. The checksum is the source's.
    pub async fn copy(&self, request: CopyRequest) -> Result<PutDone, ObjectError> {
        self.copy_with(request, None).await
    }

    /// As [`Self::copy`], with a checksum of the whole by `algorithm`: where the source has another one, its
    /// bytes are read once more.
    pub async fn copy_with(
        &self,
        request: CopyRequest,
        algorithm: Option<Algorithm>,
    ) -> Result<PutDone, ObjectError> {
        self.copy_listed(request, algorithm, &Wanted::Unsaid).await
    }

    /// As [`Self::copy_with`], with an access control list: the source's is never copied.
    pub async fn copy_listed(
        &self,
        request: CopyRequest,
        algorithm: Option<Algorithm>,
        list: &Wanted,
    ) -> Result<PutDone, ObjectError> {
        self.copy_listed_boxed(request, algorithm, list).await
    }

    fn copy_listed_boxed<'a>(
        &'a self,
        request: CopyRequest,
        algorithm: Option<Algorithm>,
        list: &'a Wanted,
    ) -> BoxFuture<'a, Result<PutDone, ObjectError>> {
        Box::pin(async move {
            let CopyRequest {
                source_bucket,
                source_key,
                source_version,
                source_at,
                source_etag,
                bucket,
                key,
                metadata,
                tags,
                lock,
                protect,
                source_customer_key,
                as_one,
                expect,
                caller: Caller { identity, via },
            } = request;
            self.authorize_put(
                &identity,
                &bucket,
                &key,
                tags.as_ref().unwrap_or(&TextMap::new()),
                lock,
                list,
            )?;
            // A restored file may have a path that only the file protocols can create.
            match source_at {
                Some(_) => rules::path(&key)?,
                None => rules::key(&key)?,
            }
            let belongs = self.context().access().belongs(&identity, &bucket, list)?;
            let same_place = source_bucket == bucket && source_key == key;
            let current = source_version.is_none() && source_at.is_none();
            let as_is = metadata.is_none() && tags.is_none() && matches!(protect, Protect::AsBucket);
            if same_place && current && as_is {
                let why =
                    "a copy of an object onto itself must change its metadata, its tags or its encryption";
                return Err(ObjectError::Invalid(why.into()));
            }
            let (record, pin) = self.pinned(&GetRequest {
                who: &identity,
                bucket: &source_bucket,
                key: &source_key,
                version: source_version.as_deref(),
                at: source_at,
                range: None,
            })?;
            if tags.is_none() && !record.tags.is_empty() && source_at.is_none() {
                let ask = Ask::object(&identity, Action::GetObjectTagging, &source_bucket, &source_key);
                self.context
                    .authorize_action(&ask.version(source_version.as_deref()))?;
            }
            check_source_etag(source_etag.as_deref(), &record.etag)?;
            if let Some((_, metadata)) = &metadata {
                check_metadata(&self.context().limits, metadata)?;
            }
            let (headers, metadata) =
                metadata.unwrap_or_else(|| (record.headers.clone(), record.metadata.clone()));
            let tags = tags.unwrap_or_else(|| record.tags.clone());

            check_tags(&self.context().limits, &tags)?;
            let secret = self.secret_for(&bucket, protect)?;
            let stored = self
                .stored_as(&record, secret, source_customer_key.as_ref(), algorithm, as_one)
                .await?;
            // Each leaf has one replica, so the copy needs the parity until it is converted to its bucket's redundancy.
            let stripes = record.stripes.filter(|_| record.cid == Some(stored.cid));
            let source = source_name(&source_bucket, &source_key, record.version.as_deref());
            let put = ObjectPut {
                encryption: stored.encryption,
                acl: belongs.acl,
                hold: lock.hold,
                owner: belongs.owner,
                retention: lock.retention,
                bucket,
                checksum: stored.checksum,
                cid: stored.cid,
                stripes,
                etag: stored.etag,
                headers,
                key,
                metadata,
                parts: stored.parts,
                size: record.size,
                source: Some(source),
                tags,
                upload: None,
                via,
            };
            let done = self
                .append_put(&identity, put, Vec::new(), expect, stored.attached)
                .await;
            drop((pin, stored.pin));
            done
        })
    }

    /// The bytes of a copy: those of its source, unless they are encrypted in another way.
    async fn stored_as(
        &self,
        record: &ObjectRecord,
        secret: Option<Secret>,
        key: Option<&CustomerKey>,
        algorithm: Option<Algorithm>,
        as_one: bool,
    ) -> Result<Stored, ObjectError> {
        // Tells a wrong key before anything else.
        Runs::of(record, &self.context().secrets, key)?;
        let holder = record.encryption.as_ref().map(|encryption| encryption.holder);
        let joins = as_one && !record.parts.is_empty();
        let same = matches!(
            (&secret, holder),
            (None, None) | (Some(Secret::Node(_)), Some(KeyHolder::Node))
        );
        // Each part of an encrypted object has a salt of its own, so one part of it is encrypted anew.
        if !same || (joins && holder.is_some()) {
            return self.stored_anew(record, secret, key, algorithm).await;
        }
        let (etag, checksum, parts) = match joins {
            true => self.joined_digests(record, algorithm).await?,
            false => {
                let (checksum, parts) = self.checksum_of_copy(record, algorithm).await?;
                (record.etag.clone(), checksum, parts)
            }
        };
        let cid = record
            .cid
            .ok_or_else(|| ObjectError::Damaged("an object without a CID".into()))?;
        Ok(Stored {
            cid,
            etag,
            checksum,
            parts,
            encryption: record.encryption.clone(),
            attached: Attached::default(),
            pin: None,
        })
    }

    /// The bytes of an object once more, encrypted (or not) in another way: one run, so without parts.
    async fn stored_anew(
        &self,
        record: &ObjectRecord,
        secret: Option<Secret>,
        key: Option<&CustomerKey>,
        algorithm: Option<Algorithm>,
    ) -> Result<Stored, ObjectError> {
        let before = record.checksum.as_ref();
        let algorithm = algorithm.or_else(|| before.and_then(|checksum| checksum.algorithm.parse().ok()));
        let verify = Verify {
            content_length: Some(record.size),
            checksum: algorithm.map_or(ChecksumSpec::Default, ChecksumSpec::Compute),
            ..Verify::default()
        };
        let body = self.body_with(record, None, key).await?.body;
        let body = body.map(|frame| frame.map_err(|error| BodyError::Interrupted(error.to_string())));
        let (cipher, encryption) = self.begin(secret).unzip();
        let max = self.context().limits.object_bytes;
        // More copies, where its new bucket wants them, are made when copies are levelled.
        let keeping = Keeping {
            cipher,
            durability: Durability::default(),
            external: None,
        };
        let taken = ingest(self.context(), &self.intake, pin!(body), verify, max, keeping).await?;
        Ok(Stored {
            cid: taken.cid,
            etag: hex::encode(taken.md5),
            checksum: Some(taken.checksum),
            parts: Vec::new(),
            encryption,
            attached: taken.attached,
            pin: taken.pin,
        })
    }

    /// The checksum that a copy of `record` has, and its parts: those of a multipart object keep no checksums
    /// of another kind than the whole's.
    async fn checksum_of_copy(
        &self,
        record: &ObjectRecord,
        algorithm: Option<Algorithm>,
    ) -> Result<(Option<Checksum>, Vec<Part>), ObjectError> {
        let there = |algorithm: Algorithm| {
            let found = record.checksum.as_ref();
            found.is_some_and(|found| !found.composite && found.algorithm == algorithm.name())
        };
        let Some(algorithm) = algorithm.filter(|algorithm| !there(*algorithm)) else {
            return Ok((record.checksum.clone(), record.parts.clone()));
        };
        let (_, checksum) = self.digests_of(record, algorithm).await?;
        let bare = |part: &Part| Part {
            checksum: None,
            ..part.clone()
        };
        Ok((Some(checksum), record.parts.iter().map(bare).collect()))
    }

    /// ETag and checksum of an object that was put in parts and is to be one, and its parts: none.
    async fn joined_digests(
        &self,
        record: &ObjectRecord,
        algorithm: Option<Algorithm>,
    ) -> Result<(String, Option<Checksum>, Vec<Part>), ObjectError> {
        let before = record.checksum.as_ref();
        let algorithm = algorithm.or_else(|| before.and_then(|checksum| checksum.algorithm.parse().ok()));
        let (md5, checksum) = self
            .digests_of(record, algorithm.unwrap_or(Algorithm::Crc64Nvme))
            .await?;
        Ok((hex::encode(md5), Some(checksum), Vec::new()))
    }

    /// The MD5 of an object's bytes, which are read for it, and their checksum.
    async fn digests_of(
        &self,
        record: &ObjectRecord,
        algorithm: Algorithm,
    ) -> Result<([u8; 16], Checksum), ObjectError> {
        let mut digester = Digester::new(algorithm, false);
        let mut body = self.body(record, None).await?.body;
        while let Some(bytes) = body.next().await {
            let bytes = bytes?;
            digester = blocking(move || {
                digester.update(&bytes);
                digester
            })
            .await;
        }
        let claims = Claims::new(Verify {
            content_length: Some(record.size),
            checksum: ChecksumSpec::Compute(algorithm),
            ..Verify::default()
        })?;
        let digests = digester.finish();
        Ok((digests.md5, claims.check(&digests)?))
    }
}

/// `bucket/key`, and `?versionId=…` where the source is a version.
pub(super) fn source_name(bucket: &str, key: &str, version: Option<&str>) -> String {
    match version {
        None => format!("{bucket}/{key}"),
        Some(version) => format!("{bucket}/{key}?versionId={version}"),
    }
}

pub(super) fn check_source_etag(expected: Option<&str>, etag: &str) -> Result<(), ObjectError> {
    match expected {
        Some(expected) if expected != etag => Err(ObjectError::Precondition(format!(
            "the source does not match ETag {expected}"
        ))),
        _ => Ok(()),
    }
}
