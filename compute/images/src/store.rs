//! Authorized reads and writes of repositories.

use crate::manifest::{Descriptor, Document, MAX_MANIFEST_BYTES};
use crate::reference::{check_digest, check_repository, check_version, digest_of, is_digest};
use crate::state::{CONTENT, Content, REPOSITORIES, Removed, Stored, TAGS, Tagged, key};
use crate::{DIGEST_MISMATCH, NOT_FOUND, invalid};
use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{SinkExt, Stream, StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use std::ops::Range;
use std::sync::Arc;
use stead_module::auth::access::Operation;
use stead_module::auth::{Caller, Identity};
use stead_module::state::{Blob, Reader, StateError, Transaction};
use stead_module::{Failure, Host, codes};
use stead_runtime::TaskKind;
use tokio_util::io::StreamReader;
use tokio_util::task::AbortOnDropHandle;

pub const READ: &str = "images:Read";
pub const WRITE: &str = "images:Write";
const MAX_BLOB_BYTES: u64 = 64 << 30;

/// The cluster's repositories. Modules get it with [`Host::require`].
pub struct Images {
    pub(crate) host: Host,
    /// The author of cached and collected content.
    pub(crate) system: Caller,
    pub(crate) tokens: crate::upstream::Tokens,
}

/// A blob that is being received. Its blocks are protected from GC until it is dropped.
pub struct Upload {
    sender: mpsc::Sender<Bytes>,
    writer: AbortOnDropHandle<Result<(Transaction, Blob), StateError>>,
    repository: String,
    hash: Sha256,
    /// The bytes received so far.
    pub size: u64,
}

pub fn not_found(what: impl std::fmt::Display) -> Failure {
    Failure::new(NOT_FOUND, format!("{what} does not exist"))
}

pub fn check_content(expected: &str, actual: &str) -> Result<(), Failure> {
    (expected == actual).then_some(()).ok_or_else(|| {
        Failure::new(DIGEST_MISMATCH, format!("the content has the digest {actual}, not {expected:.80}"))
    })
}

impl Upload {
    /// Appends a stream.
    pub async fn write<E: std::fmt::Display>(
        &mut self,
        mut content: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<(), Failure> {
        while let Some(bytes) = content
            .next()
            .await
            .map(|next| next.map_err(|error| invalid(format!("the transfer was interrupted: {error}"))))
        {
            let bytes = bytes?;
            self.size += bytes.len() as u64;
            if self.size > MAX_BLOB_BYTES {
                return Err(invalid("a blob may have at most 64 GiB"));
            }
            self.hash.update(&bytes);
            if self.sender.send(bytes).await.is_err() {
                let stopped = (&mut self.writer).await.ok().and_then(Result::err);
                return Err(stopped.map_or_else(|| invalid("the upload has ended"), Failure::from));
            }
        }
        Ok(())
    }

    /// Whether the bytes so far have this digest.
    pub(crate) fn matches(&self, digest: &str) -> bool {
        digest == format!("sha256:{}", hex::encode(self.hash.clone().finalize()))
    }

    /// Stores the blob if it matches `digest`, and returns its link.
    pub async fn finish(self, digest: Option<&str>) -> Result<Descriptor, Failure> {
        let actual = format!("sha256:{}", hex::encode(self.hash.finalize()));
        check_content(digest.unwrap_or(&actual), &actual)?;
        drop(self.sender);
        let (mut transaction, blob) =
            self.writer.await.map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))??;
        transaction.append(&self.repository, &Stored { digest: actual.clone(), blob, manifest: None })?;
        transaction.commit().await?;
        Ok(Descriptor { digest: actual, size: blob.size, ..Descriptor::default() })
    }
}

impl Images {
    pub(crate) fn new(host: &Host) -> Arc<Self> {
        Arc::new(Self {
            host: host.clone(),
            system: Caller::new(Identity::local(host.name()), Default::default()),
            tokens: Default::default(),
        })
    }

