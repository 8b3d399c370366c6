//! The interface for gateways: export names, authentication, and authorized I/O.

use crate::disk::{self, Disk};
use crate::overlay::Extent;
use crate::service::Volumes;
use crate::state::Image;
use crate::tree::Tree;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::ops::Range;
use std::sync::Arc;
use stead_event::{Position, Via};
use stead_module::auth::access::Operation;
use stead_module::auth::{Caller, Identity};
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;
use stead_store_ceph::RbdImage;
use subtle::ConstantTimeEq;
use tokio_util::task::AbortOnDropHandle;

/// `VOLUME[@SNAPSHOT][:ACCESS_KEY:TOKEN]`. It has no `Debug`, because the token is secret.
#[derive(Clone, Copy)]
pub struct ExportName<'a> {
    /// The volume.
    pub volume: &'a str,
    /// A snapshot of it, which is read-only.
    pub snapshot: Option<&'a str>,
    /// `ACCESS_KEY:TOKEN`.
    pub credentials: Option<&'a str>,
}

impl<'a> ExportName<'a> {
    /// Splits a name. The parts are validated when they are used.
    pub fn parse(text: &'a str) -> Self {
        let split =
            |text: &'a str, separator| text.split_once(separator).map_or((text, None), |(a, b)| (a, Some(b)));
        let (name, credentials) = split(text, ':');
        let (volume, snapshot) = split(name, '@');
        Self { volume, snapshot, credentials }
    }
}

/// The properties of a volume or snapshot.
#[derive(Clone, Copy, Debug)]
pub struct ExportInfo {
    /// The size in bytes.
    pub size: u64,
    /// True for a snapshot.
    pub read_only: bool,
}

/// A started request. Acknowledge it when this completes. Only a read yields bytes.
pub type Completion = BoxFuture<'static, Result<Bytes, Failure>>;

fn done() -> Completion {
    std::future::ready(Ok(Bytes::new())).boxed()
}

enum Source {
    Volume(Arc<Disk>),
    Snapshot(Arc<Tree>, Image),
}

/// An attached volume or an open snapshot. Dropping it detaches the volume.
///
/// Every request is authorized, so revoking the caller's key takes effect at once.
pub struct Export {
    volumes: Arc<Volumes>,
    caller: Caller,
    name: String,
    source: Source,
    /// Overrides write-back.
    durable: bool,
}

impl Volumes {
    /// A token is valid for one access key and one volume with its snapshots. Revoking the key revokes it.
    pub(crate) fn token(&self, id: Position, key: &Identity) -> String {
        let mac = self
            .host
            .context()
            .secrets
            .sign("volume token", format!("{id}:{}:{}", key.access_key, key.secret()).as_bytes());
        hex::encode(&mac[..16])
    }

    /// Verifies the credentials in an export name. A missing volume gives the same error as a wrong token.
    pub async fn authenticate(&self, name: ExportName<'_>, via: Via) -> Result<Caller, Failure> {
        let denied = || {
            Failure::new(codes::ACCESS_DENIED, "access denied; use the export name from `stead volume token`")
        };
        let (access_key, token) =
            name.credentials.and_then(|text| text.split_once(':')).ok_or_else(denied)?;
        let context = self.host.context();
        let id = match self.current(name.volume).await {
            Err(failure) if failure.is(crate::NOT_FOUND) => None,
            current => Some(current?.volume.id),
        };
        context.check_throttle(access_key, &via)?;
        let matches = |key: &Arc<Identity>| {
            id.is_some_and(|id| self.token(id, key).as_bytes().ct_eq(token.as_bytes()).into())
        };
        let identity = context.credentials().find(access_key).ok().filter(matches);
        context.record_attempt(access_key, &via, identity.is_some());
        Ok(Caller::new(identity.ok_or_else(denied)?, via))
    }

    fn authorize(&self, caller: &Caller, volume: &str, read_only: bool) -> Result<(), Failure> {
        let operation = match read_only {
            true => Operation::read("volumes:Read", volume),
            false => Operation::write("volumes:Write", volume),
        };
        Ok(self.host.context().authorize(caller, operation)?)
    }

    /// The names of all volumes. Only the administrator may list them.
    pub async fn names(&self, caller: &Caller) -> Result<Vec<String>, Failure> {
        self.host.context().caught_up().await?;
        self.host.context().authorize(caller, Operation::administer("list", "volumes"))?;
        Ok(self.list()?.into_iter().map(|(name, _)| name).collect())
    }

    async fn image(&self, caller: &Caller, name: ExportName<'_>) -> Result<Image, Failure> {
        self.authorize(caller, name.volume, name.snapshot.is_some())?;
        self.host.context().caught_up().await?;
        self.authorize_owners(caller, name.volume, name.snapshot.is_none())?;
        self.current(name.volume).await?.image(name.snapshot)
    }

    /// Describes an export without attaching it.
    pub async fn info(&self, caller: &Caller, name: ExportName<'_>) -> Result<ExportInfo, Failure> {
        Ok(ExportInfo { size: self.image(caller, name).await?.size, read_only: name.snapshot.is_some() })
    }

