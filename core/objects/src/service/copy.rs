//! Copying objects. No byte is stored again, unless it has to be encrypted in another way.

use super::cipher::{CustomerKey, Runs, Secret};
use super::digest::{Claims, Digester};
use super::ingest::{Attached, StorageOptions, ingest};
use super::put::{check_metadata, check_tags};
use super::restores::Source;
use super::{
    Algorithm, BodyError, ChecksumSpec, CopyRequest, EncryptionMode, GetRequest, ObjectError, Objects,
    PutOutput, Reservation, Verify, rules,
};
use futures::future::BoxFuture;

use futures::StreamExt;
use std::pin::pin;
use stead_auth::Caller;
use stead_auth::access::{AccessRequest, Action};
use stead_block::Durability;
use stead_event::body::{Checksum, Encryption, KeyHolder, ObjectPut, Part};
use stead_event::{Cid, TextMap};
use stead_runtime::blocking;
use stead_view::ObjectRecord;
use stead_view::names::restored_source;

/// The content fields of a copy's event.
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
    /// Creates an object that shares the blocks of another. It keeps the source's file permissions, but not its S3 ACL.
    pub async fn copy(&self, request: CopyRequest) -> Result<PutOutput, ObjectError> {
        self.copy_boxed(request, false).await
    }

    /// Like [`Self::copy`] from a past position of the same bucket, and takes the copied state out of the trash. All
    /// members must report [`crate::trash::FEATURE`].
    pub async fn copy_from_trash(&self, request: CopyRequest) -> Result<PutOutput, ObjectError> {
        self.copy_boxed(request, true).await
    }

    fn copy_boxed(
        &self,
        request: CopyRequest,
        is_from_trash: bool,
    ) -> BoxFuture<'_, Result<PutOutput, ObjectError>> {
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
                encryption: mode,
                acl,
                checksum_algorithm: algorithm,
                source_customer_key,
                single_part,
                expect,
                caller: Caller { identity, via },
            } = request;
            self.authorize_put(
                &identity,
                &bucket,
                &key,
                tags.as_ref().unwrap_or(&TextMap::new()),
                lock,
                &acl,
            )?;
            // A restored file may have a path that only the file protocols can create.
            match source_at {
                Some(_) => rules::path(&key)?,
                None => rules::key(&key)?,
            }
            let object_acl = self.context().access().new_object_acl(&identity, &bucket, &acl)?;
            let same_place = source_bucket == bucket && source_key == key;
            let current = source_version.is_none() && source_at.is_none();
            let as_is = metadata.is_none() && tags.is_none() && matches!(mode, EncryptionMode::BucketDefault);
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
                let ask =
                    AccessRequest::object(&identity, Action::GetObjectTagging, &source_bucket, &source_key);
                self.context.authorize_action(&ask.version(source_version.as_deref()))?;
            }
            check_source_etag(source_etag.as_deref(), &record.etag)?;
            if let Some((_, metadata)) = &metadata {
                check_metadata(&self.context().limits, metadata)?;
            }
            let (headers, mut metadata) =
                metadata.unwrap_or_else(|| (record.headers.clone(), record.metadata.clone()));
            self.context().access().keep_restrictions(&source_bucket, &source_key, &record, &mut metadata)?;
            if current {
                self.context().access().own_copy(&identity, &bucket, &key, &mut metadata)?;
            } else {
                let source =
                    Source { bucket: &source_bucket, key: &source_key, at: source_at, record: &record };
                self.restrict_restore(&identity, &source, (&bucket, &key), &mut metadata)?;
            }
            let tags = tags.unwrap_or_else(|| record.tags.clone());

            check_tags(&self.context().limits, &tags)?;
            let mut reservation = self.reservation(&bucket, &key);
            reservation.resize(record.size)?;
            let secret = self.secret_for(&bucket, mode)?;
            let stored = self
                .stored_as(
                    &record,
                    secret,
                    source_customer_key.as_ref(),
                    algorithm,
                    single_part,
                    &mut reservation,
                )
                .await?;
            // Each leaf has one replica, so the copy needs the parity until it is converted to its bucket's redundancy.
            let stripes = record.stripes.filter(|_| record.cid == Some(stored.cid));
            let source = match is_from_trash {
                true => restored_source(&source_bucket, &source_key, record.seq),
                false => source_name(&source_bucket, &source_key, record.version.as_deref()),
            };
            let put = ObjectPut {
                encryption: stored.encryption,
                acl: object_acl.acl,
                hold: lock.hold,
                owner: object_acl.owner,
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
            let done = self.append_put(&identity, put, Vec::new(), expect, stored.attached, None).await;
            drop((pin, stored.pin, reservation));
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
        single_part: bool,
        reservation: &mut Reservation,
    ) -> Result<Stored, ObjectError> {
        // Reject a wrong key first.
        Runs::of(record, &self.context().secrets, key)?;
        let holder = record.encryption.as_ref().map(|encryption| encryption.holder);
        let joins = single_part && !record.parts.is_empty();
        let same = matches!((&secret, holder), (None, None) | (Some(Secret::Node(_)), Some(KeyHolder::Node)));
        // Each encrypted part has its own salt, so merging parts requires re-encryption.
        if !same || (joins && holder.is_some()) {
            return self.reencrypt(record, secret, key, algorithm, reservation).await;
        }
        let (etag, checksum, parts) = match joins {
            true => self.joined_digests(record, algorithm).await?,
            false => {
                let (checksum, parts) = self.checksum_of_copy(record, algorithm).await?;
                (record.etag.clone(), checksum, parts)
            }
        };
        let cid = record.cid.ok_or_else(|| ObjectError::Damaged("an object without a CID".into()))?;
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

    /// Stores an object's data again with another encryption. The result is a single run without parts.
    async fn reencrypt(
        &self,
        record: &ObjectRecord,
        secret: Option<Secret>,
        key: Option<&CustomerKey>,
        algorithm: Option<Algorithm>,
        reservation: &mut Reservation,
    ) -> Result<Stored, ObjectError> {
        let before = record.checksum.as_ref();
        let algorithm = algorithm.or_else(|| before.and_then(|checksum| checksum.algorithm.parse().ok()));
        let verify = Verify {
            content_length: Some(record.size),
            checksum: algorithm.map_or(ChecksumSpec::Default, ChecksumSpec::Compute),
            ..Verify::default()
        };
        let body = self.body(record, None, key).await?.body;
        let body = body.map(|frame| frame.map_err(|error| BodyError::Interrupted(error.to_string())));
        let (cipher, encryption) = self.begin(secret).unzip();
        let max = self.context().limits.object_bytes;
        // Repair adds replicas later if the destination bucket requires more.
        let storage_options = StorageOptions { cipher, durability: Durability::default(), external: None };
        let taken =
            ingest(self.context(), &self.hashers, pin!(body), verify, max, reservation, storage_options)
                .await?;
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
        let bare = |part: &Part| Part { checksum: None, ..part.clone() };
        Ok((Some(checksum), record.parts.iter().map(bare).collect()))
    }

    /// The ETag, checksum and empty part list of a multipart object that is copied as a single part.
    async fn joined_digests(
        &self,
        record: &ObjectRecord,
        algorithm: Option<Algorithm>,
    ) -> Result<(String, Option<Checksum>, Vec<Part>), ObjectError> {
        let before = record.checksum.as_ref();
        let algorithm = algorithm.or_else(|| before.and_then(|checksum| checksum.algorithm.parse().ok()));
        let (md5, checksum) = self.digests_of(record, algorithm.unwrap_or(Algorithm::Crc64Nvme)).await?;
        Ok((hex::encode(md5), Some(checksum), Vec::new()))
    }

    /// The MD5 of an object's bytes, which are read for it, and their checksum.
    async fn digests_of(
        &self,
        record: &ObjectRecord,
        algorithm: Algorithm,
    ) -> Result<([u8; 16], Checksum), ObjectError> {
        let mut digester = Digester::new(algorithm, false);
        let mut body = self.body(record, None, None).await?.body;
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

/// `bucket/key`, followed by `?versionId=…` for a version.
pub(super) fn source_name(bucket: &str, key: &str, version: Option<&str>) -> String {
    match version {
        None => format!("{bucket}/{key}"),
        Some(version) => format!("{bucket}/{key}?versionId={version}"),
    }
}

pub(super) fn check_source_etag(expected: Option<&str>, etag: &str) -> Result<(), ObjectError> {
    match expected {
        Some(expected) if expected != etag => {
            Err(ObjectError::Precondition(format!("the source does not match ETag {expected}")))
        }
        _ => Ok(()),
    }
}
