//! The kernel's requests. Each runs in its own task.

mod convert;

use crate::locks::Lock;
use crate::mount::{Mount, Result, TTL};
use crate::shared::{Source, as_client};
use bytes::Bytes;
use convert::{caller, lock, name_reader, new_file, process, send_xattr, text, time};
use fuser::{
    BsdFileFlags, Errno, FileHandle, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus,
    ReplyEmpty, ReplyEntry, ReplyLock, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr,
    Request as Call, TimeOrNow, WriteFlags,
};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use stead_files::{Change, Kind, MAX_IO_BYTES, MAX_NAME_BYTES, MAX_TARGET_BYTES, NewFile};

pub struct Dispatcher(pub Arc<Mount>);

/// Runs `$work` in a task as the client of `$source`, and replies with `$ok` or with its error.
macro_rules! respond {
    ($self:ident, $source:expr, $reply:ident, |$mount:ident| $work:expr, |$value:pat_param| $ok:expr) => {{
        let $mount = $self.0.clone();
        let source = $source;
        $self.0.start(async move {
            let result: Result<_> = match $mount.identify(source).await {
                Ok(client) => as_client(client, async { $work }).await,
                Err(errno) => Err(errno),
            };
            match result {
                Ok($value) => $ok,
                Err(errno) => $reply.error(errno),
            }
        });
    }};
}

impl Dispatcher {
    fn make(&self, call: &Call, parent: INodeNo, name: &OsStr, new: NewFile, umask: u32, reply: ReplyEntry) {
        let name = text(name);
        respond!(
            self,
            caller(call),
            reply,
            |mount| mount.create(parent, name.clone()?, new, umask).await,
            |stat| { mount.send_entry(reply, parent, &name.unwrap_or_default(), stat) }
        )
    }
}

impl Filesystem for Dispatcher {
    fn init(&mut self, _: &Call, config: &mut KernelConfig) -> std::io::Result<()> {
        let mut wanted = InitFlags::FUSE_POSIX_LOCKS
            | InitFlags::FUSE_FLOCK_LOCKS
            | InitFlags::FUSE_AUTO_INVAL_DATA
            | InitFlags::FUSE_DO_READDIRPLUS
            | InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_POSIX_ACL
            | InitFlags::FUSE_DONT_MASK;
        if self.0.is_direct {
            wanted |= config.capabilities() & InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
        }
        if self.0.is_direct && !self.0.is_write_back {
            // The kernel then asks for attributes only while the program uses them.
            wanted |= InitFlags::FUSE_READDIRPLUS_AUTO;
        }
        if self.0.shared.is_some() {
            // The kernel would keep the listed names for all users.
            wanted.remove(InitFlags::FUSE_DO_READDIRPLUS | InitFlags::FUSE_READDIRPLUS_AUTO);
        }
        config
            .add_capabilities(wanted)
            .map_err(|missing| std::io::Error::other(format!("the kernel lacks {missing:?}")))?;
        config
            .set_max_write(MAX_IO_BYTES as u32)
            .map_err(|_| std::io::Error::other("the write size is not supported"))?;
        Ok(())
    }

    fn lookup(&self, call: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = text(name);
        respond!(self, name_reader(call), reply, |mount| mount.lookup(parent, &name.clone()?).await, |stat| {
            mount.send_entry(reply, parent, &name.unwrap_or_default(), stat)
        })
    }

    fn forget(&self, _: &Call, ino: INodeNo, lookups: u64) {
        self.0.forget(ino, lookups);
    }

    fn getattr(&self, call: &Call, ino: INodeNo, handle: Option<FileHandle>, reply: ReplyAttr) {
        respond!(
            self,
            handle.map_or(caller(call), Source::Handle),
            reply,
            |mount| mount.stat(ino).await,
            |stat| { reply.attr(&mount.attribute_ttl(stat.node), &mount.attributes_as(ino, stat)) }
        )
    }

