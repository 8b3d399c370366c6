//! The changes of an append, and the interface through which file protocols report their open files and locks.

use crate::ObjectError;
use std::borrow::Cow;
use std::sync::Arc;
use stead_auth::Identity;
use stead_event::Body;
use stead_event::body::ObjectPut;
use stead_log::Draft;
use stead_view::DirectoryRename;

/// Provided by the `files` module.
#[async_trait::async_trait]
pub trait FileProtocols: Send + Sync {
    /// How the protocols use a bucket. Every write calls it, so it reads only local state.
    fn usage(&self, bucket: &str) -> Result<BucketUsage, ObjectError>;

    /// The open files and locks that forbid any of the changes. `usage` is that of their bucket.
    async fn holds(
        self: Arc<Self>,
        changes: &Changes<'_>,
        usage: BucketUsage,
    ) -> Result<Vec<Hold>, ObjectError>;

    /// Whether appends may use [`FolderAbsent`](stead_log::Precondition::FolderAbsent), which older members lack.
    async fn enable_folder_precondition(&self) -> bool;
}

/// How file protocols use a bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct BucketUsage {
    /// Whether it has an SMB share.
    pub has_share: bool,
    /// Whether it has an SMB share or an NFS export, or holds the homes.
    pub is_file_system: bool,
    /// Whether it has a WebDAV lock.
    pub has_locks: bool,
    /// Whether it is a file system, or has ever had an exclusive byte-range lock.
    pub may_have_range_locks: bool,
}

/// The effect of a change on one key.
#[derive(Clone, Copy, Debug)]
pub enum Effect<'a> {
    /// Stores this version.
    Put(&'a ObjectPut),
    /// Creates or replaces the file with content that is not known yet.
    Replace,
    /// Changes bytes of an open file, which a later put commits.
    Write,
    /// Deletes the current object, or this version.
    Delete(Option<&'a str>),
    /// Moves the folder away, with everything in it.
    MoveFolder {
        /// Whether each key in it also has its own change.
        is_itemized: bool,
    },
    /// Moves a folder to this prefix.
    ReceiveFolder,
    /// Reserves a file, or a folder with everything in it, for a WebDAV client. WebDAV compares its own locks.
    Claim,
}

/// The changes of one caller to one bucket.
#[allow(missing_docs)]
pub struct Changes<'a> {
    pub who: &'a Identity,
    /// As in [`Via`](stead_event::Via).
    pub protocol: Cow<'a, str>,
    pub bucket: Cow<'a, str>,
    pub keys: Vec<(Cow<'a, str>, Effect<'a>)>,
}

/// An open file or a lock that forbids a change.
#[derive(Clone, Debug)]
pub struct Hold {
    /// The key or folder that the caller changes.
    pub key: String,
    /// The mechanism.
    pub kind: HoldKind,
    /// The holder's name, if it is known.
    pub user: Option<String>,
}

/// The mechanism of a [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum HoldKind {
    ShareMode,
    WebDavLock,
    RangeLock,
}

/// Whether a protocol is that of a mounted file system, which has permissions, open files and byte-range locks.
pub fn is_mount(protocol: &str) -> bool {
    matches!(protocol, "fuse" | "nfs" | "smb")
}

impl<'a> Changes<'a> {
    /// A change of one key.
    pub fn one(
        who: &'a Identity,
        protocol: &'a str,
        bucket: &'a str,
        key: &'a str,
        effect: Effect<'a>,
    ) -> Self {
        Self { who, protocol: protocol.into(), bucket: bucket.into(), keys: vec![(key.into(), effect)] }
    }

    /// The changes of an append. Its events all concern one bucket.
    pub(crate) fn of(who: &'a Identity, events: impl IntoIterator<Item = &'a Draft>) -> Self {
        let mut changes = Self { who, protocol: "".into(), bucket: "".into(), keys: Vec::new() };

        for event in events {
            match &event.body {
                Body::ObjectPut(put) => {
                    changes.protocol = put.via.protocol.as_str().into();
                    changes.bucket = put.bucket.as_str().into();
                    changes.keys.push((put.key.as_str().into(), Effect::Put(put)));
                }
                Body::ObjectDeleted(deleted) => {
                    changes.protocol = deleted.via.protocol.as_str().into();
                    changes.bucket = deleted.bucket.as_str().into();
                    changes
                        .keys
                        .push((deleted.key.as_str().into(), Effect::Delete(deleted.version.as_deref())));
                }
                body => {
                    if let Some(rename) = DirectoryRename::decode(body) {
                        let is_itemized = rename.keys.is_some();
                        changes.protocol = rename.via.protocol.into();
                        changes.bucket = rename.bucket.into();
                        changes.keys.push((rename.from.into(), Effect::MoveFolder { is_itemized }));
                        changes.keys.push((rename.to.into(), Effect::ReceiveFolder));
                    }
                }
            }
        }

        changes
    }

    /// Whether the caller [uses a mount](is_mount).
    pub fn is_from_mount(&self) -> bool {
        is_mount(&self.protocol)
    }

    /// Whether the caller's protocol treats every bucket as files and folders.
    pub(crate) fn is_from_file_protocol(&self) -> bool {
        self.is_from_mount() || self.protocol == "webdav"
    }
}
