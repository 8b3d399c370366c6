//! Statuses and attributes in replies.

use crate::permissions::{NOBODY, mode};
use crate::xdr::Writer;
use stead_files::{Error, ErrorKind, Kind, Stat};

/// An `nfsstat3` other than success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status(pub u32);

impl Status {
    pub const BAD_HANDLE: Self = Self(10001);
    pub const NOT_SYNC: Self = Self(10002);
    pub const BAD_COOKIE: Self = Self(10003);
    pub const TOO_SMALL: Self = Self(10005);
    pub const BAD_TYPE: Self = Self(10007);
    /// The client retries later.
    pub const JUKEBOX: Self = Self(10008);
}

impl From<ErrorKind> for Status {
    fn from(kind: ErrorKind) -> Self {
        Self(match kind {
            ErrorKind::NotPermitted => 1,
            ErrorKind::NotFound => 2,
            ErrorKind::Io => 5,
            // NFSv3 has no status for a busy file, and `JUKEBOX` would block the program until the file is closed.
            ErrorKind::Denied | ErrorKind::InUse => 13,
            ErrorKind::Exists => 17,
            ErrorKind::CrossDevice => 18,
            ErrorKind::NotDirectory => 20,
            ErrorKind::IsDirectory => 21,
            ErrorKind::Invalid => 22,
            ErrorKind::TooLarge => 27,
            ErrorKind::NoSpace => 28,
            ErrorKind::ReadOnly => 30,
            ErrorKind::TooManyLinks => 31,
            ErrorKind::NameTooLong => 63,
            ErrorKind::NotEmpty => 66,
            ErrorKind::Quota => 69,
            ErrorKind::Stale => 70,
            ErrorKind::Conflict | ErrorKind::Unavailable => Self::JUKEBOX.0,
        })
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        error.kind.into()
    }
}

/// The key segment of a name.
pub fn name(bytes: &[u8]) -> Result<String, Status> {
    Ok(stead_files::encode_name(bytes)?)
}

impl Writer {
    /// `fattr3`.
    pub fn attributes(&mut self, bucket: u64, stat: &Stat) -> &mut Self {
        let kind = match stat.kind {
            Kind::File => 1,
            Kind::Directory => 2,
            Kind::Block => 3,
            Kind::Character => 4,
            Kind::Symlink => 5,
            Kind::Socket => 6,
            Kind::Fifo => 7,
        };
        self.words(&[kind, mode(stat), stat.links, stat.uid.unwrap_or(NOBODY), stat.gid.unwrap_or(NOBODY)]);
        self.u64(stat.size)
            .u64(stat.size)
            .words(&[stat.device.0, stat.device.1])
            .u64(bucket)
            .u64(stat.node.number());
        for nanos in [stat.atime, stat.mtime, stat.ctime].map(|nanos| nanos.max(0)) {
            self.words(&[
                u32::try_from(nanos / 1_000_000_000).unwrap_or(u32::MAX),
                (nanos % 1_000_000_000) as u32,
            ]);
        }
        self
    }

    /// `post_op_attr`.
    pub fn after(&mut self, bucket: u64, stat: &Stat) -> &mut Self {
        self.words(&[1]).attributes(bucket, stat)
    }

    /// `wcc_data`. The earlier attributes are absent, because another node can change the file in between.
    pub fn changed(&mut self, bucket: u64, stat: &Stat) -> &mut Self {
        self.words(&[0]).after(bucket, stat)
    }
}
