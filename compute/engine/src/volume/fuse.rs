//! Presents an export as one FUSE file, for a loop device. No handler waits for the node's reply, so the node receives
//! concurrent writes and commits them together.
//!
//! Completed writes are durable. `fsync` is therefore not implemented, which makes the kernel skip it.

use super::client::{Client, Export, READ, WRITE, WRITE_ZEROES};
use super::log;
use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEmpty, ReplyOpen, ReplyWrite, Request, Session,
    WriteFlags,
};
use rustix::fs::FallocateFlags;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The queue depth of a loop device.
const MAX_IN_FLIGHT: u16 = 128;

pub struct Disk {
    client: Arc<Client>,
    size: u64,
}

/// Creates the file. It responds once the session runs.
pub fn mount(export: Export, file: &Path) -> io::Result<Session<Disk>> {
    let (mut stream, size) = export.connect()?;
    let client = Arc::new(Client::default());
    let disk = Disk { client: client.clone(), size };
    std::thread::Builder::new().spawn(move || {
        loop {
            let Err(error) = client.serve(&stream);
            log(format_args!("the connection has ended: {error}"));
            stream = export.reconnect();
        }
    })?;
    std::fs::write(file, "")?;
    Session::new(disk, file, &Config::default()).map_err(crate::context("cannot use FUSE"))
}

impl Filesystem for Disk {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let is_async = config.add_capabilities(InitFlags::FUSE_ASYNC_DIO).is_ok();
        if !is_async || config.set_max_background(MAX_IN_FLIGHT).is_err() {
            log(format_args!("the kernel limits concurrent FUSE requests"));
        }
        Ok(())
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: self.size,
            blocks: 0,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(3600), &attributes);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let flags = FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES;
        reply.opened(FileHandle(0), flags);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let length = self.size.saturating_sub(offset).min(size.into()) as u32;
        self.client.submit(READ, offset, length, &[], |outcome| match outcome {
            Ok(data) => reply.data(&data),
            Err(errno) => reply.error(Errno::from_i32(errno)),
        });
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let length = data.len() as u32;
        self.client.submit(WRITE, offset, length, data, move |outcome| match outcome {
            Ok(_) => reply.written(length),
            Err(errno) => reply.error(Errno::from_i32(errno)),
        });
    }

    /// The loop device discards and zeroes with this call. The node frees the space in both cases.
    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let zeroing = FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE;
        if mode as u32 & zeroing.bits() == 0 || length > u64::from(u32::MAX) {
            return reply.error(Errno::EINVAL);
        }
        self.client.submit(WRITE_ZEROES, offset, length as u32, &[], |outcome| match outcome {
            Ok(_) => reply.ok(),
            Err(errno) => reply.error(Errno::from_i32(errno)),
        });
    }
}