    pub(crate) async fn tables(&self) -> Result<Reader, Failure> {
        Ok(self.host.state().read(&self.system).await?)
    }

    pub(crate) fn authorize_read(&self, caller: &Caller, repository: &str) -> Result<(), Failure> {
        self.host.context().authorize_granted(caller, Operation::read(READ, repository))?;
        check_repository(repository)
    }

    /// Fails unless the caller may change the repository. Only its upstream adds to a cached one.
    pub fn authorize_write(&self, caller: &Caller, repository: &str, adds: bool) -> Result<(), Failure> {
        self.host.context().authorize_granted(caller, Operation::write(WRITE, repository))?;
        match self.upstream(repository)?.filter(|_| adds) {
            Some(_) => Err(Failure::new(
                codes::ACCESS_DENIED,
                format!("{repository} is a cache of another registry"),
            )
            .next("push to another name")),
            None => check_repository(repository),
        }
    }

    /// Content that is stored here, by tag or digest.
    pub(crate) async fn find(
        &self,
        repository: &str,
        version: &str,
    ) -> Result<Option<(String, Content)>, Failure> {
        let tables = self.tables().await?;
        let digest = if is_digest(version) {
            Some(version.to_owned())
        } else {
            tables.get(&TAGS, format!("{repository}:{version}"))?
        };
        let content = digest
            .as_ref()
            .map(|digest| tables.get(&CONTENT, key(repository, digest)))
            .transpose()?
            .flatten();
        Ok(digest.zip(content.filter(|content| content.condemned.is_none())))
    }

    /// Looks up a blob, and fetches it first if the repository is a cache.
    pub async fn blob(&self, caller: &Caller, repository: &str, digest: &str) -> Result<Blob, Failure> {
        self.authorize_read(caller, repository).and(check_digest(digest))?;
        if self.find(repository, digest).await?.is_none()
            && let Some(upstream) = self.upstream(repository)?
        {
            self.fetch_blob(&upstream, repository, digest).await?;
        }
        Ok(self
            .find(repository, digest)
            .await?
            .ok_or_else(|| not_found(format_args!("blob {digest} of {repository}")))?
            .1
            .blob)
    }

    /// Looks up a manifest by tag or digest, and returns its digest too. A cache checks a tag with its upstream first.
    pub async fn manifest(
        &self,
        caller: &Caller,
        repository: &str,
        version: &str,
    ) -> Result<(String, Content), Failure> {
        self.authorize_read(caller, repository).and(check_version(version))?;
        let is_manifest = |(_, content): &(String, Content)| content.manifest.is_some();
        let mut found = self.find(repository, version).await?.filter(is_manifest);
        if let Some(upstream) = self.upstream(repository)?.filter(|_| found.is_none() || !is_digest(version))
        {
            match self
                .fetch_manifest(
                    &upstream,
                    repository,
                    version,
                    found.as_ref().map(|(digest, _)| digest.as_str()),
                )
                .await
            {
                Ok(()) => found = self.find(repository, version).await?.filter(is_manifest),
                Err(failure) if found.is_none() => return Err(failure),
                Err(failure) => tracing::warn!(repository, error = failure.message, "serving a cached image"),
            }
        }
        found.ok_or_else(|| {
            not_found(format_args!(
                "image {repository}{}{version}",
                if is_digest(version) { '@' } else { ':' }
            ))
        })
    }

