//! The kernel's requests. Each runs in its own task.

use crate::locks::Lock;
use crate::mount::{Mount, Result, TTL, file_type};
use bytes::Bytes;
use fuser::{
    BsdFileFlags, Errno, FileHandle, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenAccMode, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyLock, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr, Request as Call,
    TimeOrNow, WriteFlags,
};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use stead_files::wire::{MAX_WRITE_BYTES, Request};
use stead_files::{
    Change, DirEntry, Kind, LockRange, MAX_NAME_BYTES, NewFile, Node, Stat, Time, Usage, Xattrs,
};

pub struct Dispatcher(pub Arc<Mount>);

/// Runs `$work` in a task, and replies with `$ok` or with its error.
macro_rules! respond {
    ($self:ident, $reply:ident, |$mount:ident| $work:expr, |$value:pat_param| $ok:expr) => {{
        let $mount = $self.0.clone();
        $self.0.runtime.spawn(async move {
            let result: Result<_> = async { $work }.await;
            match result {
                Ok($value) => $ok,
                Err(errno) => $reply.error(errno),
            }
        });
    }};
}

fn text(name: &OsStr) -> Result<String> {
    name.to_str().map(str::to_owned).ok_or(Errno::EILSEQ)
}

/// The kernel asks for other namespaces on every write, and Stead does not enforce them.
fn xattr_name(name: &OsStr) -> Result<String> {
    text(name)
        .ok()
        .filter(|name| name.starts_with("user."))
        .ok_or(Errno::ENOTSUP)
}

fn time(time: TimeOrNow) -> Time {
    let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    match time {
        TimeOrNow::Now => Time::Now,
        TimeOrNow::SpecificTime(time) => Time::At(
            time.duration_since(UNIX_EPOCH)
                .map_or_else(|before| -nanos(before.duration()), nanos),
        ),
    }
}

fn new_file(call: &Call, kind: Kind, mode: u32) -> NewFile {
    let attributes = Change {
        mode: Some(mode),
        uid: Some(call.uid()),
        gid: Some(call.gid()),
        ..Change::default()
    };
    NewFile {
        kind,
        attributes,
        ..NewFile::default()
    }
}

fn send_xattr(reply: ReplyXattr, size: u32, bytes: &[u8]) {
    match size as usize {
        0 => reply.size(bytes.len() as u32),
        size if size < bytes.len() => reply.error(Errno::ERANGE),
        _ => reply.data(bytes),
    }
}

impl Mount {
    async fn set_xattr(&self, node: Node, name: String, value: Option<Bytes>, flags: i32) -> Result<()> {
        if flags != 0 {
            match (
                self.call::<Xattrs>(Request::Xattrs(node))
                    .await?
                    .contains_key(&name),
                flags,
            ) {
                (true, libc::XATTR_CREATE) => return Err(Errno::EEXIST),
                (false, libc::XATTR_REPLACE) => return Err(Errno::NO_XATTR),
                _ => {}
            }
        }
        self.set(
            node,
            Change {
                xattrs: vec![(name, value)],
                ..Change::default()
            },
        )
        .await
        .map(drop)
    }
}

impl Dispatcher {
    fn entry(&self, request: Result<Request>, reply: ReplyEntry) {
        respond!(self, reply, |mount| mount.call::<Stat>(request?).await, |stat| {
            mount.remember(stat.node);
            mount.forget_stat(stat.node);
            let name_ttl = if stat.kind == Kind::Directory {
                TTL
            } else {
                Duration::ZERO
            };
            reply.entry_with_ttls(&TTL, &name_ttl, &mount.attributes(stat), Generation(0));
        })
    }

    fn make(&self, parent: INodeNo, name: &OsStr, new: NewFile, reply: ReplyEntry) {
        self.entry(
            text(name).map(|name| Request::Create(self.0.node(parent), name, new)),
            reply,
        );
    }
}

