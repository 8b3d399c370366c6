//! The interface for gateways: export names, authentication, and authorized I/O.

use crate::disk::{self, Disk};
use crate::overlay::Extent;
use crate::service::Volumes;
use crate::state::Image;
use crate::tree::Tree;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use stead_event::{Position, Via};
use stead_module::auth::Caller;
use stead_module::auth::access::Operation;
use stead_module::{Failure, codes};
use subtle::ConstantTimeEq;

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
        let split = |text: &'a str, separator| {
            text.split_once(separator)
                .map_or((text, None), |(a, b)| (a, Some(b)))
        };
        let (name, credentials) = split(text, ':');
        let (volume, snapshot) = split(name, '@');
        Self {
            volume,
            snapshot,
            credentials,
        }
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
}

impl Volumes {
    /// A token is valid for one access key and one volume with its snapshots. Revoking the key revokes it.
    pub(crate) fn token(&self, id: Position, access_key: &str) -> String {
        let mac = self
            .host
            .context()
            .secrets
            .sign("volume token", format!("{id}:{access_key}").as_bytes());
        hex::encode(&mac[..16])
    }

    /// Verifies the credentials in an export name. A missing volume gives the same error as a wrong token.
    pub async fn authenticate(&self, name: ExportName<'_>, via: Via) -> Result<Caller, Failure> {
        let denied = || {
            Failure::new(
                codes::ACCESS_DENIED,
                "access denied; use the export name from `stead volume token`",
            )
        };
        let (access_key, token) = name
            .credentials
            .and_then(|text| text.split_once(':'))
            .ok_or_else(denied)?;
        let id = match self.current(name.volume).await {
            Err(failure) if failure.is(crate::NOT_FOUND) => return Err(denied()),
            current => current?.volume.id,
        };
        if !bool::from(self.token(id, access_key).as_bytes().ct_eq(token.as_bytes())) {
            return Err(denied());
        }
        let identity = self.host.context().credentials().find(access_key);
        Ok(Caller::new(identity.map_err(|_| denied())?, via))
    }

    fn authorize(&self, caller: &Caller, volume: &str, read_only: bool) -> Result<(), Failure> {
        let operation = match read_only {
            true => Operation::read("read snapshots of volume", volume),
            false => Operation::write("attach volume", volume),
        };
        Ok(self.host.context().authorize(caller, operation)?)
    }

    /// The names of all volumes. Only the administrator may list them.
    pub async fn names(&self, caller: &Caller) -> Result<Vec<String>, Failure> {
        self.host.context().caught_up().await?;
        self.host
            .context()
            .authorize(caller, Operation::administer("list", "volumes"))?;
        Ok(self.list()?.into_iter().map(|(name, _)| name).collect())
    }

    async fn image(&self, caller: &Caller, name: ExportName<'_>) -> Result<Image, Failure> {
        self.authorize(caller, name.volume, name.snapshot.is_some())?;
        self.current(name.volume).await?.image(name.snapshot)
    }

    /// Describes an export without attaching it.
    pub async fn info(&self, caller: &Caller, name: ExportName<'_>) -> Result<ExportInfo, Failure> {
        Ok(ExportInfo {
            size: self.image(caller, name).await?.size,
            read_only: name.snapshot.is_some(),
        })
    }

    /// Attaches a volume, or opens a snapshot. After a node failure, this waits for its lease and replays the journal.
    pub async fn open(self: &Arc<Self>, caller: Caller, name: ExportName<'_>) -> Result<Export, Failure> {
        let image = self.image(&caller, name).await?;
        let source = match name.snapshot {
            Some(_) => Source::Snapshot(self.tree(), image),
            None => Source::Volume(self.attach(&caller, name.volume).await?),
        };
        Ok(Export {
            volumes: self.clone(),
            caller,
            name: name.volume.to_owned(),
            source,
        })
    }
}

impl Export {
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

    /// Reads bytes into memory. The gateway limits the length.
    pub async fn read(&self, offset: u64, length: u32) -> Result<Bytes, Failure> {
        let range = self.range(offset, length.into())?;
        let data = match &self.source {
            Source::Volume(disk) => disk.read(range).await?,
            Source::Snapshot(tree, image) => disk::read(tree.clone(), image.root, range, Vec::new()).await?,
        };
        self.volumes.monitor.read_bytes.inc_by(length.into());
        Ok(data)
    }

    /// Queues a write. Acknowledge it after a [flush](Self::flush), unless [`Self::is_write_back`].
    pub async fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        let length = data.len() as u64;
        self.disk()?
            .write(Extent::new(self.range(offset, length)?, Some(data)))
            .await?;
        self.volumes.monitor.written_bytes.inc_by(length);
        Ok(())
    }

    /// Like [`Self::write`] with zeros, which use no space.
    pub async fn zero(&self, offset: u64, length: u64) -> Result<(), Failure> {
        self.disk()?
            .write(Extent::new(self.range(offset, length)?, None))
            .await
    }

    /// Whether writes may be acknowledged before they are durable.
    pub fn is_write_back(&self) -> bool {
        self.disk().is_ok_and(|disk| disk.write_back)
    }

    /// Completes once the writes that were queued before this call are durable on a quorum.
    pub fn flush(&self) -> impl Future<Output = Result<(), Failure>> + Send + '_ {
        let pending = self.disk().ok().map(|disk| (disk, disk.journal.pending().end));
        async move {
            match pending {
                Some((disk, end)) => disk.flush(end).await,
                None => Ok(()),
            }
        }
    }

    /// Completes when the node ends the attachment. The gateway must then close the connection.
    pub async fn detached(&self) -> Failure {
        match &self.source {
            Source::Volume(disk) => disk.stopped().await,
            Source::Snapshot(..) => std::future::pending().await,
        }
    }

    fn disk(&self) -> Result<&Disk, Failure> {
        match &self.source {
            Source::Volume(disk) => Ok(disk),
            Source::Snapshot(..) => Err(Failure::new(codes::ACCESS_DENIED, "snapshots are read-only")),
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