    /// Streams content that the caller has looked up.
    pub async fn stream(
        &self,
        blob: Blob,
        range: Option<Range<u64>>,
    ) -> Result<BoxStream<'static, std::io::Result<Bytes>>, Failure> {
        Ok(self
            .host
            .state()
            .stream_blob(blob, range)
            .await?
            .map_err(|error| std::io::Error::other(error.to_string()))
            .boxed())
    }

    /// Reads a manifest or an image configuration.
    pub(crate) async fn read_small(&self, blob: Blob) -> Result<Vec<u8>, Failure> {
        match blob.size <= MAX_MANIFEST_BYTES as u64 {
            true => Ok(self.host.state().read_blob(blob, None).await?),
            false => Err(invalid("the image's configuration exceeds 4 MiB")),
        }
    }

    /// Starts receiving a blob.
    pub fn upload(&self, caller: &Caller, repository: &str) -> Result<Upload, Failure> {
        self.authorize_write(caller, repository, true).map(|()| self.start_upload(caller, repository))
    }

    pub(crate) fn start_upload(&self, caller: &Caller, repository: &str) -> Upload {
        let ((sender, receiver), mut transaction) =
            (mpsc::channel(16), self.host.state().transaction(caller));
        let write = async move {
            let blob =
                transaction.put_blob(StreamReader::new(receiver.map(Ok::<Bytes, std::io::Error>))).await?;
            Ok((transaction, blob))
        };
        let writer =
            AbortOnDropHandle::new(self.host.tasks().spawn(TaskKind::Background, "image upload", write));
        Upload { sender, writer, repository: repository.to_owned(), hash: Sha256::new(), size: 0 }
    }

    /// Links a blob of another repository, without copying it.
    pub async fn mount(
        &self,
        caller: &Caller,
        repository: &str,
        from: &str,
        digest: &str,
    ) -> Result<(), Failure> {
        self.authorize_write(caller, repository, true).and(self.authorize_read(caller, from))?;
        loop {
            let (tables, mut transaction) = (self.tables().await?, self.host.state().transaction(caller));
            let Content { blob, .. } =
                tables.get(&CONTENT, key(from, digest))?.ok_or_else(|| not_found(digest))?;
            transaction.reuse(from, tables.revision(from)?, [blob.cid]);
            transaction.append(repository, &Stored { digest: digest.to_owned(), blob, manifest: None })?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }

    /// Stores a manifest whose references exist. Returns its digest and its subject.
    pub async fn put_manifest(
        &self,
        caller: &Caller,
        repository: &str,
        version: &str,
        bytes: &[u8],
    ) -> Result<(String, Option<String>), Failure> {
        self.authorize_write(caller, repository, true).and(check_version(version))?;
        self.check_public_name(caller, repository, version).await?;
        self.store_manifest(caller, repository, version, bytes, true).await
    }

    pub(crate) fn store_manifest<'a>(
        &'a self,
        caller: &'a Caller,
        repository: &'a str,
        version: &'a str,
        bytes: &'a [u8],
        is_complete: bool,
    ) -> BoxFuture<'a, Result<(String, Option<String>), Failure>> {
        Box::pin(async move {
            let (document, digest) = (Document::parse(bytes)?, digest_of(bytes));
            check_content(if is_digest(version) { version } else { &digest }, &digest)?;
            let links = document.links()?;
            loop {
                let (tables, mut transaction) = (self.tables().await?, self.host.state().transaction(caller));
                for link in document.references().filter(|link| is_complete && link.urls.is_none()) {
                    let content = tables
                        .get(&CONTENT, key(repository, &link.digest))?
                        .filter(|content| document.config.is_some() || content.manifest.is_some());
                    if content
                        .ok_or_else(|| not_found(format_args!("{} of {repository}", link.digest)))?
                        .blob
                        .size
                        != link.size
                    {
                        return Err(invalid(format!(
                            "invalid manifest: {} does not have {} bytes",
                            link.digest, link.size
                        )));
                    }
                }
                // GC may not remove a reference between the check and the commit.
                transaction.expect(repository, tables.revision(repository)?);
                drop(tables);
                let blob = transaction.put_blob(bytes).await?;
                transaction.append(
                    repository,
                    &Stored { digest: digest.clone(), blob, manifest: Some(links.clone()) },
                )?;
                if !is_digest(version) {
                    transaction.append(
                        repository,
                        &Tagged { tag: version.to_owned(), digest: Some(digest.clone()) },
                    )?;
                }
                match transaction.commit().await {
                    Err(StateError::Conflict) => {}
                    result => return Ok(result.map(|_| (digest, links.subject))?),
                }
            }
        })
    }

    /// Deletes a tag, or content that no manifest refers to.
    pub async fn delete(&self, caller: &Caller, repository: &str, version: &str) -> Result<(), Failure> {
        self.authorize_write(caller, repository, false).and(check_version(version))?;
        let (revision, mut transaction) =
            (self.tables().await?.revision(repository)?, self.host.state().transaction(caller));
        self.find(repository, version)
            .await?
            .ok_or_else(|| not_found(format_args!("{version} of {repository}")))?;
        if !is_digest(version) {
            transaction.append(repository, &Tagged { tag: version.to_owned(), digest: None })?;
            return Ok(transaction.commit().await.map(drop)?);
        }
        let refers = |content: &Content| {
            content
                .manifest
                .as_ref()
                .is_some_and(|manifest| manifest.references.iter().any(|digest| digest == version))
        };
        if let Some((user, _)) =
            contents(&self.tables().await?, repository)?.iter().find(|(_, content)| refers(content))
        {
            return Err(invalid(format!("the manifest {user} refers to {version}"))
                .next("delete that manifest first"));
        }
        transaction.expect(repository, revision);
        transaction.append(repository, &Removed { digests: vec![version.to_owned()] })?;
        Ok(transaction.commit().await.map(drop)?)
    }

    /// The repositories that the caller may read.
    pub async fn repositories(&self, caller: &Caller) -> Result<Vec<String>, Failure> {
        self.host.context().check_caller(&caller.identity)?;
        let names = self
            .tables()
            .await?
            .scan(&REPOSITORIES, b"", None, usize::MAX)?
            .into_iter()
            .map(|(name, _)| String::from_utf8_lossy(&name).into_owned());
        Ok(names.filter(|name| self.authorize_read(caller, name).is_ok()).collect())
    }

    /// A repository's tags and their digests, in order.
    pub async fn tags(&self, caller: &Caller, repository: &str) -> Result<Vec<(String, String)>, Failure> {
        self.authorize_read(caller, repository)?;
        let tables = self.tables().await?;
        tables
            .get(&REPOSITORIES, repository)?
            .ok_or_else(|| not_found(format_args!("repository {repository}")))?;
        tags(&tables, repository)
    }

    /// The manifests whose subject is `digest`.
    pub async fn referrers(
        &self,
        caller: &Caller,
        repository: &str,
        digest: &str,
    ) -> Result<Vec<Descriptor>, Failure> {
        self.authorize_read(caller, repository).and(check_digest(digest))?;
        let (mut found, all) = (Vec::new(), contents(&self.tables().await?, repository)?);
        for (own, Content { blob, manifest, condemned, .. }) in all {
            if let Some(manifest) =
                manifest.filter(|manifest| manifest.subject.as_deref() == Some(digest) && condemned.is_none())
            {
                let Document { artifact_type, config, annotations, .. } =
                    Document::parse(&self.read_small(blob).await?)?;
                let artifact_type = artifact_type.or(config.map(|config| config.media_type));
                found.push(Descriptor {
                    media_type: manifest.media_type,
                    digest: own,
                    size: blob.size,
                    artifact_type,
                    annotations,
                    ..Descriptor::default()
                });
            }
        }
        Ok(found)
    }
}

fn suffixes<V>(rows: Vec<(impl AsRef<[u8]>, V)>, repository: &str) -> Vec<(String, V)> {
    rows.into_iter()
        .map(|(key, row)| (String::from_utf8_lossy(&key.as_ref()[repository.len() + 1..]).into_owned(), row))
        .collect()
}

pub fn tags(tables: &Reader, repository: &str) -> Result<Vec<(String, String)>, Failure> {
    Ok(suffixes(tables.scan(&TAGS, format!("{repository}:").as_bytes(), None, usize::MAX)?, repository))
}

pub fn contents(tables: &Reader, repository: &str) -> Result<Vec<(String, Content)>, Failure> {
    Ok(suffixes(tables.scan(&CONTENT, key(repository, "").as_bytes(), None, usize::MAX)?, repository))
}