impl Filesystem for Dispatcher {
    fn init(&mut self, _: &Call, config: &mut KernelConfig) -> std::io::Result<()> {
        let wanted = InitFlags::FUSE_POSIX_LOCKS
            | InitFlags::FUSE_FLOCK_LOCKS
            | InitFlags::FUSE_AUTO_INVAL_DATA
            | InitFlags::FUSE_PARALLEL_DIROPS;
        config
            .add_capabilities(wanted)
            .map_err(|missing| std::io::Error::other(format!("the kernel lacks {missing:?}")))?;
        config
            .set_max_write(MAX_WRITE_BYTES)
            .map_err(|_| std::io::Error::other("the write size is not supported"))?;
        Ok(())
    }

    fn lookup(&self, _: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.entry(
            text(name).map(|name| Request::Lookup(self.0.node(parent), name)),
            reply,
        );
    }

    fn forget(&self, _: &Call, ino: INodeNo, lookups: u64) {
        self.0.forget(ino, lookups);
    }

    fn getattr(&self, _: &Call, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        respond!(self, reply, |mount| mount.stat(mount.node(ino)).await, |stat| {
            reply.attr(&TTL, &mount.attributes(stat))
        })
    }

    fn setattr(
        &self,
        _: &Call,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let change = Change {
            mode,
            uid,
            gid,
            size,
            atime: atime.map(time),
            mtime: mtime.map(time),
            xattrs: Vec::new(),
        };
        respond!(
            self,
            reply,
            |mount| mount.set(mount.node(ino), change).await,
            |stat| reply.attr(&TTL, &mount.attributes(stat))
        )
    }

    fn readlink(&self, _: &Call, ino: INodeNo, reply: ReplyData) {
        respond!(
            self,
            reply,
            |mount| mount
                .call::<(Bytes, Stat)>(Request::Read(mount.node(ino), 0, 4095))
                .await,
            |(target, _)| reply.data(&target)
        )
    }

    fn mknod(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        device: u32,
        reply: ReplyEntry,
    ) {
        let kind = match mode & libc::S_IFMT {
            libc::S_IFIFO => Kind::Fifo,
            libc::S_IFSOCK => Kind::Socket,
            libc::S_IFCHR => Kind::Character,
            libc::S_IFBLK => Kind::Block,
            _ => Kind::File,
        };
        let device = (rustix::fs::major(device.into()), rustix::fs::minor(device.into()));
        self.make(
            parent,
            name,
            NewFile {
                device,
                ..new_file(call, kind, mode)
            },
            reply,
        );
    }

    fn mkdir(&self, call: &Call, parent: INodeNo, name: &OsStr, mode: u32, _: u32, reply: ReplyEntry) {
        self.make(parent, name, new_file(call, Kind::Directory, mode), reply);
    }

    fn symlink(&self, call: &Call, parent: INodeNo, name: &OsStr, target: &Path, reply: ReplyEntry) {
        let target = Bytes::copy_from_slice(target.as_os_str().as_bytes());
        self.make(
            parent,
            name,
            NewFile {
                target,
                ..new_file(call, Kind::Symlink, 0o777)
            },
            reply,
        );
    }

    fn link(&self, _: &Call, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.entry(
            text(name).map(|name| Request::Link(self.0.node(ino), self.0.node(parent), name)),
            reply,
        );
    }

    fn unlink(&self, _: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (parent, name) = (self.0.node(parent), text(name));
        respond!(
            self,
            reply,
            |mount| mount
                .keeping_open(parent, &name.clone()?, Request::Remove(parent, name?, false))
                .await,
            |()| reply.ok()
        )
    }

    fn rmdir(&self, _: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = text(name);
        respond!(
            self,
            reply,
            |mount| mount.call(Request::Remove(mount.node(parent), name?, true)).await,
            |()| reply.ok()
        )
    }