    fn setattr(
        &self,
        call: &Call,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        handle: Option<FileHandle>,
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
            handle.map_or(caller(call), Source::Handle),
            reply,
            |mount| {
                mount.check_name_is_current(ino).await?;
                mount.change(ino, change).await
            },
            |stat| reply.attr(&mount.attribute_ttl(stat.node), &mount.attributes_as(ino, stat))
        )
    }

    fn readlink(&self, call: &Call, ino: INodeNo, reply: ReplyData) {
        respond!(
            self,
            caller(call),
            reply,
            |mount| mount.read(ino, 0, MAX_TARGET_BYTES as u32).await,
            |target| reply.data(&target)
        )
    }

    fn mknod(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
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
        self.make(call, parent, name, NewFile { device, ..new_file(call, kind, mode) }, umask, reply);
    }

    fn mkdir(&self, call: &Call, parent: INodeNo, name: &OsStr, mode: u32, umask: u32, reply: ReplyEntry) {
        self.make(call, parent, name, new_file(call, Kind::Directory, mode), umask, reply);
    }

    fn symlink(&self, call: &Call, parent: INodeNo, name: &OsStr, target: &Path, reply: ReplyEntry) {
        let target = Bytes::copy_from_slice(target.as_os_str().as_bytes());
        self.make(call, parent, name, NewFile { target, ..new_file(call, Kind::Symlink, 0o777) }, 0, reply);
    }

    fn link(&self, call: &Call, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = text(name);
        respond!(self, caller(call), reply, |mount| mount.link(ino, parent, name.clone()?).await, |stat| {
            mount.send_entry(reply, parent, &name.unwrap_or_default(), stat)
        })
    }

    fn unlink(&self, call: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = text(name);
        respond!(self, caller(call), reply, |mount| mount.remove(parent, name?, false).await, |()| reply.ok())
    }

    fn rmdir(&self, call: &Call, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = text(name);
        respond!(self, caller(call), reply, |mount| mount.remove(parent, name?, true).await, |()| reply.ok())
    }

    fn rename(
        &self,
        call: &Call,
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
        let (name, new_name) = (text(name), text(new_name));
        respond!(
            self,
            caller(call),
            reply,
            |mount| mount.rename((parent, name?), (new_parent, new_name?), flags.is_empty()).await,
            |()| reply.ok()
        )
    }

    fn open(&self, call: &Call, ino: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        respond!(self, caller(call), reply, |mount| mount.open_file(ino, flags.0).await, |handle| reply
            .opened(handle, mount.open_flags()))
    }

    fn create(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        flags: i32,
        reply: ReplyCreate,
    ) {
        let (name, new) = (text(name), new_file(call, Kind::File, mode));
        // If another client was first, a stale error makes the kernel look the name up again and open that file.
        let retry = move |errno: Errno| {
            if errno.code() == libc::EEXIST && flags & libc::O_EXCL == 0 { Errno::ESTALE } else { errno }
        };
        respond!(
            self,
            caller(call),
            reply,
            |mount| {
                let created = mount.create(parent, name?, new, umask).await.map_err(retry);
                created.map(|stat| (mount.opened(stat.node, true), stat))
            },
            |(handle, stat)| {
                let ttl = if mount.is_write_back { TTL } else { Duration::ZERO };
                reply.created(&ttl, &mount.attributes(stat), Generation(0), handle, mount.open_flags());
            }
        )
    }

    fn read(
        &self,
        _: &Call,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        respond!(self, Source::Handle(handle), reply, |mount| mount.read(ino, offset, size).await, |data| {
            reply.data(&data)
        })
    }

    fn write(
        &self,
        _: &Call,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (data, len) = (Bytes::copy_from_slice(data), data.len() as u32);
        let appends = flags.0 & libc::O_APPEND != 0 && !write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        let offset = (!appends).then_some(offset);
        respond!(self, Source::Handle(handle), reply, |mount| mount.write(ino, offset, data).await, |()| {
            reply.written(len)
        })
    }

    fn fallocate(
        &self,
        _: &Call,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        respond!(
            self,
            Source::Handle(handle),
            reply,
            |mount| mount.allocate(ino, offset, length, mode).await,
            |()| reply.ok()
        )
    }

    fn lseek(&self, _: &Call, ino: INodeNo, handle: FileHandle, offset: i64, whence: i32, reply: ReplyLseek) {
        respond!(
            self,
            Source::Handle(handle),
            reply,
            |mount| mount.seek(ino, offset, whence).await,
            |found| reply.offset(found)
        )
    }

    fn flush(&self, _: &Call, ino: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        let node = self.0.node(ino);
        respond!(
            self,
            Source::Handle(handle),
            reply,
            |mount| mount.close(node, handle).await.and(mount.unlock(node, owner.0, 0, u64::MAX).await),
            |()| reply.ok()
        )
    }

    fn fsync(&self, _: &Call, ino: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        respond!(self, Source::Handle(handle), reply, |mount| mount.sync(ino, handle).await, |()| reply.ok())
    }

    fn release(
        &self,
        _: &Call,
        ino: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let node = self.0.node(ino);
        let release = async move |mount: &Mount| {
            mount.closed(node, handle);
            mount.unlock_handle(node, handle.0).await;
            mount.release(node).await
        };
        respond!(self, Source::Handle(handle), reply, |mount| release(&mount).await, |()| reply.ok())
    }

    fn opendir(&self, _: &Call, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(self.0.listings.open(), FopenFlags::empty());
    }

    fn readdir(&self, call: &Call, ino: INodeNo, handle: FileHandle, cookie: u64, mut reply: ReplyDirectory) {
        respond!(self, name_reader(call), reply, |mount| mount.names(ino, handle, cookie).await, |names| {
            mount.fill_names(&mut reply, ino, cookie, &names);
            reply.ok();
        })
    }

    fn readdirplus(
        &self,
        call: &Call,
        ino: INodeNo,
        handle: FileHandle,
        cookie: u64,
        mut reply: ReplyDirectoryPlus,
    ) {
        respond!(self, caller(call), reply, |mount| mount.list(ino, handle, cookie).await, |(page, range)| {
            mount.fill(&mut reply, ino, cookie, &page, range);
            reply.ok();
        })
    }

    fn releasedir(&self, _: &Call, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.0.listings.release(handle);
        reply.ok();
    }

    fn fsyncdir(&self, call: &Call, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        respond!(self, caller(call), reply, |mount| mount.sync_directory().await, |()| reply.ok())
    }

    fn statfs(&self, call: &Call, inode: INodeNo, reply: ReplyStatfs) {
        respond!(self, caller(call), reply, |mount| mount.usage_at(mount.node(inode)).await, |usage| {
            let (free, files) = (usage.free_bytes / 4096, usage.files.saturating_add(usage.free_files));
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
        })
    }

    fn setxattr(
        &self,
        call: &Call,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        let Some(name) = self.0.xattr_name(name) else {
            return reply.error(Errno::ENOTSUP);
        };
        let (process, value) = (process(call), Some(Bytes::copy_from_slice(value)));
        respond!(
            self,
            caller(call),
            reply,
            |mount| mount.set_xattr(process, ino, name, value, flags).await,
            |()| reply.ok()
        )
    }

    fn removexattr(&self, call: &Call, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let Some(name) = self.0.xattr_name(name) else {
            return reply.error(Errno::ENOTSUP);
        };
        let (process, flags) = (process(call), libc::XATTR_REPLACE);
        respond!(
            self,
            caller(call),
            reply,
            |mount| mount.set_xattr(process, ino, name, None, flags).await,
            |()| reply.ok()
        )
    }

    fn getxattr(&self, call: &Call, ino: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let Some(name) = self.0.xattr_name(name) else {
            return reply.error(Errno::NO_XATTR);
        };
        respond!(self, caller(call), reply, |mount| mount.get_xattr(ino, &name).await, |value| {
            send_xattr(reply, size, &value)
        })
    }

    fn listxattr(&self, call: &Call, ino: INodeNo, size: u32, reply: ReplyXattr) {
        respond!(self, caller(call), reply, |mount| mount.list_xattrs(ino).await, |names| {
            send_xattr(reply, size, names.as_bytes())
        })
    }

    fn getlk(
        &self,
        call: &Call,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        pid: u32,
        reply: ReplyLock,
    ) {
        let (lock, thread) = (lock(owner, handle.0, pid, start, end, kind), call.pid());
        respond!(
            self,
            Source::Handle(handle),
            reply,
            |mount| mount.try_lock(mount.settle(ino).await?, lock, false, thread).await,
            |conflict| match conflict {
                Some(Lock { range, pid, .. }) => reply.locked(
                    range.start,
                    range.end,
                    if range.exclusive { libc::F_WRLCK } else { libc::F_RDLCK },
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
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        kind: i32,
        pid: u32,
        wait: bool,
        reply: ReplyEmpty,
    ) {
        let (lock, thread) = (lock(owner, handle.0, pid, start, end, kind), call.pid());
        match kind {
            libc::F_UNLCK => respond!(
                self,
                Source::Handle(handle),
                reply,
                |mount| mount.unlock(mount.node(ino), owner.0, start, end).await,
                |()| reply.ok()
            ),
            _ => respond!(
                self,
                Source::Handle(handle),
                reply,
                |mount| {
                    mount.barrier().await?;
                    mount.lock(mount.node(ino), lock, wait, thread).await
                },
                |()| { reply.ok() }
            ),
        }
    }
}
