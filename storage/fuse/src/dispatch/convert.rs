//! Converts the kernel's arguments, and builds its replies.

use crate::attributes::Process;
use crate::locks::Lock;
use crate::mount::{Mount, Result};
use crate::shared::{CHECK_INTERVAL, KERNEL_TTL, Source};
use fuser::{
    Errno, FopenFlags, Generation, INodeNo, LockOwner, ReplyEntry, ReplyXattr, Request as Call, TimeOrNow,
};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, UNIX_EPOCH};
use stead_files::{Change, Kind, LockRange, MAX_NAME_BYTES, NewFile, Stat, Time, encode_name};

/// The key segment of a name.
pub fn text(name: &OsStr) -> Result<String> {
    match name.len() <= MAX_NAME_BYTES {
        true => encode_name(name.as_bytes()).map_err(|_| Errno::EILSEQ),
        false => Err(Errno::ENAMETOOLONG),
    }
}

/// The source of a request on an inode. If it was reached by a path, the lookups have just checked the caches.
pub fn caller(call: &Call) -> Source {
    thread(call, KERNEL_TTL)
}

/// The source of a lookup or a listing.
pub fn name_reader(call: &Call) -> Source {
    thread(call, CHECK_INTERVAL)
}

fn thread(call: &Call, max_age: std::time::Duration) -> Source {
    Source::Thread { id: call.pid(), uid: call.uid(), max_age }
}

pub fn process(call: &Call) -> Process {
    Process { uid: call.uid(), gid: call.gid(), pid: call.pid() }
}

pub fn lock(owner: LockOwner, handle: u64, pid: u32, start: u64, end: u64, kind: i32) -> Lock {
    let exclusive = kind == libc::F_WRLCK;
    Lock { owner: owner.0, handle, pid, range: LockRange { start, end, exclusive } }
}

pub fn time(time: TimeOrNow) -> Time {
    let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    match time {
        TimeOrNow::Now => Time::Now,
        TimeOrNow::SpecificTime(time) => {
            Time::At(time.duration_since(UNIX_EPOCH).map_or_else(|before| -nanos(before.duration()), nanos))
        }
    }
}

pub fn new_file(call: &Call, kind: Kind, mode: u32) -> NewFile {
    let attributes =
        Change { mode: Some(mode), uid: Some(call.uid()), gid: Some(call.gid()), ..Change::default() };
    NewFile { kind, attributes, ..NewFile::default() }
}

pub fn send_xattr(reply: ReplyXattr, size: u32, bytes: &[u8]) {
    match size as usize {
        0 => reply.size(bytes.len() as u32),
        size if size < bytes.len() => reply.error(Errno::ERANGE),
        _ => reply.data(bytes),
    }
}

impl Mount {
    pub fn send_entry(&self, reply: ReplyEntry, parent: INodeNo, name: &str, stat: Stat) {
        let number = self.number_in(parent, name, &stat);
        self.remember(number, stat.node);
        let ttl = self.attribute_ttl(stat.node);
        let is_name_kept = self.shared.is_none() && (self.is_write_back || stat.kind == Kind::Directory);
        let name_ttl = if is_name_kept { ttl } else { Duration::ZERO };
        reply.entry_with_ttls(&ttl, &name_ttl, &self.attributes_as(number, stat), Generation(0));
    }

    pub fn open_flags(&self) -> FopenFlags {
        match self.is_direct {
            true => FopenFlags::FOPEN_DIRECT_IO,
            false => FopenFlags::empty(),
        }
    }
}
