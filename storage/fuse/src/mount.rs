//! The state of a mount, its requests to the node, and the translation of their results.

use crate::locks::Locks;
use crate::open::OpenFile;
use fuser::{Errno, FileAttr, FileType, INodeNo, Notifier};
use http::Method;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use stead_cli::client::{self, Client, Url};
use stead_cli::output;
use stead_files::wire::{self, Request};
use stead_files::{Error, ErrorKind, Kind, Node, Stat};
use stead_module::{Failure, codes};
use stead_runtime::{Clock, Rng};
use tokio::runtime::Handle;

pub type Result<T> = std::result::Result<T, Errno>;

/// How long attributes and the names of directories are cached. A file's name is not, so that opening it never reaches
/// a file that was renamed elsewhere.
pub const TTL: Duration = Duration::from_secs(1);
/// How long a request is repeated while the node or its quorum is unavailable.
const TIMEOUT: Duration = Duration::from_secs(60);
pub const RETRY: Duration = Duration::from_millis(250);

pub struct Mount {
    client: Client,
    url: Url,
    root: Node,
    /// The permissions that objects without a mode lack.
    umask: u32,
    /// The nodes of snapshots that the kernel knows, with their lookup counts. Other numbers are the inodes themselves.
    past: Mutex<HashMap<u64, (Node, u64)>>,
    last_error: Mutex<String>,
    pub runtime: Handle,
    pub clock: Clock,
    pub session: u64,
    pub notifier: OnceLock<Notifier>,
    pub open: Mutex<HashMap<Node, OpenFile>>,
    pub locks: Locks,
}

impl Mount {
    pub async fn connect(
        client: Client,
        bucket: &str,
        at: Option<String>,
        is_shared: bool,
    ) -> std::result::Result<Arc<Self>, Failure> {
        let url = Url::new("/api/v1/files").segment(bucket);
        let root: Stat = send(&client, &url, &Request::Root(at)).await??;
        Ok(Arc::new(Self {
            client,
            url,
            root: root.node,
            umask: if is_shared { 0 } else { 0o022 },
            past: Mutex::default(),
            last_error: Mutex::default(),
            runtime: Handle::current(),
            clock: Clock::system(),
            session: u64::from_le_bytes(Rng::system().bytes()),
            notifier: OnceLock::new(),
            open: Mutex::default(),
            locks: Locks::default(),
        }))
    }

    /// Sends a request once.
    pub async fn try_call<T: DeserializeOwned>(&self, request: &Request) -> stead_files::Result<T> {
        match tokio::time::timeout(TIMEOUT, send(&self.client, &self.url, request)).await {
            Ok(result) => result.unwrap_or_else(|failure| Err(kind_of(&failure).with(failure.message))),
            Err(_) => Err(ErrorKind::Unavailable.with("the node did not respond")),
        }
    }

