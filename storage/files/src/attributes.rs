//! File attributes, and their encoding in object metadata.

pub(crate) use crate::xattrs::xattrs;
pub(crate) use stead_module::auth::access::files::POSIX_METADATA as POSIX;
pub(crate) use stead_module::file_time::mtime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::{Position, TextMap, Timestamp};
use stead_module::auth::SecretBox;
use stead_module::file_time::MTIME;

const NANOS: i64 = 1_000_000_000;

/// Extended attributes by name.
pub type Xattrs = BTreeMap<String, Bytes>;

/// A file or directory. Valid on every node, across restarts and renames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Node {
    /// The log position of a read-only past state, or 0 for the present.
    pub at: Position,
    /// Unique within that state of the bucket.
    pub inode: u64,
}

impl Node {
    /// The bucket's root directory.
    pub const ROOT: Self = Self { at: 0, inode: 1 };
    /// The directory of snapshots.
    pub(crate) const SNAPSHOTS: Self = Self { at: 0, inode: 2 };

    /// The inode number for clients, which see snapshots as part of the same file system.
    pub fn number(self) -> u64 {
        match self.at {
            0 => self.inode,
            at => xxhash_rust::xxh3::xxh3_64_with_seed(&self.inode.to_le_bytes(), at) | 1 << 63,
        }
    }
}

/// The type of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Kind {
    #[default]
    File,
    Directory,
    Symlink,
    Fifo,
    Socket,
    Character,
    Block,
}

/// The attributes of a file. Times are nanoseconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Stat {
    pub node: Node,
    pub kind: Kind,
    /// Permissions and owner are unset on files from S3 and WebDAV, unless the bucket has defaults.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// The major and minor number of a device.
    pub device: (u32, u32),
    pub links: u32,
    pub size: u64,
    pub atime: i64,
    pub mtime: i64,
    pub ctime: i64,
    /// The object's ETag; empty for a directory.
    pub etag: String,
    /// See [`NewFile::token`].
    pub token: Option<u64>,
}

/// A timestamp to set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Time {
    /// The cluster's current time.
    Now,
    /// Nanoseconds since the Unix epoch.
    At(i64),
}

/// The attributes to change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Change {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    pub atime: Option<Time>,
    pub mtime: Option<Time>,
    /// Extended attributes to set, or with `None` to remove, in order. An access ACL overrides `mode`.
    pub xattrs: Vec<(String, Option<Bytes>)>,
}

impl Change {
    /// Applies everything but the size and the extended attributes.
    pub fn apply(&self, stat: &mut Stat, now: i64) {
        let time = |time| if let Time::At(time) = time { time } else { now };
        stat.mode = self.mode.map(|mode| mode & 0o7777).or(stat.mode);
        stat.uid = self.uid.or(stat.uid);
        stat.gid = self.gid.or(stat.gid);
        stat.atime = self.atime.map_or(stat.atime, time);
        stat.mtime = self.mtime.map_or(stat.mtime, time);
        stat.token = None;
    }

    /// Adds a later change, other than its size and extended attributes.
    pub fn merge(&mut self, later: &Self, now: i64) {
        let time = |time| if time == Time::Now { Time::At(now) } else { time };
        self.mode = later.mode.or(self.mode);
        self.uid = later.uid.or(self.uid);
        self.gid = later.gid.or(self.gid);
        self.atime = later.atime.map(time).or(self.atime);
        self.mtime = later.mtime.map(time).or(self.mtime);
    }
}

/// A file to create.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NewFile {
    /// The type.
    pub kind: Kind,
    /// The initial attributes, other than the size.
    pub attributes: Change,
    /// The major and minor number of a device.
    pub device: (u32, u32),
    /// The target of a symbolic link.
    pub target: Bytes,
    /// Kept until the next change, so that a client can recognize its own create when it retries.
    pub token: Option<u64>,
}

impl NewFile {
    /// The attributes that the file starts with, without its token.
    pub fn stat(&self, node: Node, now: i64) -> Stat {
        let mut stat = Stat {
            node,
            kind: self.kind,
            mode: None,
            uid: None,
            gid: None,
            device: self.device,
            links: 1,
            size: self.target.len() as u64,
            atime: now,
            mtime: now,
            ctime: now,
            etag: String::new(),
            token: None,
        };
        self.attributes.apply(&mut stat, now);
        stat
    }
}

