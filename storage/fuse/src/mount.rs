//! The state of a mount, its requests to the node, and the translation of their results.

use crate::attributes::ACCESS_ACL;
use crate::buffer::{Buffer, Now};
use crate::cache::Cache;
use crate::connection::{Connection, kind_of};
use crate::listing::Listings;
use crate::locks::Locks;
use crate::open::OpenFile;
use crate::shared::{self, Shared};
use crate::write_back::WriteBack;
use bytes::Bytes;
use fuser::{Errno, FileAttr, FileType, INodeNo, Notifier};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use stead_cli::client::Client;
use stead_cli::output;
use stead_files::wire::{self, Request};
use stead_files::{Error, ErrorKind, Kind, Node, Stat, Usage};
use stead_module::{Failure, codes};
use stead_runtime::{Clock, Rng};
use tokio::runtime::Handle;

pub type Result<T> = std::result::Result<T, Errno>;
type Decoder<T> = fn(&Bytes) -> stead_files::Result<T>;

/// How long attributes, extended attributes and names are cached. Without write-back, a file's name is confirmed before
/// it is opened, so that a program never reaches a file that was renamed elsewhere.
pub const TTL: Duration = Duration::from_secs(1);
/// How long a request is repeated while the node or its quorum is unavailable.
const TIMEOUT: Duration = Duration::from_secs(60);
pub const RETRY: Duration = Duration::from_millis(250);

/// The command's flags.
#[derive(Clone, Copy)]
pub struct Options {
    pub allow_other: bool,
    pub shared: bool,
    pub write_back: bool,
    pub direct_io: bool,
    pub samba: bool,
}

/// The provisional numbers of committed inodes, in both directions. The kernel and programs keep using them.
#[derive(Default)]
struct Aliases {
    inodes: HashMap<u64, u64>,
    numbers: HashMap<u64, u64>,
}

pub struct Mount {
    pub connection: Connection,
    /// Set on the mount of an SMB share.
    pub shared: Option<Shared>,
    root: Node,
    /// The permissions that objects without a mode lack.
    umask: u32,
    /// The nodes of snapshots and of short paths that the kernel knows, with their lookup counts. Other numbers are the
    /// inodes themselves.
    past: Mutex<HashMap<u64, (Node, u64)>>,
    aliases: Mutex<Aliases>,
    last_error: Mutex<String>,
    /// Held while a task of the mount runs, so that only an `await` lets another one change the state.
    turn: Mutex<()>,
    pub is_write_back: bool,
    pub is_direct: bool,
    /// Set once a write above [`wire::MAX_WRITE_BYTES`] has failed.
    pub splits_writes: AtomicBool,
    pub runtime: Handle,
    pub clock: Clock,
    pub session: u64,
    pub notifier: OnceLock<Notifier>,
    pub open: Mutex<HashMap<INodeNo, OpenFile>>,
    /// Shared by the releases in progress, which the mount finishes before it exits.
    pub releasing: tokio::sync::RwLock<()>,
    pub locks: Locks,
    pub cache: Mutex<Cache>,
    pub listings: Listings,
    pub buffer: Mutex<Buffer>,
    pub writer: WriteBack,
}

impl Mount {
    pub async fn connect(
        client: Client,
        bucket: &str,
        at: Option<String>,
        directory: &Path,
        options: Options,
    ) -> std::result::Result<Arc<Self>, Failure> {
        let connection = Connection::new(client, bucket, options.allow_other);
        let root = match options.samba {
            // This mount has no identity of its own with which to ask. Its own node has started it.
            true => Node::ROOT,
            false => {
                let root: Stat = decode(&connection.send(&Request::Root(at)).await?)?;
                check_release(connection.send(&Request::UsageAt(root.node)).await)?;
                root.node
            }
        };

        let mut buffer = Buffer::default();
        buffer.is_enabled = options.write_back;
        Ok(Arc::new(Self {
            is_write_back: buffer.is_enabled,
            splits_writes: AtomicBool::new(false),
            is_direct: options.direct_io,
            buffer: Mutex::new(buffer),
            writer: WriteBack::default(),
            cache: Mutex::default(),
            listings: Listings::default(),
            aliases: Mutex::default(),
            turn: Mutex::default(),
            connection,
            shared: options.samba.then(|| Shared::new(directory)),
            root,
            umask: if options.shared { 0 } else { 0o022 },
            past: Mutex::default(),
            last_error: Mutex::default(),
            runtime: Handle::current(),
            clock: Clock::system(),
            session: u64::from_le_bytes(Rng::system().bytes()),
            notifier: OnceLock::new(),
            open: Mutex::default(),
            releasing: Default::default(),
            locks: Locks::default(),
        }))
    }