    /// Sends a request. It is repeated during an outage, unless that could apply it twice.
    pub async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        let is_repeatable = !matches!(
            request,
            Request::Create(..) | Request::Link(..) | Request::Remove(..) | Request::Rename(..)
        );
        let started = self.clock.instant();
        loop {
            match self.try_call(&request).await {
                Err(error) if is_repeatable && self.should_retry(&error, started) => {
                    tokio::time::sleep(RETRY).await
                }
                result => return result.map_err(|error| self.report(error)),
            }
        }
    }

    pub fn should_retry(&self, error: &Error, started: Instant) -> bool {
        error.kind == ErrorKind::Unavailable && self.clock.instant() < started + TIMEOUT
    }

    /// Converts an error, and prints its cause if the program cannot tell it.
    pub fn report(&self, error: Error) -> Errno {
        let errno = errno(error.kind);
        if errno == libc::EIO || error.kind == ErrorKind::Denied {
            self.warn(error.message);
        }
        Errno::from_i32(errno)
    }

    /// Prints the cause of an error, unless it repeats the last one.
    pub fn warn(&self, message: String) {
        if std::mem::replace(&mut *self.last_error.lock(), message.clone()) != message {
            output::aside(format_args!("warning: {message}"));
        }
    }

    pub fn node(&self, number: INodeNo) -> Node {
        match self.past.lock().get(&number.0) {
            _ if number == INodeNo::ROOT => self.root,
            Some((node, _)) => *node,
            None => Node {
                at: 0,
                inode: number.0,
            },
        }
    }

    pub fn number(&self, node: Node) -> INodeNo {
        if node == self.root {
            INodeNo::ROOT
        } else {
            INodeNo(node.number())
        }
    }

    /// Counts a lookup that the kernel will later forget.
    pub fn remember(&self, node: Node) {
        if node.at != 0 {
            self.past.lock().entry(node.number()).or_insert((node, 0)).1 += 1;
        }
    }

    pub fn forget(&self, number: INodeNo, lookups: u64) {
        let mut past = self.past.lock();
        if let Some((node, count)) = past.remove(&number.0).filter(|(_, count)| *count > lookups) {
            past.insert(number.0, (node, count - lookups));
        }
    }

    /// A file without an owner belongs to the user who mounted it.
    pub fn attributes(&self, mut stat: Stat) -> FileAttr {
        self.overlay(&mut stat);
        let (major, minor) = stat.device;
        FileAttr {
            ino: self.number(stat.node),
            size: stat.size,
            blocks: stat.size.div_ceil(512),
            atime: time(stat.atime),
            mtime: time(stat.mtime),
            ctime: time(stat.ctime),
            crtime: UNIX_EPOCH,
            kind: file_type(stat.kind),
            perm: stat
                .mode
                .unwrap_or(if stat.kind == Kind::File { 0o666 } else { 0o777 } & !self.umask)
                as u16,
            nlink: stat.links,
            uid: stat.uid.unwrap_or_else(|| rustix::process::geteuid().as_raw()),
            gid: stat.gid.unwrap_or_else(|| rustix::process::getegid().as_raw()),
            rdev: rustix::fs::makedev(major, minor) as u32,
            blksize: wire::MAX_WRITE_BYTES,
            flags: 0,
        }
    }
}

async fn send<T: DeserializeOwned>(
    client: &Client,
    url: &Url,
    request: &Request,
) -> std::result::Result<stead_files::Result<T>, Failure> {
    let response = client
        .send(client::request(
            Method::POST,
            url.clone(),
            client::body_of(wire::encode(request)?),
        )?)
        .await?;
    Ok(wire::decode(&client::bytes_of(response).await?)?)
}

fn kind_of(failure: &Failure) -> ErrorKind {
    let is_any = |list: &[codes::Code]| list.iter().any(|code| failure.is(*code));
    match () {
        () if is_any(&[codes::ACCESS_DENIED, codes::UNKNOWN_KEY]) => ErrorKind::Denied,
        // A proxy reports a stopped node as a protocol error.
        () if is_any(&[
            codes::NOT_RUNNING,
            codes::UNAVAILABLE,
            codes::BUSY,
            codes::PROTOCOL,
            codes::MODULE_DISABLED,
        ]) =>
        {
            ErrorKind::Unavailable
        }
        () => ErrorKind::Io,
    }
}

fn errno(kind: ErrorKind) -> i32 {
    match kind {
        ErrorKind::NotFound => libc::ENOENT,
        ErrorKind::Exists => libc::EEXIST,
        ErrorKind::NotDirectory => libc::ENOTDIR,
        ErrorKind::IsDirectory => libc::EISDIR,
        ErrorKind::NotEmpty => libc::ENOTEMPTY,
        ErrorKind::Invalid => libc::EINVAL,
        ErrorKind::NameTooLong => libc::ENAMETOOLONG,
        ErrorKind::Stale => libc::ESTALE,
        ErrorKind::Denied => libc::EACCES,
        ErrorKind::NotPermitted => libc::EPERM,
        ErrorKind::ReadOnly => libc::EROFS,
        ErrorKind::NoSpace => libc::ENOSPC,
        ErrorKind::Quota => libc::EDQUOT,
        ErrorKind::TooLarge => libc::EFBIG,
        ErrorKind::TooManyLinks => libc::EMLINK,
        ErrorKind::CrossDevice => libc::EXDEV,
        ErrorKind::Conflict | ErrorKind::Unavailable | ErrorKind::Io => libc::EIO,
    }
}

pub fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
        Kind::Fifo => FileType::NamedPipe,
        Kind::Socket => FileType::Socket,
        Kind::Character => FileType::CharDevice,
        Kind::Block => FileType::BlockDevice,
    }
}

fn time(nanos: i64) -> SystemTime {
    let span = Duration::from_nanos(nanos.unsigned_abs());
    if nanos < 0 {
        UNIX_EPOCH - span
    } else {
        UNIX_EPOCH + span
    }
}