    fn rename(
        &self,
        _: &Call,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return reply.error(Errno::EINVAL);
        }
        let (from, to, name, new_name) = (
            self.0.node(parent),
            self.0.node(new_parent),
            text(name),
            text(new_name),
        );
        let request = name.and_then(|name| {
            Ok(Request::Rename(
                (from, name),
                (to, new_name.clone()?),
                flags.is_empty(),
            ))
        });
        respond!(
            self,
            reply,
            |mount| mount.keeping_open(to, &new_name?, request?).await,
            |()| reply.ok()
        )
    }

    fn open(&self, _: &Call, ino: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        let (node, for_writing) = (self.0.node(ino), flags.acc_mode() != OpenAccMode::O_RDONLY);
        respond!(
            self,
            reply,
            |mount| mount.call::<(bool, bool)>(Request::Permits(node)).await,
            |(readable, writable)| {
                if for_writing && !writable || !readable && flags.acc_mode() != OpenAccMode::O_WRONLY {
                    return reply.error(if for_writing && node.at != 0 {
                        Errno::EROFS
                    } else {
                        Errno::EACCES
                    });
                }

                reply.opened(mount.opened(node, for_writing), FopenFlags::empty());
            }
        )
    }

    fn create(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        reply: ReplyCreate,
    ) {
        let request = text(name)
            .map(|name| Request::Create(self.0.node(parent), name, new_file(call, Kind::File, mode)));
        // If another client was first, a stale error makes the kernel look the name up again and open that file.
        let retry = move |errno: Errno| {
            if errno.code() == libc::EEXIST && flags & libc::O_EXCL == 0 {
                Errno::ESTALE
            } else {
                errno
            }
        };
        respond!(
            self,
            reply,
            |mount| mount.call::<Stat>(request?).await.map_err(retry),
            |stat| {
                let handle = mount.opened(stat.node, true);
                reply.created(
                    &Duration::ZERO,
                    &mount.attributes(stat),
                    Generation(0),
                    handle,
                    FopenFlags::empty(),
                );
            }
        )
    }

    fn read(
        &self,
        _: &Call,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        respond!(
            self,
            reply,
            |mount| mount
                .call::<(Bytes, Stat)>(Request::Read(mount.node(ino), offset, size))
                .await,
            |(data, _)| reply.data(&data)
        )
    }

    fn write(
        &self,
        _: &Call,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (data, len) = (Bytes::copy_from_slice(data), data.len() as u32);
        let appends = flags.0 & libc::O_APPEND != 0 && !write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        respond!(
            self,
            reply,
            |mount| match appends {
                true => mount.append(mount.node(ino), data).await,
                false => mount.write(mount.node(ino), offset, data).await,
            },
            |()| reply.written(len)
        )
    }

    fn fallocate(
        &self,
        _: &Call,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        if mode != 0 {
            return reply.error(Errno::ENOTSUP);
        }
        let (node, end) = (self.0.node(ino), offset.saturating_add(length));
        let extend = async move |mount: &Mount| match mount.stat(node).await?.size < end {
            true => mount
                .set(
                    node,
                    Change {
                        size: Some(end),
                        ..Change::default()
                    },
                )
                .await
                .map(drop),
            false => Ok(()),
        };
        respond!(self, reply, |mount| extend(&mount).await, |()| reply.ok())
    }

    fn flush(&self, _: &Call, ino: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        let node = self.0.node(ino);
        respond!(
            self,
            reply,
            |mount| mount
                .close(node, handle)
                .await
                .and(mount.unlock(node, owner.0, 0, u64::MAX).await),
            |()| reply.ok()
        )
    }

    fn fsync(&self, _: &Call, ino: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        let node = self.0.node(ino);
        respond!(
            self,
            reply,
            |mount| mount.sync(node, handle).await.and(mount.check_locks(node)),
            |()| reply.ok()
        )
    }

    fn release(
        &self,
        _: &Call,
        ino: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        flock_owner: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let node = self.0.node(ino);
        self.0.closed(node, handle);
        let release = async move |mount: &Mount| {
            if let Some(owner) = flock_owner {
                let _ = mount.unlock(node, owner.0, 0, u64::MAX).await;
            }
            mount.release(node).await
        };
        respond!(self, reply, |mount| release(&mount).await, |()| reply.ok())
    }

    fn readdir(&self, _: &Call, ino: INodeNo, _: FileHandle, cookie: u64, mut reply: ReplyDirectory) {
        respond!(
            self,
            reply,
            |mount| mount
                .call::<(Vec<DirEntry>, bool)>(Request::List(mount.node(ino), cookie))
                .await,
            |(entries, _)| {
                let dots = [(1, "."), (2, "..")]
                    .into_iter()
                    .filter(|(own, _)| *own > cookie)
                    .map(|(own, name)| (ino, own, Kind::Directory, name));
                let mut all = dots.chain(entries.iter().map(|entry| {
                    (
                        mount.number(entry.stat.node),
                        entry.cookie,
                        entry.stat.kind,
                        &*entry.name,
                    )
                }));
                let _is_full =
                    all.any(|(ino, cookie, kind, name)| reply.add(ino, cookie, file_type(kind), name));
                reply.ok();
            }
        )
    }

    /// Changes to directories are durable when they return.
    fn fsyncdir(&self, _: &Call, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn statfs(&self, _: &Call, _: INodeNo, reply: ReplyStatfs) {
        respond!(
            self,
            reply,
            |mount| mount.call::<Usage>(Request::Usage).await,
            |usage| {
                let (free, files) = (
                    usage.free_bytes / 4096,
                    usage.files.saturating_add(usage.free_files),
                );
                reply.statfs(
                    usage.bytes.div_ceil(4096) + free,
                    free,
                    free,
                    files,
                    usage.free_files,
                    4096,
                    MAX_NAME_BYTES as u32,
                    4096,
                );
            }
        )
    }

    fn setxattr(
        &self,
        _: &Call,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        let (name, value) = (xattr_name(name), Bytes::copy_from_slice(value));
        respond!(
            self,
            reply,
            |mount| mount.set_xattr(mount.node(ino), name?, Some(value), flags).await,
            |()| reply.ok()
        )
    }

    fn removexattr(&self, _: &Call, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = xattr_name(name);
        respond!(
            self,
            reply,
            |mount| mount
                .set_xattr(mount.node(ino), name?, None, libc::XATTR_REPLACE)
                .await,
            |()| reply.ok()
        )
    }

    fn getxattr(&self, _: &Call, ino: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let Ok(name) = xattr_name(name) else {
            return reply.error(Errno::NO_XATTR);
        };
        let request = Request::Xattrs(self.0.node(ino));
        respond!(
            self,
            reply,
            |mount| mount
                .call::<Xattrs>(request)
                .await?
                .remove(&name)
                .ok_or(Errno::NO_XATTR),
            |value| send_xattr(reply, size, &value)
        )
    }

    fn listxattr(&self, _: &Call, ino: INodeNo, size: u32, reply: ReplyXattr) {
        respond!(
            self,
            reply,
            |mount| mount.call::<Xattrs>(Request::Xattrs(mount.node(ino))).await,
            |all| {
                let names = all
                    .into_keys()
                    .filter(|name| name.starts_with("user.") && !name.contains('\0'));
                send_xattr(
                    reply,
                    size,
                    names.map(|name| name + "\0").collect::<String>().as_bytes(),
                );
            }
        )
    }

    fn getlk(
        &self,
        call: &Call,
        ino: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        pid: u32,
        reply: ReplyLock,
    ) {
        let lock = Lock {
            owner: owner.0,
            pid,
            range: LockRange {
                start,
                end,
                exclusive: kind == libc::F_WRLCK,
            },
        };
        let thread = call.pid();
        respond!(
            self,
            reply,
            |mount| mount.try_lock(mount.node(ino), lock, false, thread).await,
            |conflict| match conflict {
                Some(Lock { range, pid, .. }) => reply.locked(
                    range.start,
                    range.end,
                    if range.exclusive {
                        libc::F_WRLCK
                    } else {
                        libc::F_RDLCK
                    },
                    pid
                ),
                None => reply.locked(start, end, libc::F_UNLCK, 0),
            }
        )
    }

    fn setlk(
        &self,
        call: &Call,
        ino: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        pid: u32,
        wait: bool,
        reply: ReplyEmpty,
    ) {
        let (node, thread) = (self.0.node(ino), call.pid());
        let lock = Lock {
            owner: owner.0,
            pid,
            range: LockRange {
                start,
                end,
                exclusive: kind == libc::F_WRLCK,
            },
        };
        match kind {
            libc::F_UNLCK => respond!(
                self,
                reply,
                |mount| mount.unlock(node, owner.0, start, end).await,
                |()| reply.ok()
            ),
            _ => respond!(
                self,
                reply,
                |mount| mount.lock(node, lock, wait, thread).await,
                |()| { reply.ok() }
            ),
        }
    }
}