/// The stored attributes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Posix {
    pub kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uid: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gid: Option<u32>,
    /// The user who stands in for a `uid` that belongs to no user; 0 for nobody.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed_by: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<(u32, u32)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub atime: Option<i64>,
    /// Absent in the version that created the inode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inode: Option<u64>,
    /// Whether the inode has a row in the table of moved inodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub moved: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<u64>,
}

/// Signs attributes for one key. S3 clients can set any metadata, and must not forge inodes or setuid files.
pub(crate) struct Signer<'a> {
    pub secrets: &'a SecretBox,
    pub bucket: u64,
    pub key: &'a str,
}

impl Signer<'_> {
    fn sign(&self, json: &str) -> String {
        let text = format!("{}\0{}\0{json}", self.bucket, self.key);
        hex::encode(&self.secrets.sign("file attributes", text.as_bytes())[..12])
    }
}

impl Posix {
    /// Decodes the attributes. A copy or a forgery keeps only those that grant no privilege.
    pub fn decode(metadata: &TextMap, signer: &Signer<'_>) -> Self {
        let Some((signature, json)) = metadata.get(POSIX).and_then(|text| text.split_once(' ')) else {
            return Self::default();
        };
        let posix: Self = serde_json::from_str(json).unwrap_or_default();
        if signature == signer.sign(json) {
            return posix;
        }
        Self {
            kind: if posix.kind == Kind::Symlink { Kind::Symlink } else { Kind::File },
            mode: posix.mode.map(|mode| mode & 0o1777),
            uid: posix.uid,
            gid: posix.gid,
            closed_by: posix.closed_by,
            atime: posix.atime,
            ..Self::default()
        }
    }

    /// Decodes the attributes without checking their signature. They must grant nothing.
    pub fn unverified(metadata: &TextMap) -> Option<Self> {
        serde_json::from_str(metadata.get(POSIX)?.split_once(' ')?.1).ok()
    }

    pub fn encode(&self, metadata: &mut TextMap, signer: &Signer<'_>) {
        let json = serde_json::to_string(self).unwrap_or_default();
        metadata.insert(POSIX.into(), format!("{} {json}", signer.sign(&json)));
    }

    /// Whether the metadata is of a later version of an existing inode.
    pub fn is_update(metadata: &TextMap) -> bool {
        metadata.get(POSIX).is_some_and(|text| text.contains("\"inode\""))
    }
}

pub(crate) fn nanos(time: Timestamp) -> i64 {
    time.as_micros().saturating_mul(1000)
}

pub(crate) fn set_mtime(metadata: &mut TextMap, time: i64) {
    if mtime(metadata) != Some(time) {
        let (sign, time) = (if time < 0 { "-" } else { "" }, time.unsigned_abs());
        metadata.insert(MTIME.into(), format!("{sign}{}.{:09}", time / NANOS as u64, time % NANOS as u64));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn times_round_trip_and_no_text_panics(time: i64, text in "[-+.0-9é]{0,30}") {
            let mut metadata = TextMap::from([(MTIME.into(), text)]);
            set_mtime(&mut metadata, time);
            prop_assert_eq!(mtime(&metadata), Some(time));
        }
    }

    #[test]
    fn attributes_on_another_key_lose_their_privileges() {
        let secrets = SecretBox::new([1; 32]);
        let signer = |key| Signer { secrets: &secrets, bucket: 1, key };
        let posix = Posix {
            kind: Kind::Block,
            mode: Some(0o6755),
            inode: Some(9),
            device: Some((8, 0)),
            ..Posix::default()
        };
        let mut metadata = TextMap::new();
        posix.encode(&mut metadata, &signer("a"));
        assert_eq!(Posix::decode(&metadata, &signer("a")), posix);
        assert_eq!(Posix::decode(&metadata, &signer("b")), Posix { mode: Some(0o755), ..Posix::default() });
    }
}