    /// Wraps a task, so that it never runs at the same time as another.
    pub fn exclusive<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> + Unpin {
        let mut work = Box::pin(work);
        std::future::poll_fn(move |context| {
            let _turn = self.turn.lock();
            work.as_mut().poll(context)
        })
    }

    pub fn spawn(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) {
        let work = shared::as_client(shared::client(), work);
        self.runtime.spawn(self.clone().exclusive(work));
    }

    /// Runs a task on the calling thread until it has to wait. A cached result therefore costs no context switch.
    pub fn start(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) {
        let (mut task, _runtime) = (self.clone().exclusive(work), self.runtime.enter());
        if std::pin::Pin::new(&mut task).poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.runtime.spawn(task);
        }
    }

    /// Frees expired cache entries, for as long as the mount lives.
    pub async fn expire_caches(self: Arc<Self>) {
        loop {
            tokio::time::sleep(2 * TTL).await;
            self.cache.lock().expire(self.clock.instant());
            self.listings.scans.lock().expire(self.clock.instant());
            self.open.lock().values_mut().for_each(|file| file.reader.expire());
        }
    }

    pub fn now(&self) -> Now {
        Now { instant: self.clock.instant(), nanos: self.clock.now_micros().saturating_mul(1000) }
    }

    /// Sends a request once.
    pub async fn try_call<T: DeserializeOwned>(&self, request: &Request) -> stead_files::Result<T> {
        self.try_with(request, decode).await
    }

    pub async fn try_with<T>(&self, request: &Request, decode: Decoder<T>) -> stead_files::Result<T> {
        match tokio::time::timeout(TIMEOUT, self.connection.send(request)).await {
            Ok(Ok(response)) => decode(&response),
            Ok(Err(failure)) => Err(kind_of(&failure).with(failure.message)),
            Err(_) => Err(ErrorKind::Unavailable.with("the node did not respond")),
        }
    }

    /// Sends a request, and repeats it during an outage.
    pub async fn retrying<T: DeserializeOwned>(&self, request: &Request) -> stead_files::Result<T> {
        self.retrying_with(request, decode).await
    }

    pub async fn retrying_with<T>(&self, request: &Request, decode: Decoder<T>) -> stead_files::Result<T> {
        let started = self.clock.instant();
        loop {
            match self.try_with(request, decode).await {
                Err(error) if self.should_retry(&error, started) => {}
                result => return result,
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Sends a request. It is repeated during an outage, unless that could apply it twice.
    pub async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        let result = match request {
            Request::Create(..) | Request::Link(..) | Request::Remove(..) | Request::Rename(..) => {
                self.try_call(&request).await
            }
            _ => self.retrying(&request).await,
        };
        self.forget_changed(&request);
        result.map_err(|error| self.report(error))
    }

    /// The size and free space, which depend on the quotas above the node.
    pub async fn usage_at(&self, node: Node) -> Result<Usage> {
        self.call(Request::UsageAt(node)).await
    }

    /// Drops the cached state that a request may have changed, even if it failed.
    pub fn forget_changed(&self, request: &Request) {
        let (mut cache, now) = (self.cache.lock(), self.clock.instant());
        let names = match request {
            Request::Write(node, ..) | Request::Sync(node) => return cache.stats.invalidate(*node, now),
            Request::Set(node, change, _) => {
                let may_have_acl =
                    cache.xattrs.get(*node, now).is_none_or(|all| all.contains_key(ACCESS_ACL));
                if !change.xattrs.is_empty() || change.mode.is_some() && may_have_acl {
                    cache.xattrs.invalidate(*node, now);
                }
                return cache.stats.invalidate(*node, now);
            }
            Request::Create(directory, name, _) => {
                cache.learn_name(*directory, name, None, now);
                return cache.stats.invalidate(*directory, now);
            }
            Request::Link(_, directory, name) | Request::Remove(directory, name, _) => {
                vec![(directory, name)]
            }
            Request::Rename(from, to, _) => {
                cache.permits.clear(now);
                if self.shared.is_some() {
                    // The move may have taken a folder out of another user's reach.
                    cache.clear(now);
                }
                vec![(&from.0, &from.1), (&to.0, &to.1)]
            }
            _ => return,
        };
        // These requests change inodes that they do not name.
        cache.stats.clear(now);
        for (directory, name) in names {
            self.listings.scans.lock().forget(*directory);
            cache.learn_name(*directory, name, None, now);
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
            output::notice(format_args!("warning: {message}"));
        }
    }

    pub fn node(&self, number: INodeNo) -> Node {
        match self.past.lock().get(&number.0) {
            _ if number == INodeNo::ROOT => self.root,
            Some((node, _)) => *node,
            None => Node { at: 0, inode: *self.aliases.lock().inodes.get(&number.0).unwrap_or(&number.0) },
        }
    }

    /// Records the inode that the node has given to a buffered entry.
    pub fn alias(&self, number: INodeNo, node: Node) {
        let mut aliases = self.aliases.lock();
        aliases.inodes.insert(number.0, node.inode);
        aliases.numbers.insert(node.inode, number.0);
    }

    pub fn number(&self, node: Node) -> INodeNo {
        if node == self.root {
            INodeNo::ROOT
        } else {
            let number = node.number();
            INodeNo(*self.aliases.lock().numbers.get(&number).unwrap_or(&number))
        }
    }

    /// Counts a lookup that the kernel will later forget.
    pub fn remember(&self, number: INodeNo, node: Node) {
        if node.at != 0 || number != self.number(node) {
            self.past.lock().entry(number.0).or_insert((node, 0)).1 += 1;
        }
    }

    pub fn forget(&self, number: INodeNo, lookups: u64) {
        let mut past = self.past.lock();
        if let Some((node, count)) = past.remove(&number.0).filter(|(_, count)| *count > lookups) {
            past.insert(number.0, (node, count - lookups));
        }
    }

    /// Like [`Self::attributes`], for a number from [`Self::number_in`].
    pub fn attributes_as(&self, number: INodeNo, stat: Stat) -> FileAttr {
        let attributes = self.attributes(stat);
        match attributes.kind {
            fuser::FileType::Directory => FileAttr { ino: number, ..attributes },
            _ => attributes,
        }
    }

    /// A file without an owner belongs to the user who mounted it.
    pub fn attributes(&self, mut stat: Stat) -> FileAttr {
        let number = self.number(stat.node);
        self.overlay(number, &mut stat);
        self.buffer.lock().overlay(number, &mut stat);
        if self.shared.is_some() && stat.kind == Kind::File {
            // Samba refuses to reconnect a durable handle if the ctime has changed, as it does when the close commits.
            // It reports the mtime as the change time anyway.
            stat.ctime = stat.mtime;
        }
        let (major, minor) = stat.device;
        FileAttr {
            ino: number,
            size: stat.size,
            blocks: stat.size.div_ceil(512),
            atime: time(stat.atime),
            mtime: time(stat.mtime),
            ctime: time(stat.ctime),
            crtime: UNIX_EPOCH,
            kind: file_type(stat.kind),
            perm: stat.mode.unwrap_or(if stat.kind == Kind::File { 0o666 } else { 0o777 } & !self.umask)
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

/// Checks the response to [`Request::UsageAt`], which every supported release knows. Others reject it as invalid.
fn check_release(response: std::result::Result<Bytes, Failure>) -> std::result::Result<(), Failure> {
    match response {
        Err(failure) if failure.is(codes::INVALID) => {
            Err(Failure::new(codes::PROTOCOL, "the node runs a release that this mount no longer supports")
                .next("stop all nodes of the cluster, upgrade them, start them, and mount again"))
        }
        response => response.map(drop),
    }
}

fn decode<T: DeserializeOwned>(response: &Bytes) -> stead_files::Result<T> {
    wire::decode(response)?
}

pub fn errno(kind: ErrorKind) -> i32 {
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
        ErrorKind::InUse => libc::EBUSY,
        ErrorKind::CrossDevice => libc::EXDEV,
        ErrorKind::Conflict | ErrorKind::Unavailable | ErrorKind::Io => libc::EIO,
    }
}

/// Attributes that only say that an inode is a directory.
pub fn blank_directory(number: INodeNo) -> FileAttr {
    FileAttr {
        ino: number,
        size: 0,
        blocks: 0,
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind: FileType::Directory,
        perm: 0,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: 0,
        flags: 0,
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
    if nanos < 0 { UNIX_EPOCH - span } else { UNIX_EPOCH + span }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_rejects_the_usage_request_is_outdated() {
        let rejected = Failure::new(codes::INVALID, "invalid file system message: unknown variant");
        let refusal = check_release(Err(rejected)).unwrap_err();
        assert!(refusal.message.contains("no longer supports"));
        assert!(refusal.next.contains("stop all nodes"));

        let outage = Failure::new(codes::UNAVAILABLE, "no quorum");
        assert!(check_release(Err(outage)).unwrap_err().is(codes::UNAVAILABLE));

        // A node that denies the operation has understood the request.
        let denied: stead_files::Result<()> = Err(ErrorKind::Denied.into());
        assert!(check_release(Ok(wire::encode(&denied).unwrap())).is_ok());
    }
}