    /// Attaches a volume, or opens a snapshot. After a node failure, this waits for its lease and replays the journal.
    pub async fn open(self: &Arc<Self>, caller: Caller, name: ExportName<'_>) -> Result<Export, Failure> {
        let image = self.image(&caller, name).await?;
        let source = match name.snapshot {
            Some(_) => Source::Snapshot(self.tree(), image),
            None => {
                self.require_unreserved(name.volume)?;
                Source::Volume(self.attach(&caller, name.volume).await?)
            }
        };
        Ok(Export { volumes: self.clone(), caller, name: name.volume.to_owned(), source, durable: false })
    }

    /// Attaches a volume for the workload that has [reserved](crate::Reservations) it. Every write is durable.
    pub async fn open_reserved(self: &Arc<Self>, name: &str) -> Result<Export, Failure> {
        let source = Source::Volume(self.attach(&self.system, name).await?);
        Ok(Export {
            volumes: self.clone(),
            caller: self.system.clone(),
            name: name.to_owned(),
            source,
            durable: true,
        })
    }
}

impl Export {
    /// Returns once the caller's key is no longer valid.
    pub async fn revoked(&self) -> Failure {
        self.volumes.host.context().revoked(&self.caller.identity).await.into()
    }

    /// The size, which is fixed while the export is open.
    pub fn info(&self) -> ExportInfo {
        let (size, read_only) = match &self.source {
            Source::Volume(disk) => (disk.size, false),
            Source::Snapshot(_, image) => (image.size, true),
        };
        ExportInfo { size, read_only }
    }

    fn range(&self, offset: u64, length: u64) -> Result<Range<u64>, Failure> {
        let info = self.info();
        self.volumes.authorize(&self.caller, &self.name, info.read_only)?;
        let end = offset.checked_add(length).filter(|end| *end <= info.size);
        Ok(offset..end.ok_or_else(|| Failure::new(codes::RANGE, "the request exceeds the volume's size"))?)
    }

    /// Runs a request in its own task, so that a client that stops receiving holds no thread.
    fn spawn(&self, request: impl Future<Output = Result<Bytes, Failure>> + Send + 'static) -> Completion {
        let task = AbortOnDropHandle::new(self.volumes.host.tasks().spawn(
            TaskKind::Connection,
            "volume-io",
            request,
        ));
        task.map(|result| result.map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))?).boxed()
    }

    /// Starts reading bytes into memory. The gateway limits the length.
    pub fn read(&self, offset: u64, length: u32) -> Result<Completion, Failure> {
        let range = self.range(offset, length.into())?;
        self.volumes.monitor.read_bytes.inc_by(length.into());
        Ok(match &self.source {
            Source::Volume(disk) => {
                let disk = disk.clone();
                self.spawn(async move { disk.read(range).await })
            }
            Source::Snapshot(tree, image) => {
                self.spawn(disk::read(tree.clone(), image.root, range, Vec::new()))
            }
        })
    }

    /// Starts a write, after waiting for backpressure. Unless the volume is write-back, every write is `durable`.
    pub async fn write(&self, offset: u64, data: Bytes, durable: bool) -> Result<Completion, Failure> {
        let length = data.len() as u64;
        let completion = self.change(Extent::new(self.range(offset, length)?, Some(data)), durable).await?;
        self.volumes.monitor.written_bytes.inc_by(length);
        Ok(completion)
    }

    /// Like [`Self::write`] with zeros, which use no space.
    pub async fn zero(&self, offset: u64, length: u64, durable: bool) -> Result<Completion, Failure> {
        self.change(Extent::new(self.range(offset, length)?, None), durable).await
    }

    async fn change(&self, change: Extent, durable: bool) -> Result<Completion, Failure> {
        let Source::Volume(disk) = &self.source else {
            return Err(Failure::new(codes::ACCESS_DENIED, "snapshots are read-only"));
        };
        if let Some(image) = disk.rbd.get().cloned() {
            let (disk, Range { start, end }) = (disk.clone(), change.range);
            let write = move |image: &RbdImage| match change.data {
                Some(data) => image.write(start, &data),
                None => image.zero(start, (end - start) as usize),
            };
            return Ok(self.spawn(async move {
                crate::rbd::request(&disk, image, write).await.map(|()| Bytes::new())
            }));
        }
        disk.write(change).await?;
        Ok(if durable || self.durable || !disk.write_back { self.flush() } else { done() })
    }

    /// Completes once the writes that completed before this call are durable.
    pub fn flush(&self) -> Completion {
        let Source::Volume(disk) = &self.source else {
            return done();
        };
        let end = disk.journal.pending().end;
        let disk = disk.clone();
        async move { disk.flush(end).await.map(|()| Bytes::new()) }.boxed()
    }

    /// Completes when the node ends the attachment. The gateway must then close the connection.
    pub async fn detached(&self) -> Failure {
        match &self.source {
            Source::Volume(disk) => disk.stopped().await,
            Source::Snapshot(..) => std::future::pending().await,
        }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Source::Volume(disk) = &self.source {
            disk.stop("the client disconnected");
        }
    }
}
