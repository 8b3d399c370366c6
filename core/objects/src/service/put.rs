//! Puts objects. Copies and multipart uploads share its helpers.

use super::cipher::{Cipher, EncryptionMode, Secret};
use super::ingest::{Attached, Incoming, Ingested, ingest};
use super::{
    BodyError, Lock, ObjectError, Objects, PutOutput, PutRequest, Reservation, Verify, rules, typed,
};
use crate::Limits;
use crate::SizeLimit;
use crate::file_protocols::{Changes, Effect};
use bytes::Bytes;
use futures::Stream;
use futures::future::BoxFuture;
use std::pin::pin;
use stead_auth::Caller;
use stead_auth::access::ObjectAcl;
use stead_event::body::{Encryption, ObjectPut, Versioning};
use stead_event::{EventId, TextMap};
use stead_log::command::INLINE_MAX;
use stead_log::{Draft, Expect, Precondition};

/// The configuration document that enables default encryption with the node's key.
pub const ENCRYPTION: &str = "encryption";

impl Objects {
    /// Stores an object.
    pub async fn put<S>(&self, request: PutRequest, body: S, verify: Verify) -> Result<PutOutput, ObjectError>
    where
        S: Stream<Item = Result<Bytes, BodyError>> + Send,
    {
        let who = &request.caller.identity;
        self.authorize_put(who, &request.bucket, &request.key, &request.tags, request.lock, &request.acl)?;
        let object_acl = self.context().access().new_object_acl(who, &request.bucket, &request.acl)?;
        let body = pin!(body);
        self.put_pinned(request, object_acl, body, verify).await
    }

    fn put_pinned<'a, 'body: 'a>(
        &'a self,
        request: PutRequest,
        object_acl: ObjectAcl,
        body: Incoming<'body>,
        verify: Verify,
    ) -> BoxFuture<'a, Result<PutOutput, ObjectError>> {
        Box::pin(async move {
            let PutRequest {
                bucket,
                key,
                headers,
                metadata,
                tags,
                lock,
                encryption: mode,
                acl: _,
                expect,
                caller,
            } = request;
            let Caller { identity, via } = caller;
            rules::key(&key)?;
            if lock != Lock::default() {
                self.require_lock(&bucket)?;
            }
            let limits = &self.context().limits;
            check_metadata(limits, &metadata)?;
            check_tags(limits, &tags)?;
            let is_large = verify.content_length.is_none_or(|length| length > INLINE_MAX as u64);
            let mut reservation = self.reservation(&bucket, &key);
            if is_large {
                // The append checks this for all; here it spares a client from sending gigabytes in vain.
                self.require_bucket(&bucket)?;
                reservation.resize(verify.content_length.unwrap_or(0))?;
                self.check_conflicts(&Changes::one(&identity, &via.protocol, &bucket, &key, Effect::Replace))
                    .await?;
            }
            crate::wait_for_budget(&self.context, &bucket, verify.content_length.unwrap_or(0)).await?;
            let (cipher, encryption) = self.begin(self.secret_for(&bucket, mode)?).unzip();
            let (mut storage_options, mut max_bytes) =
                (self.storage_options(&bucket, verify.content_length, cipher)?, limits.put_bytes);
            if is_large && self.binding(&bucket)?.is_some() {
                typed::check_size(verify.content_length.unwrap_or(0))?;
                // Validation reads the blocks back, which an external store allows only after the commit.
                (storage_options.external, max_bytes) = (None, typed::MAX_TYPED_BYTES);
            }
            let taken = ingest(
                self.context(),
                &self.hashers,
                body,
                verify,
                max_bytes,
                &mut reservation,
                storage_options,
            )
            .await?;
            let Ingested { cid, size, md5, checksum, attached, stripes, pin } = taken;
            let put = ObjectPut {
                encryption,
                acl: object_acl.acl,
                hold: lock.hold,
                owner: object_acl.owner,
                retention: lock.retention,
                bucket,
                checksum: Some(checksum),
                cid,
                stripes,
                etag: hex::encode(md5),
                headers,
                key,
                metadata,
                parts: Vec::new(),
                size,
                source: None,
                tags,
                upload: None,
                via,
            };
            let done =
                self.append_put(&identity, put, Vec::new(), expect, attached, Some(&mut reservation)).await;
            drop((pin, reservation));
            done
        })
    }

    /// Appends a put whose blocks are stored or attached. Without `reservation`, the quotas must already count its bytes.
    pub(super) fn append_put<'a>(
        &'a self,
        who: &'a stead_auth::Identity,
        mut put: ObjectPut,
        mut require: Vec<Precondition>,
        expect: Option<Expect>,
        mut attached: Attached,
        reservation: Option<&'a mut Reservation>,
    ) -> BoxFuture<'a, Result<PutOutput, ObjectError>> {
        Box::pin(async move {
            let (bucket, checksum) = (put.bucket.clone(), put.checksum.clone());
            let (cid, etag, size) = (put.cid, put.etag.clone(), put.size);
            let encrypted = put.encryption.as_ref().map(|encryption| encryption.holder);
            require.insert(0, Precondition::BucketExists(bucket.clone()));
            // `If-None-Match: *` must not fail with `NoSuchKey`, even if the conflicting object was deleted since.
            let expected = expect.as_ref().filter(|expect| **expect != Expect::Absent);
            let expected = expected.map(|_| put.key.clone());
            if let Some(expect) = expect {
                require.push(Precondition::Object { bucket: bucket.clone(), key: put.key.clone(), expect });
            }
            // The bucket may have been bound to a type during the upload.
            if let Some(binding) = self.binding(&bucket)? {
                attached.events = Box::pin(self.check_type(&binding, &mut put, &attached.blocks)).await?;
            }
            self.context().access().inherit_restrictions(who, &bucket, &put.key, &mut put.metadata)?;
            let asked = Lock { retention: put.retention, hold: put.hold };
            let at = self.context().now();
            put.retention = self.effective_lock(&bucket, asked, at)?.retention;
            // Growing a reservation checks the quotas too.
            match reservation.filter(|reservation| reservation.size() < size) {
                Some(reservation) => reservation.resize(size)?,
                None => self.check_reserved(&bucket, [(&*put.key, Some(size))])?,
            }
            // An upload can outlast its access key.
            self.context().check_not_revoked(who)?;
            let draft = Draft { at, ..self.draft(who, put) };
            let event = draft.id;
            let appended = match self.append_attached(who, require, draft, attached).await {
                Err(ObjectError::Precondition(why)) => return Err(self.unmet(&bucket, expected, why)),
                appended => appended?,
            };
            let version = self.version_of(&bucket, event)?;
            Ok(PutOutput {
                cid,
                etag,
                size,
                position: appended.last,
                event,
                at,
                version,
                checksum,
                encrypted,
            })
        })
    }

    /// As in S3, a failed condition on a missing key is `NoSuchKey`.
    fn unmet(&self, bucket: &str, key: Option<String>, why: String) -> ObjectError {
        let missing = |key: &str| {
            let names = self.context().views.names().ok()?;
            let found = names.object(bucket, key).ok()?;
            Some(found.is_none_or(|record| record.marker))
        };
        match key {
            Some(key) if missing(&key) == Some(true) => {
                ObjectError::NoSuchKey { bucket: bucket.to_owned(), key }
            }
            _ => ObjectError::Precondition(why),
        }
    }

    /// The master key of a new object in `bucket`, or `None` if it is not encrypted.
    pub(super) fn secret_for(
        &self,
        bucket: &str,
        mode: EncryptionMode,
    ) -> Result<Option<Secret>, ObjectError> {
        let node = || Secret::Node(self.context().secrets.newest());
        Ok(match mode {
            EncryptionMode::Node => Some(node()),
            EncryptionMode::Customer(key) => Some(Secret::Customer(key)),
            EncryptionMode::BucketDefault => {
                let configured = self.context().views.names()?.config(bucket, ENCRYPTION)?;
                // Destroying a tenant's keys must make all its objects unreadable.
                (configured.is_some() || !self.context().is_main()).then(node)
            }
        })
    }

    /// The cipher of a new run, and its record for the event.
    pub(super) fn begin(&self, secret: Option<Secret>) -> Option<(Cipher, Encryption)> {
        let secret = secret?;
        let (cipher, salt) = secret.begin(&self.context().rng);
        Some((cipher, secret.describe(salt)))
    }

    /// Fails if the bucket does not exist.
    pub fn require_bucket(&self, bucket: &str) -> Result<(), ObjectError> {
        match self.context().views.names()?.bucket(bucket)? {
            Some(_) => Ok(()),
            None => Err(ObjectError::NoSuchBucket(bucket.to_owned())),
        }
    }

    /// The version id that `event` created, or `None` if the bucket is unversioned. It is read after the append, so it
    /// reflects a concurrent change of the bucket's versioning.
    pub(super) fn version_of(&self, bucket: &str, event: EventId) -> Result<Option<String>, ObjectError> {
        let record = self.context().views.names()?.bucket(bucket)?;
        Ok(match record.map(|record| record.versioning).unwrap_or_default() {
            Versioning::Off => None,
            Versioning::Enabled => Some(event.to_string()),
            Versioning::Suspended => Some("null".into()),
        })
    }
}

/// Checks the size of user metadata. A `stead:` name cannot come from a header; the file service limits those.
pub(super) fn check_metadata(limits: &Limits, metadata: &TextMap) -> Result<(), ObjectError> {
    let bytes: usize = metadata
        .iter()
        .filter(|(name, _)| !name.starts_with("stead:"))
        .map(|(name, value)| name.len() + value.len())
        .sum();
    if bytes > limits.metadata_bytes {
        let (size, max) = (bytes as u64, limits.metadata_bytes as u64);
        return Err(ObjectError::TooLarge { what: SizeLimit::Metadata, size, max });
    }
    Ok(())
}

/// Tags by S3's rules: their number, and the length of names (1 to 128) and values (up to 256 characters).
pub(super) fn check_tags(limits: &Limits, tags: &TextMap) -> Result<(), ObjectError> {
    if tags.len() > limits.tags {
        let (size, max) = (tags.len() as u64, limits.tags as u64);
        return Err(ObjectError::TooLarge { what: SizeLimit::Tags, size, max });
    }
    for (name, value) in tags {
        if !(1..=128).contains(&name.chars().count()) || value.chars().count() > 256 {
            let why = "a tag key must be 1 to 128 characters, and its value at most 256";
            return Err(ObjectError::Invalid(why.into()));
        }
    }
    Ok(())
}
